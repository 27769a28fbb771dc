// The writer of a store, as everything above the log calls it: in this thread, or over RPC.
import type { Right } from '../server/rights.js'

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

/** All that clients and servers know of a call. The feature that makes the call declares it, and `handlers.ts` binds its handler. */
export interface CallDeclaration<Args = never, Result = unknown, C = Call> {
  /** Its name in messages. */
  readonly name: string
  /** What the program has tried, as the subject of an error message. */
  readonly action: string
  readonly right: Right
  /** A `long` call may wait for others. A `standing` one lasts until it is stopped, and keeps no process alive. */
  readonly lasts?: 'long' | 'standing'
  /** Whether a standing call times out like a short one until its first callback. */
  readonly timesOutAtFirst?: true
  /**
   * Set if it changes the store. Says why a retry does no harm:
   *
   * - `append`: the engine finds the deduplication token in the log.
   * - `once`: the writer records the client's id and sequence number with the effect.
   * - `checkpoint`: it saves what can be computed again, and the handler keeps a newer one.
   */
  readonly writes?: 'append' | 'once' | 'checkpoint'
  /** Whether it decides on what it reads, so that a node has to catch up with its journal first. */
  readonly decides?: true
  /** Whether it may hide events, or show them again. */
  readonly hides?: true
  /** Never set. It carries the types. */
  readonly signature?: (args: Args, call: C) => Result
}

export interface Writer {
  /** Whether other processes call it too. */
  readonly isLinked: boolean
  /** Makes a call. Its arguments must stay as they are until it settles. */
  call<Args, Result, C>(
    declared: CallDeclaration<Args, Result, C>,
    args: NoInfer<Args>,
    call?: NoInfer<C>,
  ): Promise<Result>
  /** Says that the store begins to close. Calls go on. */
  beginClosing(): void
  /** Ends the calls that are left. */
  close(): Promise<void>
}
