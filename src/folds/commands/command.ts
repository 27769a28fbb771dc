// One call of `execute()`: its arguments, and what it has to remember from one attempt to the next. run-command.ts has
// the algorithm.

import type { StoreContext } from '../../core/context.js'
import type { AsyncContext } from '../../core/loop/context.js'
import type { EventType, Fold, Receipt } from '../../types/index.js'
import type { FoldInput } from '../input.js'
import type { CommandAttempt, Decider } from './attempt.js'
import { type DecisionLocks, decisionLocks, type Turn } from './decision-locks.js'
import { LockGroup } from './lock-group.js'
import { currentDecision } from './nesting.js'
import { namedEntities, type Priority } from './priority.js'
import { isRecentKey } from './recent-ids.js'
import type { CommandOptions, Decide, JointMember, MemberRequest } from './request.js'
import { type CommandLock, SharedLock } from './shared-lock.js'
import { needsSharedLock, type TurnTaker } from './turns.js'

/** How many decisions a command may waste as a follower before it waits for a turn of its own. */
const MAX_SPECULATIONS = 4

export class Command<S> implements TurnTaker, Decider<S> {
  readonly context: StoreContext
  readonly fold: Fold<S>
  readonly input: FoldInput<EventType>
  readonly options: CommandOptions
  readonly members: readonly MemberRequest[] | undefined
  onStored: ((receipt: Receipt) => void) | undefined

  // Its place among other calls (turns.ts).
  readonly locks: DecisionLocks
  readonly ticket: number
  readonly sharedLock: CommandLock | undefined
  readonly earlierCalls: Promise<void> | undefined
  readonly within = currentDecision()
  turn: Turn | undefined
  otherTurns: readonly Turn[] | undefined
  priority: Priority | undefined
  callerContext: AsyncContext | undefined
  isPrepared: boolean

  // Its decisions (attempt.ts).
  readonly decide: Decide<S>
  readonly refuseOtherLog: () => void
  hasDecided = false
  isRetry = false

  /** Whether its node has to catch up with the journal before it decides (catching-up.ts). */
  readonly mustCatchUp: boolean
  hasCaughtUp: boolean
  /** The attempt that a leader has made for it (followers.ts). */
  followerAttempt: CommandAttempt<S> | undefined
  /** How many more times it may decide on a guessed or pending state. */
  speculations: number
  /** How many of its attempts are used up (conflicts.ts). */
  conflicts = 0

  constructor(
    context: StoreContext,
    fold: Fold<S>,
    input: FoldInput<EventType>,
    decide: Decide<S>,
    options: CommandOptions,
    members?: readonly JointMember[],
  ) {
    const { access, session } = context
    const { idempotencyKey, attempts } = options
    const isOnNode = session.catchUp !== undefined
    this.context = context
    this.fold = fold
    this.input = input
    this.options = options
    this.members = members?.map(({ name, fold, input }) => ({
      name,
      fold,
      input,
      context,
      options,
    }))

    this.locks = decisionLocks(context)
    this.ticket = this.locks.tickets++
    this.sharedLock = access.mode !== 'embedded' || isOnNode ? this.#newSharedLock() : undefined
    this.earlierCalls = context.order.settled()
    this.isPrepared = !needsSharedLock(this) && !this.earlierCalls && !this.within

    this.decide = decide
    this.refuseOtherLog = session.pinLog()

    this.mustCatchUp =
      isOnNode && (idempotencyKey !== undefined || attempts === 1 || access.isLimited)
    this.hasCaughtUp = !isOnNode
    const isRepeat = idempotencyKey !== undefined && isRecentKey(context, idempotencyKey)
    this.speculations = this.isPrepared && !isRepeat && !members ? MAX_SPECULATIONS : 0
  }

  get keys(): readonly string[] {
    return this.members?.map(({ input }) => input.key) ?? [this.input.key]
  }

  /** The rivals of a command over a query include the commands on the entities that it names. */
  #newSharedLock(): CommandLock {
    const { context, input, options, members } = this
    const { filters } = input
    if (!members && !filters) return new SharedLock(context.writer, input.key, options.signal)
    return new LockGroup(
      context.writer,
      this.keys,
      () => namedEntities(filters ?? []),
      options.signal,
    )
  }

  /** Whether it may decide on a guessed or pending state. */
  get maySpeculate(): boolean {
    return this.speculations > 0 && this.sharedLock?.isRequested !== true
  }
}
