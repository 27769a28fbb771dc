// The shared locks of a command that needs several. They are always requested one after another, in the order of their
// keys, and never while a later one is held. So two commands cannot wait for each other.

import type { Writer } from '../../core/calls/writer.js'
import { now } from '../../core/loop/platform.js'
import { TIMEOUTS } from '../../core/loop/timeouts.js'
import { type CommandLock, SharedLock } from './shared-lock.js'

export class LockGroup implements CommandLock {
  isRequested = false
  readonly #writer: Writer
  readonly #keys: readonly string[]
  readonly #rivalKeys: () => readonly string[]
  readonly #signal: AbortSignal | undefined
  #held: SharedLock[] = []
  #joining: Promise<void> | undefined
  /** When it got the first of the locks that it has taken after a conflict. */
  #since = Number.NEGATIVE_INFINITY

  /** `rivalKeys` returns further keys, which it needs only after a conflict. */
  constructor(
    writer: Writer,
    keys: readonly string[],
    rivalKeys: () => readonly string[],
    signal: AbortSignal | undefined,
  ) {
    this.#writer = writer
    this.#keys = keys
    this.#rivalKeys = rivalKeys
    this.#signal = signal
  }

  take(): Promise<void> {
    return this.#request(this.#keys, (lock) => lock.take())
  }

  /** The loads of several members may ask at once. */
  join(): Promise<void> {
    this.#joining ??= this.#request(this.#keys, (lock) => lock.join())
    return this.#joining
  }

  /** Keeps its locks unless they may be about to expire, because rivals could overtake it while it asks again. */
  async afterConflict(isOnNode: boolean): Promise<void> {
    if (now() - this.#since < TIMEOUTS.commandTurn / 2) return
    let since: number | undefined
    await this.#request([...this.#keys, ...this.#rivalKeys()], async (lock) => {
      await lock.afterConflict(isOnNode)
      since ??= now()
    })
    this.#since = since ?? this.#since
  }

  release(): void {
    for (const lock of this.#held) lock.release()
    this.#held = []
    this.#since = Number.NEGATIVE_INFINITY
  }

  async #request(
    keys: readonly string[],
    request: (lock: SharedLock) => Promise<void>,
  ): Promise<void> {
    this.release()
    this.isRequested = true
    const held = this.#held
    for (const key of keys.toSorted()) {
      const lock = new SharedLock(this.#writer, key, this.#signal)
      held.push(lock)
      await request(lock)
      // The command has ended meanwhile, because the load of another member has failed.
      if (held !== this.#held) return lock.release()
    }
  }
}
