// How the other parts of the package attach to the core. Each that handles calls has a part.ts, and open/parts.ts
// lists those. A part keeps what it needs in memory with `perStore()` from context.ts.

import type { Call, CallDeclaration, Effect } from './calls/writer.js'
import type { StoreContext, WriterContext } from './context.js'
import type { CheckedFilter } from './read/checked-filter.js'
import type { Session } from './read/session.js'

export interface Part {
  /** The writer's side of the part's calls. A call runs entirely in the writer's thread, because the locks are there. */
  readonly handlers?: readonly (CallHandler | OnceHandler)[]
  /** The calls that a limited token may make. A server refuses it all others. */
  readonly limitedHandlers?: readonly CallHandler<LimitedToken>[]
  /** Runs for every store, before its first call. */
  attach?(context: StoreContext): void
  /** Runs after `attach()` for a store that is its own writer. */
  attachWriter?(context: WriterContext): void
  /** Runs after `attach()` for the store that a server gives to a limited token. */
  attachLimited?(context: StoreContext, token: LimitedToken): void
  /** Runs when the writer's store begins to close. Calls are still accepted. */
  beginClosing?(context: WriterContext): void
  /** Runs after the last call, before the engine closes. Parts close in the order in which they are listed. */
  close?(context: WriterContext): Promise<void> | void
}

/** A limited token, as the server knows it. */
export interface LimitedToken {
  /** The store without limits. */
  readonly whole: StoreContext
  /** The same for all tokens with the same limits. */
  readonly digest: string
  /** Reads only the token's events. */
  readonly session: Session
  /** Appends a packed submission within the token's limits, and returns the packed outcomes. */
  append(submission: Uint8Array): Promise<Uint8Array>
  allows(entity: string, scope: string): boolean
  /** Whether the token may access all events of an entity, in every scope. */
  owns(entity: string): boolean
  /** Whether purged events of the token may have matched the filters. */
  mayOwnPurged(filters: readonly CheckedFilter[]): Promise<boolean>
}

type AnyCall = CallDeclaration<never, unknown, never>

export interface CallHandler<Context = WriterContext> {
  readonly declared: AnyCall
  run(context: Context, args: never, call: never): Promise<unknown>
}

/** remote/deduplication.ts turns it into a `CallHandler`. */
export interface OnceHandler {
  readonly declared: AnyCall
  runOnce(context: WriterContext, args: never, effect: Effect, call: never): Promise<unknown>
  readonly finish: ((context: WriterContext, args: never) => Promise<void>) | undefined
}

type Run<Context, Args, Result, C> = (
  context: Context,
  args: NoInfer<Args>,
  call: NoInfer<C>,
) => Promise<NoInfer<Result>>

export const handle = <Args, Result, C>(
  declared: CallDeclaration<Args, Result, C>,
  run: Run<WriterContext, Args, Result, C>,
): CallHandler => ({ declared, run })

/**
 * Binds a call that must take effect only once, even if it is retried. On a retry, `finish` completes any work that
 * follows the effect, because the first attempt may have stopped before that.
 */
export const handleOnce = <Args, Result, C extends Call<never>>(
  declared: CallDeclaration<Args, Result, C>,
  runOnce: (
    context: WriterContext,
    args: Args,
    effect: Effect,
    call: C,
  ) => Promise<NoInfer<Result>>,
  finish?: (context: WriterContext, args: Args) => Promise<void>,
): OnceHandler => ({ declared, runOnce, finish })

/** Allows a call for limited tokens. Without `run`, the call goes to the writer as it is. */
export const allowLimited = <Args, Result, C>(
  declared: CallDeclaration<Args, Result, C>,
  run: Run<LimitedToken, Args, Result, C> = ({ whole }, args, call) =>
    whole.writer.call(declared, args, call),
): CallHandler<LimitedToken> => ({ declared, run })
