// Saves, counts and compactions read a consumer's waiting keys in several steps. What changes meanwhile must not be lost.

import { setImmediate, setTimeout as sleep } from 'node:timers/promises'
import { describe, expect, onTestFinished, test, vi } from 'vitest'
import { manualTime, PermanentError, type RecordedEvent, RetryLater, Store } from '../../index.js'
import { SAVE_CONSUMER } from '../../src/consumers/calls.js'
import { consumerOwners } from '../../src/consumers/ownership/owners.js'
import { DueQueue } from '../../src/consumers/state/due-queue.js'
import {
  type ConsumerRecord,
  encodeConsumer,
  pageName,
  readRecord,
} from '../../src/consumers/state/records.js'
import { valuesOf } from '../../src/consumers/state/saving.js'
import { LogQuery } from '../../src/core/read/query.js'
import { contextOf } from '../../src/store.js'
import { filesWith, gate } from '../cluster/nodes.js'
import { forceExpiry } from '../helpers/retention.js'
import { embeddedContextOf, memoryStore, openStore, temporaryFolder } from '../helpers/stores.js'
import { shrinkTimeouts } from '../helpers/timeouts.js'

const QUIET = { from: 'start', retryDelayMs: [1, 1], onRetry() {}, onParked() {} } as const

const booked = (entity: string) => ({
  entity,
  fact: 'booked',
  payload: { email: 'ada@example.org' },
})

/** Holds back the result of the next call of one of the engine's methods. */
function pauseNext(store: Store, method: 'isChangedSince' | 'missed') {
  const [paused, resumed] = [gate(), gate()]
  const { native } = contextOf(store, 'test').session
  const original: (...args: never[]) => Promise<unknown> = native[method].bind(native)
  vi.spyOn(native, method).mockImplementationOnce(async (...args: unknown[]) => {
    const result = await original(...(args as never[]))
    paused.resolve()
    await resumed.promise
    return result as never
  })
  return { paused: paused.promise, resume: resumed.resolve }
}

/** Pauses the next save or compaction at the point where it checks whether a key's error must be erased. */
const pauseNextCheck = (store: Store) => pauseNext(store, 'isChangedSince')

test('an entity whose retry succeeds while a save erases its error gets its later events', async () => {
  const store = await memoryStore()
  await store.append(booked('a'))
  const save = pauseNextCheck(store)
  const handled: number[] = []
  const consumer = await store.consume(
    'mails',
    {},
    async ({ position }, { attempt }) => {
      if (position === 0 && attempt === 1) {
        await store.redact({ entity: 'a' }, { members: ['email'] })
        throw new Error('bounces')
      }
      await save.paused
      handled.push(position)
    },
    QUIET,
  )
  await consumer.upTo(0)
  save.resume()
  // This waits for the save.
  await store.compact()
  expect(await store.consumers.get('mails')).toMatchObject({ unfinished: 0 })
  const { position } = await store.append(booked('a'))
  await consumer.upTo(position)
  expect(handled).toEqual([0, position])
})

test("an event that arrives while a save removes its deleted entity's record survives a restart", async () => {
  const store = await memoryStore()
  await store.append([booked('a'), booked('b')])
  const deleted = gate()
  const consumer = await store.consume(
    'mails',
    { fact: 'booked' },
    async (_, { attempt }) => {
      if (attempt === 1) throw new Error('bounces')
      await deleted.promise
      throw new PermanentError('bounces')
    },
    { ...QUIET, concurrency: 2 },
  )
  const { state } = contextOf(store, 'test')
  const savedKeys = async () => (await state.list('waiting', 'mails').next()).value?.length
  await vi.waitFor(async () => expect(await savedKeys()).toBe(2), 20_000)
  await store.delete('a')

  // Both keys are parked in the same turn, so one save has both. It finds `a` deleted, and pauses at `b`.
  const save = pauseNextCheck(store)
  deleted.resolve()
  await save.paused
  await store.stream('a').toArray()
  await setImmediate()
  const { position } = await store.append(booked('a'))
  await consumer.upTo(position)
  save.resume()
  await consumer.close()

  const handled: number[] = []
  const handle = (event: RecordedEvent) => void handled.push(event.position)
  const restarted = await store.consume('mails', { fact: 'booked' }, handle, QUIET)
  await restarted.upTo(position)
  expect(handled).toEqual([position])
})

describe.each([
  ['log', 'parked', new PermanentError('bounces')],
  ['log', 'postponed', new RetryLater(3_600_000)],
  ['entity', 'parked', new PermanentError('bounces')],
  ['entity', 'postponed', new RetryLater(3_600_000)],
] as const)("with the order '%s', an event that is hidden and then %s", (order, _, error) => {
  /** Retries event 0, whose handler calls `hide` and throws. Resolves once that has been saved. */
  async function failAfter(hide: (store: Store) => Promise<unknown>) {
    const store = await memoryStore()
    await store.append(booked('a'))
    const [handled, hidden] = [[] as number[], gate()]
    let isRetried = false
    const handle = async ({ position }: RecordedEvent): Promise<void> => {
      if (position > 0) return void handled.push(position)
      if (!isRetried) throw new PermanentError('bounces')
      await hide(store)
      hidden.resolve()
      throw error
    }
    const consume = () => store.consume('mails', { fact: 'booked' }, handle, { ...QUIET, order })
    const first = await consume()
    await first.upTo()
    await first.close()
    await store.consumers.retry('mails')
    isRetried = true

    // This run starts with a waiting key, so with the order 'log' it does not read the log.
    const consumer = await consume()
    await hidden.promise
    await setImmediate()
    expect(await store.consumers.parked('mails').toArray()).toEqual([])
    return { store, consumer, handled }
  }

  test('is not counted or awaited, and blocks no other', async () => {
    const { store, consumer, handled } = await failAfter((store) => store.delete('a'))
    const nothing = { parked: 0, unfinished: 0, error: undefined }
    expect(await store.consumers.get('mails')).toMatchObject(nothing)
    await consumer.upTo()
    const { position } = await store.append(booked('a'))
    await consumer.upTo(position)
    expect(handled).toEqual([position])
  })

  test('is missed once if it has expired, like the events behind it', async () => {
    const { store, consumer, handled } = await failAfter(async (store) => {
      await store.append([booked('a'), booked('a'), booked('a')])
      await forceExpiry(store, { match: { fact: 'booked' }, maxCount: 0 })
    })
    const { position } = await store.append(booked('a'))
    await consumer.upTo(position)
    expect(handled).toEqual([position])
    expect(await store.consumers.get('mails')).toMatchObject({ missed: 4 })
  })
})

test('a dead letter that is deleted before its save can be skipped once, until its next event or a compaction', async () => {
  const store = await memoryStore()
  await store.append([...'abc'].map(booked))
  const handle = async ({ entity, position }: RecordedEvent): Promise<void> => {
    if (position > 2) return
    await store.delete(entity)
    throw new PermanentError('bounces')
  }
  const consumer = await store.consume('mails', { fact: 'booked' }, handle, QUIET)
  await consumer.upTo(2)
  const refusal = { code: 'ERR_INVALID_ARGUMENT' }
  await store.consumers.skip('mails', 'a')
  await expect(store.consumers.skip('mails', 'a')).rejects.toMatchObject(refusal)
  await consumer.upTo(await store.append(booked('c')))
  await expect(store.consumers.skip('mails', 'c')).rejects.toMatchObject(refusal)
  await store.compact()
  await expect(store.consumers.skip('mails', 'b')).rejects.toMatchObject(refusal)
})

test('expired events are missed once if a save and a retry count them at the same time', async () => {
  // The clock stands still, so the handler of `b` never counts as slow, and holds up the retry.
  const time = manualTime()
  await using store = await Store.memory({ time })
  await store.append([...'aaaab'].map(booked))
  await time.advance(10)
  const [blocking, unblocked] = [gate(), gate()]
  const handle = async ({ position }: RecordedEvent): Promise<void> => {
    if (position === 0) throw new PermanentError('bounces')
    if (position !== 4) return
    blocking.resolve()
    await unblocked.promise
  }
  const options = { ...QUIET, concurrency: 1 }
  const consumer = await store.consume('mails', { fact: 'booked' }, handle, options)
  await blocking.promise
  await store.consumers.parked('mails').toArray()
  const keep = (maxCount: number) => forceExpiry(store, { match: { entity: 'a' }, maxCount })

  // The save counts one expired event. Before it has its result, the retry counts three.
  await keep(3)
  const save = pauseNext(store, 'missed')
  const retried = store.consumers.retry('mails')
  await save.paused
  await keep(1)
  const retry = pauseNext(store, 'missed')
  unblocked.resolve()
  await retry.paused
  save.resume()
  await retried
  retry.resume()
  await consumer.upTo(4)
  expect(await store.consumers.get('mails')).toMatchObject({ missed: 3 })
  await consumer.close()
  expect(await store.consumers.get('mails')).toMatchObject({ missed: 3 })
})

test('an event that is parked while retry() counts thousands of others leaves the count right', {
  tags: 'slow',
}, async () => {
  const store = await memoryStore()
  let isDown = true
  const handle = ({ entity }: RecordedEvent): void => {
    if (isDown || entity === 'late') throw new PermanentError('bounces')
  }
  const consumer = await store.consume('mails', {}, handle, QUIET)
  // The listing has several pages, and the keys that stay in memory are on its last.
  await store.append(Array.from({ length: 2500 }, (_, nth) => booked(`booking:${1000 + nth}`)))
  await consumer.upTo()
  isDown = false

  const { state } = contextOf(store, 'test')
  const find = state.find.bind(state)
  vi.spyOn(state, 'find').mockImplementationOnce(async function* (...args) {
    yield* find(...args)
    await consumer.upTo((await store.append(booked('late'))).position)
  })
  expect(await store.consumers.retry('mails')).toBe(2500)
  await consumer.upTo()
  expect(await store.consumers.get('mails')).toMatchObject({ parked: 1, unfinished: 0 })
})

describe('a compaction that erases the error of a stopped consumer', () => {
  const MESSAGE = 'ada@example.org bounces'
  const bounce = (): void => {
    throw new PermanentError(MESSAGE)
  }

  async function storeWithDeadLetter() {
    const folder = temporaryFolder()
    const store = await openStore(folder)
    await store.append(booked('a'))
    const consumer = await store.consume('mails', { fact: 'booked' }, bounce, QUIET)
    await consumer.upTo()
    await consumer.close()
    await store.redact('a', { members: ['email'] })
    return { store, folder }
  }

  test.each(['retry', 'skip'] as const)('does not undo %s()', async (call) => {
    const { store } = await storeWithDeadLetter()
    const check = pauseNextCheck(store)
    const compacting = store.compact()
    await check.paused
    const unparking = store.consumers[call]('mails', 'a')
    // The call waits while the compaction changes the consumer. If it did not, it would end first.
    await Promise.race([unparking, sleep(200)])
    check.resume()
    await Promise.all([compacting, unparking])
    expect(await store.consumers.parked('mails').toArray()).toEqual([])
  })

  test('also erases it if the consumer is just starting', async () => {
    const { store, folder } = await storeWithDeadLetter()
    const { writer } = contextOf(store, 'test')
    const call = writer.call.bind(writer)
    const [loaded, asked] = [gate(), gate()]
    // The consumer's first save comes after it has loaded its keys, and before it runs.
    vi.spyOn(writer, 'call').mockImplementation(async (declared, ...args) => {
      if (declared === SAVE_CONSUMER) {
        loaded.resolve()
        await asked.promise
      }
      return call(declared, ...args)
    })

    const ask = consumerOwners(embeddedContextOf(store)).ask.bind(
      consumerOwners(embeddedContextOf(store)),
    )
    vi.spyOn(consumerOwners(embeddedContextOf(store)), 'ask').mockImplementation(
      (name, to, ...args) => {
        if (to === 'passDeleted') setTimeout(asked.resolve, 100)
        return ask(name, to, ...args)
      },
    )
    const starting = store.consume('mails', { fact: 'booked' }, bounce, QUIET)
    await loaded.promise
    await Promise.all([store.compact(), starting])
    expect(await store.consumers.get('mails')).toMatchObject({
      parked: 1,
      error: expect.stringContaining('was erased'),
    })
    await store.close()
    expect(filesWith(folder, MESSAGE)).toEqual([])
  })

  test('also erases it if the consumer is starting again after an outage', async () => {
    shrinkTimeouts({ ownerReply: 200 })
    const folder = temporaryFolder()
    const store = await openStore(folder)
    await store.append(booked('a'))
    const handle = ({ entity }: RecordedEvent) => (entity === 'a' ? bounce() : undefined)
    const consumer = await store.consume('mails', { fact: 'booked' }, handle, QUIET)
    await consumer.upTo()
    expect(await store.consumers.parked('mails').toArray()).toMatchObject([{ error: MESSAGE }])

    const { writer } = contextOf(store, 'test')
    const call = writer.call.bind(writer)
    const [loaded, compacted] = [gate(), gate()]
    let isBack = false
    // Saves fail until the run has ended. The next run has then loaded its keys when it first saves.
    vi.spyOn(writer, 'call').mockImplementation(async (declared, ...args) => {
      if (declared === SAVE_CONSUMER) {
        if (consumer.active && !isBack)
          throw Object.assign(new Error('The journal is down.'), { code: 'ERR_JOURNAL' })
        isBack = true
        loaded.resolve()
        await compacted.promise
      }
      return call(declared, ...args)
    })
    await store.append(booked('b'))
    await loaded.promise
    await store.redact('a', { members: ['email'] })
    await store.compact()
    compacted.resolve()

    await consumer.upTo((await store.append(booked('b'))).position)
    expect(await store.consumers.get('mails')).toMatchObject({
      parked: 1,
      error: expect.stringContaining('was erased'),
    })
    await store.close()
    expect(filesWith(folder, MESSAGE)).toEqual([])
  })
})

describe.each([
  ['after its checkpoint', false, 1],
  ['in its record', true, 1],
  ['in a page of its queue', true, 3000],
])('an interrupted save has stored a parked timer that is still %s', (_, isQueued, count) => {
  test.each(['stopped', 'running'])('skip() holds for a %s consumer', async (how) => {
    const store = await memoryStore()
    const { state } = contextOf(store, 'test')
    const handled: number[] = []
    const handle = ({ position }: RecordedEvent): void => {
      handled.push(position)
      if (position === 0) throw new PermanentError('bounces')
    }
    const start = () => store.consume('mails', {}, handle, { ...QUIET, due: { at: 'payload.at' } })
    const timer = (ms: number) => ({ ...booked('a'), payload: { at: Date.now() + ms } })
    await (await start()).close()
    const first = (await readRecord(state, 'mails')) as ConsumerRecord
    await store.append([timer(0), ...Array.from({ length: count }, () => timer(3_600_000))])
    let consumer = await start()
    await consumer.upTo()
    await consumer.close()

    const record = (await readRecord(state, 'mails')) as ConsumerRecord
    const read = (page: string) =>
      state.get('waiting', pageName('mails', page)) as Promise<Uint8Array>
    const queue = new DueQueue('timers/', read, record.timers)
    queue.push([1, 0])
    for (let nth = 1; nth < count; nth++) queue.push([Date.now() + 3_600_000, 1])
    await queue.flush()
    const before = isQueued ? { ...record, timers: queue.snapshot() } : first
    const saved = {
      pages: [...queue.unsavedPages],
      record: encodeConsumer({ ...before, waiting: undefined }),
      dependsOn: -1,
    }
    await state.commit(valuesOf('mails', saved), [])

    if (how === 'stopped') await store.consumers.skip('mails', '0')
    consumer = await start()
    if (how === 'running') await store.consumers.skip('mails', '0')
    await consumer.upTo()
    expect(handled).toEqual([0])
    expect(await store.consumers.get('mails')).toMatchObject({
      parked: 0,
      scheduled: 2 * count - 1,
    })
  })
})

test.each([
  ['closes', 2],
  ['goes on', 0],
])(
  'a consumer that %s after events of a loaded backlog have expired has missed %i',
  async (how, missed) => {
    const store = await memoryStore()
    await store.append(['a', 'a', 'a', 'a'].map(booked))
    const [retried, expired] = [gate(), gate()]
    const consumer = await store.consume(
      'mails',
      {},
      async ({ position }, { attempt }) => {
        if (position === 0 && attempt === 1) throw new Error('bounces')
        retried.resolve()
        await expired.promise
      },
      QUIET,
    )
    await retried.promise
    await forceExpiry(store, { match: {}, maxCount: 1 })
    await sleep(150)
    const ended = how === 'closes' ? consumer.close() : consumer.upTo()
    await setImmediate()
    expired.resolve()
    await ended
    await consumer.close()
    expect(await store.consumers.get('mails')).toMatchObject({ missed })
  },
)

test("an event is missed if the store's first expiry overtakes the read of its key's backlog", async () => {
  await using store = await Store.memory()
  await store.append([booked('a'), { entity: 'a', fact: 'noted' }, booked('a')])
  let isFailing = true
  const handled: number[] = []
  const handle = ({ position }: RecordedEvent): void => {
    if (isFailing) throw new PermanentError('bounces')
    handled.push(position)
  }
  const consumer = await store.consume('mails', {}, handle, QUIET)
  await consumer.upTo(2)
  isFailing = false
  await sleep(10)
  const { toArray } = LogQuery.prototype
  const spy = vi.spyOn(LogQuery.prototype, 'toArray').mockImplementation(async function (
    this: LogQuery<never>,
  ) {
    spy.mockRestore()
    await store.retention.set({
      name: 'notes',
      match: { fact: 'noted' },
      maxAgeMs: 1,
      legalDeadline: true,
    })
    return toArray.call(this)
  })
  onTestFinished(() => spy.mockRestore())
  await store.consumers.retry('mails', 'a')
  await expect.poll(() => handled).toEqual([0, 2])
  expect(await store.consumers.get('mails')).toMatchObject({ missed: 1 })
})
