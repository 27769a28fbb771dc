// States of a process that has no `formerly`, and learns of a rename from the store's record.
import { describe, expect, test, vi } from 'vitest'
import { type Fold, Store, type StoreOptions } from '../../index.js'
import { openStore, temporaryFolder } from '../helpers/stores.js'
import { MODES } from '../remote/modes.js'

vi.setConfig({ testTimeout: 60_000 })

const [entity, fact] = ['show:1', 'held']
const formerly = { held: { quantity: 'seats' } }
/** There are enough events for the cache. They add up to 60 without the rename, and to 62 with it. */
const EVENTS = [{ seats: 2 }, ...Array(60).fill({ quantity: 1 })].map((payload) => ({
  entity,
  fact,
  payload,
}))

function seats(name: string, onApply = () => {}): Fold<number> {
  return {
    name,
    revision: 1,
    snapshotEvery: 1,
    initial: () => 0,
    apply(sum, { payload }) {
      onApply()
      return sum + (Object(payload).quantity ?? 0)
    },
  }
}

const statesOf = async (store: Store, fold: Fold<number>): Promise<number[]> => [
  (await store.execute(fold, entity, () => {})).state,
  (await store.load(fold, entity)).state,
  (await store.load(fold, [{ fact, payload: { quantity: [1, 2] } }])).state,
  await store.project(fold, { fact }).upTo(),
]

/** Returns a store with the saved states of a fold, which a program with the options has opened afterwards. */
async function savedBefore(fold: Fold<number>, options: StoreOptions): Promise<Store> {
  const path = temporaryFolder()
  const first = await openStore(path)
  await first.append(EVENTS)
  expect(await statesOf(first, fold)).toEqual([60, 60, 60, 60])
  await first.close()
  await (await Store.open(path, options)).close()
  return openStore(path)
}

test('saved and cached states follow a rename, and its removal', async () => {
  const fold = seats('saved')
  const store = await savedBefore(fold, { formerly })
  expect(await statesOf(store, fold)).toEqual([62, 62, 62, 62])
  await store.forgetConversions()
  expect(await statesOf(store, fold)).toEqual([60, 60, 60, 60])
})

test('a rename in a fact that a fold does not list rebuilds nothing', async () => {
  const onApply = vi.fn()
  const fold = { ...seats('listed', onApply), facts: [fact] }
  const store = await savedBefore(fold, { formerly: { paid: { cents: 'amount' } } })
  onApply.mockClear()
  expect(await statesOf(store, fold)).toEqual([60, 60, 60, 60])
  expect(onApply).not.toHaveBeenCalled()
})

test('a load during which a rename arrives returns and saves the state with it', async () => {
  const path = temporaryFolder()
  const fold = seats('meanwhile')
  const first = await openStore(path)
  await first.append(EVENTS)
  await first.load(fold, entity)
  await first.close()
  const reader = await openStore(path, { readOnly: true })
  await using next = await Store.open(path, { formerly })
  // The reader learns of the rename when it reads this event, after it has chosen the saved state.
  await next.append({ entity, fact, payload: { quantity: 1 } })
  await vi.waitFor(async () => expect(await reader.version(entity)).toBe(61))
  for (const _ of [1, 2]) expect((await reader.load(fold, entity)).state).toBe(63)
})

describe.each(['shared', 'connected', 'nodes'])('%s', (mode) => {
  test('a rename rebuilds the running projections of its fact, and cached states', async () => {
    const open = await (MODES[mode] as (typeof MODES)[string])()
    const old = await open()
    await old.append([...EVENTS, { entity: 'till:1', fact: 'paid' }])
    const [fold, onApply] = [seats(`running ${mode}`), vi.fn()]
    const view = old.project(fold, { entity })
    const other = old.project(seats(`other ${mode}`, onApply), { fact: 'paid' })
    expect([await view.upTo(), await other.upTo()]).toEqual([60, 0])
    expect(await statesOf(old, fold)).toEqual([60, 60, 60, 60])
    await open({ formerly })
    await vi.waitFor(() => expect(view.state).toBe(62), 20_000)
    expect(await statesOf(old, fold)).toEqual([62, 62, 62, 62])
    await other.upTo()
    expect(onApply).toHaveBeenCalledOnce()
  })
})
