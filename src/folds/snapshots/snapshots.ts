// Implements `store.snapshots`, through which an application saves, reads and deletes the states of entities.
//
// A snapshot saves replaying a long history, but a deletion can make it wrong, and a retention rule can make it the
// only record of some events. The other files in this folder answer those two questions, for this API and for folds:
// outdated.ts the first, and expired.ts and encrypted.ts the second.

import { removalNote } from '../../bucket/removal-mark.js'
import type { Effect } from '../../core/calls/writer.js'
import type { StoreContext, WriterContext } from '../../core/context.js'
import { describe, isRecord } from '../../core/errors/describe.js'
import {
  invalidArgument,
  limitExceeded,
  PAYLOAD_MAX_BYTES,
  snapshotNeeded,
  stateLost,
  stateUnreadable,
  wrapThrown,
} from '../../core/errors/errors.js'
import { withinNameLimit } from '../../core/limits.js'
import { beforeRead } from '../../core/read/current.js'
import { Listing } from '../../core/read/listing.js'
import { streamReading } from '../../core/read/plain-readings.js'
import type { Session } from '../../core/read/session.js'
import { readHead } from '../../core/read/single-events.js'
import type { KeepExisting, StateEntry, StateLog } from '../../core/state/state-log.js'
import { entityName } from '../../core/validate/entity-name.js'
import { integer, readFields, refuseUnknownKeys } from '../../core/validate/options.js'
import { snapshotName } from '../../core/validate/text.js'
import type { NewSnapshot, Snapshot, Snapshots } from '../../types/index.js'
import type { SnapshotSelection } from '../calls.js'
import { DELETE_SNAPSHOTS } from '../calls.js'
import { whileNothingExpires } from '../expiry-step.js'
import { recentStates } from '../recent-states.js'
import { correctionFor } from './corrections.js'
import { isEncryptedSnapshot, newestHeldAlone } from './encrypted.js'
import type { SnapshotSource } from './expired.js'
import { expiryToken, newestExpired } from './expired.js'
import { isOutdated } from './outdated.js'
import { removalRecord } from './removals.js'
import { keepsStored, refusingIneffective } from './replacing.js'
import {
  decodeState,
  encodeState,
  entityOfState,
  isDisplaced,
  keptName,
  keyOfEntity,
  listSavedStates,
  type SavedHead,
  type SavedState,
  STATES_OF_ENTITIES,
  type StateKey,
  saveEncoded,
  statesOf,
  unreadableState,
} from './saved-states.js'
import { leastSerialisedBytes } from './size.js'
import { mayHoldExpired } from './unreadable.js'

const MAX = Number.MAX_SAFE_INTEGER

export function snapshotsOf(context: StoreContext): Snapshots {
  const { session, state: log, order, time } = context
  /** Settles when all earlier saves have looked up their positions, so that snapshots are stored in call order. */
  let lookups: Promise<unknown> = Promise.resolve()

  return {
    async save(entity, snapshot) {
      const of = entityName(entity, 'snapshots')
      const saved = {
        ...checkSnapshot(snapshot, time.now()),
        deletionEpoch: session.native.deletionEpoch,
        madeBy: 'program' as const,
      }
      const [bytes, hasRevision] = [encodeSnapshot(saved), snapshot.revision !== undefined]
      const save = async (): Promise<void> => {
        const finding = positionOfVersion(session, of, saved.version)
        lookups = Promise.allSettled([lookups, finding]).then(() => {})
        await lookups
        const position = await finding
        if (saved.name !== '') recentStates(context).clear()
        const key = keyOfEntity(of, saved.name)
        // A writer in another process records the correction itself.
        const correction = context.access.mode !== 'embedded' ? [] : correctionFor([key])
        const refuse = refusingIneffective(context, key, saved, hasRevision)
        const unless: KeepExisting = async (present, read) =>
          (await refuse(present, read)) || keepsStored(context, key, saved)(present, read)
        await Promise.all([
          saveEncoded(
            context,
            keptName(key, saved.version),
            bytes,
            position,
            saved.name === '' ? undefined : refuse,
          ),
          // Folds read only this key, which holds the newest state.
          log.set('snapshot', key, bytes, position, unless, correction),
        ])
      }
      return order.run(save, { batch: 'snapshots' })
    },

    async load<S>(entity: string, options?: { atMost?: number; name?: string }) {
      const of = entityName(entity, 'snapshots')
      const { version = MAX, name = '' } = selectionOf(options, 'atMost')
      if (session.catchesUpToRead) await beforeRead(session)
      for await (const { head, value, name: key } of entries(log, of, name)) {
        if (head && (head.version > version || (await isOutdated(session, head, of)))) continue
        const saved = decodeState(value)
        if (saved !== undefined) return { ...toInfo(of, saved), state: saved.state as S }
        // A fold's encrypted state is of no use to this call, on any runtime.
        if (isEncryptedSnapshot(key)) continue
        await refuseIfNeeded(context, of, key, value)
      }
      return undefined
    },

    list(entity, options) {
      const wanted = entity === undefined ? undefined : entityName(entity, 'snapshots')
      const { name } = selectionOf(options)
      return new Listing(session, `snapshots of ${wanted ?? 'all entities'}`, async function* () {
        let last = ''
        for await (const { head, name: key } of entries(log, wanted, name)) {
          if (head === undefined) continue
          const of = entityOfState(key) as string
          // The same snapshot may be stored twice: as the newest state, and under its version.
          const identity = keptName(keyOfEntity(of, head.name), head.version)
          if (identity === last || (name !== undefined && head.name !== name)) continue
          last = identity
          if (!(await isOutdated(session, head, of))) yield [toInfo(of, head)]
        }
      })
    },

    async delete(entity, options) {
      const of = entityName(entity, 'snapshots')
      const { version, name } = selectionOf(options, 'version')
      recentStates(context).clear()
      return order
        .run(() => context.writer.call(DELETE_SNAPSHOTS, { entity: of, version, name }))
        .finally(() => recentStates(context).clear())
    },
  }
}

/** Rejects if a snapshot that this runtime cannot read may be the only record of expired events. */
async function refuseIfNeeded(
  context: SnapshotSource,
  entity: string,
  key: string,
  value: Uint8Array,
): Promise<void> {
  if (!(await mayHoldExpired(context, key, value))) return
  const version = await newestExpired(context.session, entity)
  throw stateUnreadable(unreadableState(key, value), entity, version)
}

async function positionOfVersion(
  session: Session,
  entity: string,
  version: number,
): Promise<number> {
  const read = () => streamReading(session, entity, { from: version, limit: 1 }).first()
  const event = (await read()) ?? (await session.catchUp?.().then(read))
  if (event !== undefined) return event.position
  // The position of an expired event may no longer be known, but it is not after the head.
  if ((await newestExpired(session, entity, version - 1)) >= 0) return readHead(session)
  throw invalidArgument(
    'snapshot.version',
    `is ${version}, but '${entity}' has no event of this version`,
  )
}

/**
 * Lists saved states by name, newest first, optionally narrowed to an entity and a name. A lost state is passed to
 * `onLost`, and throws if there is no such callback.
 */
async function* entries(
  log: StateLog,
  entity: string | undefined,
  name: string | undefined,
  onLost?: (key: string) => void,
): AsyncGenerator<StateEntry & { readonly head: SavedHead | undefined }> {
  const startOf = (own: string): string =>
    name === undefined ? statesOf(own) : keyOfEntity(own, name)
  const start = entity === undefined ? STATES_OF_ENTITIES : startOf(entity)
  for await (const page of listSavedStates(log, start)) {
    for (const { name: key, value, head } of page) {
      if (isDisplaced(key)) continue
      if (value !== undefined) yield { name: key, value, head }
      else if (onLost !== undefined) onLost(key)
      else {
        const of = entity ?? entityOfState(key) ?? ''
        // No fold reads the unnamed newest state, and it is also stored under its version, so its loss does not matter.
        if (key !== keyOfEntity(of, '')) throw stateLost(of)
      }
    }
  }
}

/** Deletes snapshots, and returns how many. It runs in the writer, because retention rules depend on snapshots. */
export function deleteSnapshots(
  context: WriterContext,
  which: SnapshotSelection,
  effect: Effect,
): Promise<number> {
  return whileNothingExpires(context)(() => deleteUnlessNeeded(context, which, effect))
}

/**
 * Refuses to delete the only record of expired events. Rejects with an outdated decision if another node's rule expired
 * events meanwhile.
 */
async function deleteUnlessNeeded(
  context: WriterContext,
  { entity: of, version, name }: SnapshotSelection,
  effect: Effect,
): Promise<number> {
  const { session, state: log } = context
  const deleted = new Set<string>()
  const keys: string[] = []
  /** The keys of the states that folds have saved. One that is lost or unreadable may be the program's. */
  const ofFolds = new Set<string>()
  // Folds save their states in the background, so wait for those writes.
  await log.settled()
  const fencingTokens = log.isReplicated ? [await expiryToken(log)] : []
  const isNamed = (key: string): boolean =>
    version === undefined || key.endsWith(keptName('' as StateKey, version))
  const removeLost = (key: string): void => {
    if (isNamed(key)) keys.push(key)
  }
  for await (const { head, value, name: key } of entries(log, of, name, removeLost)) {
    if (head === undefined) {
      if (!isNamed(key)) continue
      await refuseIfNeeded(context, of, key, value)
      keys.push(key)
      continue
    }
    if (version !== undefined && head.version !== version) continue
    const needed = await newestHeldAlone(context, key, head)
    if (needed >= 0 && !(await isOutdated(session, head, of))) {
      throw snapshotNeeded(of, needed, head.name)
    }
    if (head.madeBy !== 'program') ofFolds.add(key)
    deleted.add(`${head.version} ${head.name}`)
    keys.push(key)
  }
  for await (const page of listSavedStates(log, statesOf(of))) {
    for (const { name: key, head } of page) {
      if (!isDisplaced(key) || (name !== undefined && head?.name !== name)) continue
      if (version !== undefined && head?.version !== version) continue
      ofFolds.add(key)
      keys.push(key)
    }
  }
  recentStates(context).clear()
  const removals = keys.map(
    (name) => ({ kind: 'snapshot', name, value: undefined, dependsOn: -1 }) as const,
  )
  const record = keys.length > ofFolds.size ? await removalRecord(context, of) : []
  if (removals.length > 0)
    await effect.commit(
      [...removals, ...record, ...correctionFor(keys), removalNote()],
      deleted.size,
      fencingTokens,
    )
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
    name:
      name === undefined
        ? ''
        : withinNameLimit(snapshotName(name, 'snapshot.name'), 'snapshot.name'),
    revision: integer(revision, 'snapshot.revision', 0, MAX),
    version: integer(version, 'snapshot.version', 0, MAX),
    state,
    metadata,
    savedAt,
  }
}

/** Validates the options that select snapshots. */
function selectionOf(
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
    const least = leastSerialisedBytes(saved, PAYLOAD_MAX_BYTES)
    if (least > PAYLOAD_MAX_BYTES) throw limitExceeded('value', 'bytes', PAYLOAD_MAX_BYTES, least)
    return encodeState(saved)
  } catch (error) {
    throw wrapThrown('snapshot', error)
  }
}
