// The append of one decision. Its condition and its guard make it fail unless the decision's basis was right.

import { isClient } from '../../core/access.js'
import { markAsOfFold } from '../../core/append/conditions.js'
import { type Guard, UNSET } from '../../core/append/guard.js'
import type { PendingAppend } from '../../core/append/pending-appends.js'
import type { CommandAppend, ReadBack } from '../../core/append/read-back.js'
import { perProcess, randomInt } from '../../core/loop/platform.js'
import { eventsNow } from '../../core/read/single-events.js'
import { packedFilters } from '../../core/read/spec.js'
import type { AppendOptions, Receipt, RecordedEvent } from '../../types/index.js'
import { type Advance, advance, isStoredAsApplied } from './advance.js'
import type { Basis } from './basis.js'
import { withMembersFirst } from './joint/conditions.js'
import type { CommandRequest } from './request.js'

const tokens = perProcess((): { last?: number } => ({}))

/**
 * Returns a token for an append's guard. The next append of the turn names this token, and fails unless the append with
 * the token has succeeded.
 */
function nextToken(): number {
  tokens.last = (tokens.last ?? randomInt(0, 2 ** 47) * 32) + 1
  return tokens.last
}

export class DecisionAppend<S> implements CommandAppend {
  readonly request: CommandRequest<S>
  readonly basis: Basis<S>
  readonly guard: Guard | undefined
  readonly readBack: ReadBack | undefined
  readonly signal: AbortSignal | undefined
  pending: PendingAppend | undefined
  packed: Buffer | undefined
  readonly receipt: Promise<Receipt>
  isStored = false
  /** Set if its events were applied before they were stored. */
  advance: Advance<S> | undefined
  /** Whether no later append of its turn depends on it. */
  isLast = true
  /** A closing store either waits for this command to finish, or refuses its append. */
  readonly #end: () => void
  #isStoredAsApplied: boolean | Promise<boolean> | undefined

  /** Queues the append. It fails unless `previous` succeeds. */
  constructor(
    request: CommandRequest<S>,
    basis: Basis<S>,
    events: readonly unknown[],
    previous: DecisionAppend<S> | undefined,
    mayBeFollowed: boolean,
  ) {
    const { context, input } = request
    const { idempotencyKey, append, signal } = request.options
    const token = mayBeFollowed ? nextToken() : UNSET
    this.request = request
    this.basis = basis
    this.signal = signal
    this.guard = guardOf(request, basis, token, previous?.guard?.token ?? UNSET)
    this.readBack = isClient(context.access)
      ? { filters: input.filters && packedFilters(input.filters), events: undefined }
      : undefined
    const condition = conditionOf(request, basis)
    const options = append ? { ...append, ...condition } : condition
    this.#end = context.shutdown.begin('commands')
    try {
      this.receipt = context.queue.append(events, options, idempotencyKey, this)
    } catch (error) {
      this.#end()
      throw error
    }
    if (previous) previous.isLast = false
  }

  /**
   * Applies the events before they are stored, so that a follower can decide. Returns undefined if that is not
   * possible.
   */
  applyInAdvance(): Advance<S> | undefined {
    this.advance = this.packed && advance(this.request, this.basis, this.packed)
    return this.advance
  }

  /** Whether the events that were applied in advance are those that are stored. */
  isStoredAsApplied(receipt: Receipt): boolean | Promise<boolean> {
    if (this.advance === undefined) return false
    const sent = this.readBack && this.storedEvents(receipt)
    this.#isStoredAsApplied ??= isStoredAsApplied(this.request, this.advance, receipt, sent)
    return this.#isStoredAsApplied
  }

  /**
   * Returns the stored events if they came with the receipt, or can be read synchronously. For a query, only the events
   * that match its filters are returned.
   */
  storedEvents({ position: first, lastPosition: last }: Receipt): RecordedEvent[] | undefined {
    const { context, input } = this.request
    if (this.readBack !== undefined)
      return this.readBack.events?.filter(({ position }) => position >= first && position <= last)
    return input.filters ? undefined : eventsNow(context.session, first, last)
  }

  /** Must be called once the command has finished with the append, whatever has happened. */
  end(): void {
    if (this.readBack && this.pending)
      this.request.context.queue.readBacks.delete(this.pending.sequence)
    this.#end()
  }
}

function conditionOf<S>(
  { input, options }: CommandRequest<S>,
  { offset, members }: Basis<S>,
): Pick<AppendOptions, 'expect' | 'unless'> {
  if (members === undefined) {
    const condition = input.condition(offset)
    if (condition.unless) markAsOfFold(condition.unless)
    return condition
  }
  const inputs = members.map(({ request }) => request.input)
  return {
    expect: Object.fromEntries(members.map((one) => [one.request.input.entity, one.basis.offset])),
    unless: withMembersFirst(inputs, offset, options.append?.unless),
  }
}

function guardOf<S>(
  { context, input, hasCaughtUp }: CommandRequest<S>,
  { stamp, isGuess }: Basis<S>,
  token: number,
  follows: number,
): Guard | undefined {
  if (context.access.isLimited && !isGuess && token === UNSET && follows === UNSET) return undefined
  // Only expiries from before the call matter. A state that was read from an up-to-date store already reflects those.
  const mayBeStale = isGuess || !hasCaughtUp
  return {
    deletionEpoch: context.access.isLimited ? UNSET : stamp.deletionEpoch,
    expiries: mayBeStale && !context.access.isLimited ? stamp.expiries : UNSET,
    token,
    follows,
    correction: isGuess ? stamp.correction : UNSET,
    facts: input.entity === undefined ? undefined : input.facts,
  }
}
