// Computes the state after a command's append. The append has succeeded, so its basis was right, including any events
// that were pending. Only the append's own events remain to be applied.

import { originalReceipt } from '../../core/append/idempotency.js'
import { afterAppend, hasCode } from '../../core/errors/errors.js'
import { allSpec } from '../../core/read/spec.js'
import type {
  Executed,
  ExecutedJointly,
  ExecutedOver,
  Receipt,
  RecordedEvent,
} from '../../types/index.js'
import { attachKeysNow, withKeysOf } from '../encrypted-states.js'
import { applyEvents, applyRead } from '../fold.js'
import { neededOf, type StateAtOffset } from '../input.js'
import { loadState } from '../load.js'
import { newestNeeded } from '../snapshots/expired.js'
import { isUndisturbed } from '../snapshots/stamps.js'
import type { Advance } from './advance.js'
import type { CommandAttempt } from './attempt.js'
import type { Basis, MemberBasis } from './basis.js'
import type { DecisionAppend } from './decision-append.js'
import { noteGuess } from './guesses.js'
import { jointOutcome } from './joint/members.js'
import { firstCopy } from './own-state.js'
import type { CommandOutcome, CommandRequest, StateRequest } from './request.js'

export type CommandResult<S> = Executed<S> | ExecutedOver<S> | ExecutedJointly<S>

/** The part of an append that belongs to one input. That is all of it, except in a joint command. */
interface Appended<S> extends Pick<DecisionAppend<S>, 'storedEvents'> {
  readonly request: StateRequest<S>
  readonly basis: Basis<S>
}

/** Gives an outcome the form that `execute()` returns. */
export function toResult<S>(
  { input }: CommandRequest<S>,
  { state, offset, versions, receipt }: CommandOutcome<S>,
): CommandResult<S> {
  if (versions) return { states: state, versions, receipt } as ExecutedJointly<S>
  return input.entity === undefined
    ? { state, head: offset, receipt }
    : { state, version: offset, receipt }
}

/** Waits for an append, and returns the command's outcome. The new state is kept for the next command. */
export async function awaitOutcome<S>(append: DecisionAppend<S>): Promise<CommandOutcome<S>> {
  const receipt = await append.receipt
  append.isStored = true
  try {
    append.request.onStored?.(receipt)
    const outcome = outcomeAfter(append, receipt)
    return 'then' in outcome ? await outcome : outcome
  } catch (error) {
    throw afterAppend(error)
  }
}

/** Returns the outcome of a decision to append nothing. A state that `decide` may have changed is loaded again. */
export function outcomeWithoutAppend<S>(
  request: CommandRequest<S>,
  { basis: { original, offset, members }, state }: CommandAttempt<S>,
): CommandOutcome<S> | Promise<CommandOutcome<S>> {
  if (members) return outcomeOfMembers(members, unchangedMember, undefined)
  return original?.hasChanged()
    ? loadAsOf(request, original.position, undefined)
    : { state, offset, receipt: undefined }
}

async function outcomeOfMembers<S>(
  members: readonly MemberBasis[],
  outcomeOf: (member: MemberBasis) => CommandOutcome<unknown> | Promise<CommandOutcome<unknown>>,
  receipt: Receipt | undefined,
): Promise<CommandOutcome<S>> {
  const outcomes = await Promise.all(members.map(async (member) => outcomeOf(member)))
  const requests = members.map(({ request }) => request)
  return jointOutcome(requests, outcomes, receipt)
}

/** Returns the outcome for a member that has got no events. */
function unchangedMember({
  request,
  basis: { own, original, state, offset },
  position,
}: MemberBasis): CommandOutcome<unknown> | Promise<CommandOutcome<unknown>> {
  if (own?.isUnchanged === false || original?.hasChanged())
    return loadAsOf(request, position, undefined)
  return { state: own ? own.copy() : state, offset, receipt: undefined }
}

/** Applies one member's events, as if they had been an append of their own. */
function afterJointAppend<S>(
  append: DecisionAppend<S>,
  receipt: Receipt,
  member: MemberBasis,
): CommandOutcome<unknown> | Promise<CommandOutcome<unknown>> {
  const { request, basis, first, count } = member
  if (count === 0) return unchangedMember(member)
  const { versions } = receipt
  const position = receipt.position + first
  const lastVersion = versions.get(request.input.entity) as number
  const own = {
    position,
    lastPosition: position + count - 1,
    version: lastVersion - count + 1,
    lastVersion,
    count,
    duplicate: false,
    versions,
  }
  return applyStored({ request, basis, storedEvents: (part) => append.storedEvents(part) }, own)
}

/** Returns the outcome of a command that was stored before: its receipt, and the states that `load` finds. */
export async function repeatedOutcome<S>(
  request: CommandRequest<S>,
  receipt: Receipt,
  load: <T>(request: StateRequest<T>) => Promise<StateAtOffset<T>>,
): Promise<CommandOutcome<S>> {
  const { members } = request
  const current = async <T>(one: StateRequest<T>) => loadedOutcome(one, await load(one), receipt)
  if (members === undefined) return current(request)
  return jointOutcome(members, await Promise.all(members.map(current)), receipt)
}

/** Returns the outcome of a command whose state had to be loaded. */
function loadedOutcome<S>(
  request: StateRequest<S>,
  { state, offset }: StateAtOffset<S>,
  receipt: Receipt | undefined,
): CommandOutcome<S> {
  const clone = firstCopy(request, state)
  return { state: clone ? clone.state : state, offset, receipt }
}

function outcomeAfter<S>(
  append: DecisionAppend<S>,
  receipt: Receipt,
): CommandOutcome<S> | Promise<CommandOutcome<S>> {
  const { request, advance } = append
  const { isGuess, members } = append.basis
  if (receipt.duplicate) return loadForDuplicate(request, receipt)
  if (members)
    return outcomeOfMembers(members, (one) => afterJointAppend(append, receipt, one), receipt)
  if (isGuess) noteGuess(request, true)
  if (advance !== undefined) {
    const isSame = append.isStoredAsApplied(receipt)
    return typeof isSame === 'boolean'
      ? afterAdvance(append, advance, receipt, isSame)
      : isSame.then((is) => afterAdvance(append, advance, receipt, is))
  }
  return applyStored(append, receipt)
}

function applyStored<S>(
  append: Appended<S>,
  receipt: Receipt,
): CommandOutcome<S> | Promise<CommandOutcome<S>> {
  const { request } = append
  const { context, fold, input } = request
  const { own, original } = append.basis
  if (own?.take() === false || original?.hasChanged()) return loadAfter(request, receipt)

  const stored = append.storedEvents(receipt)
  const needed = stored && neededOf(input, stored)
  const isComplete = stored?.length === receipt.count && !stored.some(isRedacted)
  // Events that need neither the vault nor further filtering can do without a cursor.
  const isWhole = isComplete && fold.decrypt !== false && input.entity !== undefined
  if (!needed || !isWhole || !attachKeysNow(context.session, needed))
    return readAndApply(append, receipt, needed, isComplete)
  if (input.hasPlaintext) own?.addKeys(withKeysOf(needed, undefined))
  own?.entry.sizes.addAll(needed)
  const state = applyEvents(fold, stateBefore(append), needed, input)
  return applied(append, receipt, state, needed.length)
}

/**
 * Returns the outcome of an append whose events were applied in advance. If the stored events differ from them, the
 * state is loaded instead.
 */
function afterAdvance<S>(
  { request, basis: { own }, isLast }: DecisionAppend<S>,
  { clone, snapshot }: Advance<S>,
  receipt: Receipt,
  isStoredAsApplied: boolean,
): CommandOutcome<S> | Promise<CommandOutcome<S>> {
  if (!isStoredAsApplied) return loadAfter(request, receipt)
  if (snapshot) own?.saveIfDue(snapshot, receipt)
  if (isLast) own?.putBack(clone, receipt)
  return { state: clone.state, offset: receipt.lastVersion, receipt }
}

const isRedacted = ({ redacted }: RecordedEvent): boolean => redacted

const stateBefore = <S>({ basis }: Appended<S>): S => (basis.own?.entry ?? basis).state

/** Applies an append's events through a cursor. If they are passed as `known`, they are not read from the store. */
async function readAndApply<S>(
  append: Appended<S>,
  receipt: Receipt,
  known: readonly RecordedEvent[] | undefined,
  isComplete: boolean,
): Promise<CommandOutcome<S>> {
  const { request } = append
  const { context, fold, input } = request
  const { entity, facts, ownFilters } = input
  const { own } = append.basis
  const window = { from: receipt.position, asOf: receipt.lastPosition }
  const cursor = input.readOwn(() =>
    ownFilters ? context.session.specOf(ownFilters, window) : allSpec(window, undefined),
  )
  if (known) {
    const items = (start: number, end: number) => known.slice(start, end)
    cursor.beginWith({ count: known.length, last: true, head: window.asOf, items })
  }
  const before = { state: stateBefore(append), sizes: own?.entry.sizes }
  const { state, count, keys } = await applyRead(fold, before, cursor, input)
  own?.addKeys(keys)
  // A deletion that is later undone may have hidden the new events from the read.
  if (own) own.isUncacheable ||= !isUndisturbed(context, own.entry.stamp)
  // The events may have expired already, if the receipt was delayed.
  const lacksSome =
    !isComplete &&
    entity !== undefined &&
    context.session.native.hasExpired &&
    (await newestNeeded(context, entity, { facts }, receipt.version - 1)) >= 0
  return lacksSome ? loadAfter(request, receipt) : applied(append, receipt, state, count)
}

function applied<S>(
  { request, basis: { own } }: Appended<S>,
  receipt: Receipt,
  state: S,
  count: number,
): CommandOutcome<S> {
  const clone = own?.copyChanged(state, count)
  if (clone) own?.putBack(clone, receipt)
  return { state: clone ? clone.state : state, offset: request.input.offsetAfter(receipt), receipt }
}

/** Returns the outcome of a command that another caller has stored first. */
async function loadForDuplicate<S>(
  request: CommandRequest<S>,
  duplicate: Receipt,
): Promise<CommandOutcome<S>> {
  const { context, options } = request
  const key = options.idempotencyKey
  const receipt = key ? await originalReceipt(context.session, key, duplicate) : duplicate
  return repeatedOutcome(request, receipt, ({ fold, input }) =>
    loadState(context, fold, input, {}, options.partial),
  )
}

const loadAfter = <S>(request: StateRequest<S>, receipt: Receipt): Promise<CommandOutcome<S>> =>
  loadAsOf(request, receipt.lastPosition, receipt)

/** Loads the state at a position. It loads the current one if that is unknown (-1), or if the earlier one can no longer be built. */
async function loadAsOf<S>(
  request: StateRequest<S>,
  asOf: number,
  receipt: Receipt | undefined,
): Promise<CommandOutcome<S>> {
  const { context, fold, input, options } = request
  const bounds = asOf < 0 ? {} : { asOf }
  const loaded = await loadState(context, fold, input, bounds, false).catch((error: unknown) => {
    if (!hasCode(error, 'ERR_HISTORY_HIDDEN')) throw error
    return loadState(context, fold, input, {}, options.partial)
  })
  return loadedOutcome(request, loaded, receipt)
}
