// The second half of a command: appends the decision's events, and applies them to the state.

import { afterAppend, hasCode } from '../../../base/errors.js'
import { type Guard, UNSET } from '../../../log/append/guard.js'
import { originalReceipt } from '../../../log/append/idempotency.js'
import type { CommandAppend } from '../../../log/append/read-back.js'
import { eventsNow } from '../../../log/read/single-events.js'
import { allSpec, packedFilters, querySpec } from '../../../log/read/spec.js'
import type { RecentState } from '../../../log/recent-states.js'
import type { EventType, Receipt, RecordedEvent } from '../../../types/index.js'
import { newestNeeded } from '../../snapshots/expired.js'
import { isUndisturbed } from '../../snapshots/stamps.js'
import { cloneState } from '../cloning.js'
import { applyEvents, applyRead, type FoldResult } from '../fold.js'
import { saveIfDue } from '../keeping.js'
import { loadState } from '../load.js'
import { type Basis, cache, guardsDeletions } from './basis.js'
import { hasSamePayload, type PendingEvent, pendingEvents } from './pending-events.js'
import type { CommandRequest, Outcome } from './request.js'
import { nextToken, type Turn } from './turn.js'

type Applied<S> = Omit<FoldResult<S, EventType>, 'last'>

/** For each client, the facts whose payloads its server's schemas have changed. No command decides on them in advance. */
const rewritten = new WeakMap<object, Set<string>>()

/** Appends the events of a decision, and applies them in their stored form. This step cannot be aborted. */
export async function storeDecision<S>(
  request: CommandRequest<S>,
  turn: Turn<S>,
  basis: Basis<S>,
  events: readonly unknown[],
): Promise<Outcome<S>> {
  const { context, fold, input } = request
  const { idempotencyKey, partial, append } = request.options
  const { queue, session } = context
  const { kept, predecessor } = basis
  const token = kept !== undefined && turn.next !== undefined ? nextToken() : UNSET
  const readBack = context.connection && {
    filters: input.filters && packedFilters(input.filters),
    sequence: -1,
    events: undefined,
  }
  const command: CommandAppend = {
    guard: guardOf(request, basis, token),
    readBack,
    packed: undefined,
  }
  const condition = input.condition(basis.offset)
  // A closing store either waits for this command to finish, or refuses its append.
  const end = context.shutdown.begin('commands')
  let receipt: Receipt | undefined
  let tellFollower: ((isStored: boolean) => void) | undefined
  let isAsSeen = false
  try {
    const appending = queue.append(
      events,
      append ? { ...append, ...condition } : condition,
      idempotencyKey,
      command,
    )
    const pending =
      command.packed && pendingEvents(command.packed, input.key, basis.offset + 1, session.upcast)
    if (pending && !mayBeRewritten(request, pending)) {
      const isStored = new Promise<boolean>((resolve) => {
        tellFollower = resolve
      })
      turn.invite(basis, pending, { token, isStored })
    }
    receipt = await appending
    request.onStored?.(receipt)
    // Another caller stored the same command first.
    if (receipt.duplicate) {
      if (idempotencyKey) receipt = await originalReceipt(session, idempotencyKey, receipt)
      return { ...(await loadState(context, fold, input, {}, partial)), receipt }
    }
    if (basis.isGuess) context.recentStates.noteUse(true)
    if (predecessor) await predecessor.isStored
    // An earlier command of the turn has not applied its events, for example because its own was resent.
    if (kept && kept.offset !== basis.offset) return await loadAfter(request, receipt)

    // The append's condition has proved that the input has no other new events, so only these need to be read.
    const known = knownEvents(request, command, receipt)
    if (kept) {
      saveIfDue(context, fold, input, kept)
      kept.offset = Number.NaN
    }
    const applying = applyStored(request, (kept ?? basis).state, receipt, known)
    const applied = 'then' in applying ? await applying : applying
    const mayLackSome = known?.length !== receipt.count && session.native.hasExpired
    if (mayLackSome && (await hasExpired(request, receipt)))
      return await loadAfter(request, receipt)
    const state = kept ? advance(request, kept, applied, receipt) : applied.state
    isAsSeen = pending !== undefined && isStoredAsSeen(request, pending, receipt, known)
    return { state, offset: input.offsetAfter(receipt), receipt }
  } catch (error) {
    throw receipt === undefined ? error : afterAppend(error)
  } finally {
    tellFollower?.(isAsSeen)
    if (readBack !== undefined) queue.readBacks.delete(readBack.sequence)
    end()
  }
}

/** Whether events of an append to an entity have already expired, as they may have if its receipt was delayed. */
async function hasExpired<S>(
  { context, input, fold }: CommandRequest<S>,
  { version }: Receipt,
): Promise<boolean> {
  const needs = { name: fold.name, facts: input.facts }
  return (
    input.entity !== undefined &&
    (await newestNeeded(context, input.entity, needs, version - 1)) >= 0
  )
}

/** Loads the state after an append, or the current one if the earlier state can no longer be built. */
async function loadAfter<S>(
  { context, fold, input, options }: CommandRequest<S>,
  receipt: Receipt,
): Promise<Outcome<S>> {
  const bounds = { asOf: receipt.lastPosition, isQuiet: true }
  const loaded = await loadState(context, fold, input, bounds, false).catch((error: unknown) => {
    if (!hasCode(error, 'ERR_HISTORY_HIDDEN')) throw error
    return loadState(context, fold, input, {}, options.partial)
  })
  return { ...loaded, receipt }
}

function guardOf<S>(
  { context, input, hasCaughtUp }: CommandRequest<S>,
  { stamp, isGuess, predecessor }: Basis<S>,
  token: number,
): Guard | undefined {
  const isChecked = guardsDeletions(context)
  // A speculative append always has a guard, so that a writer of an earlier release refuses it.
  if (!isChecked && !isGuess && token === UNSET && predecessor === undefined) return undefined
  // An expiry matters only if it may have come before the call, and a current state has seen those.
  const mayBeStale = isGuess || !hasCaughtUp
  return {
    deletionEpoch: context.isLimited ? UNSET : stamp.deletionEpoch,
    expiries: mayBeStale && !context.isLimited ? stamp.expiries : UNSET,
    token,
    follows: predecessor?.token ?? UNSET,
    correction: isGuess ? stamp.correction : UNSET,
    facts: input.entity === undefined ? undefined : input.facts,
  }
}

/** Returns the events of an append if they came with the receipt, or can be read at once. A query gets only its own. */
function knownEvents<S>(
  { context, input }: CommandRequest<S>,
  { readBack }: CommandAppend,
  { position: first, lastPosition: last }: Receipt,
): readonly RecordedEvent[] | undefined {
  if (readBack !== undefined)
    return readBack.events?.filter(({ position }) => position >= first && position <= last)
  return input.filters ? undefined : eventsNow(context.session, first, last)
}

function applyStored<S>(
  { context, fold, input }: CommandRequest<S>,
  state: S,
  { position: from, lastPosition: asOf }: Receipt,
  known: readonly RecordedEvent[] | undefined,
): Applied<S> | Promise<Applied<S>> {
  const { facts } = input
  const own = facts ? known?.filter(({ fact }) => facts.includes(fact)) : known
  // Events that need neither data keys nor further filtering can do without a cursor.
  if (
    own &&
    input.entity !== undefined &&
    context.session.keys === undefined &&
    fold.decrypt !== false
  )
    return { state: applyEvents(fold, state, own), count: own.length, keys: undefined }
  const [filters, window] = [input.ownFilters, { from, asOf }]
  const cursor = input.cursor(() =>
    filters === undefined ? allSpec(window, undefined) : querySpec(filters, window, undefined),
  )
  if (own)
    cursor.beginWith({
      count: own.length,
      last: true,
      head: asOf,
      items: (start, end) => own.slice(start, end),
    })
  return applyRead(fold, { state }, cursor, input)
}

/** Updates a kept state to which a command's events were applied, and returns the state for its caller. */
function advance<S>(
  { context }: CommandRequest<S>,
  kept: RecentState<S>,
  { state, count, keys }: Applied<S>,
  receipt: Receipt,
): S {
  const clone = keys === undefined && cloneState(state)
  // A deletion that is later undone may have hidden the new events from the read.
  if (clone && isUndisturbed(context, kept.stamp)) cache(context, kept, clone.bytes)
  else context.recentStates.delete(kept.key)
  if (!clone) return state
  kept.state = state
  kept.offset = receipt.lastVersion
  kept.position = receipt.lastPosition
  kept.events += count
  kept.unsaved += count
  return clone.state
}

function mayBeRewritten<S>(
  { context }: CommandRequest<S>,
  events: readonly PendingEvent[],
): boolean {
  const facts = rewritten.get(context.session)
  return facts !== undefined && events.some(({ fact }) => facts.has(fact))
}

/** Whether events are stored as the next command has seen them. Versions differ if the newest events were deleted. */
function isStoredAsSeen<S>(
  { context: { session } }: CommandRequest<S>,
  pending: readonly PendingEvent[],
  { version }: Receipt,
  known: readonly RecordedEvent[] | undefined,
): boolean {
  if (version !== pending[0]?.version) return false
  if (!session.isRemote) return true
  if (known?.length !== pending.length) return false
  const changed = known.find((stored, nth) => !hasSamePayload(pending[nth] as PendingEvent, stored))
  if (changed?.redacted === false)
    rewritten.set(session, (rewritten.get(session) ?? new Set()).add(changed.fact))
  return changed === undefined
}
