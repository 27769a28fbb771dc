// A turn is one hold of an input's lock. Once its command has queued an append, it can let the next waiting command into
// the same turn. That one decides on the state that the append will leave, and its own append fails unless the earlier one
// succeeds. So the commands on a busy entity share a sync, although each has its own append.
import { applyEvent } from '../../../base/apply-event.js'
import { now, perProcess, randomInt } from '../../../base/platform.js'
import { syncResult } from '../../../base/validate/options.js'
import type { Claim, Release } from '../../../log/decision-locks.js'
import type { SharedLock } from '../../../log/shared-lock.js'
import type { RecordedEvent } from '../../../types/index.js'
import { type Clone, cloneState, cloneToFold } from '../cloning.js'
import type { Basis, Predecessor } from './basis.js'
import { type PendingEvent, wasMissed } from './pending-events.js'
import type { CommandRequest } from './request.js'

/** The most commands in a turn, and the time after its first decision in which they may join. */
const MAX_COMMANDS = 128
const MAX_MS = 4

const tokens = perProcess((): { last?: number } => ({}))

/** Returns a number by which an append can name the one before it. */
export function nextToken(): number {
  tokens.last = (tokens.last ?? randomInt(0, 2 ** 47) * 32) + 1
  return tokens.last
}

/** A command that waits for its turn. */
export interface Candidate<S> extends Claim, CommandRequest<S> {
  /** Whether it may decide on a state that could turn out to be wrong. */
  readonly maySpeculate: boolean
  /** Whether its node has to catch up with the journal first. */
  readonly mustCatchUp: boolean
  /** Set when it is let into another command's turn. */
  invitation: { readonly turn: Turn<S>; readonly basis: Basis<S> } | undefined
}

export class Turn<S> {
  readonly #first: Candidate<S>
  readonly #release: Release
  /** How many commands have entered, and how many of them have left. */
  #entered = 1
  #left = 0
  /** Commands with lower tickets were called before the state was read, so it has all that they must see. */
  #horizon = 0
  #until = 0
  /** The state with the pending events. */
  #pending: S | undefined
  #lock: SharedLock | undefined

  constructor(first: Candidate<S>, release: Release) {
    this.#first = first
    this.#release = release
  }

  get isShared(): boolean {
    return this.#entered > 1
  }

  /** Must be called before the first command reads its state. */
  beginRead(): void {
    this.#horizon = this.#first.context.decisionLocks.tickets
  }

  /** Must be called before the first command decides, unless no other is waiting. */
  beginDecision(): void {
    this.#until = now() + MAX_MS
  }

  /** The next waiting command, if it could join this turn. */
  get next(): Candidate<S> | undefined {
    const { context, fold, input, mustCatchUp } = this.#first
    const next = context.decisionLocks.nextClaim(input.key, this.#release) as
      | Candidate<S>
      | undefined
    const mayJoin =
      next?.fold === fold &&
      next.maySpeculate &&
      next.ticket < this.#horizon &&
      (mustCatchUp || !next.mustCatchUp) &&
      this.#entered < MAX_COMMANDS &&
      context.takesGuards()
    return mayJoin ? next : undefined
  }

  /** Lets the next command decide on what follows from a basis and pending events, if the fold can tell. */
  invite(
    { kept, stamp, offset }: Basis<S>,
    events: readonly PendingEvent[],
    predecessor: Predecessor,
  ): void {
    if (kept === undefined || this.next === undefined || now() > this.#until) return
    if (!this.isShared) {
      const start = kept.offset === offset && cloneToFold(kept.state)
      if (!start) return
      this.#pending = start.state
    }
    const clone = this.#apply(events)
    const { next } = this
    if (clone === undefined || next === undefined) return
    const basis = {
      state: clone.state,
      offset: offset + events.length,
      keys: undefined,
      stamp,
      kept,
      isGuess: false,
      predecessor,
    }
    next.invitation = { turn: this, basis }
    this.#entered++
    next.context.decisionLocks.admitNext(next.input.key)
  }

  #apply(events: readonly PendingEvent[]): Clone<S> | undefined {
    const { fold, input } = this.#first
    try {
      for (const event of events) {
        if (input.facts?.includes(event.fact) === false) continue
        const next = syncResult(
          applyEvent(fold, this.#pending as S, event as unknown as RecordedEvent),
          'apply',
        )
        if (next !== undefined) this.#pending = next as S
      }
    } catch {
      // If the stored event fails too, its command reports that.
      return undefined
    }
    const clone = cloneState(this.#pending as S)
    return events.some(wasMissed) ? undefined : clone
  }

  /** The last command to leave ends the turn. A finished command hands over its shared lock, which is released then. */
  leave(lock?: SharedLock): void {
    if (lock?.isRequested) this.#lock = lock
    if (++this.#left < this.#entered) return
    this.#lock?.release()
    this.#release()
  }
}
