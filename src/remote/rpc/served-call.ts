// A call that a server has received and not yet answered.
import type { Call, CallDeclaration, RetryHeader } from '../../core/calls/writer.js'
import type { WantedEvents } from './read-backs.js'

export type CallMessage = [
  name: string,
  args: unknown,
  retry?: RetryHeader | null,
  readBack?: WantedEvents | null,
  isCurrent?: boolean,
]

interface ReceivedCall {
  readonly id: number
  readonly message: CallMessage
  /** The length of the message. */
  readonly bytes: number
  readonly isRepeated: boolean
}

export class ServedCall implements Call<unknown> {
  readonly isOverRpc = true
  readonly id: number
  readonly bytes: number
  readonly isRepeated: boolean
  readonly retry: RetryHeader | undefined
  readonly readBack: WantedEvents | undefined
  /** Undefined for a read. */
  readonly declared: CallDeclaration<never, unknown, never> | undefined
  /** Whether the call may run indefinitely. */
  readonly mayLast: boolean
  readonly span: 'short' | 'longLived'
  readonly ask: (request: unknown) => Promise<unknown>
  /** Created on demand, because most calls never use their signal. */
  #controller: AbortController | undefined

  constructor(
    { id, message, bytes, isRepeated }: ReceivedCall,
    declared: ServedCall['declared'],
    lasts: CallDeclaration['lasts'],
    ask: ServedCall['ask'],
  ) {
    this.id = id
    this.bytes = bytes
    this.isRepeated = isRepeated
    this.retry = message[2] ?? undefined
    this.readBack = message[3] ?? undefined
    this.declared = declared
    this.mayLast = lasts !== undefined
    this.span = lasts === 'long-lived' ? 'longLived' : 'short'
    this.ask = ask
  }

  /** What the client attempted, phrased as the subject of an error message. */
  get action(): string {
    return this.declared?.action ?? 'Reading'
  }

  get signal(): AbortSignal {
    this.#controller ??= new AbortController()
    return this.#controller.signal
  }

  stop(reason?: string): void {
    this.#controller ??= new AbortController()
    this.#controller.abort(reason)
  }
}
