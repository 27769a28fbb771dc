// Implements `delete()`, `redact()` and `undelete()`.

import { stat } from 'node:fs/promises'
import { bucketDurability } from '../bucket/store/durability.js'
import { matchFilters } from '../core/append/conditions.js'
import type { Slot } from '../core/calls/order.js'
import type { Call, Effect } from '../core/calls/writer.js'
import { readUuid, uuidBytes } from '../core/codec/uuid.js'
import type { StoreContext, WriterContext } from '../core/context.js'
import { perStore } from '../core/context.js'
import { afterAppend, fromNative, invalidArgument, mayBeWritten } from '../core/errors/errors.js'
import { channels, traced } from '../core/health/telemetry.js'
import { offAbort, onAbort } from '../core/loop/abort.js'
import { parseJson, randomUUID } from '../core/loop/platform.js'
import type { CheckedFilter } from '../core/read/checked-filter.js'
import { checkStrings } from '../core/read/filter.js'
import { querySpec, streamSpec } from '../core/read/spec.js'
import { entityName } from '../core/validate/entity-name.js'
import {
  boolean,
  type Fields,
  integer,
  optionalSignal,
  readFields,
} from '../core/validate/options.js'
import { directoryOf } from '../files/directory.js'
import { refreshProjections } from '../folds/projections/deletion-watch.js'
import { refusePlaintext } from '../personal/append/admission.js'
import { knownDeclarations, personalData } from '../personal/hook.js'
import { planRemoval, replayRefused, withNotes } from '../sql/projection/deletion-notes.js'
import { listTables, type TablesRecord } from '../sql/projection/records.js'
import { exportEvents } from '../transfer/export.js'
import type { Deleted } from '../types/index.js'
import { recordingAuthor } from './authors.js'
import { positionOfOnly, withEntitiesOfIds } from './by-id.js'
import {
  DELETE,
  DELETE_DRY_RUN,
  type Removal,
  UNDELETE,
  UNDELETE_DRY_RUN,
  type Undeletion,
} from './calls.js'
import { deletionReading } from './deletions.js'
import { projectionsAtRisk, withLostProjections } from './lost-projections.js'
import { type DeletedWithRisk, refuseLosses, withLostStates } from './lost-states.js'
import { checkMembers, storedMembers } from './members.js'
import { checkRedaction, withoutSearches } from './personal.js'
import { lossesOfUndeletion } from './undeletion-losses.js'

const KEYS = ['expect', 'upTo', 'append', 'archive', 'partial', 'dryRun', 'signal'] as const

/** Hides the events of an entity, or those that match filters. */
export async function deleteEvents(
  context: StoreContext,
  subject: unknown,
  options: unknown,
): Promise<Deleted> {
  const fields = readFields(options ?? {}, 'options', KEYS)
  return tracedUnlessDry(context, 'delete', fields, () =>
    hide(context, subject, fields, { members: null }),
  )
}

/** Hides the payload and metadata of events, or only some of their members or tags. */
export async function redactEvents(
  context: StoreContext,
  subject: unknown,
  options: unknown,
): Promise<Deleted> {
  const {
    members,
    tags,
    content = false,
    ...fields
  } = readFields(options ?? {}, 'options', [...KEYS, 'members', 'tags', 'content'])
  const names = members === undefined ? [] : checkMembers(members)
  const parts = {
    members: names,
    ...(tags !== undefined && { tags: tagsOf(tags) }),
    content: boolean(content, 'options.content'),
  }
  if (parts.content && members !== undefined)
    throw invalidArgument(
      'options.members',
      'cannot be combined with content, which removes all members: leave one out',
    )
  return tracedUnlessDry(context, 'redact', fields, () => hide(context, subject, fields, parts))
}

function tagsOf(tags: unknown): readonly string[] | true {
  if (tags === true) return tags
  if (!Array.isArray(tags) || tags.length === 0)
    throw invalidArgument('options.tags', 'must list at least one tag, or be true for all tags')
  return [...new Set(checkStrings(tags, 'options.tags'))].sort()
}

/** Publishes the work on the diagnostics channel, unless it is a dry run. */
function tracedUnlessDry(
  { path }: StoreContext,
  kind: 'delete' | 'redact',
  { dryRun }: Fields<'dryRun'>,
  work: () => Promise<Deleted>,
): Promise<Deleted> {
  return dryRun === true ? work() : traced(channels.deletion, { path, kind }, work)
}

async function hide(
  context: StoreContext,
  subject: unknown,
  fields: Fields<(typeof KEYS)[number]>,
  parts: Pick<Removal, 'members' | 'tags' | 'content'>,
): Promise<Deleted> {
  const { session, queue, order, writer } = context
  const upTo = optionalInteger(fields.upTo, 'options.upTo')
  const archive =
    fields.archive === undefined ? undefined : directoryOf(fields.archive, 'options.archive')
  const expect = optionalInteger(fields.expect, 'options.expect')
  const dryRun = fields.dryRun !== undefined && boolean(fields.dryRun, 'options.dryRun')
  const partial = boolean(fields.partial ?? false, 'options.partial')
  const signal = optionalSignal(fields.signal)
  const entity =
    typeof subject === 'string'
      ? entityName(subject, parts.members === null ? 'delete' : 'redact')
      : undefined
  if (expect !== undefined && entity === undefined) {
    throw invalidArgument(
      'options.expect',
      'is the version of one entity: pass its name instead of a filter',
    )
  }
  const given =
    entity === undefined
      ? session.onStored(matchFilters(subject, 'match'), 'match')
      : [{ entity: [{ exact: entity }] }]
  const filters = personalData(session)?.blind(given, 'match', []) ?? given
  const packing = queue.pack(
    fields.append ?? [],
    entity === undefined || expect === undefined ? {} : { expect: { [entity]: expect } },
  )
  // A rejection is handled later, when this call's turn comes, and must not count as unhandled until then.
  Promise.resolve(packing).catch(() => {})
  signal?.throwIfAborted()
  // The last position is fixed before the call is sent, so that neither a retry nor a delayed first attempt hides later
  // events.
  const positionOf = async (slot: Slot): Promise<number> => upTo ?? slot.position()
  const resolve = async (asOf: number | undefined) => {
    const window = { ...(asOf !== undefined && { asOf }), ...(signal && { signal }) }
    await session.hook?.confirmationOf(filters, 'match', window)?.()
    return withEntitiesOfIds(session, await withoutSearches(session, filters, window), window)
  }
  const remove = async (
    asOf: number | undefined,
    resolved?: readonly CheckedFilter[],
  ): Promise<Deleted> => {
    const append = await packing
    const whole = asOf === undefined ? {} : { asOf }
    // An event that cannot be read must not prevent its removal.
    const only = await positionOfOnly(session, filters, { ...whole, signal }).catch(() => undefined)
    const window = only === undefined ? whole : { from: only, asOf: only }
    const members =
      parts.members && (await storedMembers(session, filters, parts.members, { ...window, signal }))
    if (personalData(session) !== undefined)
      await checkRedaction(session, filters, { ...parts, members }, { ...window, signal })
    const selected = entity === undefined ? (resolved ?? (await resolve(asOf))) : filters
    const spec =
      entity === undefined
        ? querySpec(selected, window, undefined)
        : streamSpec(entity, window, undefined)
    const id = uuidBytes(randomUUID())
    const removal = {
      spec: new Uint8Array(spec),
      selection: { filters: selected, window },
      partial,
      ...parts,
      members,
      id,
    }
    session.refuseIfClosed()
    const deleted = dryRun
      ? await writer.call(DELETE_DRY_RUN, { ...removal, append: null }, { signal })
      : await queue.sendPacked(append, (packed) =>
          writer.call(DELETE, { ...removal, append: packed }, { signal }),
        )
    refreshProjections(context)
    return deleted
  }
  const run = (work: (slot: Slot) => Promise<Deleted>): Promise<Deleted> =>
    bucketDurability(context).afterChange(() => order.run(work, { signal }))
  try {
    if (dryRun) return await remove(await order.run(async () => upTo, { signal }))
    if (archive === undefined) return await run(async (slot) => remove(await positionOf(slot)))
    // Archiving may take long, so later calls proceed meanwhile. The fixed position ensures that exactly the archived
    // events are hidden.
    const refuseOtherLog = session.pinLog()
    const asOf = await order.run(positionOf, { signal })
    await refuseExisting(archive)
    const resolved = await resolve(asOf)
    const ndjson = {
      format: 'ndjson',
      filters: resolved,
      partial: true,
      signal,
      onProgress: undefined,
    } as const
    await exportEvents(context, archive, ndjson, asOf)
    const removeArchived = (): Promise<Deleted> => {
      refuseOtherLog()
      return remove(asOf, resolved)
    }
    return await run(removeArchived)
  } catch (error) {
    if (!mayBeWritten(error)) signal?.throwIfAborted()
    throw fromNative(error)
  }
}

/** The writer's side of `delete()` and `redact()`. A retried call returns the result of its first attempt. */
export async function deleteHere(
  context: WriterContext,
  removal: Removal,
  { fencingTokens }: Pick<Effect, 'fencingTokens'>,
  { signal, isRepeated = false }: Call,
): Promise<Deleted> {
  const { addon, wakeUps } = context.session
  const {
    spec,
    selection,
    partial = false,
    members,
    tags = [],
    content = false,
    append,
    id,
  } = removal
  const redaction = members && {
    members,
    tags: tags === true ? [] : tags,
    allTags: tags === true,
    content,
  }
  const dryRun = append === null
  const stored = isRepeated ? await addon.decision(id, false) : null
  signal?.throwIfAborted()
  const { history } = knownDeclarations(context.queue)
  if (stored === null && !dryRun) refusePlaintext(append, history, addon)
  if (stored === null && !dryRun && !partial && addon.hasExpired)
    refuseLosses(await dryRunHere(context, removal, { signal }))
  let read: ReturnType<typeof addon.read> | undefined
  const newRead = () => {
    signal?.throwIfAborted()
    read = addon.read(spec)
    return read
  }
  const stop = () => read?.cancel()
  onAbort(signal, stop)
  try {
    const atRisk = addon.hasExpired ? await projectionsAtRisk(context) : []
    const wouldChange = (queries: Uint8Array[]) => addon.wouldChange(newRead(), redaction, queries)
    const remove = (tokens: Effect['fencingTokens']) =>
      addon.delete(newRead(), redaction, append, id, tokens).finally(() => wakeUps.notify(false))
    let partialTables: readonly string[] = []
    const plan = async (records: ReadonlyMap<string, TablesRecord>) => {
      if (selection === undefined || records.size === 0) return new Map()
      const planned = await planRemoval(context, records, {
        filters: selection.filters,
        window: { ...selection.window, signal },
        ...{ isRedaction: redaction !== null, partial, wouldChange },
      })
      partialTables = planned.partialTables
      if (partialTables.length > 0 && !partial && !dryRun) throw replayRefused(partialTables)
      return planned.notes
    }
    if (dryRun) await plan(await listTables(context.state))
    const resultJson =
      stored ??
      (await recordingAuthor(context, removal, fencingTokens, () =>
        dryRun ? remove(fencingTokens) : withNotes(context, fencingTokens, plan, remove),
      ))
    const deleted = await resultOf(context, resultJson, atRisk, dryRun ? wouldChange : undefined)
    return partialTables.length === 0 ? deleted : { ...deleted, partialTables }
  } finally {
    offAbort(signal, stop)
    if (history !== knownDeclarations(context.queue).history) addon.noteUnverified()
  }
}

export function dryRunHere(context: WriterContext, removal: Removal, call: Call): Promise<Deleted> {
  return deleteHere(context, { ...removal, append: null }, { fencingTokens: [] }, call)
}

/** Reverses a deletion or redaction. */
export async function undeleteEvents(
  context: StoreContext,
  id: unknown,
  options: unknown,
): Promise<Deleted> {
  const { path, order, writer } = context
  const { partial = false, dryRun = false } = readFields(options ?? {}, 'options', [
    'partial',
    'dryRun',
  ])
  const undeletion = { id: uuidBytes(id), partial: boolean(partial, 'options.partial') }
  if (boolean(dryRun, 'options.dryRun'))
    return order.run(() => writer.call(UNDELETE_DRY_RUN, undeletion.id))
  const undelete = () =>
    writer.call(UNDELETE, undeletion).finally(() => refreshProjections(context))
  return traced(channels.deletion, { path, kind: 'undelete' }, () =>
    bucketDurability(context).afterChange(() => order.run(undelete)),
  )
}

export async function undeleteHere(
  context: WriterContext,
  { id, partial }: Undeletion,
  { fencingTokens }: Effect,
  { isRepeated }: Call,
): Promise<Deleted> {
  const { addon } = context.session
  const atRisk = addon.hasExpired ? await projectionsAtRisk(context) : []
  const stored = isRepeated ? await addon.decision(id, true) : null
  if (stored === null && !partial) refuseLosses(await lossesOfUndeletion(context, id, atRisk))
  const plan = async (records: ReadonlyMap<string, TablesRecord>) => {
    const uuid = readUuid(id, 0)
    let restored: [number, number] = [0, addon.newest()]
    for await (const one of deletionReading(context)) {
      if (one.id !== uuid) continue
      restored = [one.firstPosition ?? 0, one.lastPosition ?? 0]
      break
    }
    return new Map([...records.keys()].map((name) => [name, { entities: [], restored }]))
  }
  const resultJson =
    stored ??
    (await withNotes(context, fencingTokens, plan, (tokens) => addon.undelete(id, tokens)))
  return resultOf(context, resultJson, atRisk)
}

export async function undeleteDryRunHere(context: WriterContext, id: Uint8Array): Promise<Deleted> {
  const { addon } = context.session
  const { atRisk: _, ...restored } = parseJson(await addon.wouldUndelete(id)) as DeletedWithRisk
  const atRisk = addon.hasExpired ? await projectionsAtRisk(context) : []
  return { ...restored, ...(await lossesOfUndeletion(context, id, atRisk)) }
}

/** Adds the lost states and projections to the engine's result. `wouldChange` is passed for a dry run. */
async function resultOf(
  context: WriterContext,
  text: string,
  atRisk: Parameters<typeof withLostProjections>[2],
  wouldChange?: Parameters<typeof withLostProjections>[3],
): Promise<Deleted> {
  const dryRun = wouldChange !== undefined
  try {
    const deleted = await withLostStates(context, parseJson(text) as DeletedWithRisk, dryRun)
    return await withLostProjections(context, deleted, atRisk, wouldChange)
  } catch (error) {
    throw dryRun ? error : afterAppend(fromNative(error))
  }
}

/** Prevents an archive from overwriting an existing file. */
async function refuseExisting(path: string): Promise<void> {
  const found = await stat(path).catch((error: NodeJS.ErrnoException) => {
    if (error.code !== 'ENOENT') throw error
  })
  if (found === undefined) return
  throw invalidArgument('options.archive', `exists already: ${path}. Pass the name of a new file`)
}

function optionalInteger(value: unknown, argument: string): number | undefined {
  return value === undefined ? undefined : integer(value, argument, 0, Number.MAX_SAFE_INTEGER)
}

/** Runs each undeletion of the writer, for a part that must know which events come back. */
export const aroundUndeletion = perStore(
  () =>
    <T>(undelete: () => Promise<T>): Promise<T> =>
      undelete(),
)
