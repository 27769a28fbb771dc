// One attempt of a command: a call of `decide`, and the append that results from it.
//
// The leader is the command that holds an entity's lock. Its followers are waiting commands that decide on its pending
// events, before those are stored.
//
// A command whose `decide` returns a promise cannot have followers, and cannot be a follower. Such a `decide` may read
// the store, and would not find the pending events that its state includes. A synchronous `decide` is safe, because all
// reads of the store are asynchronous.
import { isAsyncFunction } from 'node:util/types'
import { unlessAborted } from '../../core/loop/abort.js'
import { isThenable } from '../../core/loop/thenable.js'
import type { Basis } from './basis.js'
import { eventsOfDecision } from './decision.js'
import { DecisionAppend } from './decision-append.js'
import type { Turn } from './decision-locks.js'
import type { CommandRequest } from './request.js'

/** The parts of a command that an attempt needs. */
export interface Decider<S> extends CommandRequest<S> {
  callDecide(basis: Basis<S>, isFollower: boolean): unknown
  /** Throws if the server's log has been replaced, as by a restore, since the command was called. */
  readonly refuseOtherLog: () => void
}

/** Whether `decide` is declared `async`. Other functions may return a promise too, but only calling them shows that. */
export const isKnownAsync = (decide: unknown): boolean => isAsyncFunction(decide)

/** The append of such a command joins the queue only after its function, so it can neither follow nor be followed. */
export const hasTransaction = <S>({ options }: CommandRequest<S>): boolean =>
  options.append?.transaction !== undefined

/** One call of `decide`. It results in an append, a failure, or neither if there is nothing to append. */
export class CommandAttempt<S> {
  readonly basis: Basis<S>
  /** For a follower, the last append before it. Its basis has the events of that append. */
  readonly previous: DecisionAppend<S> | undefined
  /** Set if `decide` has returned a promise. */
  promise: Promise<unknown> | undefined
  append: DecisionAppend<S> | undefined
  failure: { readonly error: unknown } | undefined
  /** The state for the caller, if nothing is appended. */
  state: S
  readonly #command: Decider<S>

  /** Calls `decide`, and queues the append unless it has returned a promise. It never throws. */
  constructor(
    command: Decider<S>,
    basis: Basis<S>,
    previous: DecisionAppend<S> | undefined,
    turn: Turn,
  ) {
    this.#command = command
    this.basis = basis
    this.previous = previous
    this.state = basis.state
    try {
      command.options.signal?.throwIfAborted()
      command.context.session.refuseIfClosed()
      const decision = command.callDecide(basis, previous !== undefined)
      if (!isThenable(decision)) this.#queue(decision, turn.next !== undefined)
      else {
        this.promise = decision
        if (this.isDiscarded) decision.then(undefined, () => {})
      }
      // The caller gets a fresh copy, because `decide` may have changed its copy. It is made here, because followers
      // may apply more events to the fold's own state before this command ends.
      if (this.append === undefined && basis.own) this.state = basis.own.copy()
    } catch (error) {
      this.failure = { error }
    }
  }

  /**
   * Whether the decision is ignored, because a follower's `decide` returned a promise. Its reads of the store would
   * lack the pending events.
   */
  get isDiscarded(): boolean {
    return this.promise !== undefined && this.previous !== undefined
  }

  /** Waits for a leader's promise, and queues an append that no command can follow. It never rejects. */
  async awaitDecision(): Promise<void> {
    try {
      this.#queue(await unlessAborted(this.promise, this.#command.options.signal), false)
    } catch (error) {
      this.failure = { error }
    }
  }

  #queue(decision: unknown, mayBeFollowed: boolean): void {
    const command = this.#command
    const { amend, signal } = command.options
    const events = eventsOfDecision(amend ? amend(decision) : decision, command.input.entity)
    command.refuseOtherLog()
    signal?.throwIfAborted()
    if (events.length === 0) return
    // The next follower's append names this token, and so fails unless this append succeeds.
    const needsGuardToken =
      mayBeFollowed && this.basis.own !== undefined && !hasTransaction(command)
    this.append = new DecisionAppend(command, this.basis, events, this.previous, needsGuardToken)
  }
}
