// Events that fail: what they mean, that they hold up no others, and that any number of them can wait.

import { describe, expect, test } from 'vitest'
import {
  type Delivery,
  type Lease,
  manualTime,
  PermanentError,
  type RecordedEvent,
  RetryLater,
  Store,
} from '../../index.js'
import { rejected, rejectedArgument } from '../helpers/refusals.js'
import { forceExpiry } from '../helpers/retention.js'
import { memoryStore, openStore, temporaryFolder, testOfWriter } from '../helpers/stores.js'
import { eventually } from '../server/servers.js'

const HOUR = 3_600_000
const QUIET = { from: 'start', onRetry() {}, onParked() {} } as const
const KINDS = [
  ['a handler', QUIET],
  ['a worker', { ...QUIET, distribute: true, leaseMs: 60_000, concurrency: 16 }],
] as const
const many = (prefix: string, length: number, fact = 'job') =>
  Array.from({ length }, (_, nth) => ({ entity: `${prefix}:${nth}`, fact }))
const isBad = ({ entity }: RecordedEvent): boolean => entity.startsWith('bad')

describe.each(KINDS)('%s', (_, kind) => {
  test('handles good events behind thousands of bad ones, without waiting for a retry', async () => {
    const store = await memoryStore()
    await store.append([...many('bad', 5000), ...many('good', 10)])
    let good = 0
    const handler = (event: RecordedEvent) => (isBad(event) ? Promise.reject('no') : good++)
    await store.consume('c', {}, handler, {
      ...kind,
      retryDelayMs: [HOUR, 8760 * HOUR],
    })
    await eventually(() => expect(good).toBe(10))
    await eventually(async () =>
      expect(await store.consumers.get('c')).toMatchObject({
        unfinished: 5000,
        parked: 0,
        paused: false,
      }),
    )
  })

  test('parks a run of bad events after their attempts, once others have succeeded', async () => {
    const store = await memoryStore()
    await store.append([...many('bad', 3), ...many('good', 1)])
    const handler = (event: RecordedEvent) => isBad(event) && Promise.reject('no')
    await (
      await store.consume('c', {}, handler, {
        ...kind,
        attempts: 3,
        retryDelayMs: [200, 200],
      })
    ).upTo()
    expect(await store.consumers.parked('c').count()).toBe(3)
  })

  test('parks an event at once for a PermanentError, which is no outage', async () => {
    const store = await memoryStore()
    await store.append(many('bad', 30))
    const heard: string[] = []
    const handler = () => Promise.reject(new PermanentError('declined', { cause: 402 }))
    const listeners = { onPaused: () => heard.push('paused'), onParked: () => heard.push('parked') }
    const consumer = await store.consume(
      'c',
      { fact: 'job' },
      (event) => isBad(event) && handler(),
      { ...kind, ...listeners },
    )
    await consumer.upTo()
    await consumer.upTo((await store.append(many('good', 1))).position)
    expect(heard).toEqual(Array(30).fill('parked'))
    expect(await store.consumers.parked('c').first()).toMatchObject({
      attempts: 1,
      error: 'declined, caused by: 402',
    })
  })

  testOfWriter(
    'gets an event again when RetryLater says, in order, and without using an attempt',
    async () => {
      const time = manualTime(new Date(0))
      await using store = await Store.memory({ time })
      await store.append([...many('a', 1), ...many('a', 1), ...many('b', 1)])
      const calls: string[] = []
      const handler = ({ position }: RecordedEvent, { attempt }: Delivery): void => {
        calls.push(`${position}#${attempt} ${+time.now / HOUR}`)
        if (position === 0 && +time.now < 2 * HOUR) throw new RetryLater(HOUR)
        if (position === 2 && +time.now === 0) throw new RetryLater(new Date(3 * HOUR))
      }
      const consumer = await store.consume('c', {}, handler, {
        ...kind,
        attempts: 1,
      })
      await eventually(async () => expect((await store.consumers.get('c'))?.position).toBe(2))
      for (const _ of [1, 2, 3]) await time.advance(HOUR)
      await consumer.upTo()
      expect(calls).toEqual(['0#1 0', '2#1 0', '0#1 1', '0#1 2', '1#1 2', '2#1 3'])
    },
  )
})

test('RetryLater refuses what is no time, and its delay outlasts a restart', async () => {
  for (const when of [Number.NaN, '1s', new Date(Number.NaN), Date.now(), undefined])
    await rejectedArgument(async () => new RetryLater(when as never), 'when')
  const store = await memoryStore()
  await store.append(many('a', 2))
  const handled: number[] = []
  const handler = ({ position }: RecordedEvent) =>
    handled.push(position) === 1 && Promise.reject(new RetryLater(HOUR))
  for (const last of [1, 2]) {
    await using _ = await store.consume('c', {}, handler, { from: 'start', retryDelayMs: [1, 1] })
    await eventually(() => expect(handled).toContain(last))
    if (last === 1) await store.append(many('b', 1))
  }
  expect(handled).toEqual([0, 1, 2])
})

testOfWriter(
  'an outage that returns after a short recovery parks nothing, and gets few retries',
  { tags: 'slow' },
  async () => {
    const time = manualTime()
    await using store = await Store.memory({ time })
    await store.append(many('a', 1500))
    let [calls, successesLeft, pauses] = [0, 0, 0]
    const handler = (): void => {
      calls++
      if (successesLeft-- <= 0) throw new Error('down')
    }
    const consumer = await store.consume('c', {}, handler, {
      ...QUIET,
      attempts: 3,
      onPaused: () => pauses++,
    })
    await eventually(() => expect(calls).toBe(1500))
    await time.advance(10_000)
    expect(calls - 1500).toBeLessThanOrEqual(2 * 1500 + 3400)
    successesLeft = 1400
    await time.advance(120_000)
    expect(await store.consumers.get('c')).toMatchObject({
      parked: 0,
      unfinished: 100,
      paused: true,
    })
    successesLeft = Infinity
    await time.advance(31_000)
    await consumer.upTo()
    expect([pauses, (await store.consumers.get('c'))?.parked]).toEqual([2, 0])
  },
)

testOfWriter(
  'an event that was postponed comes on time, although thousands of retries are overdue',
  { tags: 'slow' },
  async () => {
    const time = manualTime()
    await using store = await Store.memory({ time })
    await store.append([...many('good', 1), ...many('bad', 2000)])
    let [calls, isHandled] = [0, false]
    const handler = (event: RecordedEvent): void => {
      if (calls++ === 0) throw new RetryLater(5000)
      if (isBad(event)) throw new Error('no')
      isHandled = true
    }
    await store.consume('c', {}, handler, QUIET)
    await eventually(() => expect(calls).toBe(2001))
    await time.advance(5000)
    expect(isHandled).toBe(true)
  },
)

testOfWriter(
  'good events that failed in a short outage do not wait long behind bad ones',
  { tags: 'slow' },
  async () => {
    const time = manualTime(new Date(0))
    await using store = await Store.memory({ time })
    await store.append([...many('bad', 990), ...many('good', 10)])
    let [calls, good] = [0, 0]
    const handler = (event: RecordedEvent): void => {
      calls++
      if (isBad(event) || +time.now < 500) throw new Error('no')
      good++
    }
    await store.consume('c', {}, handler, QUIET)
    await eventually(() => expect(calls).toBe(1000))
    for (let step = 0; step < 50; step++) await time.advance(100)
    expect(good).toBe(10)
  },
)

testOfWriter(
  'an outage in a quiet log is noticed at the third key, and all events are handled after it',
  async () => {
    const time = manualTime()
    await using store = await Store.memory({ time })
    let [isDown, handled] = [true, 0]
    const handler = () => (isDown ? Promise.reject('down') : handled++)
    const consumer = await store.consume('c', {}, handler, { ...QUIET, attempts: 3 })
    for (const event of many('a', 6)) {
      const { position } = await store.append(event)
      await eventually(() => expect(consumer.position).toBe(position))
      await time.advance(60_000)
    }
    expect(await store.consumers.get('c')).toMatchObject({ parked: 2, paused: true })
    isDown = false
    await time.advance(31_000)
    expect(handled).toBe(6)
  },
)

test('restarts during an outage use up no attempts', async () => {
  const store = await memoryStore()
  await store.append(many('a', 5))
  for (let run = 0; run < 12; run++) {
    let calls = 0
    const options = { ...QUIET, attempts: 2, retryDelayMs: [1, 1] } as const
    await using _ = await store.consume('c', {}, () => Promise.reject(++calls), options)
    await eventually(() => expect(calls).toBeGreaterThan(5))
  }
  expect((await store.consumers.get('c'))?.parked).toBe(0)
})

testOfWriter(
  'a caller of receive() at which everything fails uses up no attempts beside a healthy one',
  async () => {
    const time = manualTime()
    await using store = await Store.memory({ time })
    const { consumers } = store
    await store.append(many('a', 20))
    await consumers.create('c', {}, { from: 'start', attempts: 3, retryDelayMs: [1, 1] })
    const leasesOf = async (worker: string, limit: number) =>
      (await consumers.receive('c', { worker, limit })).map(({ lease }) => lease)
    for (let done = 0; done < 20; done++) {
      const held = await leasesOf('healthy', 1)
      expect(held).toHaveLength(1)
      await consumers.settle('c', { retry: await leasesOf('broken', 10) })
      await consumers.settle('c', { done: held })
      await time.advance(100)
    }
    expect(await consumers.get('c')).toMatchObject({ parked: 0, lag: 0 })
  },
)

test('a compaction forgets an event that was deleted before its failure was saved', async () => {
  const store = await memoryStore()
  await store.append(many('a', 1))
  const handler = async () => {
    await store.delete('a:0')
    throw new PermanentError('secret')
  }
  await (await store.consume('c', {}, handler, QUIET)).upTo()
  await store.compact()
  expect(await store.consumers.get('c')).toMatchObject({ parked: 0, error: undefined })
})

describe('more waiting keys than stay in memory', () => {
  const KEYS = 1500

  test('keep their order and their counts through restarts, and are retried or skipped', {
    tags: 'slow',
  }, async () => {
    const folder = temporaryFolder()
    const handled = new Map<string, number[]>()
    let isMended = false
    const handler = ({ entity, version }: RecordedEvent): void => {
      if (!isMended && version === 0 && entity !== 'last:0')
        throw new PermanentError(`no ${entity}`)
      handled.set(entity, [...(handled.get(entity) ?? []), version])
    }
    for (let round = 0; round < 3; round++) {
      const store = await openStore(folder)
      await store.append([...many('bad', KEYS), ...many('last', 1)])
      const consumer = await store.consume('c', {}, handler, QUIET)
      await consumer.upTo()
      if (round === 1) await consumer.close()
      const error = expect.stringMatching(/^no bad/)
      expect(await store.consumers.get('c')).toMatchObject({ parked: KEYS, lag: 0, error })
      await store.close()
    }
    expect([...handled.keys()]).toEqual(['last:0'])

    const store = await openStore(folder)
    isMended = true
    await store.consumers.skip('c', 'bad:1')
    expect(await store.consumers.retry('c', 'bad:2')).toBe(1)
    expect(await store.consumers.get('c')).toMatchObject({ parked: KEYS - 2, unfinished: 2 })
    const consumer = await store.consume('c', {}, handler, { from: 'start' })
    await store.consumers.skip('c', 'bad:3')
    expect(await store.consumers.retry('c')).toBe(KEYS - 3)
    await consumer.upTo()
    const isSkipped = (entity: string) => entity === 'bad:1' || entity === 'bad:3'
    expect(
      [...handled].filter(([key, own]) => own.join() !== (isSkipped(key) ? '1,2' : '0,1,2')),
    ).toEqual([])
    expect([handled.size, await store.consumers.parked('c').count()]).toEqual([KEYS + 1, 0])
  })

  testOfWriter.each([false, true])(
    'continue after a failed event that was deleted (compacted: %s)',
    { tags: 'slow' },
    async (compacts) => {
      const time = manualTime()
      await using store = await Store.memory({ time })
      await store.append([...many('a', KEYS, 'broken'), ...many('a', KEYS)])
      let [failed, handled] = [0, 0]
      const handler = ({ fact }: RecordedEvent) =>
        fact === 'broken' ? ++failed && Promise.reject(new RetryLater(HOUR)) : handled++
      const consumer = await store.consume('c', {}, handler, { from: 'start' })
      await eventually(() => expect([failed, consumer.position]).toEqual([KEYS, 2 * KEYS - 1]))
      await time.advance(1000)
      await store.delete({ fact: 'broken' })
      if (compacts) await store.compact()
      await time.advance(HOUR)
      await consumer.upTo()
      expect([failed, handled]).toEqual([KEYS, KEYS])
      expect(await store.consumers.get('c')).toMatchObject({ unfinished: 0, lag: 0, missed: 0 })
    },
  )

  test('come sooner after a restart with shorter delays', async () => {
    const store = await memoryStore()
    await store.append(many('a', KEYS))
    const failing = await store.consume('c', {}, () => Promise.reject('no'), {
      ...QUIET,
      retryDelayMs: [HOUR, HOUR],
    })
    await eventually(() => expect(failing.position).toBe(KEYS - 1))
    await failing.close()
    let handled = 0
    await (
      await store.consume('c', {}, () => handled++, { from: 'start', retryDelayMs: [10, 100] })
    ).upTo()
    expect(handled).toBe(KEYS)
  })

  testOfWriter('are all delivered in order after slow batches', async () => {
    const time = manualTime()
    await using store = await Store.memory({ time })
    const { consumers } = store
    await consumers.create('c', {}, { from: 'start' })
    for (const round of ['a', 'b', 'c']) {
      await store.append([...many(round, 700), ...many(round, 700)])
      for (const version of [0, 1]) {
        const leases: Lease[] = []
        while (leases.length < 700)
          leases.push(...(await consumers.receive('c', { limit: 4096, waitMs: 5000 })))
        expect(leases.map(({ event }) => event.version)).toEqual(Array(700).fill(version))
        await time.advance(1300)
        await consumers.settle('c', { done: leases.map(({ lease }) => lease) })
        await time.advance(200)
      }
    }
  })

  test('get a second chance if they were parked while nothing succeeded', async () => {
    const store = await memoryStore()
    await store.append(many('a', KEYS))
    let [isDown, handled] = [true, 0]
    const handler = () => (isDown ? Promise.reject('down') : handled++)
    const consumer = await store.consume('c', {}, handler, { ...QUIET, attempts: 1 })
    await consumer.upTo()
    expect(await store.consumers.parked('c').count()).toBe(KEYS)
    isDown = false
    await consumer.upTo((await store.append(many('b', 1))).position)
    expect([handled, (await store.consumers.get('c'))?.parked]).toEqual([KEYS + 1, 0])
  })

  test('come to the first poll that finds them due, and a few parked ones are listed among them', async () => {
    const folder = temporaryFolder()
    const store = await openStore(folder)
    await store.append(many('a', KEYS))
    await store.consumers.create('c', {}, { from: 'start', retryDelayMs: [1, 1] })
    const [first, ...rest] = (await store.consumers.receive('c', { limit: KEYS })).map(
      ({ lease }) => lease,
    )
    await store.consumers.settle('c', {
      park: [first as string],
      release: rest,
      retryAt: new Date(),
    })
    await store.close()
    const { consumers } = await openStore(folder)
    expect(await consumers.parked('c').toArray()).toMatchObject([{ key: 'a:0' }])
    for (let left = KEYS - 1; left > 0;) {
      const { length } = await consumers.receive('c', { limit: KEYS })
      expect(length).toBeGreaterThan(0)
      left -= length
    }
  })
})

describe('the lease of a received event', () => {
  testOfWriter('cannot affect the next receiver, though a late success counts', async () => {
    const time = manualTime()
    await using store = await Store.memory({ time })
    const { consumers } = store
    await store.append(many('a', 1))
    await consumers.create('c', {}, { from: 'start' })
    const leases = async () => (await consumers.receive('c')).map(({ lease }) => lease)
    const late = await leases()
    await time.advance(31_000)
    await time.advance(1000)
    const next = await leases()
    for (const list of ['retry', 'release', 'park', 'renew'])
      expect(await consumers.settle('c', { [list]: late } as never)).toEqual({ ignored: late })
    expect(await consumers.settle('c', { renew: next })).toEqual({ ignored: [] })
    expect(await consumers.settle('c', { done: late })).toEqual({ ignored: [] })
    expect(await consumers.settle('c', { done: next })).toEqual({ ignored: next })
  })

  test('is refused if it is unknown, and still acknowledges after a restart', async () => {
    const folder = temporaryFolder()
    const store = await openStore(folder)
    await store.append(many('a', 1))
    for (const name of ['c', 'other']) await store.consumers.create(name, {}, { from: 'start' })
    const [{ lease = '' } = {}] = await store.consumers.receive('c')
    await rejectedArgument(
      () => store.consumers.settle('other', { done: [lease] }),
      'settlement.done[0]',
    )
    await rejectedArgument(
      () => store.consumers.settle('c', { park: [`1${lease}`] }),
      'settlement.park[0]',
    )
    await rejectedArgument(
      () => store.consumers.settle('c', { retry: [lease], retryAt: new Date() }),
      'settlement.retryAt',
    )
    await rejectedArgument(
      () => store.consumers.settle('c', { release: [lease], retryAt: 'soon' }),
      'settlement.retryAt',
    )
    await store.close()
    const { consumers } = await openStore(folder)
    expect(await consumers.settle('c', { done: [lease] })).toEqual({ ignored: [] })
    expect(await consumers.receive('c')).toEqual([])
  })
})

test('a settlement with a success is no outage', async () => {
  const store = await memoryStore()
  await store.append(many('a', 40))
  await store.consumers.create('c', {}, { from: 'start', retryDelayMs: [HOUR, HOUR] })
  const [done, ...retry] = (await store.consumers.receive('c', { limit: 30 })).map(
    ({ lease }) => lease,
  )
  await store.consumers.settle('c', { done: [done as string], retry })
  expect((await store.consumers.get('c'))?.paused).toBe(false)
  expect(await store.consumers.receive('c')).toHaveLength(10)
})

test.each(['retry', 'done'])(
  'events that expire behind one that a receiver has count as missed (%s)',
  async (list) => {
    const store = await memoryStore()
    await store.append(Array.from({ length: 20 }, () => ({ entity: 'a', fact: 'job' })))
    await store.consumers.create('c', {}, { from: 'start' })
    const [{ lease = '' } = {}] = await store.consumers.receive('c')
    await store.consumers.settle('c', { [list]: [lease] })
    await forceExpiry(store, { match: {}, maxCount: 1 })
    expect(await store.consumers.receive('c', { waitMs: 20_000 })).toMatchObject([
      { event: { position: 19 } },
    ])
    expect((await store.consumers.get('c'))?.missed).toBe(list === 'done' ? 18 : 19)
  },
)

test('while workers are attached, create() keeps their options, and refuses another definition', async () => {
  const store = await memoryStore()
  const job = { fact: 'job' }
  const worker = await store.consume('c', job, () => {}, { from: 'start', distribute: true })
  await store.consumers.create('c', job, { from: 'start', attempts: 1 })
  for (const [filter, options] of [
    [{}, {}],
    [job, { order: 'none' }],
    [job, { due: {} }],
  ] as const) {
    const refusal = await rejected(
      () => store.consumers.create('c', filter, { from: 'start', ...options }),
      'ERR_CONSUMER_RUNNING',
    )
    expect(refusal.message).toContain('has workers')
  }
  const workers = [{ pid: process.pid, failing: false }]
  expect(await store.consumers.get('c')).toMatchObject({ pull: { attempts: 10 }, workers })
  await worker.close()
  await store.consumers.create('c', {}, { from: 'start', attempts: 1 })
  expect(await store.consumers.get('c')).toMatchObject({ pull: { attempts: 1 }, workers: [] })
})
