// The interface through which the parts of the package change a store. The writer may be in this thread or behind RPC, and callers need
// not know which. Each call is described by a `CallDeclaration`.

import type { Permission } from '../permissions.js'

/** The part of the store that a value belongs to. */
export type StateKind =
  'meta' | 'snapshot' | 'consumer' | 'waiting' | 'retention' | 'model' | 'node'

/** A value to be set, or to be removed if it is undefined. */
export interface NewValue {
  readonly kind: StateKind
  readonly name: string
  readonly value: Uint8Array | undefined
  /** The position that the value depends on, or -1. */
  readonly dependsOn: number
}

/**
 * A precondition of a commit: this value must be unchanged since it was read. Only nodes check it, because any other
 * store has a single writer.
 */
export interface FencingToken {
  readonly kind: StateKind
  readonly name: string
  readonly value: Uint8Array | undefined
}

/** Identifies one attempt of a call that has to take effect once. */
export interface RetryHeader {
  /** A random id of the `Store` that makes the call. */
  readonly client: string
  /** The number of the call among those of its client. */
  readonly sequence: number
  /** Above 0 if an earlier attempt, or an earlier call whose outcome is unknown, may still be in flight. */
  readonly attempt: number
  /** The client's clock at the call. It never goes back. */
  readonly time: number
}

/** How the handler of a `once` call changes the store. */
export interface Effect {
  /**
   * Preconditions that fail once a later attempt has begun. A change that bypasses `commit()` must be fenced with them.
   */
  readonly fencingTokens: readonly FencingToken[]
  /**
   * Sets values and records the result for retries, in one commit. If there are more than `SIZES.commitValues` values,
   * the excess is committed first. The result must not contain application data.
   */
  commit(
    values: readonly NewValue[],
    result?: unknown,
    fencingTokens?: readonly FencingToken[],
  ): Promise<void>
  /**
   * For an effect outside the state log. Records the result of `decide`, and returns that same plan to every retry. The
   * effect must be idempotent for a given plan.
   */
  plan<T>(decide: () => Promise<T>): Promise<T>
}

/** The options of one call, and the facts about it that its handler needs. */
export interface Call<Request = never, Reply = unknown> {
  /** Cancels the call. If the abort reason is a string, it is sent over RPC. */
  readonly signal?: AbortSignal | undefined
  /** Whether the call was already sent over a connection that was lost, and so may have taken effect. */
  readonly isRepeated?: boolean | undefined
  /** Whether the call came over RPC, from one of several processes. */
  readonly isOverRpc?: boolean | undefined
  /** The retry header, if the client sent one. */
  readonly retry?: RetryHeader | undefined
  /** Sends the caller a notification or a callback request while the call runs. */
  ask?(request: Request): Reply | Promise<Reply>
}

/**
 * Describes a call to both clients and servers. The part that makes the call declares it, and binds it to its
 * handler in its part.ts.
 */
export interface CallDeclaration<Args = never, Result = unknown, C = Call> {
  /** The call's name in the RPC protocol. */
  readonly name: string
  /** The operation as the user knows it, such as 'append()'. Error messages begin with it. */
  readonly action: string
  /** The permission that the call needs. */
  readonly right: Permission
  /**
   * A `long` call may have to wait for other work. A `long-lived` call lasts until it is stopped, and does not keep the
   * process alive.
   */
  readonly lasts?: 'long' | 'long-lived'
  /** Whether a long-lived call has the timeout of a short call until its first callback arrives. */
  readonly timesOutAtFirst?: true
  /**
   * Set if it changes the store. Says why a retry does no harm:
   *
   * - `append`: the engine finds the deduplication token in the log.
   * - `once`: the writer records the client's id and sequence number with the effect.
   * - `checkpoint`: it saves a value that can be computed again, and the handler never replaces a newer value with it.
   */
  readonly writes?: 'append' | 'once' | 'checkpoint'
  /**
   * Whether later calls of the same `Store` may run concurrently with this call. If so, it uses a separate client id.
   */
  readonly runsBeside?: true
  /**
   * Returns the packed appends in the arguments, so that a server can write its own settings into their retry headers.
   */
  readonly appendsOf?: (args: Args) => Uint8Array | null
  /** Whether the handler acts on what it reads, in which case a node must first catch up with its journal. */
  readonly decides?: true
  /** Whether the call may change which events are visible, as a deletion or an undeletion does. */
  readonly hides?: true
  /** Never set. It exists so that TypeScript can infer the types of the arguments and the result. */
  readonly signature?: (args: Args, call: C) => Result
}

export interface Writer {
  /** Makes a call. Its arguments must stay as they are until it settles. */
  call<Args, Result, C>(
    declared: CallDeclaration<Args, Result, C>,
    args: NoInfer<Args>,
    call?: NoInfer<C>,
  ): Promise<Result>
  /** Announces that the store is closing. Calls are still accepted. */
  beginClosing(): void
  /** Ends any remaining calls. */
  close(): Promise<void>
  /**
   * Records that the client has read values from the state log. If it switches to another node, that node must have
   * them too.
   */
  noteValuesRead?(): void
}
