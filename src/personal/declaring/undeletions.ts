// Marks clear fields as unchecked after an undeletion. Their check (loosening.ts) cannot see deleted or redacted
// events, and those may have the field encrypted.
//
// An undeletion and the change of the history cannot be one commit. So the writer first saves the deletion epoch, and
// removes it once the history is up to date. A writer that finds it when it opens the store finishes the work.

import type { WriterContext } from '../../core/context.js'
import { afterAppend } from '../../core/errors/errors.js'
import { Mutex } from '../../core/loop/mutex.js'
import { setTimeout } from '../../core/loop/platform.js'
import { TIMEOUTS } from '../../core/loop/timeouts.js'
import type { Session } from '../../core/read/session.js'
import { isOutdated } from '../../folds/snapshots/outdated.js'
import { knownDeclarations } from '../hook.js'
import type { FactField } from '../read/declaration-history.js'

export const UNDELETING = 'undeleting'

/** Returns the fields whose fact has events up to `head` that may have been deleted, redacted or restored since `epoch`. */
export async function fieldsChangedSince(
  session: Session,
  fields: readonly FactField[],
  head: number,
  epoch: number,
): Promise<FactField[]> {
  const changed: FactField[] = []
  for (const field of fields) {
    const events = { filters: [{ fact: [field[0]] }], version: head, deletionEpoch: epoch }
    if (await isOutdated(session, events, undefined, true)) changed.push(field)
  }
  return changed
}

export class Undeletions {
  readonly #context: () => WriterContext
  readonly #markUnchecked: (fields: readonly FactField[]) => Promise<void>
  readonly #mutex = new Mutex()

  constructor(
    context: () => WriterContext,
    markUnchecked: (fields: readonly FactField[]) => Promise<void>,
  ) {
    this.#context = context
    this.#markUnchecked = markUnchecked
  }

  /** Runs an undeletion, and marks the fields of the facts that it has restored as unchecked. */
  run<T>(undelete: () => Promise<T>): Promise<T> {
    const { state, addon, queue } = this.#context()
    if (knownDeclarations(queue).history.facts.length === 0) return undelete()
    return this.#mutex.run(async () => {
      const epoch = (await this.#savedEpoch()) ?? addon.deletionEpoch
      await state.set('node', UNDELETING, Buffer.from(String(epoch)), -1)
      const result = await undelete().catch(async (error: unknown) => {
        // The events may be back in spite of the error.
        await this.#finish(epoch).catch(() => {})
        throw error
      })
      await this.#finish(epoch).catch((error: unknown) => Promise.reject(afterAppend(error)))
      return result
    })
  }

  /**
   * Finishes the work of an undeletion that was interrupted. It never rejects, because a store must open even if its
   * disk is full. The next opening or undeletion then tries again.
   */
  async recover(): Promise<void> {
    const { info, session, queue } = this.#context()
    if (session.closed || knownDeclarations(queue).history.assumedClear.length === 0) return
    const finishing = this.#mutex
      .run(async () => {
        const epoch = await this.#savedEpoch()
        if (epoch !== undefined) await this.#finish(epoch)
      })
      .catch(() => {})
    // A node opens without its journal too, so it must not wait for a commit.
    if (!info.isNode) await finishing
  }

  /** A node calls this when the saved epoch changes, because the node that has saved it may never open again. */
  recoverLater(): void {
    setTimeout(() => void this.recover(), TIMEOUTS.nodeGone).unref()
  }

  async #savedEpoch(): Promise<number | undefined> {
    // If the value is damaged, every undeletion so far counts.
    const bytes = await this.#context()
      .state.get('node', UNDELETING)
      .catch(() => Buffer.from('0'))
    return bytes && Number(Buffer.from(bytes).toString())
  }

  async #finish(epoch: number): Promise<void> {
    const { session, state, addon, queue } = this.#context()
    const { assumedClear } = knownDeclarations(queue).history
    const restored = await fieldsChangedSince(session, assumedClear, addon.newest(), epoch)
    if (restored.length > 0) await this.#markUnchecked(restored)
    await state.set('node', UNDELETING, undefined, -1)
  }
}
