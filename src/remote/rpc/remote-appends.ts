// Sends the append queue's packed appends over RPC. Their outcomes are always delivered in order, even after failures.

import type { OnOutcomes } from '../../core/addon/binding.js'
import type { AppendTarget } from '../../core/append/append-target.js'
import {
  type AppendSettings,
  beginsWithdrawn,
  countWanted,
  joinStaged,
  sequencesOf,
  withdrawFrom,
  withRetryHeaders,
} from '../../core/append/packed.js'
import type { ReadBack } from '../../core/append/read-back.js'
import { failedOutcomes, Outcomes } from '../../core/append/receipt.js'
import { APPEND_CALL } from '../../core/calls/declared.js'
import { toData } from '../../core/errors/error-data.js'
import { overloaded } from '../../core/errors/errors.js'
import type { BatchSource } from '../../core/read/batch.js'
import { markCopies } from '../../personal/append/admission.js'
import type { KnownDeclarations } from '../../personal/read/known-declarations.js'
import type { RpcClient } from './client.js'
import type { RemoteOptions } from './pending-call.js'
import { takeEvents } from './read-backs.js'

export interface RemoteAppendsOptions {
  readonly rpc: Pick<RpcClient, 'drop'> & {
    call(
      declared: typeof APPEND_CALL,
      packed: Uint8Array,
      options: Pick<RemoteOptions, 'onSend' | 'readBack'>,
    ): Promise<unknown>
  }
  readonly settings: AppendSettings
  readonly maxInFlightBytes: number
  readonly declarations: Pick<KnownDeclarations, 'hasCopiedEnvelopes'>
  /** Returns a position that the log has reached. */
  newest(): number
  readonly onOutcomes: OnOutcomes
  /**
   * Set for a connected store: the events to read back, by the append's sequence number, and what is needed to decode
   * them.
   */
  readonly readBacks?:
    | { readonly wanted: ReadonlyMap<number, ReadBack>; readonly source: BatchSource }
    | undefined
  /** Appends while blocking the thread, and returns the packed outcome. */
  appendSync(submission: Uint8Array): Uint8Array
}

/** The limit on the appends that are buffered to be sent together with later ones of the same tick. */
const GATHERED_BYTES = 256 << 10

interface PendingSubmission {
  readonly packed: Uint8Array
  readonly sequences: readonly number[]
  /** Whether it has been sent at least once. */
  isSent: boolean
  /** How many of its appends were aborted after it was sent. */
  aborted: number
  outcomes: Uint8Array | undefined
}

export class RemoteAppends implements AppendTarget {
  readonly #options: RemoteAppendsOptions
  /** The submissions whose outcomes have not been delivered yet, in order. */
  readonly #sent: PendingSubmission[] = []
  #bytes = 0
  /**
   * The position of a recent receipt. The writer searches back to here when it deduplicates a retry, and a process that
   * only appends learns of no other position.
   */
  #stored = -1
  #staged: Uint8Array[] = []
  /**
   * This tick's submissions, with their retry headers. They would be flushed together anyway, and one call is cheaper
   * than several and needs only one sync.
   */
  #gathered: Uint8Array[] = []
  #gatheredBytes = 0

  constructor(options: RemoteAppendsOptions) {
    this.#options = options
  }

  clearReceipts(): void {
    this.#stored = -1
  }

  addRetryHeaders(submission: Uint8Array): Uint8Array {
    const packed = withRetryHeaders(
      submission,
      Math.max(this.#options.newest(), this.#stored) + 1,
      this.#options.settings,
    )
    if (this.#options.declarations.hasCopiedEnvelopes) markCopies(packed)
    return packed
  }

  submit(packed: Uint8Array, more: boolean): void {
    if (this.#gatheredBytes + packed.length > GATHERED_BYTES) this.#sendGathered()
    if (packed.length > 0) {
      this.#gathered.push(this.addRetryHeaders(packed))
      this.#gatheredBytes += packed.length
    }
    if (!more || this.#gatheredBytes > GATHERED_BYTES) this.#sendGathered()
  }

  #sendGathered(): void {
    const parts = this.#gathered
    const packed = parts.length > 1 ? Buffer.concat(parts) : parts[0]
    if (packed === undefined) return
    const length = this.#gatheredBytes
    this.#gathered = []
    this.#gatheredBytes = 0
    const { rpc, maxInFlightBytes, onOutcomes } = this.#options
    const sequences = sequencesOf(packed)
    const own: PendingSubmission = {
      packed,
      sequences,
      isSent: false,
      aborted: 0,
      outcomes: undefined,
    }
    const onSend = (): void => {
      own.isSent = true
    }
    const settle = (outcomes: unknown): void => {
      own.outcomes = outcomes as Uint8Array
      this.#bytes -= length
      const first = new Outcomes(own.outcomes)
      if (first.count > 0) this.#stored = Math.max(this.#stored, first.receipt('').lastPosition)
      while (this.#sent[0]?.outcomes !== undefined)
        onOutcomes(this.#sent.shift()?.outcomes as Uint8Array)
    }
    const isTooMuch = this.#bytes > 0 && this.#bytes + length > maxInFlightBytes
    const problem =
      'are waiting for the writer, which is more than maxInFlightBytes: try again when earlier appends have settled.'
    const answer = isTooMuch
      ? Promise.reject(overloaded(`${this.#bytes} bytes ${problem}`, this.#bytes))
      : rpc.call(APPEND_CALL, packed, { onSend, readBack: this.#readBackOf(sequences) })
    this.#bytes += length
    this.#sent.push(own)
    answer.then(settle, (error: unknown) => settle(failedOutcomes(sequences, toData(error))))
    if (beginsWithdrawn(packed)) this.#dropUnwanted(own)
  }

  #readBackOf(sequences: readonly number[]): RemoteOptions['readBack'] {
    const { readBacks } = this.#options
    if (readBacks === undefined || readBacks.wanted.size === 0) return undefined
    const own = sequences.map((sequence) => readBacks.wanted.get(sequence))
    return {
      wanted: own.map((one) => one !== undefined && (one.filters ?? true)),
      take: (result) => takeEvents(own, result, readBacks.source),
    }
  }

  withdraw(sequence: number, awaitsSent: boolean): boolean {
    if (this.#gathered.some((packed) => withdrawFrom(packed, sequence))) return true
    const own = this.#sent.find(({ sequences }) => sequences.includes(sequence))
    if (own === undefined || own.outcomes !== undefined || (own.isSent && awaitsSent)) return false
    if (own.isSent) own.aborted++
    else withdrawFrom(own.packed, sequence)
    this.#dropUnwanted(own)
    return !own.isSent
  }

  /** Cancels a call whose appends were all aborted, so that it neither keeps the process alive nor delays `close()`. */
  #dropUnwanted({ packed, aborted }: PendingSubmission): void {
    if (countWanted(packed) === aborted) this.#options.rpc.drop(packed)
  }

  stage(part: Uint8Array): void {
    this.#staged.push(new Uint8Array(part))
  }

  submitStaged(): void {
    const append = joinStaged(this.#staged)
    this.#staged = []
    this.submit(append, false)
  }

  unstage(): void {
    this.#staged = []
  }

  appendSync(submission: Uint8Array): Uint8Array {
    this.#sendGathered()
    return this.#options.appendSync(this.addRetryHeaders(submission))
  }

  /** The RPC client keeps the process alive while it has calls. */
  ref(): void {}
  unref(): void {}
}
