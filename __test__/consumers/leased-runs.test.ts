// The writer's side of leases on runs of one key, driven through the calls that a worker makes.
import { expect, onTestFinished, test } from 'vitest'
import { manualTime, Store } from '../../index.js'
import { RECEIVE, SETTLE, type SettlementEntry } from '../../src/consumers/pull/calls.js'
import { selectionOf } from '../../src/consumers/pull/options.js'
import { Pace } from '../../src/consumers/pull/pace.js'
import { readRecord } from '../../src/consumers/state/records.js'
import { embeddedContextOf, eventsOf } from '../helpers/stores.js'

const LEASE_MS = 5000
const OPTIONS = { from: 'start', leaseMs: LEASE_MS, retryDelayMs: [1, 1] } as const

/** The entity `a` has the positions 0 to 4, and `b` has 5 and 6. */
async function start(options = {}) {
  const time = manualTime()
  const store = await Store.memory({ time })
  onTestFinished(() => store.close())
  await store.append([...eventsOf('a', 5), ...eventsOf('b', 2)])
  await store.consumers.create('c', {}, { ...OPTIONS, ...options })
  await time.advance(0)
  const { writer, state } = embeddedContextOf(store)
  const selection = selectionOf((await readRecord(state, 'c')) as never)
  const worker = { id: 'worker', selection, host: 'host', pid: 1 }
  const ids = new Map<number, number>()
  return {
    store,
    time,
    /** Returns the positions of each lease, after its attempt if that is not the first. */
    async receive(events = 100) {
      const ahead = { events, ofKey: 100 }
      const reply = await writer.call(RECEIVE, { name: 'c', limit: 1, waitMs: 0, ahead, worker })
      return reply?.grants.map(([position, attempt, id, , , later = []]) => {
        for (const one of [position, ...later]) ids.set(one, id)
        return (attempt > 1 ? `attempt ${attempt}: ` : '') + [position, ...later].join(' ')
      })
    },
    async settle(action: SettlementEntry['action'], position: number, more = {}) {
      const entries = [{ action, position, leaseId: ids.get(position) as number, ...more }]
      return (await writer.call(SETTLE, { name: 'c', entries, worker })).results[0]
    },
  }
}

test('a worker gets runs and further keys, as far as it has asked', async () => {
  const { receive, settle, store } = await start()
  expect(await receive(2)).toEqual(['0 1 2'])
  expect(await settle('done', 1)).toBe('ok')
  expect(await receive()).toEqual(['5 6'])
  await settle('done', 2)
  await settle('release', 5)
  expect(await receive()).toEqual(['5 6', '3 4'])
  for (const position of [4, 6]) await settle('done', position)
  expect(await store.consumers.get('c')).toMatchObject({ lag: 0, unfinished: 0 })
})

test('a failure ends the run, and counts against its own event', async () => {
  const { receive, settle, time } = await start()
  await receive()
  await settle('done', 1)
  expect(await settle('fail', 2, { error: 'broken' })).toBe('retry')
  expect(await settle('done', 4)).toBe('ignored')
  await time.advance(1)
  expect(await receive()).toEqual(['attempt 2: 2 3 4'])
})

test('after an expiry, only a started event has used an attempt, and the run is leased singly', async () => {
  const { receive, settle, time } = await start()
  expect(await receive()).toEqual(['0 1 2 3 4', '5 6'])
  await settle('done', 0)
  await settle('renew', 1, { isRunning: true })
  await time.advance(LEASE_MS + 100)
  await time.advance(100)
  expect(await settle('done', 3)).toBe('ignored')
  expect([await receive(), await receive()]).toEqual([['attempt 2: 1'], ['5']])
  await settle('done', 1)
  expect(await receive()).toEqual(['2'])
})

test('a renewal before a run starts does not blame its first event', async () => {
  const { receive, settle, time } = await start({ attempts: 1 })
  expect(await receive(2)).toEqual(['0 1 2'])
  await settle('renew', 0)
  await time.advance(LEASE_MS + 100)
  await time.advance(100)
  expect([await receive(), await receive()]).toEqual([['5 6'], ['0']])
})

test('a renewal for a later event blames no earlier one', async () => {
  const { receive, settle, time } = await start()
  await receive(4)
  expect(await settle('renew', 3, { isRunning: true })).toBe('ok')
  await time.advance(LEASE_MS + 100)
  await time.advance(100)
  expect([await receive(0), await receive(0)].flat().sort()).toEqual(['0', '5'])
})

test.each(['is slow', 'changes its options'])(
  'a run stays whole if the consumer %s',
  async (what) => {
    const { receive, settle, time, store } = await start()
    await receive()
    if (what === 'is slow') await time.advance(3000)
    else {
      const options = { ...OPTIONS, distribute: true, attempts: 3 }
      await (await store.consume('c', {}, () => Promise.reject(), options)).close()
    }
    expect(await settle('done', 2)).toBe('ok')
    expect(await receive()).toEqual([])
    for (const position of [4, 6]) await settle('done', position)
    expect(await store.consumers.get('c')).toMatchObject({ lag: 0, unfinished: 0 })
  },
)

test.each([{ globalConcurrency: 9 }, { rateLimit: { max: 9, windowMs: 1000 } }])(
  'nothing is leased ahead with %j',
  async (limit) => {
    expect(await (await start(limit)).receive()).toEqual(['0'])
  },
)

test('a worker leases no more ahead than the 2 MiB that may be delivered after a deletion', () => {
  const pace = new Pace(1)
  for (let nth = 0; nth < 2000; nth++) pace.handled(0.001, true)
  pace.received(8192)
  expect(pace.ahead?.events).toBe(256)
})
