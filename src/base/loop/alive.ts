// Keeps the process alive during waits that Node.js does not know of.
import { clearInterval, setInterval } from '../platform.js'

/** The longest interval that Node.js knows. Its timer only represents those who wait. */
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
