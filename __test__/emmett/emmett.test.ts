import {
  CommandHandler,
  type Event,
  type EventStore,
  ExpectedVersionConflictError,
  forwardToMessageBus,
  getInMemoryMessageBus,
  projector,
  type ReadEventMetadataWithGlobalPosition,
  reactor,
  STREAM_DOES_NOT_EXIST,
  STREAM_EXISTS,
} from '@event-driven-io/emmett'
import { expect, onTestFinished, test, vi } from 'vitest'
import { manualTime, type RecordedEvent, Store, uuidFrom, uuidV7 } from '../../index.js'
import { emmettStore, type ProcessOptions, type Stored } from '../../src/emmett/index.js'
import { refusedArgument, rejectedArgument } from '../helpers/refusals.js'
import { holdsOf } from '../helpers/retention.js'
import { memoryStore, openStore, temporaryFolder } from '../helpers/stores.js'
import { hasTemporal } from '../helpers/temporal.js'
import { allowWarnings } from '../helpers/warnings.js'

allowWarnings('TETRALOG_HANDLER_FAILED')

type Added = Event<'Added', { n: number }>
const added = (...numbers: number[]) => numbers.map((n): Added => ({ type: 'Added', data: { n } }))
const sum = { initialState: () => 0, evolve: (state: number, { data }: Added) => state + data.n }

test('events are stored with their coordinates, which count from 1', async () => {
  const store = await memoryStore()
  const events: EventStore<ReadEventMetadataWithGlobalPosition> = emmettStore(store)
  await events.appendToStream('other', added(1))
  const event = { type: 'Big', data: { n: 5n, at: new Date(0) }, metadata: { by: 'ada' } }
  expect(await events.appendToStream('s', [event])).toEqual({
    nextExpectedStreamVersion: 1n,
    createdNewStream: true,
    lastEventGlobalPosition: 2n,
  })
  const messageId = (await store.latest('s'))?.id
  const metadata = {
    by: 'ada',
    messageId,
    streamName: 's',
    streamPosition: 1n,
    globalPosition: 2n,
    checkpoint: 2n,
  }
  const data = { n: '5', at: '1970-01-01T00:00:00.000Z' }
  expect((await events.readStream('s')).events).toEqual([
    { kind: 'Event', type: 'Big', data, metadata },
  ])
  expect([await events.streamExists('s'), await events.streamExists('t')]).toEqual([true, false])
  expect(await events.readStream('t')).toEqual({
    currentStreamVersion: 0n,
    streamExists: false,
    events: [],
  })
})

test.each([
  [{}, 15, 4n],
  [{ from: 2n, to: 3n, expectedStreamVersion: 4n }, 6, 3n],
  [{ from: 0n, maxCount: 2n }, 3, 2n],
  [{ from: 9n }, 0, 4n],
])('a stream is aggregated with %o', async (read, state, currentStreamVersion) => {
  const events = emmettStore(await memoryStore())
  await events.appendToStream('s', added(1, 2, 4, 8))
  expect(await events.aggregateStream('s', { ...sum, read })).toEqual({
    state,
    currentStreamVersion,
    streamExists: true,
  })
})

test('a wrong version is a conflict in appends and reads', async () => {
  const events = emmettStore(await memoryStore(), { conflict: ExpectedVersionConflictError })
  await events.appendToStream('s', added(1), { expectedStreamVersion: 0n })
  for (const [stream, expectedStreamVersion] of [
    ['s', 2n],
    ['s', STREAM_DOES_NOT_EXIST],
    ['t', STREAM_EXISTS],
  ] as const) {
    const options = { expectedStreamVersion }
    await expect(events.readStream(stream, options)).rejects.toThrow(ExpectedVersionConflictError)
    for (const batch of [added(1), []])
      await expect(events.appendToStream(stream, batch, options)).rejects.toThrow(
        ExpectedVersionConflictError,
      )
  }
})

test("Emmett's command handler retries conflicts, and works after old events are deleted", async () => {
  const store = await memoryStore()
  const events = emmettStore(store)
  const handle = CommandHandler({ ...sum, retry: { onVersionConflict: true } })
  const double = () => handle(events, 's', (state) => added(state || 1))
  await Promise.all([double(), double(), double()])
  await store.delete('s', { upTo: 0 })
  expect(await double()).toMatchObject({ newState: 6, nextExpectedStreamVersion: 4n })
})

test('a stream is not aggregated without its expired events, unless they are before `from`', async () => {
  const time = manualTime()
  const store = await Store.memory({ time })
  onTestFinished(() => store.close())
  const events = emmettStore(store)
  for (const stream of ['part', 'whole', 'deleted'])
    await events.appendToStream(stream, added(1, 2, 4))
  await store.delete('deleted', { upTo: 6 })
  time.advance(120_000)
  await store.retention.set({ name: 'part', match: { entity: 'part' }, maxCount: 1 })
  await store.retention.set({ name: 'whole', match: { entity: 'whole' }, maxAgeMs: 60_000 })
  const aggregate = (stream: string, read = {}) => events.aggregateStream(stream, { ...sum, read })
  for (const read of [{}, { from: 2n }, { to: 1n }, { maxCount: 1n }]) {
    await expect(aggregate('part', read)).rejects.toMatchObject({
      code: 'ERR_HISTORY_HIDDEN',
      entity: 'part',
      version: 1,
      message: expect.stringContaining('from: 3n'),
    })
    await expect(aggregate('whole', read)).rejects.toMatchObject({ code: 'ERR_HISTORY_HIDDEN' })
  }
  expect(await aggregate('whole', { from: 4n })).toMatchObject({ state: 0 })
  for (const read of [{}, { from: 1n }])
    expect(await aggregate('deleted', read)).toMatchObject({ state: 6 })
  expect((await events.readStream('part')).events).toMatchObject(added(4))
  expect(await aggregate('part', { from: 3n })).toMatchObject({ state: 4 })
})

/** Returns a store whose stream `s` has two events that are old enough for the rule `VIEWS`, between and after others. */
async function withViews() {
  const time = manualTime()
  const store = await Store.memory({ time })
  onTestFinished(() => store.close())
  const viewed = { type: 'Viewed', data: { n: 100 } }
  await emmettStore(store).appendToStream('s', [...added(1), viewed, ...added(2, 4), viewed])
  await time.advance(120_000)
  return store
}
const VIEWS = { name: 'views', match: { fact: 'Viewed' }, maxAgeMs: 60_000 }

test.each([{ facts: ['Added'] }, { partial: true }])(
  'a stream that has lost events of one type is aggregated, and accepts commands, with %o',
  async (options) => {
    const store = await withViews()
    await store.retention.set(VIEWS)
    const events = emmettStore(store, options)
    for (const [read, state] of [
      [{}, 7],
      [{ to: 3n }, 3],
      [{ from: 3n }, 6],
    ] as const) {
      await expect(emmettStore(store).aggregateStream('s', { ...sum, read })).rejects.toThrow(
        /emmettStore\(store, \{ facts: .*emmettStore\(store, \{ partial: true \}\)/,
      )
      expect(await events.aggregateStream('s', { ...sum, read })).toMatchObject({ state })
    }
    for (const read of [{ to: 1n }, { from: 3n, to: 4n }, { from: 3n, maxCount: 2n }])
      await emmettStore(store).aggregateStream('s', { ...sum, read })
    expect(await CommandHandler(sum)(events, 's', (state) => added(state))).toMatchObject({
      newState: 14,
      nextExpectedStreamVersion: 6n,
    })
  },
)

test.each([
  [{}, {}, 207, 5],
  [{ facts: ['Added'] }, {}, 7, 3],
  [{ facts: ['Added'] }, { from: 2n }, 6, 3],
  [{ partial: true }, {}, 207, 3],
])('a state holds only the events that it needs: %o, %o', async (options, read, state, left) => {
  const store = await withViews()
  const events = emmettStore(store, options)
  expect(await events.aggregateStream('s', { ...sum, read })).toMatchObject({ state })
  await store.retention.set(VIEWS)
  expect((await events.readStream('s')).events).toHaveLength(left)
})

test('a range that meets a gap or an empty stream holds nothing', async () => {
  const store = await withViews()
  await store.delete('s', { upTo: 1 })
  for (const stream of ['s', 'none'])
    await emmettStore(store).aggregateStream(stream, { ...sum, read: { from: 2n } })
  await store.retention.set(VIEWS)
  expect([await store.stream('s').count(), await holdsOf(store)]).toEqual([2, []])
})

test('a processor gets the events of all streams, but no system events', async () => {
  const [store, seen] = [await memoryStore(), [] as string[]]
  const events = emmettStore(store)
  await store.append([
    { entity: '$consumer/other', fact: '$again' },
    { entity: '$$s', fact: '$metadata', payload: {} },
  ])
  for (const stream of ['$mine', '$$mine']) await events.appendToStream(stream, added(1))
  const eachMessage = ({ type }: Added) => void seen.push(type)
  await (
    await events.process(reactor<Added>({ processorId: 'r', eachMessage }), {
      startFrom: 'BEGINNING',
    })
  ).upTo()
  expect(seen).toEqual(['Added', 'Added'])
})

test('events are downcast and upcast, and the hook gets them as they were given', async () => {
  const [store, bus, seen] = [await memoryStore(), getInMemoryMessageBus(), [] as Added[]]
  bus.subscribe((event: Added) => {
    seen.push(event)
    throw new Error('a failing hook fails no append')
  }, 'Added')
  const events = emmettStore(store, { hooks: { onAfterCommit: forwardToMessageBus(bus) } })
  const negated = (event: Added): Added => ({ ...event, data: { n: -event.data.n } })
  const schema = { versioning: { upcast: negated, downcast: negated } }
  await events.appendToStream('s', added(1), { schema })
  expect((await store.latest('s'))?.payload).toEqual({ n: -1 })
  expect(seen).toMatchObject(added(1))
  expect((await events.readStream('s', { schema })).events).toEqual(seen)
})

test('a reactor continues at its checkpoint, and loses no event however it stops', async () => {
  const events = emmettStore(await memoryStore())
  await events.appendToStream('s', added(1, 2, 3, 4))
  const [seen, onClose] = [[] as number[], vi.fn(async () => {})]
  const run = async (resultOf: (n: number) => unknown) => {
    const eachMessage = ({ data }: Added) => (seen.push(data.n) && resultOf(data.n)) as undefined
    const processor = reactor<Added>({ processorId: 'r', eachMessage, hooks: { onClose } })
    return { processor, consumer: await events.process(processor, { startFrom: 'BEGINNING' }) }
  }
  await (await run((n) => n === 2 && { type: 'STOP' })).consumer.stopped
  await (await run(() => ({ type: 'STOP', error: new Error('broken') }))).consumer.stopped
  const { processor, consumer } = await run(() => {})
  await consumer.upTo()
  expect(onClose).toHaveBeenCalledTimes(2)
  await processor.close({})
  await events.appendToStream('s', added(5))
  await consumer.stopped
  await (await run(() => {})).consumer.upTo()
  expect(seen).toEqual([1, 2, 3, 3, 4, 5])
})

test.each([
  ['END', undefined, [3]],
  [undefined, { lastCheckpoint: 1n }, [2, 3]],
  [undefined, { lastCheckpoint: '0000000000000000002' }, [3]],
  [{ lastCheckpoint: 1n }, { lastCheckpoint: 1n }, [2, 3]],
  [{ lastCheckpoint: 0n }, 'END', [3]],
] as const)('a new reactor with %o starts from %o', async (startFrom, given, expected) => {
  const [events, seen] = [emmettStore(await memoryStore()), [] as number[]]
  await events.appendToStream('s', added(1, 2))
  const eachMessage = ({ data }: Added) => void seen.push(data.n)
  const consumer = await events.process(
    reactor<Added>({ processorId: 'r', ...(startFrom && { startFrom }), eachMessage }),
    { startFrom: given },
  )
  await events.appendToStream('s', added(3))
  await consumer.upTo()
  expect(seen).toEqual(expected)
})

test.each([
  ['BEGINNING', [1, 2, 3]],
  ['END', [2, 3]],
] as const)(
  'a new reactor is refused until process() names its start: %s',
  async (startFrom, expected) => {
    const store = await memoryStore()
    const [events, seen] = [emmettStore(store), [] as number[]]
    const eachMessage = ({ data }: Added) => void seen.push(data.n)
    const create = () => reactor<Added>({ processorId: 'r', eachMessage })
    const refused = create()
    await rejectedArgument(() => events.process(refused), 'options.startFrom')
    await rejectedArgument(
      () => events.process(refused, { startFrom: 'now' } as never),
      'options.startFrom',
    )
    expect([refused.isActive, await store.consumers.get('r')]).toEqual([false, undefined])
    await events.appendToStream('s', added(1))
    for (const [n, options] of [
      [2, { startFrom }],
      [3, {}],
    ] as const) {
      await using consumer = await events.process(create(), options)
      await events.appendToStream('s', added(n))
      await consumer.upTo()
    }
    expect(seen).toEqual(expected)
  },
)

test('inline projections and wrong arguments are refused', async () => {
  const store = await memoryStore()
  refusedArgument(() => emmettStore(store, { projections: [{}] } as never), 'options.projections')
  for (const facts of [[], 'Added', [1]])
    refusedArgument(() => emmettStore(store, { facts } as never), 'options.facts')
  refusedArgument(() => emmettStore(store, { partial: 1 } as never), 'options.partial')
  refusedArgument(() => emmettStore(Promise.resolve(store) as never), 'store')
  const events = emmettStore(store)
  await rejectedArgument(() => events.appendToStream('s', [{}] as never), 'events[0]')
  await rejectedArgument(() => events.readStream('s', { to: -1n }), 'options.to')
  await rejectedArgument(() => events.process({} as never), 'processor')
})

test('an event keeps its messageId, and lineage finds it by that', async () => {
  const [store, hooked] = [await memoryStore(), [] as string[]]
  const onAfterCommit = (stored: Stored[]) =>
    hooked.push(...stored.map(({ metadata }) => metadata.messageId))
  const events = emmettStore(store, { hooks: { onAfterCommit } })
  const uuid = uuidV7()
  const given = [uuid, uuidV7().toUpperCase(), 'order/17']
  const withMetadata = (metadata: object) => ({ type: 'Added', data: {}, metadata })
  await events.appendToStream('s', [
    ...given.map((messageId) => withMetadata({ messageId })),
    withMetadata({}),
  ])
  const read = (await events.readStream('s')).events.map(({ metadata }) => metadata.messageId)
  expect(read).toEqual([...given, (await store.latest('s'))?.id])
  expect(hooked).toEqual(read)
  const ids = (await store.all({ limit: 3 }).toArray()).map(({ id }) => id)
  expect(ids).toEqual([uuid, given[1]?.toLowerCase(), uuidFrom('order/17')])
  await events.appendToStream('t', [withMetadata({ correlationId: uuid, causationId: uuid })])
  expect((await store.lineage((await store.latest('t')) as RecordedEvent)).edges).toEqual([[0, 4]])
})

test('a repeated messageId drops no event, and skips no check of the version', async () => {
  const store = await memoryStore()
  const events = emmettStore(store)
  const batches = [['a'], ['a'], ['a', 'b', 'b'], ['b']]
  const append = (ids: string[], options = {}) =>
    events.appendToStream(
      's',
      ids.map((messageId) => ({ type: 'Added', data: {}, metadata: { messageId } })),
      options,
    )
  for (const ids of batches) await append(ids)
  await expect(append(['a'], { expectedStreamVersion: 0n })).rejects.toMatchObject({
    errorCode: 412,
  })
  // The store's own retry after a lost connection is no repetition.
  const appendOnce = store.append.bind(store)
  vi.spyOn(store, 'append').mockImplementationOnce(async (...given) => {
    await appendOnce(...given)
    return appendOnce(...given)
  })
  await append(['c'])
  const { events: read } = await events.readStream('s')
  expect(read.map(({ metadata }) => metadata.messageId)).toEqual([...batches.flat(), 'c'])
})

test('global positions are padded strings for Emmett 0.43', async () => {
  const store = await memoryStore()
  const events = emmettStore(store, { positions: 'string' })
  const position: string = (await events.appendToStream('s', added(1))).lastEventGlobalPosition
  expect(position).toBe('0000000000000000001')
  expect((await events.readStream('s')).events).toMatchObject([
    { metadata: { globalPosition: position, checkpoint: position, streamPosition: 1n } },
  ])
  refusedArgument(() => emmettStore(store, { positions: 'text' } as never), 'options.positions')
  const startFrom = { lastCheckpoint: '7:12' } as never
  const foreign = reactor({ processorId: 'r', startFrom, eachMessage() {} })
  await rejectedArgument(() => events.process(foreign), 'processor')
  expect(foreign.isActive).toBe(false)
})

test('a value that JSON would lose is refused, but not one that Emmett stores as text', async () => {
  const events = emmettStore(await memoryStore())
  const append = (value: unknown) => events.appendToStream('s', [{ type: 'Set', data: { value } }])
  for (const value of [new Map(), new Set([1]), Number.NaN, new Date(Number.NaN), new Error('x')])
    await rejectedArgument(() => append([value]), 'events[0].data.value[0]')
  await append([5n, new Date(0), Buffer.of(1)])
  const value = ['5', '1970-01-01T00:00:00.000Z', { type: 'Buffer', data: [1] }]
  expect((await events.readStream('s')).events).toMatchObject([{ data: { value } }])
})

test.runIf(hasTemporal)('a Temporal value is stored as text', async () => {
  const events = emmettStore(await memoryStore())
  await events.appendToStream('s', [
    { type: 'Set', data: { on: new Temporal.PlainDate(2030, 1, 2) } },
  ])
  expect((await events.readStream('s')).events).toMatchObject([{ data: { on: '2030-01-02' } }])
})

const summing = (seen: number[]) =>
  projector<Added>({
    processorId: 'sum',
    projection: {
      canHandle: ['Added'],
      handle: (all) => void seen.push(...all.map(({ data }) => data.n)),
    },
  })

test('a projector must say at every start whether it resumes, and otherwise gets all events again', async () => {
  const store = await memoryStore()
  const [events, seen] = [emmettStore(store), [] as number[]]
  const run = async (options: ProcessOptions) => {
    await using consumer = await events.process(summing(seen), options)
    await consumer.upTo()
  }
  const refused = summing(seen)
  const start = vi.spyOn(refused, 'start')
  for (const n of [1, 2]) {
    await events.appendToStream('s', added(n))
    await rejectedArgument(() => events.process(refused), 'options.resume')
    await run({ resume: true })
  }
  expect([seen.splice(0), start.mock.calls]).toEqual([[1, 2], []])
  await rejectedArgument(() => run({ resume: false, startFrom: 'END' }), 'options.startFrom')
  await run({ resume: false })
  await run({ resume: false })
  await run({ resume: true })
  expect(seen).toEqual([1, 2, 1, 2])
})

test.each([
  [true, [2]],
  [false, [1, 2]],
])('a standby must say so too, and takes over with resume: %s', async (resume, expected) => {
  const folder = temporaryFolder()
  const [one, other] = [
    await openStore(folder, { shared: true }),
    await openStore(folder, { shared: true }),
  ]
  const [events, seen] = [emmettStore(one), [] as number[]]
  await events.appendToStream('s', added(1))
  const first = await events.process(summing([]), { resume })
  await rejectedArgument(() => emmettStore(other).process(summing(seen)), 'options.resume')
  const standby = await emmettStore(other).process(summing(seen), { resume })
  await first.upTo()
  expect([standby.active, seen]).toEqual([false, []])
  await first.close()
  await vi.waitFor(
    () => expect([standby.active, seen]).toEqual([true, expected.slice(0, -1)]),
    20_000,
  )
  await events.appendToStream('s', added(2))
  await standby.upTo()
  expect(seen).toEqual(expected)
})

test('a projector that does not resume gets no event again when the writer changes', async () => {
  const folder = temporaryFolder()
  const writer = await openStore(folder, { shared: true })
  const [events, seen] = [emmettStore(await openStore(folder, { shared: true })), [] as number[]]
  await events.appendToStream('s', added(1))
  const consumer = await events.process(summing(seen), { resume: false })
  await consumer.upTo()
  await writer.close()
  await events.appendToStream('s', added(2))
  await consumer.upTo()
  expect(seen).toEqual([1, 2])
})
