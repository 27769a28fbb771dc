// Checks a declaration that adds names to `except`. Such a name is either a new field, which is harmless, or a field
// that was encrypted so far. Only the stored events can tell which. While the store opens, only the newest events are
// read. If there are more, or a read fails, the name is recorded as *unchecked*, and all events are read in the
// background.
//
// Other processes may append until the version is committed. So that commit marks every such name as unchecked, and the
// events up to it are read afterwards. Later appends know the version, or are refused: see outdated-appends.ts.

import { memberPath } from '../../core/codec/json.js'
import type { StoreContext } from '../../core/context.js'
import { hasCode, invalidArgument } from '../../core/errors/errors.js'
import { backoffMs, isTemporary, Task } from '../../core/loop/task.js'
import { TIMEOUTS } from '../../core/loop/timeouts.js'
import { LogQuery } from '../../core/read/query.js'
import type { Session } from '../../core/read/session.js'
import type { Window } from '../../core/read/window.js'
import { knownDeclarations } from '../hook.js'
import type { DeclarationHistory, FactField, FieldFindings } from '../read/declaration-history.js'
import { clearNames, type Declarations, namesOf, searchableNames } from '../read/declarations.js'
import { findEncrypted } from '../read/encrypted-fields.js'
import { mixedFieldsOf } from '../read/mixed-fields.js'
import { ARGUMENT, DECLARE_PERSONAL } from './calls.js'
import { fieldsChangedSince } from './undeletions.js'

/** How many events of a fact are decrypted while the store opens. */
const EVENTS_AT_START = 1000

/** The findings of a check, and the state of the store in which it began. */
export interface LooseningCheck {
  readonly history: DeclarationHistory
  readonly head: number
  readonly deletionEpoch: number
  readonly findings: FieldFindings
}

const without = (all: readonly FactField[], known: readonly FactField[]): FactField[] =>
  all.filter(([fact, field]) => !known.some((one) => one[0] === fact && one[1] === field))

/** Returns the clear fields of `declared` that a process which follows `before` may encrypt without recording it. */
export function newlyClear(
  before: DeclarationHistory,
  next: DeclarationHistory,
  declared: Declarations,
): FactField[] {
  const ofUndeclared = [...before.undeclared.keys()].flatMap((fact) =>
    (next.inForce.get(fact)?.except ?? []).map((field) => [fact, field] as const),
  )
  return without([...next.assumedClear, ...ofUndeclared], before.assumedClear).filter(
    ([fact, field]) => {
      const own = declared.get(fact)
      return own !== undefined && clearNames(own).includes(field)
    },
  )
}

/**
 * Extends a check to the events that were stored until its version was committed, and records the result. `fields` are
 * those that the commit has marked as unchecked. Any that this leaves are checked in the background.
 */
export async function finishCheck(
  { session, writer }: StoreContext,
  { history, head, deletionEpoch, findings }: LooseningCheck,
  fields: readonly FactField[],
): Promise<void> {
  // An undeletion during the check did not know these fields yet.
  const restored = await fieldsChangedSince(session, fields, head, deletionEpoch)
  const results = { encrypted: [] as FactField[], clear: [] as FactField[] }
  for (const one of without(fields, [...(findings.unchecked ?? []), ...restored])) {
    const found = await isEncrypted(session, one[0], [one[1]], { after: head }).catch(() => {})
    if (found !== undefined) results[found ? 'encrypted' : 'clear'].push(one)
  }
  if (results.encrypted.length + results.clear.length === 0) return
  // The commit has raised the epoch once.
  await writer.call(DECLARE_PERSONAL, { facts: {}, ...results, checkEpoch: history.checkEpoch + 1 })
}

/**
 * Checks the fields that this process's declaration is the first to leave clear. Rejects if such a field is searchable
 * so far and stored events may have it encrypted, because the programs that search it would fail at the first new
 * event.
 */
export async function checkLoosening({ session, queue }: StoreContext): Promise<FieldFindings> {
  const { own, history } = knownDeclarations(queue)
  const findings = { encrypted: [] as FactField[], unchecked: [] as FactField[] }
  for (const [fact, given] of own) {
    const newest = history.latestVersionsOf(fact).at(-1)
    const isKnown = newest !== undefined && history.includes(new Map([[fact, given]]))
    if (isKnown || given.except.length === 0) continue
    // Before its first declaration, a fact has envelopes only from an import or the option `encrypt`.
    const isFirst = history.versionsOf(fact).length === 0
    const mayHaveEnvelopes = async () =>
      history.undeclared.has(fact) || (await hasRecentEnvelopes(session, fact).catch(() => false))
    if (isFirst && !(await mayHaveEnvelopes())) continue
    const declared = history.withKnownNames(fact, given)
    const isAmong = (names: readonly string[], field: string) =>
      namesOf(declared, field).some((name) => names.includes(name))
    for (const field of declared.except) {
      const names = namesOf(declared, field).filter(
        (name) => !(newest && clearNames(newest).includes(name)),
      )
      if (names.length === 0) continue
      const wasSearchable = newest !== undefined && isAmong(searchableNames(newest), field)
      const found = await checkNewest(session, fact, names).catch((error: unknown) => {
        if (session.closed || (wasSearchable && isTemporary(error))) throw error
        return 'unchecked' as const
      })
      if (found === 'clear') continue
      if (wasSearchable)
        throw invalidArgument(
          `${memberPath(ARGUMENT, [fact])}.except`,
          `has '${field}', which is searchable so far. Stored events may have it encrypted, so no filter or condition on it would work any more. Keep it searchable, and add the clear value under another name. Or first deploy a release that has it in neither list`,
        )
      findings[found].push(...names.map((name) => [fact, name] as const))
    }
  }
  const tracked = fieldsToRecheck(history.declaring(own).withFindings(findings), own)
  for (const [fact, field] of tracked) {
    const found = await checkNewest(session, fact, [field]).catch(() => 'unchecked' as const)
    if (found !== 'clear') findings[found].push([fact, field])
  }
  return { ...findings, tracked }
}

/**
 * Returns the fields that `own` leaves clear and other versions encrypt, and that no event is known to have encrypted.
 * A process that was rolled back checks them at each start, because release 0.3.0 may have run the newer version
 * without recording what it encrypted.
 */
export function fieldsToRecheck(history: DeclarationHistory, own: Declarations): FactField[] {
  return [...own].flatMap(([fact, declared]) => {
    const mixed = mixedFieldsOf(history, fact, declared, true)
    const newest = history.versionsOf(fact).at(-1) ?? declared
    const settled = history.trackedFieldsOf(fact).filter((field) => newest.except.includes(field))
    return declared.except
      .filter(
        (field) => mixed.has(field) && history.mayTrack(fact, field) && !settled.includes(field),
      )
      .map((field) => [fact, field] as const)
  })
}

async function hasRecentEnvelopes(session: Session, fact: string): Promise<boolean> {
  const window = { backwards: true, decrypt: false, limit: EVENTS_AT_START }
  for await (const { subject } of new LogQuery(session, [{ fact: [fact] }], window))
    if (subject !== undefined) return true
  return false
}

async function checkNewest(
  session: Session,
  fact: string,
  names: readonly string[],
): Promise<'encrypted' | 'clear' | 'unchecked'> {
  const window = { backwards: true, decrypt: false, limit: EVENTS_AT_START + 1 }
  let [count, oldest] = [0, -1]
  for await (const { position } of new LogQuery(session, [{ fact: [fact] }], window))
    if (++count > EVENTS_AT_START) oldest = position
  if (await isEncrypted(session, fact, names, { after: oldest })) return 'encrypted'
  return oldest < 0 ? 'clear' : 'unchecked'
}

/** Whether any event in a window has one of these fields encrypted. Rejects if this process lacks an event's key. */
export async function isEncrypted(
  session: Session,
  fact: string,
  names: readonly string[],
  window: Window,
): Promise<boolean> {
  const found = await findEncrypted(session, { fact: [fact] }, names, window)
  if (found?.error !== undefined) throw found.error
  return found !== undefined
}

/**
 * Reads all stored events for each unchecked field, and records the result. Every process with keys does this, because
 * the process that declared a field may exit before it has read all events.
 */
export function checkInBackground({ session, queue, writer }: StoreContext): void {
  const declarations = knownDeclarations(queue)
  const text =
    'The stored events could not be checked for a field that is new in except, so filters on it wait or are refused. It will try again:'
  const task = new Task({
    keeps: 'nothing',
    backoff: [1000, TIMEOUTS.listedRetry],
    // An attempt may read the whole log, and a missing key or damage ends only with a restart.
    onFailure: ({ error, failures }) =>
      hasCode(error, 'ERR_CORRUPT') || (hasCode(error, 'ERR_KEY') && !isTemporary(error))
        ? backoffMs(failures, [1000, 600_000])
        : undefined,
    waiting: { text },
    listedIn: session.health.conditions,
  })
  const isUnchecked = ([fact, field]: FactField): boolean =>
    declarations.history.unchecked.some((one) => one[0] === fact && one[1] === field)
  let current: { readonly one: FactField; readonly reading: AbortController } | undefined
  const check = async (one: FactField): Promise<void> => {
    current = { one, reading: new AbortController() }
    const { signal } = current.reading
    const { checkEpoch } = declarations.history
    try {
      await writer.call(DECLARE_PERSONAL, { facts: {}, awaitsAppends: true })
      const found = await isEncrypted(session, one[0], [one[1]], { signal })
      await writer.call(DECLARE_PERSONAL, {
        facts: {},
        [found ? 'encrypted' : 'clear']: [one],
        checkEpoch,
      })
    } catch (error) {
      if (session.closed) task.stop()
      else if (isUnchecked(one)) throw error
    }
  }
  const checkAll = async (): Promise<number> => {
    const errors: unknown[] = []
    declarations.checker = 'self'
    for (const one of declarations.history.unchecked)
      if (isUnchecked(one)) await check(one).catch((error: unknown) => errors.push(error))
    if (errors.length === 0) return Number.POSITIVE_INFINITY
    declarations.checker = 'failed'
    throw errors[0]
  }
  declarations.watch(() => {
    // Another process may have finished first.
    if (current !== undefined && !isUnchecked(current.one)) current.reading.abort()
    if (declarations.history.unchecked.length > 0 || task.problem !== undefined) task.wake()
  })
  declarations.checker = 'self'
  void task.run(checkAll)
}
