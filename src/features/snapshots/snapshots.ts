// store.snapshots: saved states of entities, for the application.

import { describe, isRecord } from '../../base/describe.js'
import { invalidArgument, snapshotNeeded, stateLost, wrapThrown } from '../../base/errors.js'
import { entityName } from '../../base/validate/entity-name.js'
import { integer, readFields, refuseUnknownKeys } from '../../base/validate/options.js'
import { snapshotName } from '../../base/validate/text.js'
import type { StoreContext, WriterContext } from '../../log/context.js'
import { Listing } from '../../log/read/listing.js'
import { streamReading } from '../../log/read/plain-readings.js'
import type { Session } from '../../log/read/session.js'
import { DELETE_SNAPSHOTS, type SnapshotSelection } from '../../log/state/calls.js'
import {
  decodeState,
  encodeState,
  entityOfState,
  hasHigherVersion,
  keptName,
  keyOfEntity,
  listSavedStates,
  type SavedHead,
  type SavedState,
  STATES_OF_ENTITIES,
  type StateKey,
  saveEncoded,
  statesOf,
} from '../../log/state/saved-states.js'
import type { StateEntry, StateLog } from '../../log/state/state-log.js'
import type { Effect } from '../../log/writer.js'
import type { NewSnapshot, Snapshot, Snapshots } from '../../types/index.js'
import { newestHeldAlone } from './encrypted.js'
import { expiryToken } from './expired.js'
import { isOutdated } from './outdated.js'

interface SnapshotContext extends WriterContext {
  readonly retention: { whileAtRest<T>(change: () => Promise<T>): Promise<T> }
}

const MAX = Number.MAX_SAFE_INTEGER

export function snapshotsOf(open: StoreContext): Snapshots {
  const { session, state: log, recentStates, order, time } = open
  /** Settles when the saves so far have found their events. They are stored in the order of their calls. */
  let found: Promise<unknown> = Promise.resolve()

  return {
    async save(entity, snapshot) {
      const of = entityName(entity, 'snapshots')
      const saved = {
        ...checkSnapshot(snapshot, time.now()),
        forgettings: session.native.deletionEpoch,
        madeBy: 'program' as const,
      }
      const bytes = encodeSnapshot(saved)
      const save = async (): Promise<void> => {
        const finding = positionOfVersion(session, of, saved.version)
        found = Promise.allSettled([found, finding]).then(() => {})
        await found
        const position = await finding
        recentStates.clear()
        const key = keyOfEntity(of, saved.name)
        const isNewer = async (present: Uint8Array) => hasHigherVersion(present, bytes)
        await Promise.all([
          saveEncoded(open, keptName(key, saved.version), bytes, position),
          // Folds read only their newest state.
          log.set('snapshot', key, bytes, position, isNewer),
        ])
      }
      return order.run(save, { batch: 'snapshots' })
    },

    async load<S>(entity: string, options?: { atMost?: number; name?: string }) {
      const of = entityName(entity, 'snapshots')
      const { version = MAX, name = '' } = which(options, 'atMost')
      for await (const { head, value } of entries(log, of, name)) {
        const saved = head.version <= version ? decodeState(value) : undefined
        if (saved === undefined || (await isOutdated(session, saved, of))) continue
        return { ...toInfo(of, saved), state: saved.state as S }
      }
      return undefined
    },

    list(entity, options) {
      const wanted = entity === undefined ? undefined : entityName(entity, 'snapshots')
      const { name } = which(options)
      return new Listing(`snapshots of ${wanted ?? 'all entities'}`, async function* () {
        let last = ''
        for await (const { head, name: key } of entries(log, wanted, name)) {
          const of = entityOfState(key) as string
          // The newest state of a fold may be a kept one too.
          const identity = keptName(keyOfEntity(of, head.name), head.version)
          if (identity === last || (name !== undefined && head.name !== name)) continue
          last = identity
          if (!(await isOutdated(session, head, of))) yield [toInfo(of, head)]
        }
      })
    },

    async delete(entity, options) {
      const of = entityName(entity, 'snapshots')
      const { version, name } = which(options, 'version')
      recentStates.clear()
      return order
        .run(() => open.writer.call(DELETE_SNAPSHOTS, { entity: of, version, name }))
        .finally(() => recentStates.clear())
    },
  }
}

async function positionOfVersion(
  session: Session,
  entity: string,
  version: number,
): Promise<number> {
  const read = () => streamReading(session, entity, { from: version, limit: 1 }).first()
  const event = (await read()) ?? (await session.catchUp?.().then(read))
  if (event !== undefined) return event.position
  throw invalidArgument(
    'snapshot.version',
    `is ${version}, but '${entity}' has no event of this version`,
  )
}

/** The saved states of all entities, or of one and then perhaps of one name: by name, the newest first. Throws at one that is lost. */
async function* entries(
  log: StateLog,
  entity: string | undefined,
  name: string | undefined,
  onLost?: (key: string) => void,
): AsyncGenerator<StateEntry & { readonly head: SavedHead }> {
  const startOf = (own: string): string =>
    name === undefined ? statesOf(own) : keyOfEntity(own, name)
  const start = entity === undefined ? STATES_OF_ENTITIES : startOf(entity)
  for await (const page of listSavedStates(log, start)) {
    for (const { name: key, value, head } of page) {
      if (value !== undefined) {
        if (head !== undefined) yield { name: key, value, head }
      } else if (onLost !== undefined) onLost(key)
      else {
        const of = entity ?? entityOfState(key) ?? ''
        // Without a name there is no fold, and the newest state is a kept one too.
        if (key !== keyOfEntity(of, '')) throw stateLost(of)
      }
    }
  }
}

/** Deletes snapshots where the store is written, because retention rules depend on them. Returns their number. */
export function deleteSnapshots(
  open: SnapshotContext,
  which: SnapshotSelection,
  effect: Effect,
): Promise<number> {
  return open.retention.whileAtRest(() => deleteUnlessNeeded(open, which, effect))
}

/** Rejects with an outdated decision if the rule of another node has hidden events meanwhile. */
async function deleteUnlessNeeded(
  open: SnapshotContext,
  { entity: of, version, name }: SnapshotSelection,
  effect: Effect,
): Promise<number> {
  const { session, state: log, recentStates } = open
  const deleted = new Set<string>()
  const keys: string[] = []
  // Folds save theirs in the background.
  await log.settled()
  const fencingTokens = log.hasRivals ? [await expiryToken(log)] : []
  const removeLost = (key: string): void => {
    if (version === undefined || key.endsWith(keptName('' as StateKey, version))) keys.push(key)
  }
  for await (const { head, name: key } of entries(log, of, name, removeLost)) {
    if (version !== undefined && head.version !== version) continue
    const needed = await newestHeldAlone(open, key, head)
    if (needed >= 0 && !(await isOutdated(session, head, of))) {
      throw snapshotNeeded(of, needed, head.name)
    }
    deleted.add(`${head.version} ${head.name}`)
    keys.push(key)
  }
  recentStates.clear()
  const removals = keys.map(
    (name) => ({ kind: 'snapshot', name, value: undefined, restsOn: -1 }) as const,
  )
  if (removals.length > 0) await effect.commit(removals, deleted.size, fencingTokens)
  return deleted.size
}

function toInfo(entity: string, head: SavedHead): Omit<Snapshot, 'state'> {
  const { name, revision, version, metadata, savedAt } = head
  return { entity, name, revision, version, metadata, savedAt: new Date(savedAt) }
}

const KEYS = ['version', 'state', 'metadata', 'name', 'revision']

function checkSnapshot(snapshot: NewSnapshot, savedAt: number): SavedState {
  if (!isRecord(snapshot)) {
    throw invalidArgument('snapshot', `must be a plain object, not ${describe(snapshot)}`)
  }
  refuseUnknownKeys(snapshot, 'snapshot', KEYS)
  const { version, state, metadata, name, revision = 1 } = snapshot
  return {
    name: name === undefined ? '' : snapshotName(name, 'snapshot.name'),
    revision: integer(revision, 'snapshot.revision', 0, MAX),
    version: integer(version, 'snapshot.version', 0, MAX),
    state,
    metadata,
    savedAt,
  }
}

/** Reads the options that say which snapshots are meant. */
function which(
  options: unknown,
  bound?: 'atMost' | 'version',
): { readonly version?: number; readonly name?: string } {
  if (options === undefined) return {}
  const { name, ...bounds } = readFields(options, 'options', bound ? [bound, 'name'] : ['name'])
  const version = bound && bounds[bound]
  return {
    ...(version !== undefined && { version: integer(version, `options.${bound}`, 0, MAX) }),
    ...(name !== undefined && { name: snapshotName(name, 'options.name') }),
  }
}

function encodeSnapshot(saved: SavedState): Uint8Array {
  try {
    return encodeState(saved)
  } catch (error) {
    throw wrapThrown('snapshot', error)
  }
}
