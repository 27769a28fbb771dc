// The writer checks the conditions of an append while all other appends wait, so one costly condition could stall every client.
// The server therefore evaluates such a condition first as an ordinary read, charged to its caller, and advances the
// condition's `after` to where that search ended. The writer then checks only the events that arrived since.

import type { CostlyCondition } from '../../core/addon/binding.js'
import { endsOf, hasConditions, refuseAppend, viewOf } from '../../core/append/packed.js'
import { fromData } from '../../core/errors/error-data.js'
import { now } from '../../core/loop/platform.js'
import { Cursor } from '../../core/read/cursor.js'
import { eventRequest } from '../../core/read/event-request.js'
import type { Session } from '../../core/read/session.js'
import { allSpec, packedQuerySpec } from '../../core/read/spec.js'
import { RestrictedSession } from './restricted-session.js'

/** An append with up to this many searching filters is admitted however long the log is. */
const FREE_SEARCHES = 8
/** With more filters than that, this is the most events that they may search in total. */
const MAX_SEARCHED_EVENTS = 5_000_000
/** How long the writer's search may block other appends. */
const QUICK_MS = 2
/** Limits the repeated searches, because under heavy load each may leave as many new events as the last. */
const MAX_ROUNDS = 4

/** A packed condition begins with its `after`. */
const AFTER_BYTES = 8

export const afterOf = (submission: Uint8Array, { start }: CostlyCondition): number =>
  viewOf(submission).getFloat64(start, true)

const setAfter = (submission: Uint8Array, { start }: CostlyCondition, after: number): void =>
  viewOf(submission).setFloat64(start, after, true)

export interface AdmittedConditions {
  /** The conditions that were searched in advance, and whose `after` may have moved. */
  readonly searched: readonly CostlyCondition[]
  /** The errors of the appends whose conditions are too costly, by the index of the append. */
  readonly errors: ReadonlyMap<number, Error>
}

/**
 * Searches for the costly conditions of a submission in advance, and updates their `after` in place. Returns undefined if none
 * is costly. `whole` is the server's unrestricted session, and `session` has the caller's restriction.
 */
export function admitConditions(
  whole: Session,
  session: Session,
  submission: Uint8Array,
  signalOf: () => AbortSignal,
): Promise<AdmittedConditions> | undefined {
  if (!hasConditions(submission)) return undefined
  const { addon } = whole
  // A server of a shared directory may not have seen the newest events yet.
  const isCurrent = addon.catchUpNow()
  if (isCurrent && addon.costlyConditions(submission).length === 0) return undefined

  const admit = async (): Promise<AdmittedConditions> => {
    if (!isCurrent) await addon.head()
    let conditions = addon.costlyConditions(submission)
    if (costErrors(conditions).size > 0) {
      // It may not have seen the newest indexes either, and an index can make a condition cheap.
      await addon.indexes()
      conditions = addon.costlyConditions(submission)
      if (session instanceof RestrictedSession)
        conditions = await withOwnEvents(session, submission, conditions, signalOf())
    }
    const errors = costErrors(conditions)
    const admitted = conditions.filter(({ append }) => !errors.has(append))
    await searchAhead(session, submission, admitted, signalOf())
    const starts = errors.size > 0 ? [0, ...endsOf(submission)] : []
    for (const append of errors.keys()) refuseAppend(submission, starts[append] as number)
    return { searched: admitted, errors }
  }
  return admit()
}

/** Recounts the events of the conditions that seem too costly, because a limited token searches only its own. */
async function withOwnEvents(
  session: Session,
  submission: Uint8Array,
  conditions: readonly CostlyCondition[],
  signal: AbortSignal,
): Promise<CostlyCondition[]> {
  const searched = new Map([...costErrors(conditions).keys()].map((append) => [append, 0]))
  const counts = new Map<number, number>()
  const recounted: CostlyCondition[] = []
  for (const condition of conditions) {
    const sum = searched.get(condition.append)
    if (sum === undefined || condition.searches === 0) {
      recounted.push(condition)
      continue
    }
    const window = { after: afterOf(submission, condition), signal }
    // Counting is work too, so it stops once the append is known to be refused.
    if (!counts.has(window.after) && sum <= MAX_SEARCHED_EVENTS) {
      const request = eventRequest(session, window, () => allSpec(window, undefined))
      counts.set(window.after, await new Cursor(request).count())
    }
    const events = counts.get(window.after) ?? 0
    searched.set(condition.append, sum + events * condition.searches)
    recounted.push({ ...condition, events })
  }
  return recounted
}

function costErrors(conditions: readonly CostlyCondition[]): Map<number, Error> {
  const ofAppends = new Map<number, CostlyCondition[]>()
  for (const one of conditions)
    if (ofAppends.get(one.append)?.push(one) === undefined) ofAppends.set(one.append, [one])
  const errors = [...ofAppends].map(([append, own]) => [append, costError(own)] as const)
  return new Map(errors.filter((entry): entry is [number, Error] => entry[1] !== undefined))
}

function costError(conditions: readonly CostlyCondition[]): Error | undefined {
  if (conditions.reduce((sum, { searches }) => sum + searches, 0) <= FREE_SEARCHES) return undefined
  const actual = conditions.reduce((sum, { searches, events }) => sum + searches * events, 0)
  if (actual <= MAX_SEARCHED_EVENTS) return undefined
  return fromData({
    code: 'ERR_LIMIT_EXCEEDED',
    message: `unless would search the payloads or names of ${actual} events, over the limit of ${MAX_SEARCHED_EVENTS}: add entity or tags to its filters, declare an index, use fewer globs, or pass a later after.`,
    ...{ argument: 'unless', limit: MAX_SEARCHED_EVENTS, actual, written: false },
  })
}

async function searchAhead(
  session: Session,
  submission: Uint8Array,
  conditions: readonly CostlyCondition[],
  signal: AbortSignal,
): Promise<void> {
  const given = conditions.map((condition) => afterOf(submission, condition))
  const restore = (): void =>
    conditions.forEach(
      (condition, nth) => void setAfter(submission, condition, given[nth] as number),
    )
  const { native } = session
  /** Returns the time that it took, and the newest position at its start. */
  const search = async (): Promise<{ ms: number; head: number }> => {
    const [start, head] = [now(), native.newest()]
    await searchOnce(session, submission, conditions, signal)
    return { ms: now() - start, head }
  }
  const epoch = native.deletionEpoch
  let after = given.reduce((one, other) => Math.max(one, other), -1)
  let last = await search()
  // This node may not have applied an `undelete()` that another has acknowledged, so it must catch up before it trusts its
  // search. If the search was quick, it is cheaper to let the writer repeat it.
  if (session.catchUp !== undefined) {
    if (last.ms < QUICK_MS) return restore()
    await session.catchUp()
    if (native.deletionEpoch !== epoch) {
      restore()
      last = await search()
    }
  }
  for (let round = 1; round < MAX_ROUNDS; round++) {
    // Estimate how long the writer needs for the events that arrived meanwhile, at the pace of the last search.
    const arrived = native.catchUpNow() ? native.newest() - last.head : Number.POSITIVE_INFINITY
    const share = Math.min(arrived / Math.max(last.head - after, 1), 1)
    if (last.ms * share < QUICK_MS) return
    after = last.head
    last = await search()
  }
}

async function searchOnce(
  session: Session,
  submission: Uint8Array,
  conditions: readonly CostlyCondition[],
  signal: AbortSignal,
): Promise<void> {
  let failing = -1
  for (const condition of conditions) {
    // The writer stops at the first condition of an append that fails.
    if (condition.append === failing) continue
    const filters = submission.subarray(condition.start + AFTER_BYTES, condition.end)
    const window = { after: afterOf(submission, condition), limit: 1, decrypt: false, signal }
    const cursor = new Cursor(eventRequest(session, window, () => packedQuerySpec(filters, window)))
    const [match] = (await cursor.pull()) ?? []
    cursor.cancel()
    setAfter(submission, condition, match === undefined ? cursor.head : match.position - 1)
    if (match !== undefined) failing = condition.append
  }
}
