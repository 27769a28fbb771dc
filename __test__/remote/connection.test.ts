// The connection of Store.connect() on bad networks: liveness, timeouts, its state, tokens, and proxies that answer themselves.

import { randomBytes, X509Certificate } from 'node:crypto'
import { once } from 'node:events'
import { readFileSync } from 'node:fs'
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import { setTimeout as sleep } from 'node:timers/promises'
import { describe, expect, onTestFinished, test, vi } from 'vitest'
import { type Connection, type ConnectOptions, Store } from '../../index.js'
import { failureOf } from '../cluster/nodes.js'
import { run } from '../helpers/child.js'
import { hasOpenssl } from '../helpers/openssl.js'
import { rejected, rejectedArgument } from '../helpers/refusals.js'
import type { Passage } from '../helpers/relay.js'
import { memoryStore, openStore, temporaryFolder } from '../helpers/stores.js'
import { relayTo } from '../helpers/test-relay.js'
import { allowWarnings, OUTAGE_WARNINGS, warningsOf } from '../helpers/warnings.js'
import {
  certificate,
  eventually,
  PLACED,
  replaceFile,
  served,
  TOKENS,
  tokensFile,
} from '../server/servers.js'
import { connected } from './processes.js'

allowWarnings(...OUTAGE_WARNINGS)

vi.setConfig({ testTimeout: 90_000 })

const count = { initial: () => 0, apply: (n: number) => n + 1 }

async function relayed(options?: ConnectOptions, setup?: Parameters<typeof served>[0]) {
  const server = await served(setup)
  const relay = await relayTo(server.port)
  const client = await connected(relay.url, options)
  return { server, relay, client, passage: relay.passages[0] as Passage }
}

describe('a transfer that takes longer than the timeout finishes over its first connection', () => {
  const large = () => ({ ...PLACED, payload: randomBytes(400_000) })
  const options = { timeoutMs: 3000 }

  test('an append, of which the network takes all bytes at once', async () => {
    const { relay, client } = await relayed(options)
    relay.set({ bytesPerSecond: 100_000 })
    expect(await client.append(large())).toMatchObject({ position: 0 })
    expect(relay.passages).toHaveLength(1)
  })

  test('a read of one event', { tags: 'slow' }, async () => {
    const { server, relay, client } = await relayed(options)
    await server.store.append(large())
    relay.set({ bytesPerSecond: 100_000 })
    expect((await client.latest(PLACED.entity))?.payload).toHaveLength(400_000)
    expect(relay.passages).toHaveLength(1)
  })
})

test.each([
  ['both directions', (passage: Passage) => passage.silence()],
  ['the way up', (passage: Passage) => passage.hold('up')],
  ['the way down', (passage: Passage) => passage.hold('down')],
])(
  'a connection that is silent in %s is replaced before its calls time out',
  { tags: 'slow' },
  async (_, fail) => {
    const { server, client, passage } = await relayed({ timeoutMs: 4000 })
    fail(passage)
    await Promise.all([client.append(PLACED), client.meta.set('a', 1)])
    expect([await server.store.head(), await server.store.meta.get('a')]).toEqual([0, 1])
  },
)

test('calls time out as the option says, and say whether they were sent', async () => {
  const { relay, client } = await relayed({ timeoutMs: 500, connectTimeoutMs: 20_000 })
  relay.partition()
  const calls = [client.meta.set('a', 1), client.delete('a'), client.append(PLACED), client.head()]
  const failures = await Promise.all(calls.map(failureOf))
  expect(failures.map(({ code }) => code)).toEqual(calls.map(() => 'ERR_UNREACHABLE'))
  expect(failures.map(({ written }) => written)).toEqual(['unknown', false, false, false])
  await rejected(() => connected(relay.url, { connectTimeoutMs: 100 }), 'ERR_UNREACHABLE')
  for (const wrong of [0, 1.5, '1']) {
    await rejectedArgument(
      () => connected(relay.url, { timeoutMs: wrong as never }),
      'options.timeoutMs',
    )
  }
})

test.each([
  ['an append', 0],
  ['a value', 1],
])(
  'calls of both kinds that wait behind %s time out with it',
  { tags: 'slow' },
  async (_, first) => {
    const { server, relay, client } = await relayed({ timeoutMs: 1000, connectTimeoutMs: 20_000 })
    relay.partition()
    const large = Array.from({ length: 20_000 }, () => PLACED)
    const calls = Array.from({ length: 200 }, (_, n) =>
      failureOf(
        (n + first) % 2 === 0 ? client.append(n > 197 ? large : PLACED) : client.meta.set('a', n),
      ),
    )
    expect(await calls[0]).toMatchObject({ code: 'ERR_UNREACHABLE', written: 'unknown' })
    // A call with a timeout of its own would succeed now.
    relay.heal()
    for (const failure of await Promise.all(calls.slice(1)))
      expect(failure).toMatchObject({ code: 'ERR_UNREACHABLE', written: false })
    await vi.waitFor(() => expect(client.connection?.state).toBe('connected'), 30_000)
    const { position } = await client.append(PLACED)
    await client.meta.set('a', 'last')
    expect(position).toBeLessThanOrEqual(1 - first)
    expect(await server.store.meta.get('a')).toBe('last')
  },
)

test.each(['goes silent', 'is cut'])(
  'a call times out if every connection %s in the middle of it',
  { tags: 'slow' },
  async (how) => {
    const { relay, client, passage } = await relayed({ timeoutMs: 600, connectTimeoutMs: 20_000 })
    relay.onPassage = (one) => {
      one.onBytes = (_, { length }) =>
        length > 10_000 && (how === 'is cut' ? one.cut() : one.silence())
    }
    relay.onPassage(passage)
    const failure = await failureOf(client.append({ ...PLACED, payload: randomBytes(100_000) }))
    expect(failure).toMatchObject({ code: 'ERR_UNREACHABLE', written: 'unknown' })
  },
)

test('an aborted deletion whose answer is lost says that it may have taken effect', async () => {
  const { server, client, passage } = await relayed(
    { token: TOKENS.admin },
    { tokens: tokensFile() },
  )
  await client.append(PLACED)
  passage.onBytes = (_, bytes) => bytes.includes('"delete"') && void passage.hold('down')
  const stop = new AbortController()
  const failure = failureOf(client.delete(PLACED.entity, { signal: stop.signal }))
  await eventually(async () => expect(await server.store.exists(PLACED.entity)).toBe(false))
  stop.abort()
  passage.cut()
  expect(await failure).toMatchObject({ code: 'ERR_UNREACHABLE', written: 'unknown' })
})

test('an aborted append says whether it was sent, and one that was not is never stored', async () => {
  const { server, relay, client, passage } = await relayed()
  const [first, second] = [new AbortController(), new AbortController()]
  const held = passage.hold('down')
  const sent = failureOf(client.append({ ...PLACED, fact: 'sent' }, { signal: first.signal }))
  await eventually(() => expect(held).not.toEqual([]))
  first.abort()
  expect(await sent).toMatchObject({ code: 'ERR_ABORTED', written: 'unknown' })

  relay.target = undefined
  passage.cut()
  await eventually(() => expect(client.connection?.state).toBe('reconnecting'))
  const unsent = failureOf(client.append({ ...PLACED, fact: 'unsent' }, { signal: second.signal }))
  const last = client.append({ ...PLACED, fact: 'last' })
  await new Promise(setImmediate)
  second.abort()
  expect(await unsent).toMatchObject({ code: 'ERR_ABORTED', written: false })
  relay.target = server.port
  await last
  expect((await client.all().toArray()).map(({ fact }) => fact)).toEqual(['sent', 'last'])
})

test.each(['was sent', 'was not'])(
  'the calls behind an aborted append that %s go on',
  async (how) => {
    const { client, passage } = await relayed()
    const held = passage.hold('down')
    const stop = new AbortController()
    const aborted = failureOf(client.append(PLACED, { signal: stop.signal }))
    const later = [client.meta.set('a', 1), client.append({ ...PLACED, fact: 'later' })]
    if (how === 'was sent') await eventually(() => expect(held).not.toEqual([]))
    stop.abort()
    expect(await aborted).toMatchObject({ code: 'ERR_ABORTED' })
    passage.release('down')
    await Promise.all(later)
    expect((await client.latest(PLACED.entity))?.fact).toBe('later')
  },
)

describe('the state of the connection', () => {
  test('can be read and observed, also while nothing waits', async () => {
    const changes: Connection[] = []
    const { server, relay, client } = await relayed({
      onConnectionChange: (one) => changes.push(one),
    })
    const url = `${relay.url}/`
    expect(client.connection).toEqual({ state: 'connected', url, problem: undefined })
    relay.target = undefined
    relay.reset()
    await eventually(() => expect(client.connection?.problem).toMatch(/cannot be reached/))
    relay.target = server.port
    await eventually(() => expect(client.connection?.state).toBe('connected'))
    await client.close()
    expect(changes.map(({ state }) => state)).toEqual(['reconnecting', 'connected', 'closed'])
    expect(server.store.connection).toBeUndefined()
  })

  test('shows in `live`, and a long outage is one warning', { tags: 'slow' }, async () => {
    const { server, relay, client } = await relayed({ timeoutMs: 1000, connectTimeoutMs: 10_000 })
    const subscription = client.subscribe()
    const next = subscription[Symbol.asyncIterator]().next()
    const all = [
      subscription,
      client.project(count),
      await client.consume('work', {}, () => {}, { from: 'start' }),
    ]
    const expectLive = (live: boolean) =>
      eventually(() => expect(all.map((one) => one.live)).toEqual([live, live, live]))
    await expectLive(true)
    const warnings = await warningsOf('WRITER_UNREACHABLE', async () => {
      relay.partition()
      await once(process, 'warning')
      await expectLive(false)
    })
    expect(warnings).toEqual([expect.stringContaining(relay.url)])
    relay.heal()
    await expectLive(true)
    await server.store.append(PLACED)
    expect((await next).value).toMatchObject(PLACED)
  })
})

describe('a function as token', () => {
  test('is asked at each connection, and its failure is an outage', async () => {
    const tokens = tokensFile()
    const renewed = 'renewed-0123456789abcdef'
    const answers = [async () => TOKENS.append, () => Promise.reject(new Error('down'))]
    const token = () => (answers.shift() ?? (() => renewed))()
    const { client } = await relayed({ token }, { tokens })
    await client.append(PLACED)
    replaceFile(tokens, `append ${renewed} name\n`)
    await eventually(() => expect(answers).toEqual([]))
    expect(await client.append(PLACED)).toMatchObject({ position: 1 })
  })

  test('fails the first connection with its error, or for what it returns', async () => {
    const { url } = await served()
    const cause = new Error('down')
    const failure = await failureOf(connected(url, { token: () => Promise.reject(cause) }))
    expect(failure).toMatchObject({ code: 'ERR_UNREACHABLE', cause })
    await rejectedArgument(
      () => connected(url, { token: () => undefined as never }),
      'options.token()',
    )
  })
})

test("a proxy's refusal is an outage, and the server's own ends a consumer", async () => {
  const tokens = tokensFile()
  const { server, relay, client } = await relayed({ token: TOKENS.append }, { tokens })
  const consumer = await client.consume('work', {}, () => {}, { from: 'start' })
  const stopped = rejected(() => consumer.stopped, 'ERR_FORBIDDEN')
  const statuses = [403, 401, 404, 502]
  const proxy = createServer((_, response) => response.writeHead(statuses.shift() ?? 503).end())
  onTestFinished(() => void proxy.close())
  await once(proxy.listen(0, '127.0.0.1'), 'listening')
  relay.target = (proxy.address() as AddressInfo).port
  relay.reset()
  await eventually(() => expect(statuses).toEqual([]))
  relay.target = server.port
  await client.append(PLACED)
  await consumer.upTo()
  replaceFile(tokens, `read ${TOKENS.read} name\n`)
  await stopped
  expect(client.connection).toMatchObject({ state: 'disconnected', problem: /token/ })
})

test('a command that waits for the lock of a silent server ends with its signal', async () => {
  const { relay, client, passage } = await relayed()
  passage.silence()
  const stop = new AbortController()
  const outcome = client
    .execute(count, 'a', () => PLACED, { attempts: 1, signal: stop.signal })
    .catch((error: unknown) => [error, client.connection?.state])
  await sleep(100)
  stop.abort('stopped')
  // It has not waited for the connection to be dropped.
  expect(await outcome).toEqual(['stopped', 'connected'])
  relay.reset()
})

test('a refusal names the method that was called', async () => {
  const { client } = await relayed({ token: TOKENS.read }, { tokens: tokensFile() })
  const calls = {
    'delete()': () => client.delete('a'),
    'execute()': () => client.execute(count, 'a', () => PLACED),
    'consume()': () => client.consume('a', {}, () => {}, { from: 'start' }),
    'meta.set()': () => client.meta.set('a', 1),
  }
  for (const [method, call] of Object.entries(calls))
    expect((await rejected(call, 'ERR_FORBIDDEN')).message).toContain(method)
})

test.skipIf(!hasOpenssl)(
  'TLS takes an authority in PEM or DER, and an address without it is told so',
  async () => {
    const tls = certificate()
    const { url, token } = await served({ tls })
    const pem = readFileSync(tls.cert, 'utf8')
    for (const ca of [pem, new X509Certificate(pem).raw, Buffer.from(`\ufeff${pem}`, 'utf16le')])
      expect(await (await connected(url, { token, ca })).head()).toBe(-1)
    await rejectedArgument(() => connected(url, { ca: readFileSync(tls.key) }), 'options.ca')
    const { message } = await rejected(
      () => connected(url.replace('https', 'http')),
      'ERR_UNREACHABLE',
    )
    expect(message).toContain('https://')
  },
)

test('a process ends after close(), although its server is silent', { tags: 'slow' }, async () => {
  const relay = await relayTo((await served()).port, (passage) => {
    passage.onBytes = (_, bytes) => bytes.includes('"head"') && passage.hold('up') && undefined
  })
  const source = `
    const store = await Store.connect('${relay.url}')
    store.head().catch(() => {})
    await new Promise((resolve) => setTimeout(resolve, 100))
    await store.close()`
  expect(await run(source)).toMatchObject({ code: 0, stderr: '' })
})

test('a process ends when its appends are aborted, although its server is silent', async () => {
  const relay = await relayTo((await served()).port, (passage) => {
    passage.onBytes = (_, bytes) => bytes.includes('[["append"') && void passage.silence()
  })
  const source = `
    const store = await Store.connect('${relay.url}', { timeoutMs: 600_000 })
    const append = (signal) => store.append({ entity: 'a', fact: 'b' }, { signal }).catch(({ written }) => console.log(written))
    await append(AbortSignal.timeout(100))
    const stop = new AbortController()
    void append(stop.signal)
    stop.abort()`
  expect(await run(source, [], [], 60_000)).toMatchObject({ code: 0, stdout: 'unknown\nfalse\n' })
})

test('a shared opening beside a plain one rejects, and does not end its process', {
  tags: 'slow',
}, async () => {
  const folder = temporaryFolder()
  await openStore(folder)
  const source = `for (const _ of [1, 2]) await Store.open(process.argv[1], { shared: true }).catch(({ code }) => console.log(code))`
  expect(await run(source, [folder], [], 60_000)).toMatchObject({
    code: 0,
    stdout: 'ERR_LOCKED\nERR_LOCKED\n',
  })
})

describe('all clients together hold a bounded amount of memory', () => {
  const MIB = 1 << 20

  test('large appends wait for each other, and small calls pass them', {
    tags: 'slow',
  }, async () => {
    const server = await served({ limits: { allBodyBytes: 4 * MIB } })
    // Each upload stalls before its end.
    const stalled: Passage[] = []
    const relay = await relayTo(server.port, (passage) => {
      let bytes = 0
      passage.onBytes = (direction, { length }) => {
        bytes += direction === 'up' ? length : 0
        if (bytes < 28 * MIB || stalled.includes(passage)) return
        stalled.push(passage)
        passage.hold('up')
      }
    })
    relay.set({ bufferBytes: 64 * MIB })
    const clients = await Promise.all(
      [1, 2, 3, 4].map(() => connected(relay.url, { timeoutMs: 120_000 })),
    )
    const events = [1, 2].map(() => ({ ...PLACED, payload: new Uint8Array(15 * MIB) }))
    const appends = Promise.all(clients.map((client) => client.append(events)))
    await eventually(() => expect(stalled).toHaveLength(4))
    await eventually(async () =>
      expect(await server.metric('reserved_memory_bytes')).toBeGreaterThan(27 * MIB),
    )
    expect(await server.metric('reserved_memory_bytes')).toBeLessThan(40 * MIB)
    await (await connected(server.url)).append(PLACED)
    for (const passage of stalled) passage.release('up')
    await appends
    await eventually(async () => expect(await server.metric('reserved_memory_bytes')).toBe(0))
  })

  test('a large answer is refused while others have not taken theirs, and a follower waits', {
    tags: 'slow',
  }, async () => {
    const store = await memoryStore()
    await store.append({ ...PLACED, payload: new Uint8Array(15 * MIB) })
    const { server, relay, client } = await relayed(
      { timeoutMs: 120_000 },
      { store, limits: { allBodyBytes: 20 * MIB } },
    )
    relay.set({ isPartitioned: true, bufferBytes: 1000 }, 'down')
    const stalled = client.latest(PLACED.entity)
    await eventually(async () =>
      expect(await server.metric('reserved_memory_bytes')).toBeGreaterThan(0),
    )
    const other = await Store.connect(server.url)
    onTestFinished(() => other.close())
    await rejected(() => other.latest(PLACED.entity), 'ERR_OVERLOADED')
    const model = other.project(count)
    relay.heal()
    await stalled
    expect(await model.upTo(0)).toBe(1)
  })
})
