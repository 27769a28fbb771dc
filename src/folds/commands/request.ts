// The arguments and the result of a command, as its steps pass them around.
import type { StoreContext } from '../../core/context.js'
import type { AppendOptions, EventType, Fold, Receipt } from '../../types/index.js'
import type { EntityInput, FoldInput } from '../input.js'

/** `offset` is the entity's version, or a position if the input is a query. A joint command has a version for each member. */
export type Decide<S> = (state: S, offset: number | Versions, now: Date) => unknown

type Versions = Readonly<Record<string, number>>

/** One entity of a joint command (joint/members.ts). */
export interface JointMember {
  /** The key under which the program has named it. */
  readonly name: string
  readonly fold: Fold<unknown>
  readonly input: EntityInput<EventType>
}

export type MemberRequest = JointMember & Pick<StateRequest<unknown>, 'context' | 'options'>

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

/** What it takes to find and keep the state of one input. */
export interface StateRequest<S> {
  readonly context: StoreContext
  readonly fold: Fold<S>
  readonly input: FoldInput<EventType>
  readonly options: CommandOptions
}

export interface CommandRequest<S> extends StateRequest<S> {
  /** Set for a joint command, whose `fold` and `input` are those of the first member. */
  readonly members: readonly MemberRequest[] | undefined
  /** False while this node may not have applied everything that was stored before the call. */
  readonly hasCaughtUp: boolean
  /** Called as soon as the command's events are stored, while a closing store still waits for it. */
  readonly onStored: ((receipt: Receipt) => void) | undefined
}

export interface CommandOutcome<S> {
  readonly state: S
  readonly offset: number
  /** Set for a joint command, in place of `offset`. */
  readonly versions?: Versions
  readonly receipt: Receipt | undefined
}
