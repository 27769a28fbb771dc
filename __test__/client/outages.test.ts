// What only the client has to cope with: broken connections, proxies, tokens, nodes, and the lack of snapshots and keys.
import { once } from 'node:events'
import { createServer, type RequestListener } from 'node:http'
import type { AddressInfo } from 'node:net'
import { setTimeout as sleep } from 'node:timers/promises'
import { expect, onTestFinished, test } from 'vitest'
import { type Fold, uuidFrom } from '../../index.js'
import { connect } from '../../src/client/index.js'
import { MemoryJournal } from '../cluster/memory-journal.js'
import { deafWay, nodeOf, problemOf } from '../cluster/nodes.js'
import { encryptingStore, secretOf } from '../helpers/encryption.js'
import { freePort } from '../helpers/journal-servers.js'
import { refused, refusedArgument, rejected } from '../helpers/refusals.js'
import { SEED } from '../helpers/seeded.js'
import { eventsOf, memoryStore, positions } from '../helpers/stores.js'
import { relayTo } from '../helpers/test-relay.js'
import { allowWarnings, OUTAGE_WARNINGS } from '../helpers/warnings.js'
import { randomOf } from '../remote/random.mjs'
import { eventually, served, TOKENS, tokensFile } from '../server/servers.js'
import { fileWith, inSeconds, SECRET, signed } from '../server/signing.js'
import { interceptFetch, loseResponse } from './fetches.js'

const count: Fold<number> = { initial: () => 0, apply: (events) => events + 1 }
const UNKNOWN: object = { written: 'unknown' }
const upTo = (length: number): number[] => Array.from({ length }, (_, nth) => nth)

/** A client whose connections all break after some bytes of answers. */
async function withCuts(mostBytes: number) {
  const { store, port } = await served()
  const random = randomOf(SEED)
  const relay = await relayTo(port, ({ left }) => {
    left.down = random(mostBytes)
  })
  return { store, relay, client: connect(relay.url) }
}

async function mock(answer: RequestListener): Promise<string> {
  const server = createServer(answer)
  await once(server.listen(0, '127.0.0.1'), 'listening')
  onTestFinished(() => server.close().closeAllConnections())
  return `http://127.0.0.1:${(server.address() as AddressInfo).port}`
}

test('appends and commands whose answers are lost are stored once', async () => {
  const { store, relay, client } = await withCuts(6000)
  for (const nth of upTo(15)) {
    expect(await client.append({ entity: 'a', fact: 'f' }, { expect: nth - 1 })).toMatchObject({
      version: nth,
      duplicate: false,
    })
    expect(await client.execute(count, 'b', () => ({ fact: 'f' }))).toMatchObject({
      state: nth + 1,
      receipt: { duplicate: false },
    })
  }
  expect(await store.head()).toBe(29)
  expect(relay.cuts.down).toBeGreaterThan(10)
})

test('reads and folds resume where they were cut, and end at the head that they began with', {
  tags: 'slow',
}, async () => {
  const { store, relay, client } = await withCuts(40_000)
  await store.append(eventsOf('a', 300))
  const seen: number[] = []
  for await (const { position } of client.query())
    if (seen.push(position) === 1) await store.append(eventsOf('b', 1))
  expect(seen).toEqual(upTo(300))
  expect(
    positions(await client.stream('a', { from: 250, backwards: true, limit: 200 }).toArray()),
  ).toEqual(upTo(251).reverse().slice(0, 200))
  const facts = eventsOf('a', 200).map(({ fact }) => fact)
  expect(await client.load(count, 'a')).toEqual({ state: 300, version: 299 })
  expect(await client.load({ ...count, facts }, 'a')).toEqual({ state: 200, version: 299 })
  expect(await client.load(count, [{ entity: 'a' }])).toMatchObject({ state: 300, head: 300 })
  expect(relay.cuts.down).toBeGreaterThan(10)
})

test('a subscription resumes without a gap or a duplicate, and splits no append', {
  tags: 'slow',
}, async () => {
  const { store, relay, client } = await withCuts(60_000)
  for (const _ of upTo(100)) await store.append(eventsOf('a', 7))
  const seen: number[] = []
  for await (const events of client.subscribe().batches()) {
    expect(events.length % 7).toBe(0)
    if (seen.push(...positions(events)) === 840) break
    if (seen.length >= 700 && events.length > 0) await store.append(eventsOf('a', 7))
  }
  expect(seen).toEqual(upTo(840))
  expect(relay.cuts.down).toBeGreaterThan(3)
})

test('a subscription outlasts an outage that is longer than the timeout, and stops at another log', {
  tags: 'slow',
}, async () => {
  const { store, port } = await served()
  const relay = await relayTo(port)
  const subscription = connect(relay.url, { timeoutMs: 1000 }).subscribe()
  const seen: number[] = []
  const loop = (async () => {
    for await (const { position } of subscription) seen.push(position)
  })()
  await subscription.caughtUp
  relay.target = undefined
  relay.reset()
  await store.append(eventsOf('a', 1))
  await sleep(1200)
  expect(subscription.live).toBe(false)
  relay.target = port
  await eventually(() => expect([seen, subscription.live]).toEqual([[0], true]))

  const other = await served()
  await other.store.append(eventsOf('b', 3))
  relay.target = other.port
  relay.reset()
  await rejected(() => loop, 'ERR_CHECKPOINT_DIVERGED')
})

test('a server that does not answer is reported after the timeout, with what is known of the append', async () => {
  const event = { entity: 'a', fact: 'f' }
  const url = `http://127.0.0.1:${await freePort()}`
  await rejected(() => connect(url, { timeoutMs: 100 }).append(event), 'ERR_UNREACHABLE', { url })
  await rejected(
    () => connect(url, { timeoutMs: 100 }).subscribe()[Symbol.asyncIterator]().next(),
    'ERR_UNREACHABLE',
  )
  const silent = await mock(() => {})
  const unknown = { written: 'unknown', retryable: true }
  await expect(connect(silent, { timeoutMs: 100 }).append(event)).rejects.toMatchObject({
    code: 'ERR_UNREACHABLE',
    ...unknown,
  })
  await expect(
    connect(silent).append(event, { signal: AbortSignal.timeout(100) }),
  ).rejects.toMatchObject({ code: 'ERR_ABORTED', ...unknown })
})

test("a proxy's errors are retried, and an answer that it has shortened is not taken for the whole", async () => {
  const { store, url } = await served()
  await store.append(eventsOf('a', 5))
  let requests = 0
  const proxy = await mock(async (request, response) => {
    if (requests++ === 0) return void response.writeHead(502).end('<h1>Bad Gateway</h1>')
    const answer = await fetch(url + request.url?.replace('/below', ''), {
      method: 'POST',
      body: request,
      duplex: 'half',
    } as never)
    const firstLines = (await answer.text()).split(/(?<=\n)/).slice(0, 2)
    response.setHeader('content-type', 'application/x-ndjson').end(firstLines.join(''))
  })
  expect(await connect(`${proxy}/below/`).load(count, 'a')).toEqual({ state: 5, version: 4 })
  expect(requests).toBe(4)
})

test.each([
  [409, 'ERR_READ_ONLY', false, 'unknown'],
  [409, 'ERR_WRONG_EXPECTED_VERSION', false, false],
  [500, 'ERR_IO', true, true],
])(
  'after a lost answer, %i %s with written: %s reports %s',
  async (status, code, told, written) => {
    let requests = 0
    const url = await mock((request, response) => {
      if (requests++ === 0) return void request.socket.destroy()
      response.writeHead(status, { 'content-type': 'application/problem+json' })
      response.end(JSON.stringify({ status, code, detail: 'Refused.', written: told }))
    })
    await expect(connect(url).append({ entity: 'a', fact: 'f' })).rejects.toMatchObject({
      code,
      written,
    })
  },
)

test('after a lost answer, an error of the token function still says that the append may be stored', async () => {
  let requests = 0
  const url = await mock((request, response) => {
    if (requests++ === 0) return void request.socket.destroy()
    response.writeHead(401, { 'content-type': 'application/problem+json' })
    response.end(JSON.stringify({ status: 401, code: 'ERR_FORBIDDEN', detail: 'It has expired.' }))
  })
  const client = connect(url, { token: () => (requests === 0 ? 'first' : '') })
  await expect(client.append({ entity: 'a', fact: 'f' })).rejects.toMatchObject({
    code: 'ERR_INVALID_ARGUMENT',
    argument: 'options.token',
    written: 'unknown',
  })
})

test("a gateway's problem details are not taken for the server's", async () => {
  const statuses = [502, 429, 401, 403]
  const tokens: unknown[] = []
  const gateway = await mock((request, response) => {
    const status = statuses[tokens.push(request.headers.authorization) - 1] as number
    response.writeHead(status, { 'content-type': 'application/problem+json' })
    response.end(JSON.stringify({ status, title: 'The gateway has refused.' }))
  })
  let asked = 0
  const client = connect(gateway, { token: () => String(asked++) })
  const error = await rejected(() => client.latest('a'), 'ERR_FORMAT')
  expect(error.message).toContain('status 403')
  expect(tokens).toEqual(['Bearer 0', 'Bearer 0', 'Bearer 0', 'Bearer 1'])
})

test("an append waits for a subscription from 'now', even if another one was just closed", async () => {
  const steps: string[] = []
  const url = await mock(async (request, response) => {
    const isHead = request.url === '/queries'
    if (isHead) await sleep(200)
    steps.push(isHead ? 'head' : 'append')
    response.writeHead(404).end()
  })
  const client = connect(url)
  client.subscribe({}, { from: 'now' }).close()
  client.subscribe({}, { from: 'now' })
  await rejected(() => client.append({ entity: 'a', fact: 'f' }), 'ERR_FORMAT', UNKNOWN)
  expect([steps[0], steps.at(-1)]).toEqual(['head', 'append'])
})

test('an older server, and something that is no server, get ERR_FORMAT', async () => {
  const page = await mock((_, response) =>
    response.setHeader('content-type', 'text/html').end('<p>\n'),
  )
  await rejected(() => connect(page).latest('a'), 'ERR_FORMAT')
  const moved = await mock((_, response) => response.writeHead(301, { location: page }).end())
  await rejected(() => connect(moved).append({ entity: 'a', fact: 'f' }), 'ERR_FORMAT', UNKNOWN)
  const { message } = await rejected(
    async () => connect(`${(await served()).url}/older`).latest('a'),
    'ERR_FORMAT',
  )
  expect(message).toContain('upgrade it')
  for (const url of ['localhost:2113', 'http://user:secret@localhost', '/relative', undefined])
    expect(refusedArgument(() => connect(url as string), 'url').message).not.toContain('secret')
})

test('a token function is asked again when its token expires, also by a subscription', {
  tags: 'slow',
}, async () => {
  const { store, url } = await served({ jwt: { secret: fileWith(SECRET) } })
  const lifetimes = [-60, -60, 2]
  let asked = 0
  const token = async () =>
    signed({
      exp: Math.ceil(inSeconds(lifetimes[asked++] ?? 3600)),
      tetralog: { right: 'append', entity: 'acme/*' },
    })
  const client = connect(url, { token })
  await store.append([...eventsOf('other', 1), ...eventsOf('acme/1', 1)])
  const events = client.subscribe()[Symbol.asyncIterator]()
  expect((await events.next()).value?.position).toBe(1)
  const next = events.next()
  await eventually(() => expect(asked).toBeGreaterThan(3))
  await client.execute(count, 'acme/1', () => ({ fact: 'f' }))
  expect([(await next).value?.position, asked]).toEqual([2, 5])
  await events.return?.()
})

test('a limited token sees its own events and commands', async () => {
  const { store, url } = await served({ jwt: { secret: fileWith(SECRET) } })
  const clientOf = (entity: string) =>
    connect(url, { token: signed({ tetralog: { right: 'append', entity } }) })
  const [acme, other, id] = [clientOf('acme/*'), clientOf('other/*'), uuidFrom('command')]
  await acme.execute(count, [{}], () => ({ entity: 'acme/1', fact: 'f' }), { id })
  const result = await other.execute(count, [{}], () => ({ entity: 'other/1', fact: 'f' }), { id })
  expect(result).toMatchObject({ state: 1, receipt: { position: 1, duplicate: false } })
  expect([
    await other.latest('acme/1'),
    await other.query().count(),
    await other.load(count, 'acme/1'),
  ]).toEqual([undefined, 1, { state: 0, version: -1 }])
  await rejected(() => other.execute(count, 'acme/1', () => ({ fact: 'f' })), 'ERR_FORBIDDEN')
  await rejected(() => other.query().explain(), 'ERR_FORBIDDEN')
  expect(await store.head()).toBe(1)
})

test('a wrong token is refused at once, and appears in no error', async () => {
  const { url } = await served({ tokens: tokensFile() })
  await rejected(
    () => connect(url, { token: () => 'unknown-0123456789abcdef' }).latest('a'),
    'ERR_FORBIDDEN',
  )
  await rejected(
    () => connect(url, { token: TOKENS.read }).append(eventsOf('a', 1)),
    'ERR_FORBIDDEN',
    { needed: 'append' },
  )
  await rejected(
    () => connect(url, { token: TOKENS.read }).execute(count, 'a', () => expect.unreachable()),
    'ERR_FORBIDDEN',
    { needed: 'append' },
  )
  const error = await rejected(
    () => connect(url, { token: 'top\nsecret' }).latest('a'),
    'ERR_INVALID_ARGUMENT',
  )
  expect(error.stack).not.toContain('secret')
  const failing = connect(url, {
    token: () => Promise.reject(new Error('signed out')),
    timeoutMs: 100,
  })
  expect((await rejected(() => failing.latest('a'), 'ERR_FORBIDDEN')).cause).toEqual(
    new Error('signed out'),
  )
})

test('commands of several clients on one entity all succeed', async () => {
  const { store, url } = await served()
  await Promise.all(
    upTo(8).map(() =>
      connect(url).execute(count, 'a', (events) => ({ fact: 'f', payload: events })),
    ),
  )
  expect((await store.all().toArray()).map(({ payload }) => payload)).toEqual(upTo(8))
})

test('a fold never decides on what only a snapshot has, or on envelopes', async () => {
  const { store } = await encryptingStore()
  const client = connect((await served({ store })).url)
  const named = { ...count, name: 'count', snapshotEvery: 1 }
  await store.append(eventsOf('a', 3))
  await store.snapshots.save('a', { name: 'count', version: 2, state: 3 })
  await store.retention.set({
    name: 'old',
    match: { entity: 'a' },
    behindSnapshot: 'count',
    maxCount: 1,
  })
  expect((await store.load(named, 'a')).state).toBe(3)
  await rejected(
    () => client.execute(named, 'a', () => expect.unreachable()),
    'ERR_HISTORY_HIDDEN',
    { entity: 'a' },
  )
  await rejected(
    () => client.execute(count, [{ entity: 'a' }], () => expect.unreachable()),
    'ERR_HISTORY_HIDDEN',
  )
  expect((await client.load(count, [{ entity: 'a' }], { partial: true })).state).toBe(1)

  await store.append(secretOf('ada'))
  await rejected(() => client.execute(count, 'e', () => expect.unreachable()), 'ERR_KEY', {
    reason: 'missing',
    subject: 'ada',
  })
  const event = await client.latest('e')
  expect(event).toMatchObject({ subject: 'ada', erased: false })
  refused(() => event?.payload, 'ERR_KEY', { subject: 'ada' })
})

test('with several nodes it reads its own writes, fails over, and decides nothing on a stale copy', {
  tags: 'slow',
}, async () => {
  allowWarnings(...OUTAGE_WARNINGS)
  const journal = new MemoryJournal()
  const [a, b] = [
    await nodeOf(journal),
    await nodeOf(journal, { way: deafWay(journal), journalTimeoutMs: 1000, reads: 'local' }),
  ]
  const [first, second] = [await served({ store: a.store }), await served({ store: b.store })]
  const client = connect([first.url, second.url])
  const id = uuidFrom('command')
  await client.execute(count, 'a', () => ({ fact: 'f' }), { id })
  await first.close()
  expect(await client.execute(count, 'a', () => expect.unreachable(), { id })).toMatchObject({
    state: 1,
    receipt: { duplicate: true },
  })

  b.way.isCut = true
  await b.store.sync().catch(() => {})
  await eventually(async () => expect(await problemOf(b.store)).toBeDefined())
  const cutOff = connect(second.url, { timeoutMs: 1000 })
  expect((await cutOff.load(count, 'a')).state).toBe(1)
  await rejected(() => cutOff.execute(count, 'a', () => expect.unreachable()), 'ERR_JOURNAL')
})

test('a reader that stalls gets every event once', { tags: 'slow' }, async () => {
  const store = await memoryStore()
  const relay = await relayTo((await served({ store })).port)
  const client = connect(relay.url)
  // After 50 ms the server ends its read, and later begins another.
  const stalls = setInterval(
    () => relay.set({ isPartitioned: !relay.conditions.down.isPartitioned }, 'down'),
    100,
  )
  onTestFinished(() => clearInterval(stalls))
  await store.append(eventsOf('a', 300).map((event) => ({ ...event, payload: 'x'.repeat(50_000) })))
  const names = upTo(300).map((nth) => `e${nth}`)
  await store.append(names.map((entity) => ({ entity, fact: 'f', payload: 'x'.repeat(50_000) })))
  expect(await client.load(count, 'a')).toEqual({ state: 300, version: 299 })
  expect(await client.load(count, [{ entity: 'a' }])).toMatchObject({ state: 300, head: 599 })
  for (const events of [client.stream('a', { limit: 290 }), client.subscribe({ entity: 'a' })]) {
    const seen: number[] = []
    for await (const { position } of events) {
      if (seen.push(position) === 290) break
    }
    expect(seen).toEqual(upTo(290))
  }
  expect((await client.latest(names)).map((event) => event?.entity)).toEqual(names)
})

test.each([
  [200, 'text/html'],
  [200, 'application/json'],
  [403, 'text/html'],
])('a write whose response is replaced by %i %s may be stored', async (status, type) => {
  const client = connect((await served()).url)
  interceptFetch(async (send, path) => {
    const response = await send()
    return path === '/folds'
      ? response
      : new Response('{}\n', { status, headers: { 'content-type': type } })
  })
  await rejected(() => client.append(eventsOf('a', 1)), 'ERR_FORMAT', UNKNOWN)
  await rejected(() => client.execute(count, 'a', () => ({ fact: 'f' })), 'ERR_FORMAT', UNKNOWN)
  await rejected(
    () => client.consumers.create('jobs', {}, { from: 'start' }),
    'ERR_FORMAT',
    UNKNOWN,
  )
  await rejected(() => client.consumers.settle('jobs', { done: [0] }), 'ERR_FORMAT', UNKNOWN)
})

test('a decision with ids is stored once if its response is lost', async () => {
  const { store, url } = await served()
  loseResponse('/events')
  const events = upTo(2).map((nth) => ({ fact: 'f', id: uuidFrom(`${nth}`) }))
  const { state } = await connect(url).execute(count, 'a', () => events)
  expect([state, await store.head()]).toEqual([2, 1])
})

test('appends to one entity keep their order, also if one is repeated, aborted or refused', async () => {
  const { store, url } = await served()
  let requests = 0
  interceptFetch((send) =>
    requests++ === 0 ? Promise.reject(new TypeError('fetch failed')) : send(),
  )
  const client = connect(url)
  const options = [{}, { signal: AbortSignal.abort() }, {}, { expect: 99 }, {}]
  await Promise.allSettled(
    options.map((one, payload) => client.append({ entity: 'a', fact: 'f', payload }, one)),
  )
  expect((await store.all().toArray()).map(({ payload }) => payload)).toEqual([0, 2, 4])
})

test('appends that wait for one which gives up are not sent, but a later one is', async () => {
  const client = connect(await mock(() => {}), { timeoutMs: 100 })
  const append = () =>
    client.append(eventsOf('a', 1)).catch(({ code, written }) => `${code} ${written}`)
  expect(await Promise.all([append(), append()])).toEqual([
    'ERR_UNREACHABLE unknown',
    'ERR_UNREACHABLE false',
  ])
  expect(await append()).toBe('ERR_UNREACHABLE unknown')
})

test.each([
  ['rejects', () => Promise.reject(new Error('signed out'))],
  ['hangs', () => new Promise<string>(() => {})],
])('waiting appends share the timeout of one whose token function %s', async (_, token) => {
  const client = connect(await mock(() => {}), { token, timeoutMs: 100 })
  const errors = await Promise.all(
    upTo(3).map(() => client.append(eventsOf('a', 1)).catch((error) => error)),
  )
  expect([...new Set(errors)]).toMatchObject([{ code: 'ERR_FORBIDDEN', written: false }])
})

test('latest() is one consistent read, even if it is interrupted', async () => {
  const { store, url } = await served()
  const appendTo = (...entities: string[]) =>
    store.append(entities.map((entity) => ({ entity, fact: 'f' })))
  await appendTo('a', 'b')
  let requests = 0
  interceptFetch(async (send) => {
    const response = await send()
    if (requests++ > 0) return response
    const [first] = (await response.text()).split('\n')
    await appendTo('a', 'b', 'c')
    return new Response(`${first}\n`, response)
  })
  expect((await connect(url).latest(['a', 'b', 'c'])).map((event) => event?.position)).toEqual([
    0,
    1,
    undefined,
  ])
})

test("a lost response to settle() never ends another worker's lease", async () => {
  const { store, url } = await served()
  const { consumers } = connect(url)
  await store.append(eventsOf('a', 1))
  await consumers.create('jobs', {}, { from: 'start' })
  const release = (await consumers.receive('jobs', { waitMs: 20_000 })).map(({ lease }) => lease)
  let renew: string[] = []
  loseResponse('/settle', async () => {
    renew = (await store.consumers.receive('jobs', { waitMs: 20_000 })).map(({ lease }) => lease)
  })
  expect(await consumers.settle('jobs', { release })).toEqual({ ignored: release })
  expect([renew.length, await store.consumers.settle('jobs', { renew })]).toEqual([
    1,
    { ignored: [] },
  ])
})

test.each([undefined, 5, '', '.', '..'])('the consumer name %j is refused', async (name) => {
  const { consumers } = connect((await served()).url)
  for (const call of [consumers.create, consumers.get, consumers.receive] as ((
    name: never,
  ) => Promise<unknown>)[])
    await rejected(() => call(name as never), 'ERR_INVALID_ARGUMENT', { argument: 'name' })
})

test.each([
  [true, 4],
  [undefined, 2],
])('with isTokenExpired %s, a token function is asked %i times', async (isTokenExpired, times) => {
  let requests = 0
  const url = await mock((_, response) => {
    const problem = { status: 401, code: 'ERR_FORBIDDEN', detail: 'It has expired.' }
    response.writeHead(401, { 'content-type': 'application/problem+json' })
    response.end(JSON.stringify({ ...problem, ...(++requests < 4 && { isTokenExpired }) }))
  })
  const client = connect(url, { token: () => `token-${requests}` })
  await expect(client.append({ entity: 'a', fact: 'f' })).rejects.toMatchObject({
    code: 'ERR_FORBIDDEN',
  })
  expect(requests).toBe(times)
})
