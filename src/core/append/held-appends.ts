// Holds back packed appends until an earlier call, such as a deletion, has taken effect. `CallOrder` adds a barrier for
// each such call, and releases it when the call has settled.

import { APPEND } from '../addon/layouts.js'
import { type CodedError, isUnreachable, overloaded } from '../errors/errors.js'
import type { AppendTarget } from './append-target.js'
import { endsOf, isAtOrAfter, joinStaged, viewOf, withdrawFrom } from './packed.js'
import type { Outcomes } from './receipt.js'

/** Beyond this many held bytes, further appends fail with ERR_OVERLOADED. */
export const HELD_BYTES = 256 << 20
const NOTHING = new Uint8Array(0)

/** A point in the order of appends, which later appends do not pass until it is released. */
export interface Barrier {
  /** The sequence number of the first append after this barrier. */
  readonly sequence: number
  /** The packed appends between this barrier and the next. */
  readonly held: Uint8Array[]
  /** Whether `appendSync()`, which cannot wait, has forced appends past this barrier. */
  isPassed: boolean
  /** The lowest position of the appends that have passed this barrier. */
  passedAt: number
  /** The error of the last append before this barrier, if that append failed because the writer was unreachable. */
  outage?: CodedError | undefined
}

export class HeldAppends implements AppendTarget {
  readonly #next: AppendTarget
  readonly #barriers: Barrier[] = []
  #bytes = 0
  /**
   * Defined while a large append is being staged. It collects the parts if the append is behind a barrier, and is null
   * if the parts are forwarded immediately.
   */
  #staged: Uint8Array[] | null | undefined

  constructor(next: AppendTarget) {
    this.#next = next
  }

  get hasBarriers(): boolean {
    return this.#barriers.length > 0
  }

  addBarrier(sequence: number): Barrier {
    const barrier = { sequence, held: [], isPassed: false, passedAt: Number.POSITIVE_INFINITY }
    this.#barriers.push(barrier)
    return barrier
  }

  /** Removes the oldest barrier, and submits the appends that it held. */
  release(): void {
    this.#passOn(this.#barriers.shift() as Barrier)
  }

  #passOn({ held }: Barrier): void {
    const appends = held.splice(0)
    for (const [nth, bytes] of appends.entries()) {
      this.#bytes -= bytes.length
      this.#next.submit(bytes, nth < appends.length - 1)
    }
  }

  /** Discards the appends that are held. */
  drop(): void {
    for (const { held } of this.#barriers) held.length = 0
    this.#bytes = 0
  }

  /** Returns the barrier behind which the append at an offset has to wait. */
  #barrierOf(packed: Uint8Array, offset: number): Barrier | undefined {
    const sequence = viewOf(packed).getUint32(offset + APPEND.sequence, true)
    return this.#barriers.findLast((barrier) => isAtOrAfter(sequence, barrier.sequence))
  }

  submit(packed: Uint8Array, more: boolean): void {
    if (this.#barriers.length === 0) this.#next.submit(packed, more)
    else this.#hold(packed)
  }

  #hold(packed: Uint8Array): void {
    if (this.#bytes > 0 && this.#bytes + packed.length > HELD_BYTES) {
      const problem = `${this.#bytes} bytes of appends wait for an earlier call of this store, such as a deletion: try again when that has settled.`
      throw overloaded(problem, this.#bytes)
    }
    let [start, free] = [0, 0]
    for (const end of endsOf(packed)) {
      const barrier = this.#barrierOf(packed, start)
      if (barrier === undefined) free = end
      else barrier.held.push(new Uint8Array(packed.subarray(start, end)))
      start = end
    }
    this.#bytes += packed.length - free
    this.#next.submit(free === 0 ? NOTHING : packed.subarray(0, free), false)
  }

  stage(part: Uint8Array, totalBytes: number): void {
    if (this.#staged === undefined) this.#staged = this.#barrierOf(part, 0) ? [] : null
    if (this.#staged === null) this.#next.stage(part, totalBytes)
    else this.#staged.push(new Uint8Array(part))
  }

  submitStaged(more: boolean): void {
    const parts = this.#staged
    this.#staged = undefined
    if (parts) this.submit(joinStaged(parts), more)
    else this.#next.submitStaged(more && !this.hasBarriers)
  }

  unstage(): void {
    this.#staged = undefined
    this.#next.unstage()
  }

  appendSync(submission: Uint8Array, outcome: Uint8Array): Uint8Array | null {
    for (const barrier of this.#barriers) {
      barrier.isPassed = true
      this.#passOn(barrier)
    }
    return this.#next.appendSync(submission, outcome)
  }

  /**
   * Updates the barriers from the current outcome. A failure may show that the writer is unreachable, and a success
   * gives the position of an append that may have passed a barrier.
   */
  noteOutcome(outcomes: Outcomes): void {
    const error = outcomes.failed ? outcomes.error() : undefined
    const first = this.#barriers[0] as Barrier
    first.outage = isUnreachable(error) ? (error as CodedError) : undefined
    if (outcomes.failed) return
    const { count, duplicate, position } = outcomes.receipt('')
    for (const barrier of this.#barriers) {
      if (count > 0 && !duplicate && isAtOrAfter(outcomes.sequence, barrier.sequence))
        barrier.passedAt = Math.min(barrier.passedAt, position)
    }
  }

  withdraw(sequence: number, awaitsSent: boolean): boolean {
    const isHeld = ({ held }: Barrier) => held.some((bytes) => withdrawFrom(bytes, sequence))
    return this.#barriers.some(isHeld) || this.#next.withdraw?.(sequence, awaitsSent) === true
  }

  addRetryHeaders(submission: Uint8Array): Uint8Array {
    return this.#next.addRetryHeaders?.(submission) ?? submission
  }

  ref(): void {
    this.#next.ref()
  }

  unref(): void {
    this.#next.unref()
  }
}
