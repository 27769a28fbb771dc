// What the state log holds for a consumer: its own record, one record for each waiting key, and the pages of its queues.
// docs/format.md has the layout.

import { describe } from '../../../base/describe.js'
import { invalidArgument, isStateLost, stateLost } from '../../../base/errors.js'
import { stringifyJson } from '../../../base/platform.js'
import { suggest } from '../../../base/validate/suggestion.js'
import type { SavedQueue } from '../../../log/state/due-queue.js'
import { decodeRecord, encodeRecord } from '../../../log/state/records.js'
import type { StateLog } from '../../../log/state/state-log.js'
import type { Checkpoint, WorkerInfo } from '../../../types/index.js'
import type { RunMarker } from '../handler/crashes.js'
import type { Selection } from '../options.js'
import type { OutageRecord } from '../run/outage.js'
import { type KeyRecord, pendingAt } from './key.js'

export interface ConsumerRecord extends Selection, RunState {
  /** The checkpoint. Everything up to here is done, belongs to a waiting key, or is among the timers. */
  readonly after: Checkpoint | number
  /** Positions of later events that are done too. */
  readonly ahead?: readonly number[] | undefined
  /** How many events expired before they were handled. */
  readonly missed?: number | undefined
  /** Whether it has ever reached the end of the log. From then on, a missed event deserves a warning. */
  readonly hasCaughtUp?: boolean | undefined
  /** A random id that changes with each reset. A key's record counts only if it has the same. */
  readonly since: string
  /** The owner that runs it from another process, until that closes it. The next writer waits for this owner. */
  readonly holder?: Owner | undefined
  /** Set for a projection whose checkpoint is in another database. The record then only reports its status. */
  readonly isExternal?: true | undefined
  /** Present for a pull consumer. */
  readonly pull?: PullRecord | undefined
  /** Missing if an earlier release wrote the record, or a save was interrupted. */
  readonly waiting?: WaitingSummary | undefined
  readonly timers?: SavedQueue | undefined
  readonly outage?: OutageRecord | undefined
}

export interface NewestFailure {
  readonly key: string
  readonly error: string
  readonly failedAt: number
}

export interface WaitingSummary {
  readonly unfinished: number
  readonly parked: number
  /** The lowest position of an unfinished key. */
  readonly first: number | undefined
  readonly newest: NewestFailure | undefined
  readonly successes: number
  /** Lets a run start without reading all keys. It is present if some keys did not fit into memory. */
  readonly index:
    | {
        readonly cached: readonly string[]
        readonly evicted: { readonly parked: number }
        readonly longestRetryMs: number | undefined
        readonly retries: SavedQueue
      }
    | undefined
}

export interface PullRecord {
  readonly attempts: number
  readonly leaseMs: number
  readonly retryDelayMs?: readonly [first: number, most: number] | undefined
  /** As JSON. */
  readonly metadata?: string | undefined
}

export interface LeasingRecord {
  /** The leases of workers, which the next run takes over. */
  readonly leases: readonly (readonly [
    position: number,
    id: number,
    counted: number,
    worker?: string,
  ])[]
  readonly workers?: readonly (readonly [id: string, info: WorkerInfo])[] | undefined
  /** No later event was ever leased. It is known only after a run has closed. */
  readonly upTo?: number | undefined
}

/** What a run leaves for the next one, beside the checkpoint. */
export interface RunState {
  /** Present once a pull consumer has run. */
  readonly leasing?: LeasingRecord | undefined
  /** Present while a crash of the run may be the fault of an event. */
  readonly run?: RunMarker | undefined
}

/** One call of `consume()`. */
export interface Owner {
  /** The owner's id, which distinguishes it from all others. */
  readonly holding: string
  readonly host: string
  readonly pid: number
  /** When its process began. Together with `pid`, it identifies the process. */
  readonly startedAt?: number | undefined
}

// A release without timers would deliver their events at once, and drop the schedule. It does refuse a consumer that has a waiting
// key and another order, and it quotes that order. So a consumer with timers is stored with this order and one placeholder key, and
// its pull options have a name that such a release does not know.
const TIMED_ORDER = 'of timers, which need a newer release of Tetralog'
export const PLACEHOLDER_KEY = '\0'
export const PLACEHOLDER: KeyRecord = pendingAt(0)

export function encodeConsumer(record: ConsumerRecord): Uint8Array {
  if (record.due === undefined) return encodeRecord(record)
  return encodeRecord({ ...record, order: TIMED_ORDER, pull: undefined, timedPull: record.pull })
}

export function decodeConsumer(bytes: Uint8Array): ConsumerRecord {
  const stored = decodeRecord(bytes) as ConsumerRecord & { readonly timedPull?: PullRecord }
  if ((stored.order as string) !== TIMED_ORDER) return stored
  const { timedPull, ...rest } = stored
  return { ...rest, order: 'none', pull: timedPull }
}

export async function readRecord(
  state: StateLog,
  name: string,
): Promise<ConsumerRecord | undefined> {
  const bytes = await state.get('consumer', name)
  return bytes && decodeConsumer(bytes)
}

/** Rejects if no consumer has the name. */
export async function knownRecord(state: StateLog, name: string): Promise<ConsumerRecord> {
  return (await readRecord(state, name)) ?? Promise.reject(await unknownConsumer(state, name))
}

/** Lists the consumers. Lost ones are left out. */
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

export const encodeKey = (record: KeyRecord, since: string): Uint8Array =>
  Buffer.from(stringifyJson({ ...record, since }))

/** Returns undefined for a record from before a reset. */
export function decodeKey(bytes: Uint8Array, current: string): KeyRecord | undefined {
  const { since, ...record } = decodeRecord(bytes) as KeyRecord & { readonly since: string }
  return since === current ? record : undefined
}

export type KeyPage = readonly (readonly [key: string, record: KeyRecord])[]

/** Returns those of the keys that have a record. */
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
 * Returns the cached keys that a consumer's summary names, or undefined if the summary does not match their records. That happens
 * when an earlier release retries or compacts, because it changes keys without knowing of the summary.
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

/** Lists the waiting keys of a consumer. Rejects if one is lost, because the consumer would skip its events. */
export async function* listKeys(
  state: StateLog,
  consumer: string,
  since: string,
): AsyncGenerator<KeyPage, void> {
  const prefix = keyRecordName(consumer, '')
  for await (const page of state.find('waiting', prefix)) {
    yield page.flatMap(({ name, value }) => {
      if (value === undefined) throw stateLost(consumer)
      const [key, record] = [name.slice(prefix.length), decodeKey(value, since)]
      return record === undefined || key === PLACEHOLDER_KEY ? [] : [[key, record] as const]
    })
  }
}

/** Makes the error for a name that no consumer has. Suggestions come from the first page of names, which bounds the cost. */
export async function unknownConsumer(state: StateLog, name: string): Promise<Error> {
  const page = (await state.list('consumer', '').next()).value ?? []
  const known = page.map((entry) => entry.name)
  const problem = `is ${describe(name)}, but no consumer has this name`
  return invalidArgument('name', problem, suggest(name, known))
}

/** Returns null for a record that may be lost, because it is about to be replaced. */
export function nullIfLost(error: unknown): null {
  if (isStateLost(error)) return null
  throw error
}
