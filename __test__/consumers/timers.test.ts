// Consumers with the option `due`.

import { expect, test } from 'vitest'
import type { Due } from '../../index.js'
import {
  type ConsumerOptions,
  generateKey,
  manualTime,
  type RecordedEvent,
  Store,
} from '../../index.js'
import { withFormerPaths } from '../../src/consumers/due.js'
import { rejected, rejectedArgument } from '../helpers/refusals.js'
import { memoryStore, openStore, temporaryFolder, testOfWriter } from '../helpers/stores.js'
import { allowWarnings } from '../helpers/warnings.js'
import { randomOf } from '../remote/random.mjs'
import { eventually } from '../server/servers.js'

const DAY = 86_400_000
const SET = { fact: 'set' }
const PAST = Date.now() - 86_400_000
const DUE = { due: { at: 'payload.at' } }
const timer = (entity: string, at: unknown) => ({ entity, ...SET, payload: { at } })
const atOf = ({ payload }: RecordedEvent): number => (payload as { at: number }).at
const KINDS = [
  ['a handler', {}],
  ['a worker', { distribute: true, leaseMs: 60_000 }],
] as const

async function consuming(store: Store, options: ConsumerOptions = DUE) {
  const fired: string[] = []
  const consumer = await store.consume('c', SET, ({ entity }) => void fired.push(entity), {
    from: 'start',
    ...options,
  })
  return { fired, consumer, info: () => store.consumers.get('c') }
}

test.each(KINDS)(
  '%s gets timers in the order of their due times, and none early',
  async (_, kind) => {
    const store = await memoryStore()
    const now = Date.now()
    const times = [now + DAY, now - 1000, now + 400, now - 5000, now + 200]
    await store.append(times.map((at) => timer('one entity', at)))
    const fired: number[] = []
    const handler = (event: RecordedEvent): void =>
      void fired.push(Date.now() >= atOf(event) ? event.position : -1)
    const consumer = await store.consume('c', SET, handler, { from: 'start', ...DUE, ...kind })
    await eventually(() => expect(fired).toEqual([3, 1, 4, 2]))
    await consumer.upTo()
    expect(await store.consumers.get('c')).toMatchObject({
      lag: 0,
      scheduled: 1,
      nextDueAt: new Date(now + DAY),
      due: { at: 'payload.at', afterMs: 0 },
    })
  },
)

testOfWriter.each(KINDS)('a manual time drives the timers of %s', async (_, kind) => {
  const time = manualTime()
  await using store = await Store.memory({ time })
  const { fired, consumer, info } = await consuming(store, { due: { afterMs: 400 * DAY }, ...kind })
  await store.append({ entity: 'a', ...SET })
  await time.advance(400 * DAY - 1)
  await consumer.upTo()
  expect([fired, await info()]).toMatchObject([[], { lag: 0, scheduled: 1 }])
  await time.advance(1)
  expect([fired, await info()]).toMatchObject([
    ['a'],
    { lag: 0, scheduled: 0, nextDueAt: undefined },
  ])
})

testOfWriter.each(KINDS)(
  'one long step runs each timer of %s at its time, and those that they set',
  async (_, kind) => {
    const time = manualTime(new Date(0))
    await using store = await Store.memory({ time })
    const days: number[] = []
    await store.consume(
      'c',
      SET,
      (_, { append }) => days.push(+time.now / DAY) && append({ entity: 'a', ...SET }),
      { from: 'start', due: { afterMs: DAY }, ...kind },
    )
    await store.append({ entity: 'a', ...SET })
    await time.advance(5.5 * DAY)
    expect([days, +time.now]).toEqual([[1, 2, 3, 4, 5], 5.5 * DAY])
  },
)

test('thousands of timers outlast restarts, and each is delivered once', async () => {
  const [folder, random, now] = [temporaryFolder(), randomOf(3), Date.now()]
  const fired: number[] = []
  for (let round = 1; round <= 3; round++) {
    const store = await openStore(folder)
    const times = Array.from(
      { length: 5000 },
      (_, nth) => now + (nth % 5 ? DAY + random(DAY) : -random(DAY)),
    )
    await store.append(times.map((at) => timer('a', at)))
    const consumer = await store.consume('c', SET, (event) => void fired.push(atOf(event)), {
      from: 'start',
      ...DUE,
    })
    await consumer.upTo()
    await consumer.close()
    expect(fired.splice(0)).toEqual(times.filter((at) => at <= now).sort((a, b) => a - b))
    expect(await store.consumers.get('c')).toMatchObject({ lag: 0, scheduled: 4000 * round })
    await store.close()
  }
})

test('a poll gets what became due while the store was closed, and lag counts it', {
  tags: 'slow',
}, async () => {
  const folder = temporaryFolder()
  const store = await openStore(folder)
  const soon = Date.now() + 1500
  await store.append([
    timer('late', soon + DAY),
    ...Array.from({ length: 100 }, () => timer('a', soon)),
  ])
  await store.consumers.create('c', SET, { from: 'start', ...DUE })
  const early = await store.consumers.receive('c')
  expect(early.length > 0 && Date.now() < soon).toBe(false)
  await store.close()
  await eventually(() => expect(Date.now()).toBeGreaterThan(soon))
  const { consumers } = await openStore(folder)
  expect(await consumers.get('c')).toMatchObject({
    lag: 100,
    scheduled: 101,
    nextDueAt: new Date(soon),
  })
  expect(await consumers.receive('c', { limit: 1000 })).toHaveLength(100)
  expect(await consumers.get('c')).toMatchObject({
    lag: 100,
    scheduled: 1,
    unfinished: 100,
    nextDueAt: new Date(soon + DAY),
  })
})

test('a time decades before its event is parked, unless the event is as old', async () => {
  const store = await memoryStore()
  const values = [
    Date.parse('3000-01-01') / 1000,
    Date.parse('9999-12-31') / 1000,
    0,
    -1,
    3_600_000,
    '0001-01-01',
  ]
  await store.append([
    ...values.map((at, nth) => timer(`e${nth}`, at)),
    { ...timer('old', '1980-02-01'), clock: new Date('1980-01-01') },
  ])
  const { fired, consumer } = await consuming(store, { ...DUE, onParked() {} })
  await consumer.upTo()
  expect(fired).toEqual(['old'])
  expect(await store.consumers.parked('c').toArray()).toMatchObject(
    values.map(() => ({ error: expect.stringMatching(/years before the event/) })),
  )
})

test.each([1_900_000_000, 253_402_300_799, 60_000, 0])(
  "a time of %i is parked even if the event's clock is a counter",
  async (at) => {
    const store = await memoryStore()
    await store.append({ ...timer('a', at), clock: new Uint8Array(8) })
    const { consumer, info } = await consuming(store, { ...DUE, onParked() {} })
    await consumer.upTo()
    expect(await info()).toMatchObject({ parked: 1 })
  },
)

test('an event without a valid time is parked, with a message that names the path', async () => {
  const store = await memoryStore()
  const seconds = Math.floor(Date.now() / 1000) + 60
  const values = [
    undefined,
    'soon',
    '2026-02-30',
    seconds,
    [1],
    null,
    '2020-01-01T00:00:00+02:00',
    '2020-01-01',
  ]
  await store.append([
    ...values.map((at, nth) => timer(`e${nth}`, at)),
    { entity: 'bytes', ...SET, payload: Buffer.from('x') },
  ])
  const parked: number[] = []
  const { fired, consumer } = await consuming(store, {
    ...DUE,
    onParked: ({ event }) => parked.push(event.position),
  })
  await consumer.upTo()
  expect([fired, parked]).toEqual([
    ['e6', 'e7'],
    [0, 1, 2, 3, 4, 5, 8],
  ])
  const errors = (await store.consumers.parked('c').toArray()).map(({ error }) => error)
  const reasons = [
    'missing',
    "'soon'",
    'no day 2026-02-30',
    'looks like seconds',
    '',
    'null',
    'missing',
  ]
  expect(errors).toEqual(
    reasons.map((reason) => expect.stringMatching(`payload.at is .*${reason}`)),
  )
  await store.consumers.skip('c', '0')
  await store.consumers.retry('c', '1')
  await consumer.upTo()
  expect(fired.slice(2)).toEqual(['e1'])
})

test('the due time is read as it is stored, and the handler gets the event decrypted and upcast', async () => {
  const encryption = { keys: generateKey(), vault: await Store.memory() }
  const apply = ({ payload }: RecordedEvent) => ({ ...(payload as object), plan: 'free' })
  const store = await openStore(temporaryFolder(), {
    encryption,
    upcast: { writes: ['plan'], apply },
  })
  const event = { ...timer('a', PAST), payload: { at: PAST, name: 'Ada' } }
  await store.append({ ...event, encrypt: { subject: 'ada', except: ['at'] } })
  await store.append({ ...event, encrypt: { subject: 'ada' } })
  const payloads: unknown[] = []
  const options = { ...DUE, onParked() {} }
  await (
    await store.consume('c', SET, ({ payload }) => void payloads.push(payload), {
      from: 'start',
      ...options,
    })
  ).upTo()
  expect(payloads).toEqual([{ at: PAST, name: 'Ada', plan: 'free' }])
  expect(await store.consumers.parked('c').toArray()).toMatchObject([
    { position: 1, error: expect.stringMatching(/payload\.at is missing or encrypted.*except/) },
  ])
  await encryption.vault.close()
})

testOfWriter.each(KINDS)(
  '%s gets no timer whose event is hidden, and an expired one counts as missed',
  async (_, kind) => {
    const time = manualTime()
    await using store = await Store.memory({ time })
    await store.append(
      ['kept', 'deleted', 'expired', 'expired', 'undone'].map((entity) => ({ entity, ...SET })),
    )
    const { fired, consumer, info } = await consuming(store, { due: { afterMs: DAY }, ...kind })
    await consumer.upTo()
    await store.delete('deleted')
    await store.undelete((await store.delete('undone')).id)
    await store.retention.set({
      name: 'short',
      match: { entity: 'expired' },
      maxAgeMs: 1000,
      legalDeadline: true,
    })
    await time.advance(3_600_000)
    await store.compact()
    await time.advance(DAY)
    await consumer.upTo()
    expect([fired, await info()]).toMatchObject([
      ['kept', 'undone'],
      { missed: 2, scheduled: 0, lag: 0 },
    ])
  },
)

test('a timer that fails is retried, and holds up no other', async () => {
  allowWarnings('TETRALOG_HANDLER_FAILED')
  const store = await memoryStore()
  await store.append([timer('a', PAST), timer('a', PAST + 1)])
  const calls: string[] = []
  const handler = ({ position }: RecordedEvent, { attempt }: { attempt: number }): void => {
    calls.push(`${position}#${attempt}`)
    if (position === 0) throw new Error('no')
  }
  await (
    await store.consume('c', SET, handler, { from: 'start', ...DUE, attempts: 2, onRetry() {} })
  ).upTo()
  expect(calls).toEqual(['0#1', '1#1', '0#2'])
  expect(await store.consumers.get('c')).toMatchObject({ parked: 1, lag: 0, scheduled: 0 })
})

test.each(KINDS)(
  'after another due, the pending timers of %s keep their times',
  async (_, kind) => {
    const store = await memoryStore()
    const later = Date.now() + DAY
    await store.append(timer('old', later))
    const { consumer } = await consuming(store, { ...DUE, ...kind })
    await consumer.upTo()
    await consumer.close()
    const next = await consuming(store, { due: { at: 'payload.at', afterMs: -2 * DAY }, ...kind })
    await next.consumer.upTo(await store.append(timer('new', later)))
    expect(next.fired).toEqual(['new'])
    expect(await next.info()).toMatchObject({ scheduled: 1, nextDueAt: new Date(later) })
  },
)

test('leaving out due is refused while timers are pending, and a reset schedules them again', async () => {
  const store = await memoryStore()
  await store.append(Array.from({ length: 100 }, () => timer('a', Date.now() + DAY)))
  const { consumer } = await consuming(store)
  await consumer.upTo()
  await consumer.close()
  for (const options of [{}, { order: 'none' } as const]) {
    expect(
      (await rejectedArgument(() => consuming(store, options), 'options.due')).message,
    ).toContain('with from: 0,')
    await rejectedArgument(() => store.consumers.create('c', SET, options), 'options.due')
  }
  await store.consumers.reset('c', { from: 'start' })
  const next = await consuming(store, { due: { at: 'payload.at', afterMs: -DAY } })
  await next.consumer.upTo()
  expect(next.fired).toHaveLength(100)
})

test('a wrong due is refused', async () => {
  const store = await memoryStore()
  for (const [options, argument] of [
    [{ due: 1000 }, 'options.due'],
    [{ due: { at: 'endsAt' } }, 'options.due.at'],
    [{ due: { at: new Date() } }, 'options.due.at'],
    [{ due: { at: 'payload.items[0]' } }, 'options.due.at'],
    [{ due: { afterMs: '1d' } }, 'options.due.afterMs'],
    [{ due: {}, order: 'entity' }, 'options.order'],
  ] as const) {
    await rejectedArgument(() => consuming(store, options as never), argument)
    await rejectedArgument(() => store.consumers.create('c', SET, options as never), argument)
  }
  await rejected(() => consuming(store, { due: { delay: 1 } } as never), 'ERR_INVALID_ARGUMENT', {
    suggestion: 'afterMs',
  })
  expect(await store.consumers.get('c')).toBeUndefined()
})

const RENAMED = { due: { at: 'payload.on' } }
const formerly = { set: { on: 'at' } }

test.each(KINDS)('%s keeps its timers through a rename of the field', async (_, kind) => {
  allowWarnings('TETRALOG_HANDLER_FAILED')
  const path = temporaryFolder()
  const before = await openStore(path)
  const later = Date.now() + DAY
  const renamed = (entity: string, on: number) => ({ entity, ...SET, payload: { on } })
  await before.append([timer('waits', later), renamed('parked', later), renamed('overdue', 1)])
  const old = await consuming(before, { ...DUE, ...kind, onParked() {} })
  await old.consumer.upTo()
  await old.consumer.close()
  await before.close()
  const store = await openStore(path, { formerly })
  const { fired, consumer, info } = await consuming(store, { ...RENAMED, ...kind })
  await store.append([timer('old', PAST), renamed('new', PAST + 1)])
  await eventually(() => expect(fired).toEqual(['old', 'new']))
  expect(await store.consumers.retry('c')).toBe(2)
  await consumer.upTo()
  expect(fired).toEqual(['old', 'new', 'overdue'])
  expect(await info()).toMatchObject({
    scheduled: 2,
    parked: 0,
    nextDueAt: new Date(later),
  })
})

test.each(KINDS)('%s keeps the former paths that it was stored with', async (_, kind) => {
  const store = await memoryStore()
  const due = withFormerPaths({ at: 'payload.on', formerly: 'payload.at' }) as Due
  await (await consuming(store, { due, ...kind })).consumer.close()
  const { fired, info } = await consuming(store, { ...RENAMED, ...kind })
  await store.append(timer('old', PAST))
  await eventually(() => expect(fired).toEqual(['old']))
  expect(await info()).toMatchObject({ due: { formerly: ['payload.at'] } })
})

testOfWriter('a retry fires no timer early whose field is missing', async () => {
  const time = manualTime(new Date('2026-01-01'))
  await using store = await Store.memory({ time, formerly })
  await store.append(timer('a', '2026-01-03'))
  const wrong = await consuming(store, { due: { at: 'payload.in' }, onParked() {} })
  await wrong.consumer.upTo()
  expect(await store.consumers.retry('c')).toBe(1)
  await wrong.consumer.upTo()
  expect([wrong.fired, (await wrong.info())?.parked]).toEqual([[], 1])
  await wrong.consumer.close()
  await (await consuming(store, RENAMED)).consumer.close()
  await store.consumers.retry('c')
  await rejectedArgument(
    () => consuming(store, { due: { at: 'payload.on', formerly: 'payload.at' } as Due }),
    'options.due.formerly',
  )
  const { fired } = await consuming(store, RENAMED)
  await time.advance(2 * DAY - 1)
  expect(fired).toEqual([])
  await time.advance(1)
  expect(fired).toEqual(['a'])
})
