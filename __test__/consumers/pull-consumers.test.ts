import { expect, test } from 'vitest'
import { type Lease, manualTime, type PullOptions, Store } from '../../index.js'
import { rejected, rejectedArgument } from '../helpers/refusals.js'
import { memoryStore, openStore, temporaryFolder, testOfWriter } from '../helpers/stores.js'
import { allowWarnings } from '../helpers/warnings.js'

const jobs = (entities: string) => [...entities].map((entity) => ({ entity, fact: 'job' }))
const shown = (leases: Lease[]) =>
  leases
    .map(({ event, attempt }) => `${event.position}#${attempt}`)
    .sort()
    .join(' ')

/** Appends one event for each letter, and creates the consumer `c`. */
async function pulled(entities: string, options?: PullOptions, given?: Store) {
  const store = given ?? (await memoryStore())
  const { consumers } = store
  await store.append(jobs(entities))
  await consumers.create('c', { fact: 'job' }, { from: 'start', ...options })
  const leases = new Map<number, string>()
  const receive = async (limit = 100, waitMs = 0) => {
    const received = await consumers.receive('c', { limit, waitMs })
    for (const { event, lease } of received) leases.set(event.position, lease)
    return shown(received)
  }
  /** Waits for a retry. */
  const receiveAgain = () => receive(1, 20_000)
  /** Returns the newest leases of events. */
  const of = (...positions: number[]) => positions.map((one) => leases.get(one) as string)
  return {
    store,
    consumers,
    receive,
    receiveAgain,
    of,
    settle: consumers.settle.bind(consumers, 'c'),
  }
}

test.each([
  ['entity', '0#1 1#1', '2#1'],
  ['log', '0#1', '1#1'],
  ['none', '0#1 1#1 2#1', ''],
] as const)(
  'with the order %s, an event waits only for those before it',
  async (order, first, next) => {
    const { receive, settle } = await pulled('aba', { order })
    expect([await receive(), await receive()]).toEqual([first, ''])
    expect(await settle({ done: [0] })).toEqual({ ignored: [] })
    expect(await receive()).toBe(next)
    expect(await settle({ done: [0] })).toEqual({ ignored: [0] })
  },
)

test('a receiver gets what was appended before its call, and waits for more', async () => {
  const { store, consumers, receive } = await pulled('a', { from: 'now' })
  await store.append(jobs('bc'))
  expect(await receive()).toBe('1#1 2#1')
  expect(await consumers.receive('c', { waitMs: 10 })).toEqual([])
  const waiting = consumers.receive('c', { waitMs: 60_000 })
  await store.append({ entity: 'd', fact: 'job', payload: { n: 1 } })
  expect((await waiting).map(({ event }) => event.payload)).toEqual([{ n: 1 }])
})

test.each([
  ['entity', 'a', 1],
  ['none', '0', 0],
] as const)(
  'with the order %s, a failed event is retried, and its last attempt parks it',
  async (order, key, waiting) => {
    allowWarnings('TETRALOG_HANDLER_FAILED')
    const { consumers, receive, settle, receiveAgain, of } = await pulled('aba', {
      order,
      attempts: 2,
    })
    expect(await receive(1)).toBe('0#1')
    await settle({ release: of(0) })
    expect(await receive(1)).toBe('0#1')
    expect(await receive()).toBe(order === 'none' ? '1#1 2#1' : '1#1')
    await settle({ retry: of(0), done: [1] })
    expect(await receiveAgain()).toBe('0#2')
    await settle({ retry: of(0), error: 'no mailbox' })
    expect(await consumers.parked('c').toArray()).toMatchObject([
      { key, position: 0, attempts: 2, waiting, error: 'no mailbox' },
    ])
    expect(await consumers.retry('c', key)).toBe(1)
    expect(await receive()).toBe('0#1')
    await settle({ park: of(0) })
    await consumers.skip('c', key)
    expect(await receive()).toBe(order === 'none' ? '' : '2#1')
    await settle({ done: [2] })
    expect(await consumers.get('c')).toMatchObject({
      position: 2,
      lag: 0,
      parked: 0,
      unfinished: 0,
    })
  },
)

test('a deleted event is not delivered, and a redacted one comes without its payload', async () => {
  const { store, consumers, receive, settle, of } = await pulled('ab')
  await store.append({ entity: 'c', fact: 'job', payload: 'secret' })
  expect(await receive(1)).toBe('0#1')
  await store.delete({ entity: ['a', 'b'] })
  await store.redact('c')
  await settle({ retry: of(0) })
  const leases = await consumers.receive('c')
  expect(shown(leases)).toBe('2#1')
  expect(JSON.stringify(leases)).not.toContain('secret')
})

test('an event that is deleted and then parked does not block its entity', async () => {
  const { store, consumers, receive, settle, of } = await pulled('a')
  await receive()
  await store.delete('a')
  await settle({ park: of(0) })
  expect(await consumers.parked('c').toArray()).toEqual([])
  await store.append(jobs('a'))
  expect(shown(await consumers.receive('c', { waitMs: 20_000 }))).toBe('1#1')
})

test("an event that is deleted and then parked does not block a consumer with the order 'log'", async () => {
  const { store, consumers, receive, settle, receiveAgain, of } = await pulled('a', {
    order: 'log',
  })
  await receive()
  await settle({ retry: of(0) })
  // While an event waits for its retry, the consumer pauses its reading after the next batch.
  await store.append(jobs('a'))
  expect(await receiveAgain()).toBe('0#2')
  await store.delete('a')
  await settle({ park: of(0) })
  expect(await consumers.parked('c').toArray()).toEqual([])
  const { position } = await store.append(jobs('b'))
  expect(shown(await consumers.receive('c', { waitMs: 10_000 }))).toBe(`${position}#1`)
})

test.each([
  ['is to be retried', 'retry'],
  ['is next in its backlog', 'done'],
])('a deleted event that %s is not counted after the next save', async (_, list) => {
  const { store, consumers, receive, settle, receiveAgain, of } = await pulled('aa')
  await receive()
  await settle({ retry: of(0) })
  expect(await receiveAgain()).toBe('0#2')
  await store.delete('a')
  await settle({ [list]: of(0) })
  // Listing the dead letters makes the consumer save.
  await consumers.parked('c').toArray()
  expect(await consumers.get('c')).toMatchObject({ unfinished: 0, error: undefined })
  await store.append(jobs('a'))
  expect(await receive()).toBe('2#1')
})

testOfWriter('a lease expires unless it is renewed, and a late success counts', async () => {
  allowWarnings('TETRALOG_HANDLER_FAILED')
  const time = manualTime()
  await using store = await Store.memory({ time })
  const { consumers, receive, settle, of } = await pulled('abca', { attempts: 2 }, store)
  expect(await receive()).toBe('0#1 1#1 2#1')
  await time.advance(20_000)
  await settle({ renew: of(1) })
  await time.advance(20_000)
  expect(await settle({ done: [0, 1], renew: of(2) })).toEqual({ ignored: of(2) })
  await time.advance(1000)
  expect(await receive()).toBe('2#2 3#1')
  await time.advance(31_000)
  expect(await consumers.get('c')).toMatchObject({
    parked: 1,
    error: expect.stringMatching(/expired/),
  })
  await settle({ done: [2, 3] })
  expect(await receive()).toBe('')
  expect(await consumers.get('c')).toMatchObject({ parked: 0, lag: 0 })
})

testOfWriter(
  'thousands of slow leases hold back neither the checkpoint nor later events',
  { tags: 'slow' },
  async () => {
    const time = manualTime()
    await using store = await Store.memory({ time })
    const { consumers } = await pulled('a'.repeat(10_000), { order: 'none' }, store)
    const positions = new Set()
    for (let round = 0; round < 4; round++) {
      for (const { event } of await consumers.receive('c', { limit: 4096 }))
        positions.add(event.position)
      await time.advance(1500)
    }
    expect(positions.size).toBe(10_000)
    expect(await consumers.get('c')).toMatchObject({ position: 9999, unfinished: 10_000 })
  },
)

testOfWriter('a retry waits for retryDelayMs', async () => {
  const time = manualTime()
  await using store = await Store.memory({ time })
  const { receive, settle, of } = await pulled('a', { retryDelayMs: [5000, 5000] }, store)
  await receive()
  await settle({ retry: of(0) })
  expect(await receive()).toBe('')
  await time.advance(5000)
  expect(await receive()).toBe('0#2')
})

test('after a restart, unsettled events come again, and the others do not', async () => {
  const folder = temporaryFolder()
  const { store, receive, settle, of } = await pulled(
    'abcde',
    { order: 'none' },
    await openStore(folder),
  )
  await receive(4)
  await settle({ done: [1], park: of(2) })
  await store.close()
  const { consumers } = await openStore(folder)
  await rejectedArgument(() => consumers.settle('c', { done: [4] }), 'settlement.done')
  expect(await consumers.settle('c', { done: [3] })).toEqual({ ignored: [] })
  expect(shown(await consumers.receive('c'))).toBe('0#1 4#1')
  expect(await consumers.get('c')).toMatchObject({ parked: 1 })
})

test.each(['entity', 'log', 'none'] as const)(
  'with the order %s, attempts count across restarts',
  async (order) => {
    allowWarnings('TETRALOG_HANDLER_FAILED')
    const folder = temporaryFolder()
    await (await pulled('a', { order, attempts: 3 }, await openStore(folder))).store.close()
    const seen: string[] = []
    for (let run = 0; run < 5; run++) {
      const store = await openStore(folder)
      const leases = await store.consumers.receive('c', { waitMs: run < 4 ? 20_000 : 0 })
      seen.push(shown(leases))
      const action = run === 1 ? 'release' : 'retry'
      if (leases.length > 0)
        await store.consumers.settle('c', { [action]: leases.map(({ lease }) => lease) })
      await store.close()
    }
    expect(seen).toEqual(['0#1', '0#2', '0#2', '0#3', ''])
  },
)

test('the pause before a retry outlasts a restart', async () => {
  const folder = temporaryFolder()
  const options = { retryDelayMs: [600_000, 600_000] } as const
  const { store, receive, settle, of } = await pulled('ab', options, await openStore(folder))
  await receive(1)
  await settle({ retry: of(0) })
  await store.close()
  const { consumers } = await openStore(folder)
  expect(shown(await consumers.receive('c', { waitMs: 10_000 }))).toBe('1#1')
  expect(await consumers.receive('c', { waitMs: 50 })).toEqual([])
})

test('create() and receive() follow earlier calls that nobody has awaited', async () => {
  const store = await memoryStore()
  const { consumers } = store
  const receiveAfter = async (...calls: Promise<unknown>[]) =>
    shown((await Promise.all([consumers.receive('c'), ...calls]))[0])
  const append = (entities: string) => store.append(jobs(entities))
  expect(await receiveAfter(append('a'), consumers.create('c', {}, { from: 'now' }))).toBe('')
  await Promise.all([append('b'), consumers.create('d', {}, { from: 'now' }), append('c')])
  expect(shown(await consumers.receive('d'))).toBe('2#1')
  expect(await receiveAfter(append('b'), store.delete('b'))).toBe('2#1')
  expect(await receiveAfter(consumers.reset('c', { from: 'start' }))).toBe('0#1 2#1')
})

test('close() finishes an earlier settle() and create()', async () => {
  const folder = temporaryFolder()
  const { store, consumers, receive, settle } = await pulled('aa', {}, await openStore(folder))
  await receive()
  const calls = [
    store.append(jobs('a')),
    settle({ done: [0] }),
    consumers.create('d', {}, { from: 'start' }),
  ]
  await Promise.all([store.close(), ...calls])
  const again = (await openStore(folder)).consumers
  expect([shown(await again.receive('c')), shown(await again.receive('d'))]).toEqual(['1#1', '0#1'])
})

test('create() again keeps the checkpoint; reset() and delete() work while receivers wait', async () => {
  const { consumers, receive, settle } = await pulled('a')
  await receive()
  await consumers.create('c', { fact: 'job' }, { from: 'start' })
  expect(await receive()).toBe('')
  await settle({ done: [0] })
  const waiting = consumers.receive('c', { waitMs: 60_000 })
  const pull = { order: 'none', attempts: 3, leaseMs: 90_000, metadata: { $bytes: 'ff' } } as const
  await consumers.create('c', { fact: 'job' }, { from: 'start', ...pull })
  expect(await receive()).toBe('')
  await consumers.reset('c', { from: 'start' })
  expect(shown(await waiting)).toBe('0#1')
  expect((await consumers.get('c'))?.pull).toEqual(pull)
  const refused = rejectedArgument(() => consumers.receive('c', { waitMs: 60_000 }), 'name')
  expect(await consumers.delete('c')).toBe(true)
  await refused
  expect(await consumers.get('c')).toBeUndefined()
})

test('an aborted receiver keeps no lease, and closing the store ends a wait', async () => {
  const { store, consumers } = await pulled('a')
  const controller = new AbortController()
  const aborted = consumers.receive('c', { waitMs: 60_000, signal: controller.signal })
  controller.abort(new Error('enough'))
  await expect(aborted).rejects.toThrow('enough')
  expect(shown(await consumers.receive('c', { waitMs: 10_000 }))).toBe('0#1')
  const closed = rejected(() => consumers.receive('c', { waitMs: 60_000 }), 'ERR_CLOSED')
  await store.close()
  await closed
})

test('too many waiting receivers are refused', { tags: 'slow' }, async () => {
  const { consumers } = await pulled('')
  const controller = new AbortController()
  const options = { waitMs: 60_000, signal: controller.signal }
  const calls = Array.from({ length: 1025 }, () => consumers.receive('c', options))
  await rejected(() => Promise.race(calls), 'ERR_OVERLOADED')
  controller.abort()
  await Promise.allSettled(calls)
  expect(await consumers.receive('c')).toEqual([])
})

test('a wrong settlement changes nothing', async () => {
  const { receive, settle, of } = await pulled('aab')
  expect(await receive()).toBe('0#1 2#1')
  for (const [settlement, argument] of [
    [{ done: [0, 1] }, 'settlement.done'],
    [{ done: [0], park: [2] }, 'settlement.park[0]'],
    [{ done: of(0), retry: of(0) }, 'settlement.retry'],
    [{ done: [0, '2'] }, 'settlement.done[1]'],
    [{ done: 0 }, 'settlement.done'],
    [{ ack: [0] }, 'settlement.ack'],
    [{ retry: of(0), error: 1 }, 'settlement.error'],
    [undefined, 'settlement'],
  ] as const)
    await rejectedArgument(() => settle(settlement as never), argument)
  expect(await settle({ renew: of(0, 2) })).toEqual({ ignored: [] })
})

test('wrong options and names are refused', async () => {
  const { store, consumers } = await pulled('a')
  await rejectedArgument(() => consumers.receive('c', { limit: 0 }), 'options.limit')
  await rejectedArgument(() => consumers.receive('c', { waitMs: 1e9 }), 'options.waitMs')
  await rejectedArgument(
    () => consumers.create('d', {}, { from: 'start', leaseMs: 0 }),
    'options.leaseMs',
  )
  await rejectedArgument(
    () => consumers.create('d', {}, { from: 'start', metadata: 1n }),
    'options.metadata',
  )
  await rejected(() => consumers.create('d', {}, { from: 99 }), 'ERR_POSITION_AHEAD')
  await rejectedArgument(() => consumers.settle('d', {}), 'name')
  await store.consume('handled', {}, () => {}, { from: 'start' })
  await rejectedArgument(() => consumers.receive('handled'), 'name')
  await rejected(() => consumers.create('handled', {}, { from: 'start' }), 'ERR_CONSUMER_RUNNING')
})
