// The arguments and the result of a command, as its steps pass them around.
import type { StoreContext } from '../../core/context.js'
import type { AppendOptions, EventType, Fold, Receipt } from '../../types/index.js'
import type { FoldInput } from '../input.js'

/** `offset` is the entity's version, or a position if the input is a query. */
export type Decide<S> = (state: S, offset: number) => unknown

export interface CommandOptions {
  readonly idempotencyKey: Uint8Array | undefined
  readonly attempts: number
  readonly signal: AbortSignal | undefined
  readonly partial: boolean
  readonly append: Pick<AppendOptions, 'unless' | 'durability' | 'transaction'> | undefined
  /**
   * Transforms the result of `decide`. This is a separate step, because a wrapper around `decide` would hide whether
   * that function is declared `async`.
   */
  readonly amend: ((decision: unknown) => unknown) | undefined
}

export interface CommandRequest<S> {
  readonly context: StoreContext
  readonly fold: Fold<S>
  readonly input: FoldInput<EventType>
  readonly options: CommandOptions
  /** False while this node may not have applied everything that was stored before the call. */
  readonly hasCaughtUp: boolean
  /** Called as soon as the command's events are stored, while a closing store still waits for it. */
  readonly onStored: ((receipt: Receipt) => void) | undefined
}

export interface CommandOutcome<S> {
  readonly state: S
  readonly offset: number
  readonly receipt: Receipt | undefined
}
