// Decides whether a fold over HTTP would lack events. Unlike `store.load()`, it also refuses a query with expired
// events: `store.load()` may have them in a snapshot, but folds over HTTP have no snapshots.
import { coded, type TetralogError } from '../../base/errors.js'
import { hasWarned, isFirstWarningOf, warn } from '../../base/warnings.js'
import type { Bounds, FoldInput } from '../../features/folds/input.js'
import { newestExpired } from '../../features/snapshots/expired.js'
import type { StoreContext } from '../../log/context.js'
import { countMissed, countPurged } from '../../log/read/missed.js'
import type { Store } from '../../store.js'
import type { EventType } from '../../types/index.js'
import { RestrictedSession } from '../core/restricted-session.js'

const NEEDED =
  'have expired or were lost, and the fold needs them. Over HTTP it has no snapshots: load it with a Store, or use partial: true to make a state from the events that are left.'
const PURGED =
  "Expired events that the fold may need were purged, and only their facts and exact entity names can still rule them out. Name the facts in each filter or in the fold's facts, or name the entities in full. If the fold does need them, partial: true makes a state from the events that are left."

const refusal = (message: string, entity = '', version = -1): TetralogError =>
  coded('ERR_HISTORY_HIDDEN', message, { entity, version })

/** Returns an error if the fold needs expired or lost events, or if that cannot be ruled out. */
export async function hiddenIn(
  { session }: StoreContext,
  input: FoldInput<EventType>,
  name: string | undefined,
  bounds: Bounds,
): Promise<TetralogError | undefined> {
  if (!session.native.hasExpired) return undefined
  const { filters } = input
  const hidden = await input.hiddenAfter(-1, bounds, filters === undefined ? name : undefined)
  if (hidden !== undefined) {
    const { entity, version } = hidden as Partial<TetralogError<'ERR_HISTORY_HIDDEN'>>
    const which = entity ? `Events of '${entity}' up to version ${version}` : 'Events'
    return refusal(`${which} ${NEEDED}`, entity, version)
  }
  if (filters === undefined) return undefined
  const missed = await countMissed(session, filters, bounds)
  if (missed > 0) {
    const isCertain = missed > (await countPurged(session, filters, bounds))
    return refusal(isCertain ? `Events ${NEEDED}` : PURGED)
  }
  // The newest purged event of an entity and fact stands for the earlier ones, which may lie before `asOf`.
  const isInDoubt =
    (bounds.asOf !== undefined && (await countPurged(session, filters, {})) > 0) ||
    (session instanceof RestrictedSession && (await session.mayOwnPurged(filters)))
  return isInDoubt ? refusal(PURGED) : undefined
}

/** A fold without `facts` is assumed not to need the facts that a rule names. A server warns of that once, for all clients. */
export async function warnIfOmitting(
  whole: Store,
  { session }: StoreContext,
  { entity, facts }: FoldInput<EventType>,
  { asOf }: Bounds,
): Promise<void> {
  if (entity === undefined || facts !== undefined || hasWarned(whole, 'partial state')) return
  const expired = await newestExpired(session, entity, -1, asOf).catch(() => -1)
  if (expired < 0 || !isFirstWarningOf(whole, 'partial state')) return
  warn(
    'TETRALOG_FOLD_PARTIAL',
    'A state that a client has loaded over HTTP may be wrong, because it omits events that have expired. List the facts that its fold depends on, or pass partial: true if the remaining events are enough.',
  )
}
