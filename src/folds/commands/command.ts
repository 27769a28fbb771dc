// Runs one call of `execute()`. The command waits for its input's lock. One hold of that lock is a turn, and the
// command that holds it is the leader. A leader finds a state, calls `decide`, and appends the events on the condition
// that the state is still current. If it is not, the command retries. docs/internals/commands.md lists the rules, and
// the file that implements each.

import { isUnusedNow, receiptFor } from '../../core/append/idempotency.js'
import type { StoreContext } from '../../core/context.js'
import { coded, hasCode, isRefused, mayBeWritten, TetralogError } from '../../core/errors/errors.js'
import { unlessAborted } from '../../core/loop/abort.js'
import { type AsyncContext, inOwnAsyncContext, presentContext } from '../../core/loop/context.js'
import { unlessReadAborted } from '../../core/loop/stalled-calls.js'
import { commandBudget } from '../../core/loop/turn-budget.js'
import type { EventType, Executed, ExecutedOver, Fold, Receipt } from '../../types/index.js'
import type { FoldInput } from '../input.js'
import { type LoadedState, loadState } from '../load.js'
import { recentStates } from '../recent-states.js'
import { isSameStamp } from '../snapshots/stamps.js'
import { withAbortGrace } from './aborting.js'
import { CommandAttempt, type Decider, hasTransaction, isKnownAsync } from './attempt.js'
import { type Basis, basisNow, guessedBasis, loadedBasis } from './basis.js'
import { contention } from './contention.js'
import type { DecisionAppend } from './decision-append.js'
import { decisionLocks, Turn } from './decision-locks.js'
import { type QueuedCommand, runFollowers } from './followers.js'
import { currentDecision, decideAs, refuseNested } from './nesting.js'
import { loadAsOf, loadedOutcome, outcomeOf } from './outcome.js'
import { isRecentKey } from './recent-ids.js'
import type { CommandOptions, CommandOutcome, Decide } from './request.js'
import { SharedLock } from './shared-lock.js'

/**
 * A command that is allowed fewer attempts than this takes the shared lock at once, and never speculates, which means
 * deciding on a guessed or pending state.
 */
const MIN_OPTIMISTIC_ATTEMPTS = 4
/** How many decisions a command may waste as a follower before it waits for a turn of its own. */
const MAX_SPECULATIONS = 4

/** Errors of an append that depend on what was decided. They are reported only if the decision's basis was right. */
const DECISION_ERRORS = [
  'ERR_INVALID_ARGUMENT',
  'ERR_LIMIT_EXCEEDED',
  'ERR_CONDITION_FAILED',
  'ERR_ID_CONFLICT',
  'ERR_FORBIDDEN',
  'ERR_KEY',
]

export class Command<S> implements QueuedCommand<S>, Decider<S> {
  readonly context: StoreContext
  readonly fold: Fold<S>
  readonly input: FoldInput<EventType>
  readonly options: CommandOptions
  readonly ticket: number
  readonly mustCatchUp: boolean
  readonly refuseOtherLog: () => void
  hasCaughtUp: boolean
  /** Called as soon as the command's events are stored, while a closing store still waits for it. */
  onStored: ((receipt: Receipt) => void) | undefined
  readonly #decide: Decide<S>
  readonly #within = currentDecision()
  /** Settles when the store's earlier calls have settled. The decision must see their effects. */
  readonly #earlier: Promise<void> | undefined
  /** Set if other processes may run commands on the same input. */
  readonly #lock: SharedLock | undefined
  /**
   * The caller's async context. It is captured when the command has to wait, because a leader may then run its
   * `decide`.
   */
  #asyncContext: AsyncContext | undefined
  /** The attempt that this command has made as a follower, in a leader's loop. */
  #followed: CommandAttempt<S> | undefined
  #speculations: number
  #conflicts = 0
  /** Whether `#prepare()` has run or is unnecessary. */
  #isPrepared: boolean
  #hasDecided = false
  /** Whether the next decision repeats one whose state was neither a guess nor pending. */
  #isRetry = false

  constructor(
    context: StoreContext,
    fold: Fold<S>,
    input: FoldInput<EventType>,
    decide: Decide<S>,
    options: CommandOptions,
  ) {
    const { access, session, writer } = context
    const { idempotencyKey, attempts, signal } = options
    const isOnNode = session.catchUp !== undefined
    this.context = context
    this.fold = fold
    this.input = input
    this.options = options
    this.ticket = decisionLocks(context).tickets++
    this.mustCatchUp =
      isOnNode &&
      (idempotencyKey !== undefined || attempts === 1 || context.access.isLimited === true)
    this.hasCaughtUp = !isOnNode
    this.#decide = decide
    this.#earlier = context.order.settled()
    this.#lock =
      access.mode !== 'embedded' || isOnNode ? new SharedLock(writer, input.key, signal) : undefined
    this.refuseOtherLog = session.pinLog()
    this.#isPrepared = !this.#needsLock && !this.#earlier && !this.#within
    const isRepeat = idempotencyKey !== undefined && isRecentKey(context, idempotencyKey)
    this.#speculations = this.#isPrepared && !isRepeat ? MAX_SPECULATIONS : 0
  }

  /** Taking the lock also rejects a read-only token, before `decide` runs. */
  get #needsLock(): boolean {
    return (
      this.options.attempts < MIN_OPTIMISTIC_ATTEMPTS ||
      (this.context.access.permission === 'read') === true
    )
  }

  get #maySpeculate(): boolean {
    return this.#speculations > 0 && this.#lock?.isRequested !== true
  }

  get mayFollow(): boolean {
    const { access, session } = this.context
    const key = this.options.idempotencyKey
    if (!this.#maySpeculate || isKnownAsync(this.#decide) || hasTransaction(this)) return false
    try {
      // A client leaves it to the engine to recognise a repeated append.
      return key === undefined || access.mode === 'connected' || isUnusedNow(session, key)
    } catch {
      // The command meets the error again in a turn of its own.
      return false
    }
  }

  async run(): Promise<Executed<S> | ExecutedOver<S>> {
    const lock = this.#lock
    let turn: Turn | undefined = await this.#queue()
    try {
      for (;;) {
        const attempt = this.#followed ?? (await this.#lead(turn))
        if (!(attempt instanceof CommandAttempt)) return this.#result(attempt)
        const { basis, append, failure, state } = attempt
        const conflicts = this.#conflicts
        this.#followed = undefined
        if (append !== undefined) {
          try {
            return this.#result(await withAbortGrace(append, outcomeOf(append, this.onStored)))
          } catch (error) {
            await this.#throwUnlessStale(attempt, error)
          } finally {
            append.end()
          }
        } else if (await this.#stands(attempt)) {
          if (failure) throw failure.error
          const { original } = basis
          return this.#result(
            original?.hasChanged()
              ? await loadAsOf(this, original.position, undefined)
              : { state, offset: basis.offset, receipt: undefined },
          )
        }
        if (turn.isShared) {
          // The command queues again before it leaves the turn, so that it stays ahead of later calls.
          const next = this.#queue()
          turn.leave()
          turn = undefined
          turn = await next
        }
        if (this.#conflicts > conflicts)
          await lock?.afterConflict(this.context.session.catchUp !== undefined)
      }
    } finally {
      if (turn === undefined) lock?.release()
      // The shared lock is held until the turn ends, because the command's followers still need it.
      else if (lock?.isRequested) turn.onEnd = () => lock.release()
      turn?.leave()
    }
  }

  #queue(): Turn | Promise<Turn> {
    const turn = decisionLocks(this.context).acquire(this.input.key, this.options.signal, this)
    if (!(turn instanceof Turn)) this.#asyncContext ??= presentContext()
    return turn
  }

  #result({ state, offset, receipt }: CommandOutcome<S>): Executed<S> | ExecutedOver<S> {
    return this.input.entity === undefined
      ? { state, head: offset, receipt }
      : { state, version: offset, receipt }
  }

  /**
   * Makes an attempt as the leader. If a command with the same id is already stored, this returns its outcome instead.
   */
  async #lead(turn: Turn): Promise<CommandAttempt<S> | CommandOutcome<S>> {
    const { access, session } = this.context
    const { idempotencyKey } = this.options
    if (!this.#isPrepared) await this.#prepare()
    // A loop of commands that append nothing would otherwise never let the event loop run.
    if (access.mode !== 'connected' && commandBudget.isSpentSampled())
      await commandBudget.nextTurn()
    const ticketLimit = decisionLocks(this.context).tickets
    const known = this.mustCatchUp && (await this.#catchUp())
    if (known) return known
    const basis =
      this.#basisNow(turn) ?? loadedBasis(this, await this.#load(this.#lock), this.#hasDecided)
    // Checked after the load, so that a repeated command never decides on a state that already contains its own events.
    const mayBeRepeat = idempotencyKey && !basis.isChecked && !isUnusedNow(session, idempotencyKey)
    const repeated = mayBeRepeat && (await this.#repeated())
    if (repeated) return repeated

    const attempt = new CommandAttempt(this, basis, undefined, turn)
    if (attempt.promise !== undefined) await attempt.awaitDecision()
    else if (attempt.append?.packed) runFollowers(this, attempt.append, turn, ticketLimit)
    return attempt
  }

  async #prepare(): Promise<void> {
    this.#isPrepared = true
    refuseNested(this.#within, decisionLocks(this.context), this.input.key)
    await unlessAborted(this.#earlier, this.options.signal)
    if (this.#needsLock) await this.#lock?.take()
  }

  /** Returns a basis that needs no waiting, unless the command has to queue behind those of other processes. */
  #basisNow(turn: Turn): Basis<S> | undefined {
    const { access } = this.context
    if (this.#lock?.isRequested === false && contention(this.context).has(this.input.key))
      return undefined
    const isFirstTry = this.#maySpeculate && !this.mustCatchUp && !this.#hasDecided
    if (access.mode === 'connected') return isFirstTry ? guessedBasis(this) : undefined
    // A stamp from just after this command's call is recent enough only if the command has not waited, and no other is
    // queued. Otherwise the stamp must be taken after all calls so far.
    const isAlone = isFirstTry && this.#asyncContext === undefined && turn.next === undefined
    return basisNow(this, isAlone ? this.ticket : decisionLocks(this.context).tickets)
  }

  follow(basis: Basis<S>, previous: DecisionAppend<S>, turn: Turn): CommandAttempt<S> {
    this.#followed = new CommandAttempt(this, basis, previous, turn)
    this.#speculations = this.#followed.isDiscarded ? 0 : this.#speculations - 1
    return this.#followed
  }

  inContext<T>(step: () => T): T {
    return this.#asyncContext ? this.#asyncContext.runInAsyncScope(step) : step()
  }

  callDecide({ state, offset, isGuess }: Basis<S>, isFollower: boolean): unknown {
    const { key } = this.input
    const isRetry = this.#isRetry
    const decide = () => inOwnAsyncContext(this.#decide, state, offset)
    this.#hasDecided = true
    this.#isRetry ||= !isGuess && !isFollower
    if (!isRetry) return decide()
    return decideAs(
      { decisionLocks: decisionLocks(this.context), key, within: this.#within, isDone: false },
      decide,
    )
  }

  /** Loads the state. If `lock` is given and the input is contended, the load first queues for that lock. */
  #load(lock?: SharedLock): Promise<LoadedState<S>> {
    const { idempotencyKey, signal, partial } = this.options
    const bounds = signal === undefined ? {} : { signal }
    return loadState(this.context, this.fold, this.input, bounds, partial, { idempotencyKey, lock })
  }

  async #earlierReceipt(): Promise<Receipt | undefined> {
    const { idempotencyKey: key, signal } = this.options
    return (
      key &&
      unlessReadAborted(
        this.context.session,
        receiptFor(this.context.session, key, this.input.entity),
        signal,
      )
    )
  }

  /** Returns the outcome of an earlier command with the same id, if there is one. */
  async #repeated(): Promise<CommandOutcome<S> | undefined> {
    const receipt = await this.#earlierReceipt()
    return receipt && loadedOutcome(this, await this.#load(), receipt)
  }

  /**
   * Catches up with the journal. If the journal is unavailable but this node has already stored the command, this
   * returns the stored command's outcome instead of rejecting.
   */
  async #catchUp(): Promise<CommandOutcome<S> | undefined> {
    try {
      await unlessAborted(this.context.session.catchUp?.(), this.options.signal)
      this.hasCaughtUp = true
      return undefined
    } catch (error) {
      const repeated = hasCode(error, 'ERR_JOURNAL') && (await this.#repeated())
      if (repeated) return repeated
      throw error
    }
  }

  /**
   * Whether a decision that has stored nothing is final, because its basis was right. This needs a check of its own,
   * since no append's condition has verified the basis.
   */
  async #stands({ basis, previous, isDiscarded }: CommandAttempt<S>): Promise<boolean> {
    const { signal } = this.options
    if (isDiscarded) return false
    if (previous) {
      const isStored = previous.receipt.then(
        (receipt) => previous.isStoredAsApplied(receipt),
        () => false,
      )
      if (!(await unlessAborted(isStored, signal))) return false
      if ((await this.#earlierReceipt()) === undefined) return true
      this.#speculations = 0
      return false
    }
    if (this.hasCaughtUp && !basis.isGuess) return true
    signal?.throwIfAborted()
    if (!this.hasCaughtUp && (await this.#catchUp())) return false
    const loaded = await this.#load()
    const stands =
      loaded.offset === basis.offset &&
      isSameStamp(basis.stamp, loaded.stamp) &&
      (loaded.isChecked || (await this.#earlierReceipt()) === undefined)
    if (basis.isGuess && stands) recentStates(this.context).noteUse(true)
    return stands
  }

  /** Throws the error of an append, unless the command can start again. Failed speculation uses up no attempt. */
  async #throwUnlessStale(attempt: CommandAttempt<S>, error: unknown): Promise<void> {
    const { basis, previous } = attempt
    if (!(error instanceof TetralogError) || mayBeWritten(error)) throw error
    if (!isRefused(error) && !this.input.isConflict(error)) {
      if (DECISION_ERRORS.includes(error.code) && !(await this.#stands(attempt))) return
      throw error
    }
    if (basis.isGuess) recentStates(this.context).noteUse(false)
    if (basis.isGuess || previous) return
    this.#speculations = 0
    if (++this.#conflicts < this.options.attempts) return
    throw isRefused(error) ? inputChanged(this.input.entity, basis.offset) : error
  }
}

/**
 * Returns the error for a failed guard. It has the same code as any other conflict, so that callers handle both alike.
 */
export function inputChanged(entity: string | undefined, offset: number): Error {
  const events = entity === undefined ? 'Events of the query' : `Events of '${entity}'`
  const message = `${events} were deleted, redacted, restored or expired after the command had loaded them: run it again.`
  return entity === undefined
    ? coded('ERR_CONDITION_FAILED', message, { position: offset, index: 0 })
    : coded('ERR_WRONG_EXPECTED_VERSION', message, {
        entity,
        expected: offset,
        actual: offset,
        index: undefined,
      })
}
