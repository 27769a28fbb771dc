// Checks the events that the check of a new clear field (loosening.ts) could not see, because they were stored later.
// The writer does the same for undeleted events, in undeletions.ts.
//
// A process may have encrypted the field before it learnt of the new version, and may be killed as soon as its append is
// stored. So the version is recorded together with a *watch*, which every process with keys follows. The watch outlives
// them all, and ends only when one has read all events up to a time at which such appends have long been stored.

import { isTemporary, longWait, Task } from '../../base/loop/task.js'
import { dateNow } from '../../base/platform.js'
import { TIMEOUTS } from '../../base/timeouts.js'
import type { StoreContext } from '../../log/context.js'
import type {
  DeclarationHistory,
  FactField,
  WatchedField,
} from '../../log/personal/read/declaration-history.js'
import { newestPosition } from '../../log/read/session.js'
import { DECLARE_PERSONAL } from './declaration-calls.js'
import { isEncrypted } from './loosening.js'

const WATCH_MS = 5 * 60_000
const POLL_MS = 200

const without = (all: readonly FactField[], known: readonly FactField[]): FactField[] =>
  all.filter(([fact, field]) => !known.some((one) => one[0] === fact && one[1] === field))

/** Returns the clear fields of `next` that a process which follows `before` may encrypt without recording it. */
export function newlyClear(before: DeclarationHistory, next: DeclarationHistory): FactField[] {
  const ofUndeclared = [...before.undeclared.keys()].flatMap((fact) =>
    (next.inForce.get(fact)?.except ?? []).map((field) => [fact, field] as const),
  )
  return without([...next.assumedClear, ...ofUndeclared], before.assumedClear)
}

export const watchesOf = (fields: readonly FactField[], after: number): WatchedField[] =>
  fields.map(([fact, field]) => [fact, field, after, dateNow() + WATCH_MS])

/** Follows the store's watches. Returns a function that checks the events so far, and rejects if that fails. */
export function followWatches(store: StoreContext): () => Promise<void> {
  const { session, writer, queue } = store
  const { declarations } = queue
  /** The position up to which this process has checked each watch. */
  let progress = new Map<string, number>()

  const check = async ([fact, field]: WatchedField, after: number, asOf: number) => {
    const { history } = declarations
    if (asOf <= after || history.encryptedFieldsOf(fact).includes(field)) return
    const finding = await isEncrypted(session, fact, [field], { after, asOf }).then(
      (found) => found && 'encrypted',
      (error: unknown) =>
        session.closed || isTemporary(error) ? Promise.reject(error) : 'outdated',
    )
    if (finding) await writer.call(DECLARE_PERSONAL, { facts: {}, [finding]: [[fact, field]] })
  }
  const checkAll = async (): Promise<void> => {
    const { watched } = declarations.history
    if (watched.length === 0) return
    const unwatched = watched.filter(([, , , until]) => until <= dateNow())
    const head = await newestPosition(session)
    for (const one of watched) await check(one, progress.get(String(one)) ?? one[2], head)
    progress = new Map(watched.map((one) => [String(one), Math.max(one[2], head)]))
    if (unwatched.length > 0) await writer.call(DECLARE_PERSONAL, { facts: {}, unwatched })
  }

  const text =
    'New events could not be checked for a field that is new in except, so filters on it may miss them. It will try again:'
  const task = new Task({
    keeps: 'nothing',
    backoff: [1000, TIMEOUTS.listedRetry],
    waiting: longWait(text),
    listedIn: session.health.conditions,
  })
  const isIdle = () => declarations.history.watched.length === 0
  declarations.watch(() => (isIdle() && task.problem === undefined) || task.wake())
  void task.run(async () => {
    await checkAll().catch((error: unknown) =>
      session.closed ? task.stop() : Promise.reject(error),
    )
    return isIdle() ? Number.POSITIVE_INFINITY : POLL_MS
  })
  reportStalledAppends(store)
  return checkAll
}

/** Has all events checked again if this process's appends from before a new version outlast its watch. */
function reportStalledAppends({ queue, session, writer }: StoreContext): void {
  const { declarations } = queue
  const contested = () =>
    [...declarations.contested].flatMap(([fact, fields]) =>
      fields.map((one) => [fact, one] as const),
    )
  let known = contested()
  declarations.watch(() => {
    const added = without(contested(), known)
    known = contested()
    if (added.length === 0 || queue.size === 0 || session.closed) return
    const report = async (): Promise<void> => {
      const running = declarations.history.watched.filter(([, , , until]) => until > dateNow())
      const outdated = without(
        added,
        running.map(([fact, field]) => [fact, field]),
      )
      if (outdated.length > 0) await writer.call(DECLARE_PERSONAL, { facts: {}, outdated })
    }
    // Losing the writer must not fail anything else.
    queue
      .settledBefore(queue.sequence)
      .then(report)
      .catch(() => {})
  })
}
