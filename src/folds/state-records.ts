// Keeps a small record for each saved state of a query. The states themselves may be large, so retention rules consult
// the records instead. A record also shows what was lost if its state is gone.

import type { Time } from '../core/loop/time.js'
import type { CheckedFilter } from '../core/read/checked-filter.js'
import { EVERYTHING } from '../core/read/filter.js'
import type { Session } from '../core/read/session.js'
import { withStoredPrefixes } from '../core/read/written-filters.js'
import { decodeRecord, encodeRecord } from '../core/state/records.js'
import type { StateLog } from '../core/state/state-log.js'
import {
  canonicalKey,
  decodeHead,
  displacedKeyOf,
  encryptedKeyOf,
  hashedKeyOf,
  isDisplaced,
  isEncryptedKey,
  listSavedStates,
  type Parts,
  partsOf,
  removeParts,
  type SavedHead,
  STATES_OF_QUERIES,
  type StateKey,
} from './snapshots/saved-states.js'

/**
 * How many query states are kept for each fold. Without a limit, queries that differ on every call would fill the state
 * log.
 */
const MAX_QUERY_STATES = 64
export const DAY_MS = 24 * 3_600_000

/** An event that has expired. */
export interface HiddenEvent {
  /** -1 if it is unknown. */
  readonly position: number
  readonly entity: string
  readonly version: number
}

export interface StateRecord {
  /** The name of the fold. */
  readonly name: string
  /** When the state was last used, in milliseconds since 1970. For a running projection it may be up to a day old. */
  readonly usedAt: number
  /** Set for a projection. Other states are only a cache, and may be removed at any time. */
  readonly projection?: ProjectionRecord
  /**
   * Set in a record under a hashed key, which remains when a projection's state is removed to erase terms of its
   * filters.
   */
  readonly isErased?: true
}

export interface ProjectionRecord {
  /** The filters of the projection's events. */
  readonly filters: readonly CheckedFilter[]
  /** The saved state includes all matching events up to this position. */
  readonly position: number
  /** One of the expired events that the saved state includes. */
  readonly hidden?: HiddenEvent
  /** The newest event that expired before any saved state included it. */
  readonly missing?: HiddenEvent
  /** The values that a large state was split into. */
  readonly parts?: Parts | undefined
}

/** Up to 0.4.0, `projection` was called `model`. The kind of these values still has that name. */
export function decodeStateRecord(bytes: Uint8Array): StateRecord {
  const { model, ...record } = decodeRecord(bytes) as StateRecord & { model?: ProjectionRecord }
  return model === undefined ? record : { ...record, projection: model }
}

/** The name of a marker which says that the states saved by older releases have been given records. */
const ALL_RECORDED = ''

const canonicalKeys = new WeakMap<StateRecord, string>()

const byUse = ([, one]: [StateKey, StateRecord], [, other]: [StateKey, StateRecord]): number =>
  one.usedAt - other.usedAt

export class StateRecords {
  readonly #session: Session
  readonly #state: StateLog
  readonly #time: Time
  #records: Promise<Map<StateKey, StateRecord>> | undefined
  /** Whether the marker `ALL_RECORDED` is stored. */
  #hasMarker = false

  constructor(session: Session, state: StateLog, time: Time) {
    this.#session = session
    this.#state = state
    this.#time = time
  }

  /** Returns all records. They are cached, so only the process that writes the store may call this. */
  all(): Promise<ReadonlyMap<StateKey, StateRecord>> {
    return this.#load()
  }

  /** Reads a record, in any process. Rejects with ERR_STATE_LOST if it may have been lost. */
  async read(key: StateKey): Promise<StateRecord | undefined> {
    const bytes = await this.#state.get('model', key)
    return bytes && decodeStateRecord(bytes)
  }

  /**
   * Returns the key of the most recently used projection that has the same fold and filters, in whatever order and spelling.
   * That is `key` itself if it belongs to a projection.
   */
  async projectionKeyOf(key: StateKey, isReadOnly: boolean): Promise<StateKey | undefined> {
    const records = await (isReadOnly ? this.#readAll() : this.#load().catch(() => this.#readAll()))
    if (records.get(key)?.projection !== undefined) return key
    const [name, wanted] = [key.split('\0')[2], canonicalKey(key)]
    const isSame = ([other, record]: [StateKey, StateRecord]): boolean => {
      if (record.name !== name || record.projection === undefined) return false
      if (!canonicalKeys.has(record))
        canonicalKeys.set(record, canonicalKey(other, withStoredPrefixes))
      return canonicalKeys.get(record) === wanted
    }
    return [...records].filter(isSame).sort(byUse).at(-1)?.[0]
  }

  /** Updates a record. `change` receives the current record, and returns the new one, or undefined to leave it. */
  async update(
    key: StateKey,
    change: (record: StateRecord | undefined) => StateRecord | undefined,
  ): Promise<void> {
    const records = await this.#load()
    if (this.#state.isReplicated) return this.#updateStored(records, key, change)
    const record = records.get(key)
    const next = change(record)
    if (next === undefined || next === record) return
    records.set(key, next)
    try {
      const noted = this.#writeMarker()
      await Promise.all([noted, this.#state.set('model', key, encodeRecord(next), -1)])
    } catch (error) {
      // The cache must not claim more than the disk has. The next update tries again.
      if (records.get(key) === next) {
        if (record === undefined) records.delete(key)
        else records.set(key, record)
      }
      throw error
    }
  }

  /** Updates a record atomically in the state log, because other nodes may change it too. */
  async #updateStored(
    records: Map<StateKey, StateRecord>,
    key: StateKey,
    change: (record: StateRecord | undefined) => StateRecord | undefined,
  ): Promise<void> {
    const bytes = await this.#state.change('model', key, (present) => {
      const record = present && decodeStateRecord(present)
      const next = change(record)
      return next === undefined || next === record ? present : encodeRecord(next)
    })
    if (bytes === undefined) return
    records.set(key, decodeStateRecord(bytes))
    await this.#writeMarker()
  }

  /**
   * Stores the marker `ALL_RECORDED`. It is written with the first record, so that a store without any is not modified.
   */
  async #writeMarker(): Promise<void> {
    if (this.#hasMarker) return
    this.#hasMarker = true
    await this.#state.set('model', ALL_RECORDED, encodeRecord({}), -1).catch((error: unknown) => {
      this.#hasMarker = false
      throw error
    })
  }

  /** Records that a projection is in use. It writes at most once a day. */
  touch(key: StateKey): Promise<void> {
    const usedAt = this.#time.now()
    return this.update(key, (record) =>
      record === undefined || usedAt - record.usedAt < DAY_MS ? record : { ...record, usedAt },
    )
  }

  /** Records that a projection's state was saved up to a position. */
  noteSaved(key: StateKey, position: number, parts: Parts | undefined): Promise<void> {
    const usedAt = this.#time.now()
    return this.update(
      key,
      (record) =>
        record?.projection && {
          ...record,
          usedAt,
          projection: { ...record.projection, position, parts },
        },
    )
  }

  /** Records that `load()` or `execute()` saved a state, and removes the fold's oldest ones if it has too many. */
  async noteCached(key: StateKey, name: string): Promise<void> {
    const records = await this.#load()
    const known = records.get(key)
    if (known?.projection !== undefined) return
    // Reinserting keeps the map ordered from least to most recently used.
    records.delete(key)
    const record = { name, usedAt: this.#time.now() }
    if (known !== undefined) {
      records.set(key, record)
      return
    }
    await this.update(key, () => record)
    // Counted after the update, because several states may be recorded concurrently.
    const cached = [...records].filter(
      ([, one]) => one.name === name && one.projection === undefined,
    )
    await Promise.all(cached.slice(0, -MAX_QUERY_STATES).map(([one]) => this.remove(one)))
  }

  /**
   * Removes the states of idle projections where a fold has too many. A state that is the only record of expired events
   * is kept. `beforeRemoval` gets each record that is about to go.
   */
  async removeExcess(
    isRunning: (key: StateKey) => boolean,
    beforeRemoval: (record: StateRecord) => Promise<unknown> | undefined,
  ): Promise<void> {
    const idle = [...(await this.#load())].filter(([key]) => !isRunning(key))
    idle.sort(([, one], [, other]) => other.usedAt - one.usedAt)
    const counts = new Map<string, number>()
    const isExcess = ([, { name, projection }]: (typeof idle)[number]): boolean => {
      const count = (counts.get(name) ?? 0) + 1
      counts.set(name, count)
      return count > MAX_QUERY_STATES && projection?.hidden === undefined
    }
    const excess = idle.filter(isExcess)
    await Promise.all(excess.map(([, record]) => beforeRemoval(record)))
    await Promise.all(excess.map(([key]) => this.remove(key)))
  }

  /** Removes a state of `load()` or `execute()`, unless a projection has started to use it. */
  async removeCached(key: StateKey): Promise<void> {
    if ((await this.#load()).get(key)?.projection === undefined) await this.remove(key)
  }

  /**
   * Removes a projection's state, and moves its record to a hashed key. Its next start must read all events again, so
   * retention rules spare those that match what remains of its filters.
   */
  async erase(
    key: StateKey,
    { name, usedAt, projection, isErased }: StateRecord,
    filters: readonly CheckedFilter[],
  ): Promise<void> {
    const lost = projection?.missing ?? projection?.hidden
    const left = { filters, position: -1, ...(lost && { missing: { ...lost, entity: '' } }) }
    const next: StateRecord = { name, usedAt, projection: left, isErased: true }
    await this.update(isErased ? key : hashedKeyOf(key), () => next)
    if (!isErased) await this.remove(key)
  }

  async remove(key: StateKey): Promise<void> {
    const records = await this.#load()
    const parts = records.get(key)?.projection?.parts
    records.delete(key)
    await Promise.all([
      this.#state.set('snapshot', key, undefined, -1),
      removeParts(this.#state, key, parts),
      this.#state.set('model', key, undefined, -1),
      ...[encryptedKeyOf(key), displacedKeyOf(key), displacedKeyOf(encryptedKeyOf(key))].map(
        (one) => this.#removeUnrecorded(one),
      ),
    ])
  }

  /** Removes a state that has no record of its own. */
  async #removeUnrecorded(key: StateKey): Promise<void> {
    const saved = await this.#state.get('snapshot', key).catch(() => undefined)
    if (saved === undefined) return
    await this.#state.set('snapshot', key, undefined, -1)
    await removeParts(this.#state, key, decodeHead(saved)?.parts)
  }

  /** Returns the parts that a saved state was split into. */
  async parts(key: StateKey): Promise<Parts | undefined> {
    if (isEncryptedKey(key) || isDisplaced(key)) return partsOf(this.#state, key)
    return (await this.all()).get(key)?.projection?.parts
  }

  #load(): Promise<Map<StateKey, StateRecord>> {
    const known = this.#records
    // Other nodes may have changed the records. The map is refilled in place, because callers hold on to it across
    // changes.
    const renew = async (
      records: Map<StateKey, StateRecord>,
    ): Promise<Map<StateKey, StateRecord>> => {
      const stored = await this.#loadAll()
      records.clear()
      for (const [key, record] of stored) records.set(key, record)
      return records
    }
    if (known !== undefined && this.#state.isReplicated) return known.then(renew)
    this.#records ??= this.#loadAll()
    this.#records.catch(() => {
      this.#records = undefined
    })
    return this.#records
  }

  async #readAll(): Promise<Map<StateKey, StateRecord>> {
    const all = new Map<StateKey, StateRecord>()
    for await (const page of this.#state.list('model', '')) {
      for (const { name, value } of page) {
        if (name === ALL_RECORDED) this.#hasMarker = true
        else if (name.startsWith(STATES_OF_QUERIES))
          all.set(name as StateKey, decodeStateRecord(value))
      }
    }
    return all
  }

  async #loadAll(): Promise<Map<StateKey, StateRecord>> {
    const all = [...(await this.#readAll())]
    if (!this.#hasMarker) all.push(...(await this.#recordAll()))
    return new Map(all.sort(byUse))
  }

  /** Creates records for the states that older releases saved without one. */
  async #recordAll(): Promise<readonly [StateKey, StateRecord][]> {
    const made: [StateKey, StateRecord][] = []
    for await (const page of listSavedStates(this.#state, STATES_OF_QUERIES)) {
      for (const { name, head } of page) {
        const key = name as StateKey
        if (head !== undefined && !isEncryptedKey(key) && !isDisplaced(key))
          made.push([key, await this.#recordOf(head)])
      }
    }
    const saved = made.map(([key, record]) =>
      this.#state.set('model', key, encodeRecord(record), -1),
    )
    if (made.length > 0) await Promise.all([...saved, this.#writeMarker()])
    return made
  }

  async #recordOf({
    name,
    savedAt,
    version,
    filters = EVERYTHING,
  }: SavedHead): Promise<StateRecord> {
    // The state may be a projection's. A query with a clock range more likely comes from loads, and differs on each
    // call.
    if (filters.some(({ clock }) => clock !== undefined)) return { name, usedAt: savedAt }
    const events = this.#session.specOf(filters, { asOf: version })
    const { native } = this.#session
    const hidden = { position: -1, entity: '', version: -1 }
    const mayHaveHidden = version >= 0 && (await native.mayHaveExpired(events))
    const projection = { filters, position: version, ...(mayHaveHidden && { hidden }) }
    return { name, usedAt: savedAt, projection }
  }
}
