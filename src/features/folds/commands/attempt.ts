// One decision of a command.
//
// A `decide` that returns a promise neither leads followers nor counts as one. All reads of the store are asynchronous, so
// a decision that reads sees every event that its state has.
import { unlessAborted } from '../../../base/loop/abort.js'
import { isThenable } from '../../../base/thenable.js'
import type { Turn } from '../../../log/decision-locks.js'
import type { Basis } from './basis.js'
import { eventsOfDecision } from './decision.js'
import { DecisionAppend } from './decision-append.js'
import type { CommandRequest } from './request.js'

/** A command, as its attempts see it. */
export interface Decider<S> extends CommandRequest<S> {
  callDecide(basis: Basis<S>, isFollower: boolean): unknown
  /** Throws if a connected store has found another log on its server since the call. */
  readonly refuseOtherLog: () => void
}

/** It ends with an append, or a failure, or neither if there is nothing to append. */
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
        // A follower's promise is discarded, because what it reads would lack the pending events.
        if (previous !== undefined) decision.then(undefined, () => {})
      }
      // `decide` may change its copy, and the own state may have moved on by the time that the command ends.
      if (this.append === undefined && basis.own) this.state = basis.own.copy()
    } catch (error) {
      this.failure = { error }
    }
  }

  /** Waits for a leader's promise, and queues the append. It never rejects. */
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
    const needsToken = mayBeFollowed && this.basis.own && command.context.takesGuards()
    this.append = new DecisionAppend(
      command,
      this.basis,
      events,
      this.previous,
      needsToken === true,
    )
  }
}
