// Deletions and redactions: what to hide is checked and packed here, and decided by the engine.
import { stat } from 'node:fs/promises'
import { matchFilters } from '../append/conditions.js'
import { directoryOf } from '../arguments/directory.js'
import { entityName } from '../arguments/entity-name.js'
import { checkStrings } from '../arguments/filter.js'
import { boolean, type Fields, integer, optionalSignal, readFields } from '../arguments/options.js'
import { fromNative, invalidArgument } from '../engine/errors.js'
import type { OpenStore } from '../lifecycle/open.js'
import { offAbort, onAbort } from '../loop/abort.js'
import { parseJson } from '../platform.js'
import { readHead } from '../read/single-events.js'
import { querySpec, streamSpec } from '../read/spec.js'
import { channels, traced } from '../telemetry.js'
import { exportEvents } from '../transfer/export.js'
import type { Deleted } from '../types.js'
import { writeUuid } from '../values/uuid.js'
import { modelsAtRisk, withLostModels } from './lost-models.js'
import { type DeletedWithRisk, withLostStates } from './lost-states.js'

const KEYS = ['expect', 'upTo', 'append', 'archive', 'dryRun', 'signal'] as const
const UUID_BYTES = 16

/** Hides the events of an entity, or those that match. */
export async function deleteEvents(
  open: OpenStore,
  subject: unknown,
  options: unknown,
): Promise<Deleted> {
  const fields = readFields(options ?? {}, 'options', KEYS)
  return tracedUnlessDry(open, 'delete', fields, () => forget(open, subject, fields, null))
}

/** Hides payload and metadata of events, or members of these. */
export async function redactEvents(
  open: OpenStore,
  subject: unknown,
  options: unknown,
): Promise<Deleted> {
  const { members, ...fields } = readFields(options ?? {}, 'options', [...KEYS, 'members'])
  const names = members === undefined ? [] : [...checkStrings(members, 'options.members')]
  if (members !== undefined && names.length === 0) {
    throw invalidArgument('options.members', 'is empty: leave it out to redact everything')
  }
  return tracedUnlessDry(open, 'redact', fields, () => forget(open, subject, fields, names.sort()))
}

/** Tells listeners of the work, unless it changes nothing. */
function tracedUnlessDry(
  { path }: OpenStore,
  kind: 'delete' | 'redact',
  { dryRun }: Fields<'dryRun'>,
  work: () => Promise<Deleted>,
): Promise<Deleted> {
  return dryRun === true ? work() : traced(channels.deletion, { path, kind }, work)
}

async function forget(
  open: OpenStore,
  subject: unknown,
  fields: Fields<(typeof KEYS)[number]>,
  members: string[] | null,
): Promise<Deleted> {
  const { session, queue } = open
  const upTo = optionalInteger(fields.upTo, 'options.upTo')
  const archive =
    fields.archive === undefined ? undefined : directoryOf(fields.archive, 'options.archive')
  const expect = optionalInteger(fields.expect, 'options.expect')
  const dryRun = fields.dryRun !== undefined && boolean(fields.dryRun, 'options.dryRun')
  const signal = optionalSignal(fields.signal)
  const entity =
    typeof subject === 'string'
      ? entityName(subject, members === null ? 'delete' : 'redact')
      : undefined
  if (expect !== undefined && entity === undefined) {
    throw invalidArgument(
      'options.expect',
      'is the version of one entity: give its name in place of a filter',
    )
  }
  const filters =
    entity === undefined ? matchFilters(subject, 'match') : [{ entity: [{ exact: entity }] }]
  const append = queue.pack(
    fields.append ?? [],
    entity === undefined || expect === undefined ? {} : { expect: { [entity]: expect } },
  )
  signal?.throwIfAborted()
  try {
    // Appends that were called before belong to the log that is searched.
    if (queue.size > 0) {
      await queue.handedOver()
      await session.native.sync()
    }
    // The same events are archived and hidden, whatever is appended meanwhile.
    const asOf = upTo ?? (archive === undefined ? undefined : await readHead(session))
    if (archive !== undefined && !dryRun) {
      await refuseExisting(archive)
      const ndjson = { format: 'ndjson', filters, signal, onProgress: undefined } as const
      await exportEvents(open, archive, ndjson, asOf)
    }
    const window = asOf === undefined ? {} : { asOf }
    const { native } = session
    const search = () =>
      native.read(
        entity === undefined
          ? querySpec(filters, window, undefined)
          : streamSpec(entity, window, undefined),
      )
    let read = search()
    const stop = () => read.cancel()
    onAbort(signal, stop)
    try {
      const models = native.hasExpired ? await modelsAtRisk(open) : []
      const told = await native
        .forget(read, members, dryRun ? null : append)
        .finally(() => session.wakeUps.notify(false))
      const deleted = await withLostStates(open, parseJson(told) as DeletedWithRisk, dryRun)
      const wouldChange = (queries: Uint8Array[]) => {
        signal?.throwIfAborted()
        read = search()
        return native.wouldChange(read, members, queries)
      }
      return await withLostModels(open, deleted, models, dryRun ? wouldChange : undefined)
    } finally {
      offAbort(signal, stop)
    }
  } catch (error) {
    signal?.throwIfAborted()
    throw fromNative(error)
  }
}

/** Takes a deletion or redaction back. */
export async function undeleteEvents(open: OpenStore, id: unknown): Promise<Deleted> {
  const bytes = new Uint8Array(UUID_BYTES)
  writeUuid(bytes, 0, id, 'id')
  return traced(channels.deletion, { path: open.path, kind: 'undelete' }, async () => {
    try {
      const { native } = open.session
      const models = native.hasExpired ? await modelsAtRisk(open) : []
      const told = await native.unforget(bytes)
      const undone = await withLostStates(open, parseJson(told) as DeletedWithRisk, false)
      return await withLostModels(open, undone, models)
    } catch (error) {
      throw fromNative(error)
    }
  })
}

/** Keeps an archive from taking the place of an older one. */
async function refuseExisting(path: string): Promise<void> {
  const found = await stat(path).catch((error: NodeJS.ErrnoException) => {
    if (error.code !== 'ENOENT') throw error
  })
  if (found === undefined) return
  throw invalidArgument('options.archive', `exists already: ${path}. Name a file that does not`)
}

function optionalInteger(value: unknown, argument: string): number | undefined {
  return value === undefined ? undefined : integer(value, argument, 0, Number.MAX_SAFE_INTEGER)
}
