// Records of consumers in the state log, as JSON. A consumer has a record of its own, and one for each key that was set
// aside.

import { describe } from '../../base/describe.js'
import { invalidArgument, isStateLost } from '../../base/errors.js'
import { suggest } from '../../base/validate/suggestion.js'
import type { CheckedFilter } from '../../log/read/filter.js'
import { decodeRecord, encodeRecord } from '../../log/state/records.js'
import type { StateEntry, StateLog } from '../../log/state/state-log.js'
import type { Checkpoint } from '../../types/index.js'
import type { RunMarker } from './crashes.js'
import type { KeyRecord } from './key.js'
import type { Order } from './options.js'

export interface ConsumerRecord extends RunState {
  /** Everything up to here is done, but for the keys that are aside. */
  readonly after: Checkpoint | number
  /** Positions of later events that are done too. */
  readonly ahead?: readonly number[] | undefined
  readonly order: Order
  readonly filters: readonly CheckedFilter[]
  /** Number of events up to the checkpoint that retention rules had hidden before the consumer came to them. */
  readonly missed?: number | undefined
  /** Whether it has ever been at the end of the log, so that what it misses is news. */
  readonly hasCaughtUp?: boolean | undefined
  /** Differs after each reset. Records of keys belong to the consumer only if theirs is the same. */
  readonly since: string
  /** The owner that runs it from another process, until that closes it. The next writer leaves it to that owner. */
  readonly holder?: Owner | undefined
  /** Present for a pull consumer. */
  readonly pull?: PullRecord | undefined
}

export interface PullRecord {
  readonly attempts: number
  readonly leaseMs: number
  readonly retryDelayMs?: readonly [first: number, most: number] | undefined
  /** As JSON. */
  readonly metadata?: string | undefined
}

export interface LeasingRecord {
  /** The leases of workers that renew them. */
  readonly leases: readonly (readonly [position: number, id: number, countedAttempts: number])[]
  /** No later event was ever leased. It is known only after a run has closed. */
  readonly upTo?: number | undefined
}

/** What a run leaves for the next one, beside the checkpoint. */
export interface RunState {
  /** Is there once a pull consumer has run. */
  readonly leasing?: LeasingRecord | undefined
  /** Is there while a crash of the run may be the fault of an event. */
  readonly run?: RunMarker | undefined
}

/** One call of `consume()`. */
export interface Owner {
  /** The owner's id, which distinguishes it from all others. */
  readonly holding: string
  readonly host: string
  readonly pid: number
  /** When its process began. Together with `pid`, it identifies that. */
  readonly startedAt?: number | undefined
}

/** A key's record as the state log has it, with names that stores have had from the beginning. */
interface StoredKey
  extends Omit<KeyRecord, 'countedAttempts' | 'failedInOutage' | 'retriedAfterOutage'> {
  readonly counted: number
  readonly isAlone: boolean
  readonly hadSecondChance: boolean
  readonly since: string
}

/** Packs a key's record for the consumer as it is since a reset. */
export function encodeKey(record: KeyRecord, since: string): Uint8Array {
  const { countedAttempts, failedInOutage, retriedAfterOutage, ...rest } = record
  const stored: StoredKey = {
    ...rest,
    counted: countedAttempts,
    isAlone: failedInOutage,
    hadSecondChance: retriedAfterOutage,
    since,
  }
  return encodeRecord(stored)
}

/** Returns undefined for a record from before a reset. */
function decodeKey(bytes: Uint8Array, present: string): KeyRecord | undefined {
  const { counted, isAlone, hadSecondChance, since, ...rest } = decodeRecord(bytes) as StoredKey
  if (since !== present) return undefined
  return {
    ...rest,
    countedAttempts: counted,
    failedInOutage: isAlone,
    retriedAfterOutage: hadSecondChance,
  }
}

export async function readRecord(
  state: StateLog,
  name: string,
): Promise<ConsumerRecord | undefined> {
  const bytes = await state.get('consumer', name)
  return bytes === undefined ? undefined : (decodeRecord(bytes) as ConsumerRecord)
}

type Records = AsyncGenerator<readonly (readonly [name: string, record: ConsumerRecord])[], void>

/** Lists the consumers. Lost ones are left out. */
export const listRecords = (state: StateLog): Records => decoded(state.list('consumer', ''))

/** Lists the consumers, and rejects with ERR_STATE_LOST at the end if some are lost. */
export const listAllRecords = (state: StateLog): Records => decoded(state.listAll('consumer', ''))

async function* decoded(pages: AsyncIterable<readonly StateEntry[]>): Records {
  for await (const page of pages) {
    yield page.map(({ name, value }) => [name, decodeRecord(value) as ConsumerRecord] as const)
  }
}

/** The name of a key's record. That of no other consumer begins with the same text. */
export function keyRecordName(consumer: string, key: string): string {
  return keyPrefix(consumer) + key
}

function keyPrefix(consumer: string): string {
  return `${consumer}\0`
}

/**
 * Lists the keys of a consumer that were set aside. Records from before a reset, and lost ones, are given as undefined: with
 * a record that counts, the consumer itself would be lost.
 */
export async function* listKeys(
  state: StateLog,
  consumer: string,
  since: string,
): AsyncGenerator<readonly (readonly [key: string, record: KeyRecord | undefined])[], void> {
  const prefix = keyPrefix(consumer)
  for await (const page of state.find('waiting', prefix)) {
    yield page.map(
      ({ name, value }) => [name.slice(prefix.length), value && decodeKey(value, since)] as const,
    )
  }
}

/** Makes the error for a name that no consumer has ever had. */
export async function unknownConsumer(state: StateLog, name: string): Promise<Error> {
  const names: string[] = []
  for await (const page of listRecords(state)) names.push(...page.map(([known]) => known))
  return invalidArgument(
    'name',
    `is ${describe(name)}, but no consumer has this name`,
    suggest(name, names),
  )
}

/** Returns null for a record that may be lost, because it is about to be replaced. */
export function nullIfLost(error: unknown): null {
  if (isStateLost(error)) return null
  throw error
}
