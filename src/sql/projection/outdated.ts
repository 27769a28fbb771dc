// Tells the rest of the store what the tables of its projections still lack: for `problems()`, `erase()`, a compaction
// and the retention rules.

import { removalNote } from '../../bucket/removal-mark.js'
import { FLUSH_CONSUMER, GET_CONSUMER } from '../../consumers/calls.js'
import { positionOf } from '../../core/codec/checkpoint.js'
import type { StoreContext, WriterContext } from '../../core/context.js'
import { now, wait } from '../../core/loop/platform.js'
import { within } from '../../core/loop/time.js'
import { TIMEOUTS } from '../../core/loop/timeouts.js'
import { newestPosition, type Session } from '../../core/read/session.js'
import type { Problem } from '../../types/index.js'
import { READ_CHANGES } from './calls.js'
import { entitiesOfSubjects, mayHaveChanged } from './changes.js'
import { Erasures } from './erasures.js'
import { NO_DELETIONS } from './marks.js'
import {
  isStillPartial,
  listTables,
  NOTES,
  PARTIAL,
  readTables,
  type TablesRecord,
} from './records.js'

/** How many entities a message names. */
const NAMED = 10
/** How long `problems()` waits for one projection. */
const PROBLEMS_MS = 1000
const POLL_MS = { first: 5, longest: 200 }

const STALE = {
  deletion: 'still have rows of events that were deleted or redacted, or lack undeleted ones',
  erasure: 'may still have rows of an erased person',
  statement: 'may lack a write, because a statement came after its transaction had ended',
}

const epochOf = ({ tables }: TablesRecord) => tables?.deletions ?? NO_DELETIONS

/** The position of the last erasure that the tables reflect. Those that were written without keys reflect all. */
const erasureOf = ({ tables }: TablesRecord): number =>
  tables === undefined ? -1 : (tables.erasures?.at ?? Infinity)

/** Whether a projection has yet to replay events. Until it has, a retention rule must spare all that it matches. */
export async function mustReplay(session: Session, record: TablesRecord): Promise<boolean> {
  const { at } = epochOf(record)
  if (record.tables === undefined || record.tables.remove === 'never') return false
  return !session.isAtEpoch(at) && (await mayHaveChanged(session, record.filters, {}, at))
}

async function lacksDeletions(
  { session, writer }: StoreContext,
  name: string,
  record: TablesRecord,
  position: number,
): Promise<boolean> {
  const deletions = epochOf(record)
  if (session.isAtEpoch(deletions.at)) return false
  const { filters } = record
  const changes = await writer.call(READ_CHANGES, { name, filters, position, deletions })
  return changes.hasUnnamed || changes.entities.length > 0
}

async function lacksErasures(vault: Session | undefined, record: TablesRecord): Promise<boolean> {
  if (vault === undefined) return false
  const erasures = new Erasures(vault)
  // A failing vault is a problem of its own.
  await erasures.look().catch(() => {})
  return erasures.newest.at > erasureOf(record)
}

export async function outdatedTables(
  context: StoreContext,
  vault: Session | undefined,
  { name, running }: { readonly name: string; readonly running: boolean },
  saved: TablesRecord,
): Promise<Problem[]> {
  // Only the projection knows whether it can follow a deletion that has just been made.
  const { deletionEpoch } = context.session.native
  const hasFollowed = (one: TablesRecord) => !running || epochOf(one).at >= deletionEpoch
  const following = awaitRecord(context, name, saved, hasFollowed)
  const record = (await within(PROBLEMS_MS, following, saved)) ?? saved
  const found: string[] = []
  const stale = record.tables?.stale
  if (stale)
    found.push(
      `${STALE[stale]}. Raise the projection's revision to rebuild them. That drops any rows of expired events, so back those up first.`,
    )
  if (
    !running &&
    ((await lacksDeletions(context, name, record, positionOf(record.after))) ||
      (await lacksErasures(vault, record)))
  )
    found.push(
      'have yet to follow a deletion or an erasure, and the store keeps the names of deleted entities for them. Start the projection, or drop its tables and remove its entry with consumers.delete().',
    )
  const entities = await partialEntities(context, name, record)
  if (entities.length > 0) {
    const names = entities.slice(0, NAMED).map((entity) => `'${entity}'`)
    found.push(
      `lack the expired events of ${names.join(', ')}${entities.length > NAMED ? ' and more' : ''}, which had to be replayed. Accept that with the projection's replay(entity, { partial: true }).`,
    )
  }
  return found.map((text) => ({
    code: 'PROJECTION_OUTDATED',
    name,
    message: `The tables of '${name}' ${text}`,
  }))
}

async function partialEntities(
  context: StoreContext,
  name: string,
  record: TablesRecord,
): Promise<string[]> {
  const prefix = `${PARTIAL}${name}\0`
  const found: string[] = []
  for await (const page of context.state.list('node', prefix)) {
    for (const entry of page) {
      const entity = entry.name.slice(prefix.length)
      if (!(await isStillPartial(context, record, entity, entry.value))) continue
      if (found.push(entity) > NAMED) return found
    }
  }
  return found
}

/** Gives a running projection a few seconds to reach a state, and returns its record, whether it has or not. */
async function awaitRecord(
  { state, writer }: StoreContext,
  name: string,
  first: TablesRecord,
  isReached: (record: TablesRecord) => boolean,
): Promise<TablesRecord | undefined> {
  if (isReached(first)) return first
  const until = now() + TIMEOUTS.ownerReply
  for (let ms = POLL_MS.first; ; ms = Math.min(2 * ms, POLL_MS.longest)) {
    await writer.call(FLUSH_CONSUMER, name).catch(() => {})
    const info = await writer.call(GET_CONSUMER, name)
    const record = await readTables(state, name)
    const isWorking = info?.running === true && info.error === undefined && now() < until
    if (record === undefined || isReached(record) || !isWorking) return record
    await wait(ms)
  }
}

/** Returns the projections whose tables may still have subjects that the vault has erased up to a position. */
export async function tablesWithSubjects(
  context: StoreContext,
  subjects: readonly string[],
  position: number,
): Promise<string[]> {
  const { session, state } = context
  // The tables may be ahead of their record.
  const head = await newestPosition(session)
  const epoch = session.native.deletionEpoch
  const mayHave = async (name: string, first: TablesRecord): Promise<boolean> => {
    const isErased = (record: TablesRecord) => erasureOf(record) >= position
    const isReached = (record: TablesRecord) => isErased(record) && epochOf(record).at >= epoch
    const record = await awaitRecord(context, name, first, isReached)
    if (record === undefined) return false
    const stale = record.tables?.stale
    if (stale === 'deletion' || stale === 'erasure') return true
    if (await lacksDeletions(context, name, record, head)) return true
    if (isErased(record)) return false
    const found = await entitiesOfSubjects(session, record.filters, new Set(subjects), head)
    return found.hasUnnamed || found.entities.length > 0
  }
  const all = [...(await listTables(state))]
  const isLeft = await Promise.all(all.map(([name, record]) => mayHave(name, record)))
  return all.filter((_, nth) => isLeft[nth]).map(([name]) => name)
}

/** Removes the names of entities that no projection needs any more, before a compaction up to an epoch. */
export async function removePassedNotes(context: WriterContext, epoch: number): Promise<void> {
  const { state } = context
  const records = await listTables(state)
  await Promise.all(
    [...records].map(async ([name, first]) => {
      const record = await awaitRecord(context, name, first, (one) => epochOf(one).at >= epoch)
      if (record) records.set(name, record)
    }),
  )
  for (const prefix of [NOTES, PARTIAL]) {
    for await (const page of state.list('node', prefix)) {
      const unused: string[] = []
      for (const { name, value } of page) {
        const [owner = '', key = ''] = name.slice(prefix.length).split('\0')
        const record = records.get(owner) ?? (await readTables(state, owner))
        const isNeeded =
          record !== undefined &&
          (prefix === NOTES
            ? Number(key) > epochOf(record).at
            : await isStillPartial(context, record, key, value))
        if (!isNeeded) unused.push(name)
      }
      await Promise.all(
        unused.map((name) => state.set('node', name, undefined, -1, undefined, [removalNote()])),
      )
    }
  }
}
