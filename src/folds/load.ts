// Implements `load()`, and the loading that `execute()` and `project()` share with it.

import { isClient } from '../core/access.js'
import { markAsOfFold } from '../core/append/conditions.js'
import type { StoreContext } from '../core/context.js'
import { unlessReadAborted } from '../core/loop/stalled-calls.js'
import { isThenable } from '../core/loop/thenable.js'
import { type DecodedBatch, readUpTo } from '../core/read/batch.js'
import { beforeRead } from '../core/read/current.js'
import type { Cursor } from '../core/read/cursor.js'
import { decodeEvents } from '../core/read/event.js'
import { positionAt } from '../core/read/position-at.js'
import type { Session } from '../core/read/session.js'
import { continued, isStream } from '../core/read/spec.js'
import { checkWindow, type Window } from '../core/read/window.js'
import { boolean, readFields } from '../core/validate/options.js'
import type { FindHidden } from '../emmett/adapter-keys.js'
import { knownDeclarations } from '../personal/hook.js'
import type { EventType, Fold, Loaded, LoadedOver, RecordedEvent } from '../types/index.js'
import { contention } from './commands/contention.js'
import type { CommandLock } from './commands/shared-lock.js'
import { refuseCorrected } from './corrected.js'
import { hasErased } from './encrypted-states.js'
import { DEFAULT_REVISION } from './fingerprint.js'
import { applyRead, checkFold, initialOf } from './fold.js'
import { findStates, type SnapshotLookup } from './history.js'
import {
  type Bounds,
  EntityInput,
  type FoldInput,
  type InputRange,
  inputOf,
  MatchInput,
} from './input.js'
import { type FoldedState, keepState } from './keeping.js'
import { EventSizes, recentStates, type Stamp } from './recent-states.js'
import { askServer, CONTENDED, type History, type HistoryRequest } from './remote-history.js'
import { skipExpired } from './snapshots/expired.js'
import {
  candidatesOf,
  newer,
  type SnapshotCandidate,
  savedSnapshot,
  snapshotsFrom,
} from './snapshots/finding.js'
import { knownStamp, readStamp, stampNow } from './snapshots/stamps.js'
import { explainUnreadable, unreadableRecord } from './snapshots/unreadable.js'

export async function load<S, E extends EventType>(
  context: StoreContext,
  fold: Fold<S, E>,
  over: unknown,
  options: unknown,
): Promise<Loaded<S> | LoadedOver<S>> {
  const checked = checkFold(fold)
  const input = inputOf<E>(context, over, checked, 'load')
  const { partial, asOf: given } = loadOptions(options)
  if (context.session.catchesUpToRead) await beforeRead(context.session)
  const noted = partial ? undefined : input.noteNeed(checked.name, false)
  const asOf = typeof given === 'object' ? await positionAt(context.session, given) : given
  const bounds = asOf === undefined ? {} : { asOf }
  const { state, offset, isPartial } = await loadState(context, checked, input, bounds, partial)
  if (noted !== undefined) await noted
  if (input instanceof MatchInput) {
    const condition = input.condition(offset)
    if (partial || checked.name !== undefined) markAsOfFold(condition.unless)
    return { state, head: offset, ...condition }
  }
  // A program accepts the loss of expired events by saving this result as a snapshot, so the version must cover those
  // events.
  const version = isPartial
    ? await skipExpired(context.session, input.entity, offset, asOf)
    : offset
  return { state, version }
}

/** Implements `FindHidden`. */
export function findHidden(
  context: StoreContext,
  ...[entity, facts, after, asOf]: Parameters<FindHidden>
): ReturnType<FindHidden> {
  const bounds = asOf === undefined ? {} : { asOf }
  return new EntityInput(context, entity, { facts }).hiddenAfter(after, bounds)
}

/** The extra parameters of a load that is part of a command. */
interface CommandLoad {
  readonly idempotencyKey: Uint8Array | undefined
  /** Set if other processes may run commands on the same input. */
  readonly lock: CommandLock | undefined
}

export interface LoadedState<S> extends FoldedState<S> {
  /** Whether it lacks events that have expired. */
  isPartial: boolean
  /**
   * Whether the server sent all events, and has already checked that the command's idempotency key, if any, is unused.
   */
  readonly isChecked: boolean
}

/**
 * Starts from the newest usable snapshot, and applies the events after it. Rejects if events that the state needs have
 * expired, unless `partial` is set. A command first queues for the shared lock if its input is contended.
 */
export async function loadState<S, E extends EventType>(
  context: StoreContext,
  fold: Fold<S, E>,
  input: FoldInput<E>,
  bounds: Bounds,
  partial: boolean,
  command?: CommandLoad,
): Promise<LoadedState<S>> {
  const declarations = knownDeclarations(context.queue)
  if (
    input instanceof MatchInput &&
    !input.isProjection &&
    declarations.personal?.hasUnchecked(input.filters)
  )
    await declarations.whenChecked(input.filters, 'over', bounds.signal)
  const { native, conversions } = context.session
  const { aliases } = conversions
  const isCorrectable = fold.name !== undefined && input.entity !== undefined
  let stamp = isClient(context.access)
    ? knownStamp(context, 0)
    : (stampNow(context, isCorrectable) ?? (await readStamp(context, isCorrectable)))
  const candidates = candidatesOf(context, fold, input)
  const wanted = candidates.map((one) => one.wanted)
  const request = isClient(context.access)
    ? requestOf(fold, input, wanted, bounds, command)
    : undefined
  const sent =
    request &&
    (await unlessReadAborted(context.session, askServer(context, request), bounds.signal))
  const mayYield = command?.lock?.isRequested === false
  if (
    sent === CONTENDED ||
    (mayYield && sent === undefined && contention(context).has(input.key))
  ) {
    await command?.lock?.join()
    return loadState(context, fold, input, bounds, partial, command)
  }

  // A server sends a limited token no history of an entity that has a correction.
  if (context.access.isLimited && !sent && fold.name !== undefined && input.entity !== undefined) {
    const revision = fold.upgrade === undefined ? (fold.revision ?? DEFAULT_REVISION) : undefined
    const plain = { entity: input.entity, fold: fold.name, revision, asOf: bounds.asOf }
    await unlessReadAborted(context.session, refuseCorrected(context, plain), bounds.signal)
  }
  if (sent) stamp = stampOf(sent, stamp, isCorrectable)
  else if (request)
    stamp = await unlessReadAborted(
      context.session,
      readStamp(context, isCorrectable),
      bounds.signal,
    )
  const { correction, expiries } = stamp
  const isObsolete = ({ recent }: SnapshotCandidate): boolean =>
    recent !== undefined &&
    (recent.stamp.correction !== correction || recent.stamp.expiries !== expiries)
  if (candidates.some(isObsolete)) {
    for (const { key } of wanted) recentStates(context).delete(key)
    return loadState(context, fold, input, bounds, partial, command)
  }

  const found = sent?.states ?? (await findStates(context, input, wanted, bounds))
  const snapshot = found.some(Boolean)
    ? newer(await snapshotsFrom(context, fold, input, candidates, found, bounds))
    : undefined
  const offset = snapshot?.offset ?? -1
  // The server's events are of use only if this fold accepted the snapshot that the server found.
  const history = sent?.range.after === offset ? sent : undefined
  const finding = history?.range ?? input.rangeAfter(offset, bounds)
  // An unnecessary `await` would slow down every load.
  const range = isThenable(finding) ? await finding : finding
  // No snapshot includes a skipped event, so this read meets them all again.
  if (input.skipped) input.skipped.count = 0
  const sizes = new EventSizes(snapshot?.sizes)
  const before = {
    state: snapshot ? snapshot.state : initialOf(fold, input),
    keys: snapshot?.keys,
    sizes,
  }
  const cursor = cursorOver(context.session, input, range, bounds, history?.batch)
  const { last, state, count, keys } = await applyRead(fold, before, cursor, input)
  const end = input.endOf(range, cursor.head, last)
  if (keys !== undefined && !bounds.knowsErasures && hasErased(keys)) {
    // A subject was erased during the load, so the state may include both their data and the event that records the
    // erasure. The second load reads no further than this one, so a series of erasures cannot make it repeat for ever.
    const again =
      last === undefined ? bounds : { ...bounds, asOf: end.position, knowsErasures: true }
    return loadState(context, fold, input, again, partial, command)
  }
  const isComplete = history?.isComplete === true
  const loaded = {
    state,
    keys,
    stamp,
    sizes,
    events: snapshot ? Number.POSITIVE_INFINITY : count,
    unsaved: (snapshot?.unsaved ?? 0) + count,
    offset: end.offset,
    position: Math.max(end.position, snapshot?.position ?? -1),
    isChecked: isComplete,
    isPartial: false,
  }

  // Checked last, because events may have expired during the read.
  const { hasExpired } = native
  const hidden =
    hasExpired && !isComplete ? await input.hiddenAfter(offset, bounds, fold.name) : undefined
  if (hidden !== undefined || (hasExpired && native.expiries !== expiries)) {
    // A snapshot that was saved meanwhile, perhaps by another process, may cover the expired events.
    const latest = await savedSnapshot(context, fold, input, bounds)
    if (latest !== undefined && latest.offset > offset)
      return loadState(context, fold, input, bounds, partial, command)
    if (hidden !== undefined && !partial) {
      const key = fold.name === undefined ? undefined : input.stateKey(fold.name)
      throw explainUnreadable(hidden, key && (await unreadableRecord(context, key)))
    }
    loaded.isPartial = hidden !== undefined
  }
  // A rename has arrived, so the snapshot or the earlier events were read without it.
  if (conversions.aliases !== aliases)
    return loadState(context, fold, input, bounds, partial, command)
  // A past state must not replace a newer one, and a partial state must not replace a complete one.
  if (bounds.asOf === undefined && hidden === undefined && !input.skipped?.count)
    keepState(context, fold, input, loaded, count)
  return loaded
}

/**
 * Returns the stamp that a server sent with a history. If it sent none, the stamp from before the request is safe to
 * use.
 */
function stampOf({ stamp }: History, before: Stamp, isCorrectable: boolean): Stamp {
  if (!stamp) return before
  return {
    deletionEpoch: stamp[0],
    expiries: stamp[1],
    correction: isCorrectable ? stamp[2] : 0,
    era: before.era,
  }
}

/** Builds the request for a server. Unset members are omitted, because each one costs time to serialise. */
function requestOf<S, E extends EventType>(
  { name }: Fold<S, E>,
  { key, given, facts }: FoldInput<E>,
  states: readonly SnapshotLookup[],
  { asOf }: Bounds,
  command: CommandLoad | undefined,
): HistoryRequest {
  const request: HistoryRequest = { key, states }
  if (given !== undefined) request.filters = given
  if (facts !== undefined) request.facts = facts
  if (name !== undefined) request.fold = name
  if (asOf !== undefined) request.asOf = asOf
  if (command?.idempotencyKey !== undefined) request.idempotencyKey = command.idempotencyKey
  if (command?.lock?.isRequested === false) request.yields = true
  return request
}

/** Returns a cursor over a range. `first` is its first batch, if the server has already sent it. */
function cursorOver<E extends EventType>(
  session: Session,
  input: FoldInput<E>,
  range: InputRange,
  bounds: Bounds,
  first: Uint8Array | undefined,
): Cursor<RecordedEvent<E>> {
  const cursor = input.read(range, bounds)
  if (first === undefined) return cursor
  const batch = decodeEvents(first, session.source) as DecodedBatch<RecordedEvent<E>>
  if (batch.last) return cursor.beginWith(batch)
  const spec = input.specOf(range, bounds)
  const rest = continued(spec, readUpTo(first, isStream(spec) ? 'version' : 'position'))
  return cursor.beginWith(batch, session.native.read(rest))
}

function loadOptions(options: unknown): Pick<Window, 'asOf'> & { readonly partial: boolean } {
  const { asOf, partial = false } =
    options === undefined ? {} : readFields(options, 'options', ['asOf', 'partial'])
  return {
    partial: boolean(partial, 'options.partial'),
    ...(asOf !== undefined && {
      asOf: checkWindow.asOf(asOf, 'options.asOf'),
    }),
  }
}
