// The writer of a store, as everything above the log calls it: in this thread, or behind the link.
import type { WriterCalls } from './calls.js'

/** One call, as its caller has made it. */
export interface Call<Question = never, Answer = unknown> {
  /** Ends it early. A reason that is text crosses the link. */
  readonly signal?: AbortSignal | undefined
  /** Whether it was sent before, over a connection that was lost, and so may have been done. */
  readonly isRepeated?: boolean | undefined
  /** Whether it came over the link, from one of several processes. */
  readonly isLinked?: boolean | undefined
  /** Tells or asks the caller something while the call goes on. */
  ask?(question: Question): Answer | Promise<Answer>
}

export type CallName = keyof WriterCalls
type Run<N extends CallName> = WriterCalls[N]['run']
export type ArgumentsOf<N extends CallName> = Parameters<Run<N>>[1]
export type ResultOf<N extends CallName> = Awaited<ReturnType<Run<N>>>
export type CallOf<N extends CallName> =
  Run<N> extends (open: never, given: never, call: infer C) => unknown
    ? unknown extends C
      ? Call
      : C
    : never

export interface Writer {
  /** Whether other processes call it too. */
  readonly isLinked: boolean
  /** Makes a call. Its arguments must stay as they are until it settles. */
  call<N extends CallName>(name: N, given: ArgumentsOf<N>, call?: CallOf<N>): Promise<ResultOf<N>>
  /** Says that the store begins to close. Calls go on. */
  beginClosing(): void
  /** Ends the calls that are left. */
  close(): Promise<void>
}
