// One call of `execute()`. It waits for its turn, finds a state, calls `decide`, and appends the events on the condition
// that the state is still right. If it is not, the command starts again. See docs/internals/commands.md.

import { coded, hasCode, mayBeWritten, TetralogError } from '../../../base/errors.js'
import { unlessAborted } from '../../../base/loop/abort.js'
import { bindAsyncContext } from '../../../base/loop/context.js'
import { appendBudget } from '../../../base/loop/turn-budget.js'
import { isThenable } from '../../../base/thenable.js'
import { isGuardConflict } from '../../../log/append/guard.js'
import { isUnusedNow, receiptFor } from '../../../log/append/idempotency.js'
import type { StoreContext } from '../../../log/context.js'
import type { Release } from '../../../log/decision-locks.js'
import { SharedLock } from '../../../log/shared-lock.js'
import type { EventType, Executed, ExecutedOver, Fold, Receipt } from '../../../types/index.js'
import { isSameStamp } from '../../snapshots/stamps.js'
import type { FoldInput } from '../input.js'
import { type LoadedState, loadState } from '../load.js'
import { type Basis, guardsDeletions, keptBasis, loadedBasis } from './basis.js'
import { eventsOfDecision } from './decision.js'
import { currentDecision, decideAs, refuseNested } from './nesting.js'
import { isRecentKey } from './recent-ids.js'
import type { CommandOptions, Decide, Outcome } from './request.js'
import { storeDecision } from './storing.js'
import { type Candidate, Turn } from './turn.js'

/** With fewer attempts than this, a command takes the shared lock at once, and never speculates. */
const MIN_OPTIMISTIC_ATTEMPTS = 4
/** How many decisions a command may waste on pending events before it waits for a turn of its own. */
const MAX_SPECULATIONS = 4

/** The errors of an append that another decision might have avoided. */
const OF_THE_DECISION = [
  'ERR_INVALID_ARGUMENT',
  'ERR_LIMIT_EXCEEDED',
  'ERR_CONDITION_FAILED',
  'ERR_ID_CONFLICT',
  'ERR_FORBIDDEN',
  'ERR_KEY',
]

/** Why a command starts again. Only a conflict uses up an attempt. */
type Retry = 'conflict' | 'stale'

export class Command<S> implements Candidate<S> {
  readonly context: StoreContext
  readonly fold: Fold<S>
  readonly input: FoldInput<EventType>
  readonly options: CommandOptions
  readonly ticket: number
  readonly mustCatchUp: boolean
  hasCaughtUp: boolean
  onStored: ((receipt: Receipt) => void) | undefined
  invitation: Candidate<S>['invitation']
  readonly #decide: Decide<S>
  readonly #within = currentDecision()
  /** Settles with the calls that were made before this one, whose effects the decision must see. */
  readonly #earlier: Promise<void> | undefined
  /** Set if other processes may run commands on the same input. */
  readonly #lock: SharedLock | undefined
  readonly #refuseOtherLog: () => void
  #speculations: number
  #conflicts = 0
  #hasDecided = false
  /** Whether it has decided on a state that was neither a guess nor pending. */
  #isRetry = false

  constructor(
    context: StoreContext,
    fold: Fold<S>,
    input: FoldInput<EventType>,
    decide: Decide<S>,
    options: CommandOptions,
  ) {
    const { session, writer } = context
    const { idempotencyKey, attempts, signal } = options
    const isOnNode = session.catchUp !== undefined
    this.context = context
    this.fold = fold
    this.input = input
    this.options = options
    this.ticket = context.decisionLocks.tickets++
    this.mustCatchUp =
      isOnNode && (idempotencyKey !== undefined || attempts === 1 || !guardsDeletions(context))
    this.hasCaughtUp = !isOnNode
    this.#decide = bindAsyncContext(decide)
    this.#earlier = context.order.settled()
    this.#lock =
      writer.isOverRpc || isOnNode ? new SharedLock(writer, input.key, signal) : undefined
    this.#refuseOtherLog = session.guardLog()
    const isRepeat = idempotencyKey !== undefined && isRecentKey(context, idempotencyKey)
    const isOrdinary = !isRepeat && !this.#needsLock && !this.#earlier && !this.#within
    this.#speculations = isOrdinary ? MAX_SPECULATIONS : 0
  }

  /** Taking the lock also rejects a read-only token, before `decide` runs. */
  get #needsLock(): boolean {
    return this.options.attempts < MIN_OPTIMISTIC_ATTEMPTS || this.context.hasReadToken === true
  }

  get maySpeculate(): boolean {
    return this.#speculations > 0 && this.#lock?.isRequested !== true
  }

  async run(): Promise<Executed<S> | ExecutedOver<S>> {
    const { decisionLocks, session } = this.context
    const { key, entity } = this.input
    const { signal } = this.options
    const lock = this.#lock
    let turn: Turn<S> | undefined = this.#enter(await decisionLocks.acquire(key, signal, this))
    try {
      refuseNested(this.#within, decisionLocks, key)
      if (this.#earlier !== undefined) await unlessAborted(this.#earlier, signal)
      if (lock && this.#needsLock) await lock.take()
      for (;;) {
        const outcome = await this.#attempt(turn)
        if (typeof outcome === 'object') {
          const { state, offset, receipt } = outcome
          return entity === undefined
            ? { state, head: offset, receipt }
            : { state, version: offset, receipt }
        }
        if (turn.isShared) {
          // It queues before it leaves, so that it stays ahead of later calls.
          const acquiring = decisionLocks.acquire(key, signal, this, true)
          turn.leave()
          turn = undefined
          turn = this.#enter(await acquiring)
        }
        if (outcome === 'conflict') await lock?.afterConflict(session.catchUp !== undefined)
      }
    } finally {
      if (turn === undefined) lock?.release()
      else turn.leave(lock)
    }
  }

  #enter(release: Release): Turn<S> {
    return this.invitation?.turn ?? new Turn(this, release)
  }

  async #attempt(turn: Turn<S>): Promise<Outcome<S> | Retry> {
    const { session, contention } = this.context
    const { idempotencyKey, signal } = this.options
    let basis = this.invitation?.basis
    // A client does not ask about its id in advance if it speculates. The engine recognises a repeated append.
    let skipsIdCheck = session.isRemote
    this.invitation = undefined
    if (basis === undefined) {
      // A loop of commands that append nothing would otherwise never let the event loop run.
      if (!session.isRemote && appendBudget.isSpentSampled()) await appendBudget.nextTurn()
      turn.beginRead()
      const repeated = this.mustCatchUp && (await this.#catchUp())
      if (repeated) return repeated
      if (this.#lock?.isRequested !== false || !contention.has(this.input.key))
        basis = keptBasis(this, this.maySpeculate && !this.mustCatchUp && !this.#hasDecided)
      if (basis === undefined) {
        const loaded = await this.#load(this.#lock)
        skipsIdCheck = loaded.isChecked
        basis = loadedBasis(this, loaded, turn.next !== undefined)
      }
      if (turn.next !== undefined) turn.beginDecision()
    } else this.#speculations--
    // Checked after the load, so that a repeated command never decides on a state that already contains its own events.
    if (idempotencyKey && !skipsIdCheck && !isUnusedNow(session, idempotencyKey)) {
      const repeated = await this.#repeated()
      if (repeated) return repeated
    }
    signal?.throwIfAborted()
    session.refuseIfClosed()

    let events: readonly unknown[]
    try {
      const decision = this.#callDecide(basis)
      events = eventsOfDecision(
        isThenable(decision) ? await unlessAborted(decision, signal) : decision,
        this.input.entity,
      )
    } catch (error) {
      if (basis.predecessor) turn.invite(basis, [], basis.predecessor)
      if (await this.#isStale(basis)) return 'stale'
      throw error
    }
    this.#refuseOtherLog()
    signal?.throwIfAborted()
    if (events.length === 0) {
      if (basis.predecessor) turn.invite(basis, [], basis.predecessor)
      return (await this.#isStale(basis))
        ? 'stale'
        : { state: basis.state, offset: basis.offset, receipt: undefined }
    }
    try {
      return await storeDecision(this, turn, basis, events)
    } catch (error) {
      return await this.#afterFailure(basis, error)
    }
  }

  #callDecide({ state, offset, isGuess, predecessor }: Basis<S>): unknown {
    const { decisionLocks } = this.context
    const one = {
      decisionLocks,
      key: this.input.key,
      within: this.#within,
      isRetry: this.#isRetry,
      isDone: false,
    }
    this.#hasDecided = true
    this.#isRetry ||= !isGuess && predecessor === undefined
    return decideAs(one, () => this.#decide(state, offset))
  }

  /** With a lock, it first queues for that if the input is contended. */
  #load(lock?: SharedLock): Promise<LoadedState<S>> {
    const { idempotencyKey, signal, partial } = this.options
    const bounds = signal === undefined ? {} : { signal }
    return loadState(this.context, this.fold, this.input, bounds, partial, { idempotencyKey, lock })
  }

  async #earlierReceipt(): Promise<Receipt | undefined> {
    const { idempotencyKey: key, signal } = this.options
    return key && unlessAborted(receiptFor(this.context.session, key, this.input.entity), signal)
  }

  /** Returns the outcome of an earlier command with the same id, if there is one. */
  async #repeated(): Promise<Outcome<S> | undefined> {
    const receipt = await this.#earlierReceipt()
    return receipt && { ...(await this.#load()), receipt }
  }

  /** Catches up with the journal. Without the journal, a command that the node already has still gets its outcome. */
  async #catchUp(): Promise<Outcome<S> | undefined> {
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

  /** Whether the basis of a decision that stores nothing was wrong. No append has checked that. */
  async #isStale({ predecessor, isGuess, offset, stamp }: Basis<S>): Promise<boolean> {
    const { recentStates } = this.context
    const { signal } = this.options
    if (predecessor) {
      if (!(await unlessAborted(predecessor.isStored, signal))) return true
      if ((await this.#earlierReceipt()) === undefined) return false
      this.#speculations = 0
      return true
    }
    if (this.hasCaughtUp && !isGuess) return false
    signal?.throwIfAborted()
    if (!this.hasCaughtUp && (await this.#catchUp())) return true
    const loaded = await this.#load()
    const isStale =
      loaded.offset !== offset ||
      !isSameStamp(stamp, loaded.stamp) ||
      (!loaded.isChecked && (await this.#earlierReceipt()) !== undefined)
    if (isGuess && !isStale) recentStates.noteUse(true)
    return isStale
  }

  /** Throws the error of an append, unless the command can start again. */
  async #afterFailure(basis: Basis<S>, error: unknown): Promise<Retry> {
    if (!(error instanceof TetralogError) || mayBeWritten(error)) throw error
    if (!isGuardConflict(error) && !this.input.isConflict(error)) {
      if (OF_THE_DECISION.includes(error.code) && (await this.#isStale(basis))) return 'stale'
      throw error
    }
    if (basis.isGuess) this.context.recentStates.noteUse(false)
    if (basis.isGuess || basis.predecessor) return 'stale'
    this.#speculations = 0
    if (++this.#conflicts < this.options.attempts) return 'conflict'
    throw isGuardConflict(error) ? inputChanged(this.input.entity, basis.offset) : error
  }
}

/** Reports a guard that has failed with the code of any other conflict, so that callers handle both alike. */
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
