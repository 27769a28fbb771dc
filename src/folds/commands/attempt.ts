// One attempt of a command: a call of `decide`, and the append that results from it.
//
// The leader is the command that holds an entity's lock. Its followers are waiting commands that decide on its pending
// events, before those are stored.
//
// A command whose `decide` returns a promise cannot have followers, and cannot be a follower. Such a `decide` may read
// the store, and would not find the pending events that its state includes. A synchronous `decide` is safe, because all
// reads of the store are asynchronous.
import { unlessAborted } from '../../core/loop/abort.js'
import { inOwnAsyncContext } from '../../core/loop/context.js'
import { isThenable } from '../../core/loop/thenable.js'
import { noteKeys } from '../../personal/read/key-use.js'
import type { Basis } from './basis.js'
import { eventsOfDecision } from './decision.js'
import { DecisionAppend } from './decision-append.js'
import type { DecisionLocks, Turn } from './decision-locks.js'
import { eventsOfJointDecision, versionsOf } from './joint/decision.js'
import { decideAs, type PendingDecision } from './nesting.js'
import type { CommandRequest, Decide } from './request.js'

/** The parts of a command that an attempt needs. */
export interface Decider<S> extends CommandRequest<S> {
  readonly decide: Decide<S>
  readonly locks: DecisionLocks
  readonly keys: readonly string[]
  readonly within: PendingDecision | undefined
  /** Throws if the server's log has been replaced, as by a restore, since the command was called. */
  readonly refuseOtherLog: () => void
  hasDecided: boolean
  /** Whether the next decision repeats one whose state was neither a guess nor pending. */
  isRetry: boolean
}

/** The append of such a command joins the queue only after its function, so it can neither follow nor be followed. */
export const hasTransaction = <S>({ options }: CommandRequest<S>): boolean =>
  options.append?.transaction !== undefined

/**
 * One call of `decide`. It results in an append, a failure, or neither if there is nothing to append. No step throws,
 * because an error counts only once the basis is confirmed, and a follower's must not reach its leader.
 */
export class CommandAttempt<S> {
  readonly basis: Basis<S>
  /** For a follower, the last append before it. Its basis has the events of that append. */
  readonly previous: DecisionAppend<S> | undefined
  /** Whether `decide` has returned a promise. */
  isAsync = false
  append: DecisionAppend<S> | undefined
  failure: { readonly error: unknown } | undefined
  /** Whether the append has failed in a way that uses up one of the command's attempts. */
  hasConflict = false
  /** The state for the caller, if nothing is appended. */
  state: S
  readonly #command: Decider<S>
  #decision: unknown

  constructor(command: Decider<S>, basis: Basis<S>, previous: DecisionAppend<S> | undefined) {
    this.#command = command
    this.basis = basis
    this.previous = previous
    this.state = basis.state
  }

  /**
   * Whether the decision is ignored, because a follower's `decide` returned a promise. Its reads of the store would
   * lack the pending events.
   */
  get isDiscarded(): boolean {
    return this.isAsync && this.previous !== undefined
  }

  decide(): void {
    const command = this.#command
    const { context, options, isRetry } = command
    const { isGuess } = this.basis
    try {
      options.signal?.throwIfAborted()
      context.session.refuseIfClosed()
      command.hasDecided = true
      command.isRetry ||= !isGuess && this.previous === undefined
      const decision = isRetry ? this.#decideAgain() : this.#callDecide()
      this.#decision = decision
      if (!isThenable(decision)) return
      this.isAsync = true
      if (this.isDiscarded) decision.then(undefined, () => {})
      this.#copyState()
    } catch (error) {
      this.failure = { error }
    }
  }

  async awaitDecision(): Promise<void> {
    try {
      this.#decision = await unlessAborted(this.#decision, this.#command.options.signal)
    } catch (error) {
      this.failure = { error }
    }
  }

  /** Queues the append of the decided events, if there are any. */
  queueAppend(turn: Turn): void {
    if (this.failure) return
    const command = this.#command
    const { basis, previous } = this
    const { amend, signal } = command.options
    const mayBeFollowed =
      !this.isAsync &&
      turn.next !== undefined &&
      basis.own !== undefined &&
      !hasTransaction(command)
    try {
      const decision = this.#decision
      const events = basis.members
        ? eventsOfJointDecision(decision, basis.members, amend)
        : eventsOfDecision(amend ? amend(decision) : decision, command.input.entity)
      command.refuseOtherLog()
      signal?.throwIfAborted()
      if (events.length > 0)
        this.append = new DecisionAppend(command, basis, events, previous, mayBeFollowed)
      else if (!this.isAsync) this.#copyState()
    } catch (error) {
      this.failure = { error }
    }
  }

  #callDecide(): unknown {
    const { decide, context } = this.#command
    const { state, offset, own, members } = this.basis
    // A handler's error may quote a kept state, although nothing was decrypted for it.
    noteKeys(own?.entry.keys)
    if (members) for (const { basis } of members) noteKeys(basis.own?.entry.keys)
    const now = new Date(context.time.now())
    return inOwnAsyncContext(decide, state, members ? versionsOf(members) : offset, now)
  }

  /** A retry may have been caused by a command within `decide`, so this call is tracked (nesting.ts). */
  #decideAgain(): unknown {
    const { locks, keys, within } = this.#command
    return decideAs({ decisionLocks: locks, keys, within, isDone: false }, () => this.#callDecide())
  }

  /**
   * The caller gets a fresh copy, because `decide` may have changed its own. It is made before anything is awaited,
   * because other commands may apply more events to the fold's own state before this one ends.
   */
  #copyState(): void {
    if (this.basis.own) this.state = this.basis.own.copy()
  }
}
