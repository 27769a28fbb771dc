// One address is enough: clients find the nodes through DNS, and through the node that they reach.

import dns from 'node:dns'
import { readFileSync } from 'node:fs'
import { isIP } from 'node:net'
import { describe, expect, onTestFinished, test, vi } from 'vitest'
import type { Store } from '../../index.js'
import { setInterval } from '../../src/core/loop/platform.js'
import { DISCOVER_MS } from '../../src/remote/rpc/discovery.js'
import { type Endpoint, Endpoints } from '../../src/remote/rpc/endpoints.js'
import { hasOpenssl } from '../helpers/openssl.js'
import { rejected, rejectedArgument } from '../helpers/refusals.js'
import { allowWarnings, OUTAGE_WARNINGS } from '../helpers/warnings.js'
import { connected } from '../remote/processes.js'
import { certificate, eventually, served, TOKENS, tokensFile } from '../server/servers.js'
import { limitedAccess } from '../server/signing.js'
import { MemoryJournal } from './memory-journal.js'
import { EVENT, servedNode, twoNodes } from './nodes.js'

vi.mock('../../src/core/loop/platform.js', async (original) => {
  const platform = await original<typeof import('../../src/core/loop/platform.js')>()
  return { ...platform, setInterval: vi.fn(platform.setInterval) }
})

allowWarnings(...OUTAGE_WARNINGS)
vi.setConfig({ testTimeout: 120_000 })

const OPTIONS = { token: TOKENS.admin, connectTimeoutMs: 30_000, onConnectionChange() {} }
const nodeIdOf = async (store: Store) => (await store.stats()).cluster?.node

/** Replaces the resolver, so that no name leaves the process. Returns its records, for changing them. */
function resolving(records: Record<string, string[] | 'stalls'>) {
  const lookup = (name: string, ...rest: unknown[]): void => {
    const answer = rest.at(-1) as (error: Error | null, ...found: unknown[]) => void
    const addresses = isIP(name) ? [name] : records[name]
    if (addresses === 'stalls') return
    const found = addresses?.map((address) => ({ address, family: isIP(address) }))
    setImmediate(() => {
      if (found === undefined) answer(new Error(`getaddrinfo ENOTFOUND ${name}`))
      else if ((rest[0] as dns.LookupOptions).all) answer(null, found)
      else answer(null, found[0]?.address, found[0]?.family)
    })
  }
  const spy = vi.spyOn(dns, 'lookup').mockImplementation(lookup as never)
  onTestFinished(() => spy.mockRestore())
  return records
}

describe('a name', () => {
  const [FIRST, SECOND] = ['127.0.39.1', '127.0.39.2']

  async function nodesOnOnePort() {
    const { a, b } = await twoNodes()
    const tokens = tokensFile()
    const { port, close } = await served({ store: a.store, host: FIRST, tokens })
    await served({ store: b.store, host: SECOND, port, tokens })
    return { a, b, closeFirst: close, url: `http://nodes.test:${port}/` }
  }

  test('leads to its next address when the node at the first one does not follow its journal', async () => {
    const { a, b, url } = await nodesOnOnePort()
    resolving({ 'nodes.test': [FIRST, SECOND] })
    const client = await connected(url, OPTIONS)
    expect(await nodeIdOf(client)).toBe(await nodeIdOf(a.store))
    a.way.isCut = true
    await eventually(async () => expect(await nodeIdOf(client)).toBe(await nodeIdOf(b.store)))
    expect(client.connection?.url).toBe(url)
    expect(await nodeIdOf(await connected(url, OPTIONS))).toBe(await nodeIdOf(b.store))
  })

  test('is resolved again after a failure, until it has an address', async () => {
    const { b, url, closeFirst } = await nodesOnOnePort()
    const records = resolving({ 'nodes.test': [FIRST] })
    const client = await connected(url, OPTIONS)
    delete records['nodes.test']
    await closeFirst()
    await eventually(() => expect(client.connection?.problem).toContain('ENOTFOUND'))
    records['nodes.test'] = [SECOND]
    expect(await nodeIdOf(client)).toBe(await nodeIdOf(b.store))
  })

  test('whose resolver stalls times out, can be aborted, and delays no address before it', async () => {
    const { port } = await served({ tokens: tokensFile() })
    resolving({ 'slow.test': 'stalls' })
    const slow = `http://slow.test:${port}`
    const late = await rejected(() => connected(slow, { connectTimeoutMs: 1 }), 'ERR_UNREACHABLE')
    expect(late.message).toContain('not resolved in time')
    const patient = { ...OPTIONS, connectTimeoutMs: 2 ** 30 }
    const signal = AbortSignal.timeout(1)
    await expect(connected(slow, { ...patient, signal })).rejects.toMatchObject({
      name: 'TimeoutError',
    })
    const client = await connected([`http://127.0.0.1:${port}`, slow] as never, patient)
    expect(await client.head()).toBe(-1)
  })

  test.skipIf(!hasOpenssl)('is what TLS verifies, at each address', async () => {
    const [tls, tokens] = [certificate(), tokensFile()]
    const { port } = await served({ host: FIRST, tls: certificate(), tokens })
    const { store } = await served({ host: SECOND, port, tls, tokens })
    resolving({ localhost: [FIRST, SECOND], 'other.test': [FIRST, SECOND] })
    const to = (name: string) =>
      connected(`https://${name}:${port}`, { ...OPTIONS, ca: readFileSync(tls.cert) })
    expect((await to('localhost')).id).toBe(store.id)
    expect((await rejected(() => to('other.test'), 'ERR_UNREACHABLE')).message).toContain(
      'altnames',
    )
  })

  test('with one address of each family is one server, and more take turns in any order of records', async () => {
    const records = resolving({ 'nodes.test': ['::1', FIRST, FIRST] })
    const url = new URL('http://nodes.test')
    const endpoints = new Endpoints([url])
    expect(await endpoints.resolve(url)).toHaveLength(1)
    expect(endpoints.hasAlternatives).toBe(false)
    const all = [FIRST, SECOND, '127.0.39.3']
    const used = []
    for (let turn = 0; turn < 6; turn++) {
      records['nodes.test'] = all.reverse()
      const first = (await endpoints.resolve(url))[0] as Endpoint
      endpoints.use(first)
      used.push(first.addresses[0]?.address)
    }
    expect(used.slice(3)).toEqual(used.slice(0, 3))
    expect(new Set(used)).toEqual(new Set(all))
    expect(endpoints.hasAlternatives).toBe(true)
  })
})

describe('discover', () => {
  const DISCOVER = { ...OPTIONS, discover: true }
  type Node = Awaited<ReturnType<typeof servedNode>>

  function lose({ proxy }: Node): void {
    proxy.target = undefined
    proxy.reset()
  }

  const knows = ({ store }: Node, count: number) =>
    eventually(async () => expect((await store.stats()).cluster?.nodes).toHaveLength(count))

  test('learns the nodes on connecting, and again from the next node', async () => {
    const journal = new MemoryJournal()
    const [a, b] = [await servedNode(journal), await servedNode(journal)]
    await knows(a, 2)
    const client = await connected(a.proxy.url, DISCOVER)
    const without = await connected(a.proxy.url, OPTIONS)
    const c = await servedNode(journal)
    await knows(b, 3)
    lose(a)
    await client.append(EVENT)
    await client.stats()
    lose(b)
    expect(await client.append(EVENT)).toMatchObject({ position: 1 })
    expect(client.connection?.url).toBe(`${c.proxy.url}/`)
    expect(without.connection).toMatchObject({ state: 'reconnecting', url: `${a.proxy.url}/` })
  })

  test('learns of a node that joins later', async () => {
    const journal = new MemoryJournal()
    const a = await servedNode(journal)
    const client = await connected(a.proxy.url, DISCOVER)
    const [refresh] =
      vi
        .mocked(setInterval)
        .mock.calls.filter(([, ms]) => ms === DISCOVER_MS)
        .at(-1) ?? []
    const b = await servedNode(journal)
    await knows(a, 2)
    refresh?.()
    await client.stats()
    lose(a)
    expect(await nodeIdOf(client)).toBe(await nodeIdOf(b.store))
  })

  test('never goes from https to http, tries nodes that are away last, and forgets only what it has learnt', () => {
    const url = new URL('https://given')
    const endpoints = new Endpoints([url])
    const learn = (...nodes: [url: string | undefined, hoursAway?: number][]) => {
      const infos = nodes.map(([url, hours = 0]) => ({
        id: `${url}`,
        host: '',
        url,
        item: 0,
        away: hours > 0,
        reportedAt: -hours * 3_600_000,
      }))
      endpoints.learn({ node: 'https://own', nodes: infos })
      return endpoints.urls.map(({ host }) => host)
    }
    endpoints.use({ url, addresses: [] })
    expect(learn(['http://plain'], ['https://['], [undefined], ['https://gone', 2])).toEqual([
      'given',
    ])
    expect(
      learn(['https://away', 0.5], ['https://own'], ['https://up'], ['https://up', 0.5]),
    ).toEqual(['up', 'given', 'own', 'away'])
    endpoints.use({ url: new URL('https://up'), addresses: [] })
    expect(learn()).toEqual(['given', 'up'])
  })

  test('is harmless with a server that is no node, and must be true or false', async () => {
    const { url } = await served({ tokens: tokensFile() })
    expect(await (await connected(url, DISCOVER)).append(EVENT)).toMatchObject({ position: 0 })
    await rejectedArgument(() => connected(url, { discover: 'yes' as never }), 'options.discover')
  })

  test('is refused with a limited token', async () => {
    const { jwt, token } = limitedAccess('acme/*')
    const { url } = await served({ jwt })
    const refusal = await rejected(() => connected(url, { ...DISCOVER, token }), 'ERR_FORBIDDEN')
    expect(refusal.message).toContain('options.discover')
  })
})
