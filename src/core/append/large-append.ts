// One paused append, which is packed and staged in parts over several turns of the event loop. The engine processes it
// only once it has the last part, so the append stays atomic. A submission that waits for data keys pauses in the same
// way, at its last append.
import { AsyncResource } from 'node:async_hooks'
import type { NativeStore } from '../addon/binding.js'
import { invalidArgument } from '../errors/errors.js'
import type { TurnBudget } from '../loop/turn-budget.js'
import type { UncopiedPayload } from './event-packer.js'
import { withdrawFrom } from './packed.js'
import type { Submission } from './submission.js'

// The number of bytes that are copied in one step. A step takes up to half a millisecond if the memory is newly
// allocated.
const COPIED_BYTES = 256 * 1024
// A margin on the estimated size, in case later events are longer. Moving the parts to a larger buffer would be slow.
const SIZE_MARGIN = 1.125

export type StagingTarget = Pick<NativeStore, 'submit' | 'stage' | 'submitStaged' | 'unstage'>

export class LargeAppend {
  /** The submission belongs to this append alone from its first pause until it is handed over. */
  readonly submission: Submission
  /** Set while the submission waits for data keys. Nothing is handed over or packed until this promise resolves. */
  encrypting: Promise<void> | undefined
  // The size of the earlier appends that precede this append in the submission.
  #before: number
  #uncopied: UncopiedPayload | undefined
  #copiedBytes = 0
  #isPacked: boolean
  // The caller's async context. Getters and toJSON() methods of the events may read an AsyncLocalStorage.
  readonly #context = new AsyncResource('tetralog.append')

  /** Takes over the submission in which the append paused. The first `before` bytes belong to earlier appends. */
  constructor(submission: Submission, before: number, isPacked: boolean) {
    this.submission = submission
    this.#before = before
    this.#isPacked = isPacked
    this.#encrypt()
  }

  #encrypt(): void {
    if (!this.submission.isIncomplete) return
    this.encrypting = this.submission.complete().then(() => {
      this.encrypting = undefined
    })
  }

  /** Cancels one of the earlier appends in the submission. Returns whether it was found. */
  withdrawEarlier(sequence: number): boolean {
    return withdrawFrom(this.submission.packer.bytes.subarray(0, this.#before), sequence)
  }

  /** Hands over the appends that precede this append in the submission. */
  submitEarlier(native: StagingTarget): void {
    const { packer } = this.submission
    if (this.#before > 0) native.submit(packer.bytes.subarray(0, this.#before), false)
  }

  /** Stages the events that were packed before the pause. */
  begin(native: StagingTarget): void {
    const { packer } = this.submission
    const totalBytes = this.submission.estimatedBytes * SIZE_MARGIN
    native.stage(packer.bytes.subarray(this.#before, packer.at), totalBytes)
    this.#before = 0
    this.#afterStaging()
  }

  /**
   * Packs and stages until the budget is spent. Returns whether the append is complete and handed over. `more`
   * announces that further appends follow.
   */
  proceed(native: StagingTarget, more: boolean, budget: TurnBudget | undefined): boolean {
    do {
      if (this.submission.packer.at > 0) this.#stage(native)
      else if (this.#uncopied !== undefined) this.#copySome(native, this.#uncopied)
      else if (this.#isPacked) {
        native.submitStaged(more)
        return true
      } else this.#packSome(native, budget)
    } while (this.encrypting === undefined && (budget === undefined || !budget.isSpent()))
    return false
  }

  #packSome(native: StagingTarget, budget: TurnBudget | undefined): void {
    const { submission } = this
    this.#isPacked = this.#context.runInAsyncScope(submission.resume, submission, budget)
    this.#encrypt()
    if (this.encrypting === undefined) this.#stage(native)
  }

  #stage(native: StagingTarget): void {
    native.stage(this.submission.packer.written(), 0)
    this.#afterStaging()
  }

  #afterStaging(): void {
    this.submission.packer.reset()
    this.#uncopied = this.submission.takeUncopied()
    this.#copiedBytes = 0
  }

  #copySome(native: StagingTarget, { bytes, length, argument }: UncopiedPayload): void {
    if (bytes.length !== length) {
      throw invalidArgument(argument, 'was changed before its append had settled')
    }
    const end = Math.min(this.#copiedBytes + COPIED_BYTES, length)
    native.stage(bytes.subarray(this.#copiedBytes, end), 0)
    this.#copiedBytes = end
    if (end === length) this.#uncopied = undefined
  }
}
