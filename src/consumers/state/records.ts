// The values that the state log holds for a consumer: its own record, one record for each waiting key, and the pages of
// its queues. The records are stored as JSON, so a changed field needs a step in `upgrades.ts`. docs/format.md has the
// layout.

import { describe } from '../../core/errors/describe.js'
import { invalidArgument, isStateLost, stateLost } from '../../core/errors/errors.js'
import { stringifyJson } from '../../core/loop/platform.js'
import { decodeRecord, encodeRecord } from '../../core/state/records.js'
import type { StateLog } from '../../core/state/state-log.js'
import { suggest } from '../../core/validate/suggestion.js'
import type { Checkpoint, DeliveryDurability, WorkerInfo } from '../../types/index.js'
import type { RunMarker } from '../handler/crashes.js'
import type { EventSelection, SharedLimits } from '../options.js'
import type { OutageRecord } from '../run/outage.js'
import type { SavedQueue } from './due-queue.js'
import type { KeyRecord, StoreWait } from './key.js'
import { isPlaceholderKey, upgradedConsumer, upgradedKey } from './upgrades.js'

export interface ConsumerRecord extends EventSelection, RunState {
  /** The checkpoint. Every event up to here is done, belongs to a waiting key, or is scheduled as a timer. */
  readonly after: Checkpoint | number
  /** The positions of finished events after the checkpoint. */
  readonly ahead?: readonly number[] | undefined
  /** How many events expired before they were handled. */
  readonly missed?: number | undefined
  /** A random id that changes with each reset. A key's record is valid only if it has the same id. */
  readonly since: string
  /**
   * The owner, while it runs the consumer from another process than the writer's. After a lost connection or a restart,
   * the writer reserves the name for this owner for a few seconds.
   */
  readonly owner?: Owner | undefined
  /** Set for a projection whose checkpoint is in another database. The record then only reports its status. */
  readonly isExternal?: true | undefined
  /** The revision and checkpoint at which such a projection is known to have used no personal data. */
  readonly plainAt?: string | undefined
  /** Present for a pull consumer. */
  readonly pull?: PullRecord | undefined
  /** Missing if a save was interrupted, or if version 0.1.0 wrote the record. A run then reads all keys. */
  readonly waiting?: WaitingSummary | undefined
  readonly timers?: SavedQueue | undefined
  readonly outage?: OutageRecord | undefined
  /** Present if the consumer has a rate limit. See `run/rate-limiter.ts`. */
  readonly starts?: SavedStarts | undefined
}

/** How many attempts have started, or may have, by each of these times on the writer's clock. */
export type SavedStarts = readonly (readonly [at: number, count: number])[]

export interface NewestFailure {
  readonly key: string
  readonly error: string
  readonly errorSummary?: string | undefined
  readonly failedAt: number
}

/** The totals of a consumer's waiting keys, so that `consumers.get()` needs to read only the consumer's record. */
export interface WaitingSummary {
  /** The number of waiting keys that are not parked. */
  readonly unfinished: number
  readonly parked: number
  /** The lowest position among those keys. */
  readonly first: number | undefined
  readonly newest: NewestFailure | undefined
  /** The longest wait for the store among the keys in memory, which are those that are due first. */
  readonly wait?: StoreWait | undefined
  /** How many events the consumer has handled successfully. */
  readonly successes: number
  /**
   * Present if some keys were evicted from memory. It lets a run start without reading all keys: `cached` names the
   * keys that were in memory, and `retries` has the due times of the evicted ones.
   */
  readonly index:
    | {
        readonly cached: readonly string[]
        readonly evicted: { readonly parked: number }
        readonly longestRetryMs: number | undefined
        readonly retries: SavedQueue
      }
    | undefined
}

export interface PullRecord extends SharedLimits {
  readonly attempts: number
  readonly leaseMs: number
  /** Missing if a pull consumer was created without it. See `pullPolicyOf()`. */
  readonly retryDelayMs?: readonly [first: number, max: number] | undefined
  readonly durability?: DeliveryDurability | undefined
  /** The option `metadata`, as JSON text. */
  readonly metadata?: string | undefined
}

export interface LeasingRecord {
  /** The leases that workers hold, which the next run inherits. */
  readonly leases: readonly (readonly [
    position: number,
    id: number,
    counted: number,
    worker?: string,
    /** Set if the worker may not have started yet. It has the positions of the run's later events. */
    later?: readonly number[],
  ])[]
  /** With `globalConcurrency`, the other leases whose handlers may be running, each with the time until which it counts. */
  readonly strays?: readonly (readonly [id: number, position: number, until: number])[] | undefined
  readonly workers?: readonly (readonly [id: string, info: WorkerInfo])[] | undefined
  /** No event after this position was ever leased. It is set only if the run closed normally. */
  readonly upTo?: number | undefined
}

/** What a run's delivery strategy saves for the next run. */
export interface RunState {
  /** Present once a pull consumer has run. */
  readonly leasing?: LeasingRecord | undefined
  /** The marker for crash detection. See `handler/crashes.ts`. */
  readonly run?: RunMarker | undefined
}

/** Identifies one call of `consume()`. */
export interface Owner {
  /** The owner's unique id. */
  readonly holding: string
  readonly host: string
  readonly pid: number
}

export const encodeConsumer = (record: ConsumerRecord): Uint8Array => encodeRecord(record)

export const decodeConsumer = (bytes: Uint8Array): ConsumerRecord =>
  upgradedConsumer(decodeRecord(bytes) as object) as ConsumerRecord

export async function readRecord(
  state: StateLog,
  name: string,
): Promise<ConsumerRecord | undefined> {
  const bytes = await state.get('consumer', name)
  return bytes && decodeConsumer(bytes)
}

/** Returns the lowest position among a record's pending timers, or Infinity. */
export function oldestTimerOf({ timers }: ConsumerRecord): number {
  let oldest = Infinity
  for (const { minPosition } of timers?.runs ?? []) oldest = Math.min(oldest, minPosition)
  for (const [, position] of timers?.entries ?? []) oldest = Math.min(oldest, position)
  return oldest
}

/** Reads a consumer's record, and rejects if no consumer has the name. */
export async function knownRecord(state: StateLog, name: string): Promise<ConsumerRecord> {
  return (await readRecord(state, name)) ?? Promise.reject(await unknownConsumer(state, name))
}

/** Lists the records of all consumers, except those that were lost to damage. */
export async function* listRecords(
  state: StateLog,
): AsyncGenerator<readonly [name: string, record: ConsumerRecord], void> {
  for await (const page of state.list('consumer', ''))
    for (const { name, value } of page) yield [name, decodeConsumer(value)]
}

// A consumer's name is not empty and has no NUL, so the names below never collide.
export const keyRecordName = (consumer: string, key: string): string => `${consumer}\0${key}`
export const pageName = (consumer: string, page: string): string => `\0${consumer}\0${page}`
export const handoverName = (consumer: string): string => `\0${consumer}`

export const pauseName = (consumer: string): string => `\0\0${consumer}`

/** Returns the consumer whose pause a value of the kind `waiting` is, if any. */
export const consumerOfPause = (name: string): string | undefined =>
  name.startsWith('\0\0') ? name.slice(2) : undefined

export const encodePause = (pausedAt: number): Uint8Array => encodeRecord({ pausedAt })

/** Returns when an operator paused a consumer. A pause that was lost to damage has ended. */
export async function readPausedAt(state: StateLog, name: string): Promise<number | undefined> {
  const bytes = await state.get('waiting', pauseName(name)).catch(nullIfLost)
  return bytes ? (decodeRecord(bytes) as { pausedAt: number }).pausedAt : undefined
}

export const encodeKey = (record: KeyRecord, since: string): Uint8Array =>
  Buffer.from(stringifyJson({ ...record, since }))

/** Returns undefined if the record is from before a reset. `current` is the consumer's `since`. */
export function decodeKey(bytes: Uint8Array, current: string): KeyRecord | undefined {
  const { since, ...record } = decodeRecord(bytes) as KeyRecord & { readonly since: string }
  return since === current ? upgradedKey(record) : undefined
}

export type KeyPage = readonly (readonly [key: string, record: KeyRecord])[]

/** Reads the records of some keys. Keys without a record are omitted. */
export async function readKeys(
  state: StateLog,
  consumer: string,
  since: string,
  keys: readonly string[],
): Promise<KeyPage> {
  const values = await state.getMany(
    'waiting',
    keys.map((key) => keyRecordName(consumer, key)),
  )
  return values.flatMap((bytes, index) => {
    const record = bytes && decodeKey(bytes, since)
    return record ? [[keys[index] as string, record] as const] : []
  })
}

/**
 * Reads the records of the cached keys that a consumer's summary names. Returns undefined if they do not match the
 * summary. That happens if version 0.1.0 has retried or compacted, because it changed keys but not the summary.
 */
export async function readSummarizedKeys(
  state: StateLog,
  consumer: string,
  { since, waiting }: Pick<ConsumerRecord, 'since' | 'waiting'>,
): Promise<KeyPage | undefined> {
  const { index, newest, parked = 0 } = waiting ?? {}
  const cached = await readKeys(state, consumer, since, index?.cached ?? [])
  const [failed] = await readKeys(state, consumer, since, newest ? [newest.key] : [])
  if (failed?.[1].error !== newest?.error) return undefined
  const cachedParked = cached.filter(([, { parkedAt }]) => parkedAt !== undefined).length
  const matches =
    !index ||
    (cached.length === index.cached.length && cachedParked + index.evicted.parked === parked)
  return matches ? cached : undefined
}

/**
 * Lists the waiting keys of a consumer. By default it rejects if a record was lost to damage, because its events would be
 * skipped.
 */
export async function* listKeys(
  state: StateLog,
  consumer: string,
  since: string,
  lost: 'reject' | 'skip' = 'reject',
): AsyncGenerator<KeyPage, void> {
  const prefix = keyRecordName(consumer, '')
  for await (const page of state.find('waiting', prefix)) {
    yield page.flatMap(({ name, value }) => {
      if (value === undefined && lost === 'skip') return []
      if (value === undefined) throw stateLost(consumer)
      const [key, record] = [name.slice(prefix.length), decodeKey(value, since)]
      return record === undefined || isPlaceholderKey(key) ? [] : [[key, record] as const]
    })
  }
}

/** Creates the error for an unknown consumer. To limit the cost, it suggests names only from the first page. */
export async function unknownConsumer(state: StateLog, name: string, advice = ''): Promise<Error> {
  const page = (await state.list('consumer', '').next()).value ?? []
  const known = page.map((entry) => entry.name)
  const problem = `is ${describe(name)}, but no consumer has this name${advice}`
  return invalidArgument('name', problem, suggest(name, known))
}

/** A `catch` handler that turns the error for a record lost to damage into null, for callers that can do without it. */
export function nullIfLost(error: unknown): null {
  if (isStateLost(error)) return null
  throw error
}
