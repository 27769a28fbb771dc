// A consumer whose `order` or `due` changes between two releases, while events are unfinished.

import { describe, expect, test } from 'vitest'
import {
  type ConsumerOptions,
  PermanentError,
  type RecordedEvent,
  RetryLater,
  type Store,
} from '../../index.js'
import { twoNodes } from '../cluster/nodes.js'
import { rejectedArgument } from '../helpers/refusals.js'
import { forceExpiry } from '../helpers/retention.js'
import { memoryStore, openStore, temporaryFolder, testOfWriter } from '../helpers/stores.js'
import { allowWarnings } from '../helpers/warnings.js'
import { eventually } from '../server/servers.js'

allowWarnings('TETRALOG_HANDLER_FAILED')

const DAY = 86_400_000
const ORDERS = ['entity', 'scope', 'log', 'none'] as const
const CHANGES = ORDERS.flatMap((from) =>
  ORDERS.filter((to) => to !== from).map((to) => [from, to] as const),
)
const FACT = { fact: 'f' }
/** The scopes are named like entities, so that old and new keys have the same names. */
const eventsOf = (entities: string) =>
  [...entities].map((entity, nth) => ({ entity, scope: nth % 2 ? 'a' : 'b', ...FACT }))

async function release(
  store: Store,
  options: ConsumerOptions,
  fail: (event: RecordedEvent) => Error | false = () => false,
) {
  const handled: number[] = []
  const handle = (event: RecordedEvent): void => {
    const error = fail(event)
    if (error) throw error
    handled.push(event.position)
  }
  const quiet = { attempts: 1000, retryDelayMs: [20, 20], onRetry() {}, onParked() {} } as const
  return {
    handled,
    consumer: await store.consume('c', FACT, handle, { from: 'start', ...quiet, ...options }),
  }
}

const waitsFor = (store: Store, expected: object) =>
  eventually(async () => expect(await store.consumers.get('c')).toMatchObject(expected))
const sorted = (positions: number[]) => positions.toSorted((one, other) => one - other)

describe.each([
  ['a handler', {}],
  ['a worker', { distribute: true, leaseMs: 60_000 }],
] as const)('%s', (_, kind) => {
  test.each(CHANGES)(
    'gets each unfinished event once, from the order %s to %s',
    async (from, to) => {
      const store = await memoryStore()
      await store.append(eventsOf('cabcabca'))
      const fail = ({ position }: RecordedEvent) => [1, 5].includes(position) && new Error('no')
      const old = await release(store, { order: from, ...kind }, fail)
      const done = { entity: [0, 2, 3, 6], scope: [0, 2, 4, 6], log: [0], none: [0, 2, 3, 4, 6, 7] }
      await eventually(() => expect(sorted(old.handled)).toEqual(done[from]))
      await old.consumer.close()
      const next = await release(store, { order: to, ...kind })
      await next.consumer.upTo(await store.append(eventsOf('ab')))
      expect(sorted([...old.handled, ...next.handled])).toEqual([0, 1, 2, 3, 4, 5, 6, 7, 8, 9])
      const events = await store.all().toArray()
      const keyAt = (position: number) =>
        to === 'log' ? '' : to === 'none' ? position : events[position]?.[to]
      for (const position of next.handled) {
        const ofKey = next.handled.filter((other) => keyAt(other) === keyAt(position))
        expect(ofKey).toEqual(sorted(ofKey))
      }
      await waitsFor(store, { unfinished: 0, parked: 0, missed: 0 })
    },
  )

  test.each([
    ['has failed before', 0, -1],
    ['fails now', -1, 2],
  ])(
    'leaves out an event that was finished ahead, if its new key %s',
    async (_, failsBefore, failsNow) => {
      const store = await memoryStore()
      await store.append(eventsOf('abcded'))
      const handled: number[] = []
      const old = await store.consume(
        'c',
        FACT,
        async ({ position }) => {
          if (position === failsBefore) throw new RetryLater(50)
          if (position === 2) await new Promise(() => {})
          handled.push(position)
        },
        { from: 'start', concurrency: 8, ...kind },
      )
      await eventually(() => expect(handled).toEqual(expect.arrayContaining([1, 3, 4, 5])))
      await old.close({ timeoutMs: 0 })
      const events = await store.append(eventsOf('f'))
      const failing = new Set([failsNow])
      const fail = ({ position }: RecordedEvent) => failing.delete(position) && new Error('no')
      const next = await release(store, { order: 'scope', ...kind }, fail)
      await next.consumer.upTo(events)
      expect(sorted([...handled, ...next.handled])).toEqual([0, 1, 2, 3, 4, 5, 6])
    },
  )

  test('keeps a dead letter under its new key, through a rollback too', async () => {
    const store = await memoryStore()
    await store.append(eventsOf('xyxy'))
    const fail = ({ position }: RecordedEvent) => position === 1 && new PermanentError('bad')
    for (const [order, key] of [
      ['entity', 'y'],
      ['scope', 'a'],
      ['entity', 'y'],
    ] as const) {
      const { consumer } = await release(store, { order, ...kind }, fail)
      await consumer.upTo()
      await consumer.close()
      const parked = await store.consumers.parked('c').toArray()
      expect(parked).toMatchObject([{ key, position: 1, attempts: 1, waiting: 1 }])
    }
    const { consumer, handled } = await release(store, kind)
    await store.consumers.retry('c')
    await consumer.upTo()
    expect(handled).toEqual([1, 3])
  })

  test('schedules its unfinished events when it gets due', async () => {
    const store = await memoryStore()
    await store.append(eventsOf('aab'))
    const fail = ({ entity }: RecordedEvent) => entity === 'a' && new RetryLater(DAY)
    const old = await release(store, kind, fail)
    await eventually(() => expect(old.handled).toEqual([2]))
    await old.consumer.close()
    const { consumer, handled } = await release(store, { due: { afterMs: DAY }, ...kind })
    await consumer.upTo()
    await waitsFor(store, { scheduled: 2, unfinished: 0 })
    expect(handled).toEqual([])
  })

  testOfWriter('changes its order between two nodes, and back', { tags: 'slow' }, async () => {
    const { a, b } = await twoNodes()
    const fail = ({ position }: RecordedEvent) => position < 2 && new Error('no')
    const old = await release(a.store, kind, fail)
    await a.store.append(eventsOf('xyxyz'))
    await eventually(() => expect(old.handled).toEqual([4]))
    const next = await release(
      b.store,
      { order: 'scope', ...kind },
      (one) => one.position === 1 && new Error('no'),
    )
    await old.consumer.close()
    await eventually(() => expect(next.handled).toEqual([0, 2]))
    const back = await release(a.store, kind)
    await next.consumer.close()
    await eventually(() => expect(back.handled).toEqual([1, 3]))
  })

  describe('on standby', { tags: 'slow' }, () => {
    async function overlapping() {
      const folder = temporaryFolder()
      const open = () => openStore(folder, { shared: true })
      return [await open(), await open(), open] as const
    }

    test('takes over with another order from a release that has begun to retry', async () => {
      const [one, two] = await overlapping()
      const old = await release(one, kind, () => new Error('no'))
      const next = await release(two, { order: 'log', ...kind })
      await one.append(eventsOf('abab'))
      await waitsFor(one, { unfinished: 2 })
      await old.consumer.close()
      await eventually(() => expect(next.handled).toEqual([0, 1, 2, 3]))
    })

    test('takes over with another due', async () => {
      const [one, two] = await overlapping()
      const old = await release(one, { due: { afterMs: DAY }, ...kind })
      await old.consumer.upTo(await one.append(eventsOf('a')))
      const next = await release(two, { due: {}, ...kind })
      await old.consumer.close()
      await waitsFor(two, { due: { afterMs: 0 } })
      await two.append(eventsOf('b'))
      await eventually(() => expect(next.handled).toEqual([1]))
      await waitsFor(two, { scheduled: 1 })
    })

    test('is refused without due, but fires no timer early that was set after its start', async () => {
      const [one, two, open] = await overlapping()
      const old = await release(one, { due: { afterMs: DAY }, ...kind })
      const next = await release(two, kind)
      await old.consumer.upTo(await one.append(eventsOf('a')))
      await one.consumers.parked('c').toArray()
      const third = await open()
      await rejectedArgument(() => release(third, kind), 'options.due')
      await old.consumer.close()
      await waitsFor(two, { scheduled: 0 })
      await two.append(eventsOf('b'))
      await eventually(() => expect(next.handled).toEqual([1]))
      await waitsFor(two, { scheduled: 0, unfinished: 1 })
    })
  })
})

testOfWriter(
  'thousands of keys change their order in several commits',
  { tags: 'slow' },
  async () => {
    const store = await memoryStore()
    const count = 9000
    await store.append(
      Array.from({ length: count }, (_, nth) => ({
        entity: `${nth}`,
        scope: `${nth + 8990}`,
        ...FACT,
      })),
    )
    const old = await release(store, {}, () => new PermanentError('bad'))
    await old.consumer.upTo()
    await old.consumer.close()
    await (await release(store, { order: 'scope' })).consumer.close()
    const { consumer, handled } = await release(store, { order: 'scope' })
    expect(await store.consumers.retry('c')).toBe(count)
    await consumer.upTo()
    expect(sorted(handled)).toEqual(Array.from({ length: count }, (_, nth) => nth))
  },
)

test('a change of order counts the events that have expired among the unfinished ones', async () => {
  const store = await memoryStore()
  await store.append(eventsOf('abbbc'))
  const old = await release(store, { order: 'log' }, () => new Error('no'))
  await waitsFor(store, { error: 'no' })
  await old.consumer.close()
  await forceExpiry(store, { match: { entity: 'b' }, maxCount: 1 })
  const next = await release(store, { order: 'entity' })
  await next.consumer.upTo()
  expect(sorted(next.handled)).toEqual([0, 3, 4])
  await waitsFor(store, { missed: 2 })
})
