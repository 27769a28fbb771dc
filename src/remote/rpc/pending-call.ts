// An unanswered call of an RPC client, which also encodes the message for each attempt.
import type { Call, CallDeclaration, RetryHeader } from '../../core/calls/writer.js'
import { asRepeat, encode, KIND } from './messages.js'
import type { OutcomesWithEvents, WantedEvents } from './read-backs.js'

/** The parts of a call's declaration that the client needs. */
export type RemoteCall<Args = unknown, Result = unknown> = Pick<
  CallDeclaration<Args, Result, never>,
  'name' | 'lasts' | 'timesOutAtFirst' | 'writes' | 'runsBeside' | 'hides' | 'signature'
>

export interface RemoteOptions extends Call<never> {
  /** Whether the call waits for the other side indefinitely. Long-lived calls do so by default. */
  readonly hasNoTimeout?: boolean
  /** Whether a node catches up with its journal before it answers this read. */
  readonly isCurrent?: boolean | undefined
  /** Called each time the call is sent. */
  onSend?(): void
  /** Asks for the events that an append stores. */
  readonly readBack?:
    | { readonly wanted: WantedEvents; take(result: OutcomesWithEvents): void }
    | undefined
}

export class PendingCall {
  readonly id: number
  readonly declared: RemoteCall<never>
  readonly args: unknown
  readonly options: RemoteOptions
  /**
   * The retry header, if this client created it. A call that is relayed for another client keeps that client's header.
   */
  ownHeader: RetryHeader | undefined
  /** Whether the call was sent on the current connection. */
  isSent = false
  /** How often the call was sent, including by a client that it is relayed for. */
  attempts: number
  /** How long the call has waited while no bytes arrived. */
  waitedMs = 0
  hasNoTimeout: boolean
  resolve!: (result: never) => void
  reject!: (error: unknown) => void
  onAbort: (() => void) | undefined
  /** The encoded message of a read. It is built at once, because the caller may reuse the memory of the arguments. */
  #message: Buffer | undefined

  constructor(id: number, declared: RemoteCall<never>, args: unknown, options: RemoteOptions) {
    this.id = id
    this.declared = declared
    this.args = args
    this.options = options
    this.attempts = options.isRepeated ? 1 : 0
    this.hasNoTimeout =
      options.hasNoTimeout ?? (declared.lasts === 'long-lived' && !declared.timesOutAtFirst)
    if (declared.writes !== undefined) return
    const { name } = declared
    this.#message = encode(
      KIND.call,
      id,
      options.isCurrent ? [name, args, null, null, true] : [name, args],
    )
  }

  /** Whether an unanswered attempt may have changed the store. */
  get mayBeWritten(): boolean {
    return this.attempts > 0 && this.declared.writes !== undefined
  }

  /** Returns the message of the next attempt. */
  encode(): Buffer {
    const { id, declared, args, ownHeader, attempts } = this
    if (this.#message !== undefined) return attempts > 0 ? asRepeat(this.#message) : this.#message
    const retry = ownHeader
      ? { ...ownHeader, attempt: ownHeader.attempt + attempts }
      : this.options.retry
    const value: unknown[] = [declared.name, args]
    const { readBack } = this.options
    if (readBack !== undefined) value.push(null, readBack.wanted)
    else if (retry !== undefined) value.push(retry)
    return encode(attempts > 0 ? KIND.repeat : KIND.call, id, value)
  }
}
