// Resends the appends that the engine has refused because the declaration of personal data changed after they were
// packed. Such an append is *marked* with the revision that outdates it. See docs/internals/encryption.md.
//
// Appends must keep their order. So while a marked append is in flight, each later one gets a mark that is no higher,
// and the engine refuses it too. All of them are kept until their outcomes have arrived.

import { APPEND, APPEND_FLAG } from '../addon/layouts.js'
import { toData } from '../errors/error-data.js'
import { fromNative, invalidArgument, isDeclarationChanged, overloaded } from '../errors/errors.js'
import type { AppendTarget } from './append-target.js'
import { HELD_BYTES } from './held-appends.js'
import { endsOf, joinStaged, markAt, setFlag, setMark, viewOf } from './packed.js'
import { failedOutcomes, Outcomes } from './receipt.js'

export interface ResendingQueue {
  /** Whether any append has ever been marked. */
  hasMarks(): boolean
  /** Checks outdated appends again, and gives each a new mark or refuses it. It never rejects. */
  renew(appends: readonly Uint8Array[]): Promise<void>
  deliver(outcomes: Uint8Array): void
}

interface KeptAppend {
  readonly sequence: number
  /** The first part has the header. Only a staged append has several. */
  parts: [Uint8Array, ...Uint8Array[]]
  /** A `held` append is ready to be sent. A final outcome waits here until all earlier ones are delivered. */
  state: 'held' | 'sent' | 'outdated' | Uint8Array
}

const NOTHING = new Uint8Array(0)

const isOutdated = (outcomes: Outcomes): boolean =>
  outcomes.failed && isDeclarationChanged(outcomes.error())

const keep = (parts: KeptAppend['parts'], state: KeptAppend['state']): KeptAppend => ({
  sequence: viewOf(parts[0]).getUint32(APPEND.sequence, true),
  parts,
  state,
})

const wouldOvertake = (): Error =>
  invalidArgument(
    'appendSync()',
    'cannot overtake an earlier append that waits for a new declaration of personal data: await that first',
  )

export class OutdatedAppends implements AppendTarget {
  readonly #next: AppendTarget
  readonly #queue: ResendingQueue
  /** The appends from the first marked one on, in order. */
  readonly #kept: KeptAppend[] = []
  /** How many of them are `sent`. */
  #sent = 0
  /** The lowest mark of the appends in flight, or 0. */
  #mark = 0
  /** Set from the first refusal until the appends are resent. */
  #isHolding = false
  #heldBytes = 0
  /** Defined while a large append is being staged, and null if it need not be kept. */
  #staged: KeptAppend | null | undefined

  constructor(next: AppendTarget, queue: ResendingQueue) {
    this.#next = next
    this.#queue = queue
  }

  /** The sequence number of the last append that may have to be resent. */
  get lastKept(): number | undefined {
    return this.#kept.at(-1)?.sequence
  }

  submit(packed: Uint8Array, more: boolean): void {
    if (this.#kept.length === 0 && !this.#hasMarked(packed)) this.#next.submit(packed, more)
    else this.#submitKept(Buffer.from(packed), more)
  }

  #hasMarked(packed: Uint8Array): boolean {
    if (!this.#queue.hasMarks()) return false
    return endsOf(packed).some((_, nth, ends) => markAt(packed, ends[nth - 1] ?? 0) !== 0)
  }

  #submitKept(packed: Uint8Array, more: boolean): void {
    const appends = endsOf(packed).map((end, nth, ends) =>
      keep([packed.subarray(ends[nth - 1] ?? 0, end)], this.#isHolding ? 'held' : 'sent'),
    )
    if (this.#isHolding) {
      this.#reserve(packed.length)
      this.#next.submit(NOTHING, false)
    } else {
      let mark = this.#mark
      for (const { parts } of appends) mark = lowerMark(parts[0], mark)
      this.#next.submit(packed, more)
      this.#mark = mark
      this.#sent += appends.length
    }
    for (const append of appends) this.#kept.push(append)
  }

  #reserve(bytes: number): void {
    if (this.#heldBytes > 0 && this.#heldBytes + bytes > HELD_BYTES) {
      const problem = `${this.#heldBytes} bytes of appends wait for a new declaration of personal data: try again when they have settled.`
      throw overloaded(problem, this.#heldBytes)
    }
    this.#heldBytes += bytes
  }

  stage(given: Uint8Array, totalBytes: number): void {
    let part = given
    if (this.#staged === undefined) {
      this.#staged = null
      if (this.#kept.length > 0 || markAt(given, 0) !== 0) {
        part = Buffer.from(given)
        this.#staged = keep([part], this.#isHolding ? 'held' : 'sent')
        if (!this.#isHolding) lowerMark(part, this.#mark)
      }
    } else this.#staged?.parts.push(Buffer.from(given))
    if (this.#staged?.state !== 'held') this.#next.stage(part, totalBytes)
  }

  submitStaged(more: boolean): void {
    const staged = this.#staged
    this.#staged = undefined
    if (staged && (staged.state === 'held' || this.#isHolding)) {
      this.#next.unstage()
      this.#submitKept(joinStaged(staged.parts), more)
      return
    }
    this.#next.submitStaged(more)
    if (!staged) return
    this.#mark = lowerMark(staged.parts[0], this.#mark)
    this.#sent++
    this.#kept.push(staged)
  }

  unstage(): void {
    this.#staged = undefined
    this.#next.unstage()
  }

  /** The caller packs an outdated append again, so it is not kept. Throws if earlier appends have to be resent first. */
  appendSync(submission: Uint8Array, outcome: Uint8Array): Uint8Array | null {
    if (this.#isHolding) throw wouldOvertake()
    if (this.#mark === 0) return this.#next.appendSync(submission, outcome)
    lowerMark(submission, this.#mark)
    const long = this.#next.appendSync(submission, outcome)
    if (isOutdated(new Outcomes(long ?? outcome))) throw wouldOvertake()
    return long
  }

  /** Passes on the outcomes that are final, in the order of the appends. */
  receive(bytes: Uint8Array): void {
    if (this.#kept.length === 0 || this.#dropIfAllFinal(bytes)) this.#queue.deliver(bytes)
    else this.#sortOut(bytes)
  }

  /** Handles the usual case, in which nothing is resent. */
  #dropIfAllFinal(bytes: Uint8Array): boolean {
    if (this.#sent < this.#kept.length) return false
    let count = 0
    for (const outcomes = new Outcomes(bytes); !outcomes.atEnd; outcomes.next()) {
      if (isOutdated(outcomes)) return false
      if (outcomes.sequence === this.#kept[count]?.sequence) count++
    }
    this.#kept.splice(0, count)
    this.#sent -= count
    if (this.#sent === 0) this.#mark = 0
    return true
  }

  #sortOut(bytes: Uint8Array): void {
    const sent = this.#kept.filter(({ state }) => state === 'sent')
    const final: Uint8Array[] = []
    let count = 0
    for (const outcomes = new Outcomes(bytes); !outcomes.atEnd;) {
      const [{ offset, sequence }, isRefused] = [outcomes, isOutdated(outcomes)]
      outcomes.next()
      const [append, outcome] = [sent[count], bytes.subarray(offset, outcomes.offset)]
      // Appends from before the first marked one are not kept.
      if (append?.sequence !== sequence) final.push(outcome)
      else {
        append.state = isRefused ? 'outdated' : outcome
        this.#isHolding ||= isRefused
        count++
      }
    }
    this.#sent -= count
    const open = this.#kept.findIndex(({ state }) => typeof state === 'string')
    for (const { state } of this.#kept.splice(0, open < 0 ? this.#kept.length : open))
      final.push(state as Uint8Array)
    if (this.#sent === 0) this.#mark = 0
    if (this.#sent === 0 && this.#isHolding) void this.#resend()
    if (final.length > 0) this.#queue.deliver(Buffer.concat(final))
  }

  async #resend(): Promise<void> {
    const outdated = this.#kept.filter(({ state }) => state === 'outdated')
    for (const append of outdated) append.parts = [joinStaged(append.parts)]
    await this.#queue.renew(outdated.map(({ parts }) => parts[0]))
    const appends = this.#kept.filter(({ state }) => typeof state === 'string')
    this.#isHolding = false
    this.#heldBytes = 0
    this.#sent = appends.length
    for (const append of appends) {
      append.state = 'sent'
      this.#mark = lowerMark(append.parts[0], this.#mark)
    }
    let count = 0
    try {
      for (const { parts } of appends) {
        this.#next.submit(parts[0], count < appends.length - 1)
        count++
      }
    } catch (error) {
      const data = toData(fromNative(error))
      for (const append of appends.slice(count))
        append.state = failedOutcomes([append.sequence], data)
      this.#sent = count
      this.#sortOut(NOTHING)
    }
  }

  withdraw(sequence: number, awaitsSent: boolean): boolean {
    const append = this.#kept.find((one) => one.sequence === sequence)
    if (append?.state !== 'held' && append?.state !== 'outdated')
      return this.#next.withdraw?.(sequence, awaitsSent) === true
    setFlag(append.parts[0], 0, APPEND_FLAG.withdrawn)
    return true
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

/** Gives an append the lower of its own mark and another, and returns that. 0 means that there is none. */
function lowerMark(append: Uint8Array, other: number): number {
  const own = markAt(append, 0)
  if (other === 0 || (own !== 0 && own <= other)) return own
  setMark(append, 0, other)
  return other
}
