// Dead letters: lists the parked keys of a consumer, and retries or skips them.

import type { StoreContext } from '../../log/context.js'
import type { Parked } from '../../types/index.js'
import { withoutDeleted } from './state/erasure.js'
import { eventsOfKey, type KeyRecord } from './state/key.js'
import { type ConsumerRecord, type KeyPage, listKeys, readKeys } from './state/records.js'
import type { ConsumerState } from './state/state.js'

/** The parked events that a call of `retry()` or `skip()` found. If the call is repeated, it affects no later ones. */
export interface ParkedSelection {
  readonly count: number
  /** No event that was parked later is among them. */
  readonly parkedUpTo: number
  /** The position of the event, for a single key. */
  readonly position?: number | undefined
}

const selected =
  (only: ParkedSelection | undefined) =>
  ({ parkedAt, position }: KeyRecord): boolean =>
    parkedAt !== undefined &&
    parkedAt <= (only?.parkedUpTo ?? parkedAt) &&
    position === (only?.position ?? position)

/** Lists the saved records of all parked keys, or of one. */
export async function* parkedKeys(
  { state }: StoreContext,
  name: string,
  { since, waiting }: ConsumerRecord,
  key?: string,
): AsyncGenerator<KeyPage, void> {
  // A few parked keys among very many retries are found without reading these.
  const cached = waiting?.index?.evicted.parked === 0 ? waiting.index.cached.toSorted() : undefined
  const known = key === undefined ? cached : [key]
  const pages = known ? [readKeys(state, name, since, known)] : listKeys(state, name, since)
  for await (const page of pages) yield page.filter(([, { parkedAt }]) => parkedAt !== undefined)
}

/** Lists the dead letters as programs see them. The first one comes alone, because each costs a count of the events behind it. */
export async function* listParked(
  context: StoreContext,
  name: string,
  consumer: ConsumerRecord,
): AsyncGenerator<Parked[], void> {
  const describe = async ([key, record]: KeyPage[number]): Promise<Parked> => {
    const { position, attempts, error, parkedAt = 0 } = record
    const waiting = await eventsOfKey(context.session, consumer, key, { after: position }).count()
    return { key, position, waiting, attempts, error, parkedAt: new Date(parkedAt) }
  }
  for await (const page of parkedKeys(context, name, consumer)) {
    yield Promise.all(page.slice(0, 1).map(describe))
    yield Promise.all(page.slice(1).map(describe))
  }
}

/** Lets one parked key continue, or all of them. Returns their number. */
export async function retryParked(
  state: ConsumerState,
  key: string | undefined,
  only: ParkedSelection | undefined,
): Promise<number> {
  const { waiting } = state
  let count = 0
  const retry = (names: readonly string[]): Promise<void> =>
    waiting.withKeys(names, selected(only), (parked) => {
      waiting.resume(parked)
      count++
    })
  // The writer has counted the records. An earlier release may have changed them while the consumer was stopped.
  if (key === undefined && waiting.hasEvicted && only?.count !== waiting.parked)
    await waiting.reindex()
  await retry(key === undefined ? waiting.parkedInMemory : [key])
  if (key === undefined && waiting.parked > 0) {
    for await (const page of listKeys(state.context.state, state.name, state.record.since)) {
      await retry(page.filter(([, record]) => selected(only)(record)).map(([name]) => name))
      if (state.isSaveUrgent) await state.save()
    }
  }
  await state.save()
  return count
}

/** Gives up the event of a parked key. Returns whether there is one. */
export async function skipParked(
  state: ConsumerState,
  key: string,
  only: ParkedSelection | undefined,
): Promise<boolean> {
  let isSkipped = false
  await state.waiting.withKeys([key], selected(only), (parked) => {
    state.schedule.skip(parked)
    isSkipped = true
  })
  // Even if there is none, an earlier attempt of this call may not be saved yet.
  await state.save()
  return isSkipped
}

/** Saves a key again, because its events were deleted or redacted. If they are all gone, it continues even if it is parked. */
export async function passDeleted(state: ConsumerState, given: string | undefined): Promise<void> {
  const { waiting, context } = state
  const pass = async (name: string): Promise<void> => {
    const key = waiting.get(name)
    const record = key?.record
    const left = record && (await withoutDeleted(context, state.record, name, record))
    if (key?.state === 'idle' && key.record === record && left === undefined) waiting.resume(key)
  }
  // Without a name, it is about the keys that the writer cannot know of.
  const names = given === undefined ? waiting.unsaved : [given]
  await waiting.withKeys(names, undefined, ({ name }) => waiting.changed.add(name))
  await Promise.all(names.map(pass))
  await state.save()
}
