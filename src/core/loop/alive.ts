// Keeps the process alive during waits that Node.js cannot see, such as a wait for one of the engine's threads.
import { clearInterval, setInterval } from './platform.js'

/** The longest interval that Node.js supports. It suits a timer that exists only to keep the process alive. */
export const FOREVER_MS = 2 ** 31 - 1

export class KeepAlive {
  #timer: NodeJS.Timeout | undefined

  set(isNeeded: boolean): void {
    if (isNeeded) this.#timer ??= setInterval(() => {}, FOREVER_MS)
    else {
      clearInterval(this.#timer)
      this.#timer = undefined
    }
  }
}
