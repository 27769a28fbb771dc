// Leaving something out never makes a consumer repeat, lose or misdirect events.

import { describe, expect, test, vi } from 'vitest'
import { type ConsumerOptions, manualTime, Store } from '../../index.js'
import { given } from '../../src/testing/index.js'
import { rejectedArgument } from '../helpers/refusals.js'
import { memoryStore, openStore, temporaryFolder, testOfWriter } from '../helpers/stores.js'

const JOB = { fact: 'job' }
const JOBS = ['a', 'b', 'c'].map((entity) => ({ entity, ...JOB }))

async function withJobs() {
  const store = await memoryStore()
  await store.append(JOBS)
  return store
}

type Start = (store: Store, filter: object, options: ConsumerOptions) => Promise<unknown>
const consuming =
  (kind: ConsumerOptions): Start =>
  async (store, filter, options) =>
    (await store.consume('c', filter, () => {}, { ...kind, ...options })).close()

describe.each<[string, Start]>([
  ['a consumer', consuming({})],
  ['a consumer of timers', consuming({ due: {} })],
  ['a worker', consuming({ distribute: true })],
  ['a pull consumer', (store, filter, options) => store.consumers.create('c', filter, options)],
])('%s', (_, start) => {
  test('needs a start while it is new, even in an empty store', async () => {
    const folder = temporaryFolder()
    const store = await openStore(folder)
    const { message } = await rejectedArgument(() => start(store, JOB, {}), 'options.from')
    expect(message).toMatch(/'c' is new.*\{ from: 'now' \}.*\{ from: 'start' \}/)
    expect(await store.consumers.get('c')).toBeUndefined()
    await store.append(JOBS)
    await start(store, JOB, { from: 'now' })
    await store.close()

    const again = await openStore(folder)
    await start(again, JOB, {})
    expect(await again.consumers.get('c')).toMatchObject({ position: 2 })
    await again.consumers.delete('c')
    await rejectedArgument(() => start(again, JOB, {}), 'options.from')
  })

  test('loses its filter only to another one', async () => {
    const store = await memoryStore()
    await start(store, JOB, { from: 'now' })
    await rejectedArgument(() => start(store, undefined as never, { attempts: 3 }), 'filter')
    expect((await store.consumers.get('c'))?.filters).toEqual([{ fact: ['job'] }])
    await store.consumers.reset('c', { from: 'now' })
    await start(store, {}, {})
    await start(store, undefined as never, { attempts: 3 })
    expect((await store.consumers.get('c'))?.filters).toEqual([{}])
  })
})

test('the test kit refuses a consumer without a start', async () => {
  const handler = vi.fn()
  const scenario = given(...JOBS).with({ start: (store) => store.consume('c', JOB, handler) })
  await rejectedArgument(() => scenario.appends(), 'options.from')
  expect(handler).not.toHaveBeenCalled()
})

test.each([
  ['timers', { due: { afterMs: 86_400_000 } }, { scheduled: 2 }],
  ['dead letters', {}, { parked: 2 }],
])('a reset gives up %s only with discard', async (_, options, pending) => {
  const store = await withJobs()
  const { consumers } = store
  await consumers.create('c', { entity: ['b', 'c'] }, { from: 'start', ...options })
  const parkAll = async () =>
    consumers.settle('c', { park: (await consumers.receive('c')).map(({ lease }) => lease) })
  await parkAll()
  await consumers.reset('c', { from: 1 })
  await parkAll()
  for (const from of [2, 'now'] as const) {
    const reset = () => consumers.reset('c', { from, again: true })
    expect((await rejectedArgument(reset, 'options.from')).message).toMatch(/position 1,.*discard/)
  }
  expect([await consumers.get('c'), await store.head()]).toMatchObject([pending, 2])
  await consumers.reset('c', { from: 'now', discard: true })
  expect(await consumers.get('c')).toMatchObject({ position: 2, scheduled: 0, parked: 0 })
})

testOfWriter('a pull consumer parks nothing during an outage', async () => {
  const time = manualTime()
  await using store = await Store.memory({ time })
  await store.append(JOBS)
  const { consumers } = store
  await consumers.create('c', JOB, { from: 'start' })
  const leases = async () => (await consumers.receive('c')).map(({ lease }) => lease)
  await consumers.settle('c', { retry: await leases() })
  expect(await leases()).toEqual([])
  for (let round = 0; round < 40; round++) {
    await time.advance(30_000)
    await consumers.settle('c', { retry: await leases() })
  }
  expect(await consumers.get('c')).toMatchObject({ parked: 0, unfinished: 3, paused: true })
  for (const _ of JOBS) {
    await time.advance(30_000)
    await consumers.settle('c', { done: await leases() })
  }
  expect(await consumers.get('c')).toMatchObject({ parked: 0, unfinished: 0, lag: 0 })
})
