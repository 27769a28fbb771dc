// One token's costly calls delay only that token: its searches, its conditions, its slow readers and the number of its calls.
// @module-tag slow
import { expect, onTestFinished, test, vi } from 'vitest'
import { Store } from '../../index.js'
import { endsOf } from '../../src/core/append/packed.js'
import { APPEND_CALL } from '../../src/core/calls/declared.js'
import { TurnBudget } from '../../src/core/loop/turn-budget.js'
import { ReadTurns } from '../../src/core/read/read-turns.js'
import { allSpec } from '../../src/core/read/spec.js'
import { MemoryBudget, Reservation } from '../../src/remote/rpc/memory-budget.js'
import { admitConditions } from '../../src/server/core/conditions.js'
import type { Limits } from '../../src/server/core/limits.js'
import { contextOf } from '../../src/store.js'
import { memoryStore } from '../helpers/stores.js'
import { bearer, eventually, FOLLOW, positionsIn, served } from './servers.js'
import { fileWith, SECRET, signed } from './signing.js'

const tokenOf = (tenant: string) =>
  signed({ jti: crypto.randomUUID(), tetralog: { right: 'append', entity: `${tenant}/*` } })
const user = (email: string | number, tenant = 'large') => ({
  entity: `${tenant}/user:${email}`,
  fact: 'registered' as const,
  payload: { email },
})

async function tenants(users: number, limits: Partial<Limits> = {}) {
  const server = await served({ jwt: { secret: fileWith(SECRET) }, limits })
  await server.store.append(Array.from({ length: users }, (_, nth) => user(nth)))
  async function connect(tenant: string): Promise<Store> {
    const client = await Store.connect(server.url, { token: tokenOf(tenant) })
    onTestFinished(() => client.close())
    return client
  }
  return { ...server, connect, as: (tenant: string) => ({ headers: bearer(tokenOf(tenant)) }) }
}

test('a short read takes its turn between the steps of searches, which end a few at a time', async () => {
  const turns = new ReadTurns(false)
  const [pool, log]: [(() => void)[], string[]] = [[], []]
  const read = (name: string, steps: number) =>
    turns
      .run(
        () => new Promise<string | false>((done) => pool.push(() => done(--steps === 0 && name))),
      )
      .then((result) => log.push(`${result} ${++ended}`))
  let [ended, most] = [0, 0]
  const runPool = async (steps: number): Promise<void> => {
    for (let left = steps; left > 0 && pool.length > 0; left--) {
      most = Math.max(most, pool.length)
      pool.shift()?.()
      await new Promise(setImmediate)
    }
  }
  for (let nth = 0; nth < 30; nth++) void read('search', 20)
  await runPool(120)
  const before = ended
  void read('short', 1)
  await runPool(1000)
  expect([before, most, ended]).toEqual([3, 3, 31])
  expect(log[3]).toBe('short 4')
})

test("a tenant's searches never take all threads, however many tokens and protocols it uses", async () => {
  const { call, as, connect, store } = await tenants(20_000)
  const { addon } = contextOf(store, 'query').session
  const read = addon.read(allSpec({}, 1))
  const prototype = Object.getPrototypeOf(read)
  read.cancel()
  const { count } = prototype
  let [running, most] = [0, 0]
  prototype.count = function (this: unknown) {
    most = Math.max(most, ++running)
    return count.call(this).finally(() => running--)
  }
  onTestFinished(() => void Object.assign(prototype, { count }))
  const clients = [await connect('large'), await connect('large')]
  const counts = await Promise.all(
    Array.from({ length: 24 }, async (_, email) =>
      email % 3 < 2
        ? clients[email % 3]?.query({ payload: { email } }).count()
        : (await call(`/events/count?payload={"email":${email}}`, as('large'))).json.count,
    ),
  )
  expect([counts, most]).toEqual([Array(24).fill(1), 3])
})

test('the writer gets a costly condition only for the events that came after its search', async () => {
  const { store, connect, call, as } = await tenants(10_000)
  const { writer, session } = contextOf(store, 'append')
  const write = writer.call.bind(writer)
  const costly: number[] = []
  vi.spyOn(writer, 'call').mockImplementation((declared, args, ...rest) => {
    if (declared === APPEND_CALL)
      costly.push(
        ...endsOf(args as Uint8Array).map(
          () => session.addon.costlyConditions(args as Uint8Array).length,
        ),
      )
    return write(declared, args, ...rest)
  })
  const unless = (...emails: (string | number)[]) => ({
    unless: emails.map((email) => ({ match: { payload: { email } } })),
  })
  const [large, small] = [await connect('large'), await connect('small')]
  const calls = await Promise.allSettled([
    large.append(user('new'), unless('new')),
    large.append(user('plain')),
    large.append(user('new'), unless('other', 'new')),
    large.append(user(9999), unless('other', 9999)),
  ])
  expect(calls).toMatchObject([
    { value: { position: 10_000 } },
    { value: { position: 10_001 } },
    { reason: { code: 'ERR_CONDITION_FAILED', position: 10_000, index: 1 } },
    { reason: { code: 'ERR_CONDITION_FAILED', position: 9999, index: 1 } },
  ])
  // Its conditions see only its own events.
  await small.append(user(5, 'small'), unless(5))
  const post = (email: string | number) =>
    call('/events', { body: { events: [user(email)], ...unless(email) }, ...as('large') })
  expect([(await post('posted')).status, (await post(9998)).json.position]).toEqual([201, 9998])
  expect(costly).toEqual(Array(7).fill(0))
})

test('conditions are searched once if no event has come meanwhile, however long that takes', async () => {
  const store = await memoryStore()
  await store.append(Array.from({ length: 5000 }, (_, nth) => user(nth)))
  const { session, queue } = contextOf(store, 'append')
  const unless = Array.from({ length: 40 }, (_, nth) => ({
    match: { payload: { email: `${nth}` } },
  }))
  const submission = Uint8Array.from(await queue.pack([], { unless }))
  const reads = vi.spyOn(session.addon, 'readNow')
  await admitConditions(session, session, submission, () => new AbortController().signal)
  expect(reads).toHaveBeenCalledTimes(unless.length)
})

test('a condition that an index decides alone goes straight to the writer', async () => {
  const store = await memoryStore()
  await store.append(Array.from({ length: 5000 }, (_, nth) => user(nth)))
  await store.indexes.create({ name: 'email', on: 'payload.email' })
  const { session, queue } = contextOf(store, 'append')
  const costly = async (payload: Record<string, string>) =>
    session.addon.costlyConditions(
      Uint8Array.from(await queue.pack([], { unless: [{ match: { payload } }] })),
    )
  expect(await costly({ email: 'ada' })).toHaveLength(0)
  expect(await costly({ email: 'ada', plan: 'free' })).toHaveLength(1)
  expect(await costly({ plan: 'free' })).toHaveLength(1)
})

test('the limit for conditions is the same over RPC, and does not count what an index answers', async () => {
  const { store, connect } = await tenants(10_000)
  const client = await connect('large')
  const unless = Array.from({ length: 600 }, (_, nth) => ({
    match: { payload: { email: -1 - nth } },
  }))
  const event = { ...user('new'), id: crypto.randomUUID() }
  const calls = [
    client.append(event, { unless }),
    client.append([], { unless }),
    client.append(user('next')),
  ]
  const refusal = {
    code: 'ERR_LIMIT_EXCEEDED',
    argument: 'unless',
    actual: 6_000_000,
    written: false,
  }
  expect(await Promise.allSettled(calls)).toMatchObject([
    { reason: refusal },
    { reason: refusal },
    { value: { position: 10_000 } },
  ])
  await store.indexes.create({ name: 'email', on: 'payload.email' })
  expect((await client.append(event, { unless })).position).toBe(10_001)
  await store.indexes.delete('email')
  expect((await client.append(event, { unless })).duplicate).toBe(true)
})

test("slow readers of large events hold no more than the budget, and delay only their token's", async () => {
  const allBodyBytes = 40 << 20
  const { store, open, call, as, metric } = await tenants(0, { allBodyBytes })
  const metadata = { correlationId: 'scan' }
  const page = (tenant: string, bytes: number) => ({
    ...user(0, tenant),
    payload: 'x'.repeat(bytes),
    metadata,
  })
  await store.append([page('large', 12 << 20), page('large', 12 << 20), page('small', 1 << 20)])
  const paths = ['/events', '/events/0', '/events/1/payload', '/events/0/lineage']
  const readers = [...paths, ...paths].map((path) => open(path, as('large')))
  await eventually(async () => expect(await metric('memory_level{level="critical"}')).toBe(1))
  expect(positionsIn((await call('/events', as('small'))).text)).toEqual([2])
  expect(await metric('reserved_memory_bytes')).toBeLessThanOrEqual(allBodyBytes)

  const lengths = readers.map(async (reader) => {
    let length = 0
    for await (const chunk of (await reader).body) length += chunk.length
    return Math.round(length / (12 << 20))
  })
  expect(await Promise.all(lengths)).toEqual([2, 1, 1, 2, 2, 1, 1, 2])
  await eventually(async () => expect(await metric('memory_level{level="normal"}')).toBe(1))
})

test('a tenant that has used up the streams has not locked the others out', async () => {
  const { open, as } = await tenants(1, { streams: 8 })
  const follow = async (tenant: string) =>
    (await open('/events', { headers: { ...as(tenant).headers, ...FOLLOW } })).status
  const statuses: number[] = []
  for (const tenant of [...Array(9).fill('large'), 'a', 'a', 'b', 'c'])
    statuses.push(await follow(tenant))
  expect(statuses).toEqual([...Array(8).fill(200), 503, 200, 503, 200, 503])
})

test('the level of the budget is reported when it changes, and does not flap at a threshold', () => {
  const levels: string[] = []
  const reservation = new Reservation(new MemoryBudget(100e6, (level) => levels.push(level)))
  for (const percent of [69, 71, 69, 71, 95, 85, 79, 61, 59]) reservation.setTo(percent * 1e6)
  expect(levels).toEqual(['elevated', 'critical', 'elevated', 'normal'])
})

test("the limit for conditions counts only a tenant's own events", async () => {
  const { connect, call, as } = await tenants(10_000)
  const unless = Array.from({ length: 600 }, (_, nth) => ({
    match: { payload: { email: -1 - nth } },
  }))
  await (await connect('small')).append(user(1, 'small'), { unless })
  const post = (tenant: string) =>
    call('/events', { body: { events: [user(2, tenant)], unless }, ...as(tenant) })
  expect((await post('small')).status).toBe(201)
  expect((await post('large')).json).toMatchObject({
    code: 'ERR_LIMIT_EXCEEDED',
    actual: 6_000_000,
  })
})

test('owners take turns on the event loop, however many callers each has', async () => {
  const budget = new TurnBudget(1)
  const [large, small, order] = [{}, {}, [] as number[]]
  budget.start()
  await Promise.all(
    [large, large, large, large, small, small].map((owner, nth) =>
      budget.nextTurn(owner).then(() => order.push(nth)),
    ),
  )
  expect(order).toEqual([0, 4, 1, 5, 2, 3])
})

test('costly subscriptions leave the shared check, search for themselves, and miss nothing', async () => {
  const store = await memoryStore()
  const { addon } = contextOf(store, 'subscribe').session
  const waits = vi.spyOn(addon, 'waitForEvents')
  const firsts = Array.from({ length: 20 }, async (_, email) => {
    for await (const event of store.subscribe({ payload: { email } })) return event.position
    return undefined
  })
  await eventually(async () => expect(waits).toHaveBeenCalledTimes(20))
  const reads = vi.spyOn(addon, 'readNow')
  const large = { ...user('none'), payload: { text: 'x'.repeat(100_000) } }
  await store.append([...Array(10).fill(large), user(0)])
  await eventually(async () => expect(reads.mock.calls.length).toBeGreaterThanOrEqual(20))
  await store.append(Array.from({ length: 19 }, (_, nth) => user(nth + 1)))
  expect(await Promise.all(firsts)).toEqual(firsts.map((_, nth) => 10 + nth))
})

test("a slow worker's events are read as it takes them, and released if it leaves", async () => {
  const { store, open, call } = await served()
  await store.append(Array(400).fill({ ...user(0), payload: 'x'.repeat(100_000) }))
  await store.consumers.create('job', {}, { from: 'start', order: 'none', leaseMs: 600_000 })
  const receive = { body: { limit: 400, waitMs: 20_000 } }
  // Wait until the consumer has read all events, so that one call leases them all.
  await eventually(async () => {
    const leases = await store.consumers.receive('job', receive.body)
    await store.consumers.settle('job', { release: leases.map(({ lease }) => lease) })
    expect(leases.length).toBe(400)
  })
  const slow = await open('/consumers/job/receive', receive)
  slow.body.destroy()
  const { json } = await call('/consumers/job/receive', receive)
  expect(json.length).toBeGreaterThan(200)
  expect(json.at(-1)).toMatchObject({ attempt: 1, event: { position: 399 } })
})

test('one event is not searched with many filters on the event loop', async () => {
  const store = await memoryStore()
  await store.append({ ...user(0), payload: { text: 'x'.repeat(20_000), email: -1 } })
  const reads = vi.spyOn(contextOf(store, 'subscribe').session.addon, 'readNow')
  const filters = Array.from({ length: 100 }, (_, email) => ({ payload: { email } }))
  for await (const events of store.subscribe(filters).batches()) if (events.length === 0) break
  expect(reads.mock.results[0]?.value).toBeLessThan(0)
})
