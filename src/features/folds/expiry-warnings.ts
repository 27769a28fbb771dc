// Warns, once for each fold and open store, that retention rules expire events which a fold may need. These cases are
// not errors, because the program may not need the events after all. If a check itself fails, the call that triggered
// it still succeeds.

import { hasWarned, isFirstWarningOf, warn } from '../../base/warnings.js'
import type { StoreContext } from '../../log/context.js'
import type { CheckedFilter } from '../../log/read/checked-filter.js'
import { countMissed, countPurged } from '../../log/read/missed.js'
import { admits, admitsFact } from '../../log/read/patterns.js'
import type { Session } from '../../log/read/session.js'
import type { Window } from '../../log/read/window.js'
import { type CheckedRule, ruleRecords } from '../../log/state/rule-records.js'
import type { EventType, Fold } from '../../types/index.js'
import { newestExpired } from '../snapshots/expired.js'
import type { FoldInput } from './input.js'

/**
 * If a check needs the thread pool or the network, it runs only for this many of a fold's first loads. After that, it
 * runs for one load in this many, and for the first load after each expiry.
 */
const COSTLY_CHECKS = 100
/** If a program generates more folds, the rest are not checked. */
const MAX_FOLDS = 1000

interface Checks {
  hasReadRules: boolean
  /** The store's number of expiries at the last check. */
  expiries: number
  loads: number
}

const checksByStore = new WeakMap<StoreContext, Map<string, Checks>>()

function checksOf<S, E extends EventType>(
  context: StoreContext,
  fold: Fold<S, E>,
): Checks | undefined {
  let all = checksByStore.get(context)
  if (all === undefined) {
    all = new Map()
    checksByStore.set(context, all)
  }
  // A fold without a name is often a new object in each call.
  const key = fold.name ?? String(fold.apply)
  const known = all.get(key)
  if (known !== undefined || all.size === MAX_FOLDS) return known
  const checks = { hasReadRules: false, expiries: 0, loads: 0 }
  all.set(key, checks)
  return checks
}

const titleOf = (name: string | undefined): string =>
  name === undefined ? 'a fold without a name' : `the fold '${name}'`

/** Warns if a state that starts after an offset of its input omits expired events. */
export async function warnOfOmitted<S, E extends EventType>(
  context: StoreContext,
  fold: Fold<S, E>,
  { entity, facts, filters = [], skipped }: FoldInput<E>,
  after: number,
  asOf?: number,
): Promise<void> {
  // A load of an entity by a fold that lists its facts needs no warning, because it rejects if it lacks events.
  if (entity !== undefined && facts !== undefined) return
  const { session } = context
  const checks = checksOf(context, fold)
  if (checks === undefined || hasWarned(checks, 'partial') || session.closed) return
  const { expiries } = session.native
  const isSampled = ++checks.loads <= COSTLY_CHECKS || checks.loads % COSTLY_CHECKS === 0
  if ((entity === undefined || session.isRemote) && !isSampled && checks.expiries === expiries)
    return
  checks.expiries = expiries
  try {
    const omits =
      entity === undefined
        ? await matchesExpired(session, filters, { after, asOf })
        : (await newestExpired(session, entity, after, asOf)) >= 0
    // The state may include events that have expired only just now.
    if (!omits || session.native.expiries !== expiries) return
  } catch {
    return
  }
  if (!isFirstWarningOf(checks, 'partial')) return
  const advice =
    entity !== undefined
      ? 'List the facts that the fold depends on'
      : skipped
        ? 'Give the fold a name, so that its projection keeps the events that expire from now on'
        : 'Exclude the events of its query from the retention rules'
  warn(
    'TETRALOG_FOLD_PARTIAL',
    `A state of ${titleOf(fold.name)} may be wrong, because it omits events that have expired. ${advice}, or pass partial: true if the remaining events are enough.`,
  )
}

async function matchesExpired(
  session: Session,
  filters: readonly CheckedFilter[],
  range: Pick<Window, 'after' | 'asOf'>,
): Promise<boolean> {
  const missed = await countMissed(session, filters, range)
  if (missed === 0) return false
  const purged = await countPurged(session, filters, range)
  // A deletion or compaction since `missed` was counted may have lowered `purged`, so count `missed` again.
  if (missed > purged && (await countMissed(session, filters, range)) > purged) return true
  return (await countMissed(session, filters.filter(isCheckable), range)) > 0
}

/**
 * Whether a filter can be checked against purged events. Only their entity and fact are known, so a filter that names
 * neither would seem to match all of them.
 */
const isCheckable = (filter: CheckedFilter): boolean =>
  filter.clock === undefined &&
  (filter.entity !== undefined || filter.fact !== undefined || Object.keys(filter).length === 0)

/**
 * At a fold's first command on an entity, looks in the background for a rule that will expire events which it needs. A
 * rule that has only an age does not count, because short-lived entities are meant to expire whole.
 */
export function warnOfRules<S, E extends EventType>(
  context: StoreContext,
  fold: Fold<S, E>,
  { entity, facts }: FoldInput<E>,
): void {
  const { session, state, isLimited } = context
  if (entity === undefined || isLimited || session.closed) return
  // Reading the rules costs a client a round trip, so it does that only after some events have expired.
  if (session.isRemote && !session.native.hasExpired) return
  const checks = checksOf(context, fold)
  if (checks === undefined || checks.hasReadRules) return
  checks.hasReadRules = true
  const isNeeded = (filter: CheckedFilter): boolean =>
    Object.keys(filter).every((key) => key === 'entity' || key === 'fact') &&
    (facts?.some((fact) => admitsFact(filter, fact)) ?? filter.fact === undefined) &&
    admits(filter, 'entity', entity)
  const isThreat = ({ match, maxCount, behindSnapshot }: CheckedRule): boolean =>
    (behindSnapshot === undefined ? maxCount !== undefined : behindSnapshot !== fold.name) &&
    match.some(isNeeded)
  const check = async (): Promise<void> => {
    const rule = (await ruleRecords(session, state).readable()).find(isThreat)
    if (rule === undefined) return
    warn(
      'TETRALOG_FOLD_PARTIAL',
      `The retention rule '${rule.name}' can expire events that ${titleOf(fold.name)} needs, and its commands then fail with ERR_HISTORY_HIDDEN. Name the fold in the rule's behindSnapshot, or keep the rule and the fold to different facts.`,
    )
  }
  check().catch(() => {})
}
