// Empty nodes clone a peer, and dead ones are removed.
import { mkdirSync, readdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test, vi } from 'vitest'
import type { Store } from '../../index.js'
import { cloneSources } from '../../src/cluster/clone-sources.js'
import { tetralog } from '../helpers/command.js'
import { keys } from '../helpers/keys.js'
import { eventsOf, memoryStore, temporaryFolder } from '../helpers/stores.js'
import { relayTo } from '../helpers/test-relay.js'
import { allowWarnings, OUTAGE_WARNINGS } from '../helpers/warnings.js'
import { eventually, served, TOKENS, tokensFile } from '../server/servers.js'
import { MemoryJournal } from './memory-journal.js'
import {
  clusterOf,
  EVENT,
  expectEqual,
  failureOf,
  type NodeOptions,
  nodeOf,
  problemOf,
  servedNode,
  twoNodes,
} from './nodes.js'

allowWarnings(...OUTAGE_WARNINGS)
vi.setConfig({ testTimeout: 60_000 })

const DAY_MS = 86_400_000
const idOf = (store: Store): string => clusterOf(store).members.id
const listed = async (store: Store) => (await store.stats()).cluster?.nodes.map(({ id }) => id)
const newLink = async () => ({ url: (await relayTo(undefined)).url, token: TOKENS.admin })

/** A serving node whose journal has lost its beginning. */
async function prunedCluster(options: NodeOptions = {}) {
  const journal = new MemoryJournal()
  const proxy = await relayTo(undefined)
  const { store } = await nodeOf(journal, {
    link: { url: proxy.url, token: TOKENS.admin },
    ...options,
  })
  proxy.target = (await served({ store, host: '127.0.0.1', tokens: tokensFile() })).port
  await store.append(eventsOf('old', 50))
  await store.meta.set('colour', 'blue')
  await clusterOf(store).report()
  await journal.way().prune(journal.last)
  return { journal, store, proxy, link: await newLink() }
}

test('an empty node passes over a silent peer and one of another store, clones the next, and follows', async () => {
  const { journal, store, link } = await prunedCluster()
  await nodeOf(journal, { link: await newLink() })
  const stranger = await servedNode(new MemoryJournal())
  await nodeOf(journal, { link: { ...link, url: stranger.proxy.url } })
  const { store: added } = await nodeOf(journal, { link })
  expect([await added.head(), await added.meta.get('colour')]).toEqual([49, 'blue'])
  await store.append(EVENT)
  await expectEqual(store, added)
})

test('processes that share an empty directory become one node', { tags: 'slow' }, async () => {
  const { journal, store, link } = await prunedCluster()
  const options = { link, shared: true, folder: temporaryFolder() }
  const both = await Promise.all([nodeOf(journal, options), nodeOf(journal, options)])
  await expectEqual(store, ...both.map((one) => one.store))
  await eventually(async () => expect(await listed(store)).toHaveLength(2))
})

test('a protected store is cloned only with its keys', { tags: 'slow' }, async () => {
  const integrity = { keys }
  const { journal, store, link } = await prunedCluster({ integrity })
  expect(await failureOf(nodeOf(journal, { link }))).toMatchObject({ code: 'ERR_KEY' })
  await expectEqual(store, (await nodeOf(journal, { link, integrity })).store)
})

test('a clone that was killed between its renames starts over, and other files are never touched', async () => {
  const { journal, store, link } = await prunedCluster()
  const folder = temporaryFolder()
  for (const name of ['.clone', 'segments', 'state']) mkdirSync(join(folder, name))
  expect(await failureOf(nodeOf(journal, { link, folder }))).toMatchObject({ reason: 'behind' })
  expect(readdirSync(folder)).toHaveLength(3)
  // After a restart, the id of the killed process may be that of a living one.
  writeFileSync(join(folder, 'UNFINISHED'), `clone ${process.ppid}\n`)
  await expectEqual(store, (await nodeOf(journal, { link, folder })).store)
})

test('opening says why no peer was cloned, and can be aborted', { tags: 'slow' }, async () => {
  const { journal, store, link } = await prunedCluster()
  const folder = temporaryFolder()
  const refusal = async (options: NodeOptions) => {
    const error = await failureOf(nodeOf(journal, { folder, journalTimeoutMs: 1, ...options }))
    expect(error).toMatchObject({ code: 'ERR_JOURNAL', reason: 'behind' })
    return error.message
  }
  expect(await refusal({})).toContain('With the option link')
  expect(await refusal({ link: { ...link, token: TOKENS.read } })).toContain(
    "needs the permission 'admin'",
  )
  expect(await refusal({ link: { ...link, url: link.url.replace('http', 'https') } })).toContain(
    'no running node',
  )
  const stop = new AbortController()
  const onProgress = () => stop.abort('enough')
  expect(await failureOf(nodeOf(journal, { folder, link, signal: stop.signal, onProgress }))).toBe(
    'enough',
  )
  await store.close()
  expect(await refusal({ link })).toContain('no running node')
  expect(readdirSync(folder)).toEqual(['LOCK'])
})

test('a peer is found behind many entries, and a payload that looks like a report is none', async () => {
  const { journal, store, proxy, link } = await prunedCluster()
  const other = new MemoryJournal()
  await clusterOf((await nodeOf(other, { link: await newLink() })).store).report()
  await store.append({ ...EVENT, payload: other.items.at(-1)?.item })
  for (let nth = 0; nth < 600; nth++) journal.stray()
  const found: string[] = []
  for await (const { url } of cloneSources({ journal: journal.way(), keys: [] }, new URL(link.url)))
    found.push(url.origin)
  expect(found).toEqual([proxy.url])
})

test('the search for a peer reads a long journal less than twice', async () => {
  const { journal, link } = await prunedCluster()
  const entries = Array.from({ length: 30_000 }, (_, nth) => ({
    n: journal.last + nth + 1,
    item: Buffer.from('stray'),
  }))
  const all = [...journal.items, ...entries]
  let count = 0
  const way = Object.assign(journal.way(), {
    last: async () => all.at(-1)?.n ?? 0,
    // As many as PostgreSQL's journal returns.
    async read(after: number) {
      const items = all.filter(({ n }) => n > after).slice(0, 4096)
      count += items.length
      return items
    },
  })
  const first = await cloneSources({ journal: way, keys: [] }, new URL(link.url)).next()
  expect(first.done).toBe(false)
  expect(count).toBeLessThan(2 * all.length)
})

test('a new node is not ready before it has caught up, although it has opened', async () => {
  const { journal, store } = await prunedCluster()
  const [folder, way] = [temporaryFolder(), journal.way()]
  await store.backup(folder)
  way.isCut = true
  const { call } = await served({ store: (await nodeOf(journal, { folder, way })).store })
  expect([(await call('/health/live')).status, (await call('/health/ready')).status]).toEqual([
    200, 503,
  ])
  way.isCut = false
  await eventually(async () => expect((await call('/health/ready')).status).toBe(200))
})

test('a new node that has caught up is ready, although a busy writer takes every entry first', {
  tags: 'slow',
}, async () => {
  const { journal, store } = await prunedCluster()
  const [folder, way] = [temporaryFolder(), journal.way()]
  await store.backup(folder)
  const { put } = way
  way.put = (...given) => store.append(EVENT).then(() => put(...given))
  const { store: slow } = await nodeOf(journal, { folder, way, journalTimeoutMs: 500 })
  const { call } = await served({ store: slow })
  await eventually(async () => expect((await call('/health/ready')).status).toBe(200))
  expect((await slow.stats()).cluster?.hasCaughtUp).toBe(true)
  expect(await listed(slow)).toEqual([idOf(store)])
  await eventually(async () =>
    expect(await failureOf(slow.meta.set('colour', 'red'))).toMatchObject({
      code: 'ERR_JOURNAL',
      message: expect.stringContaining('other nodes were always faster'),
    }),
  )

  way.put = put
  await eventually(async () => expect(await listed(store)).toContain(idOf(slow)))
})

test('a removed node leaves the metrics, and no longer keeps erased data in the journal', async () => {
  const { journal, a, b } = await twoNodes()
  const dead = await nodeOf(journal)
  await clusterOf(dead.store).report()
  const id = idOf(dead.store)
  await dead.store.close()
  await a.store.append({ ...EVENT, payload: 'a secret' })
  await a.store.delete(EVENT.entity)
  await a.store.compact()
  const hasSecretAfter = async (days: number): Promise<boolean> => {
    for (const { store } of [a, b, a, b, a]) await clusterOf(store).report()
    await clusterOf(a.store).noteBackup(clusterOf(a.store).savedIndex)
    await clusterOf(a.store).prune(Date.now() + days * DAY_MS)
    return journal.items.some(({ item }) => Buffer.from(item).includes('a secret'))
  }
  const { url, token, metric } = await served({ store: b.store })
  expect([await hasSecretAfter(0), await hasSecretAfter(8)]).toEqual([true, true])
  expect(await metric('nodes{state="away"}')).toBe(1)
  expect((await tetralog(['nodes', url, '--table'])).stdout).toMatch(
    new RegExp(`${id.slice(0, 8)} +away`),
  )

  const removal = ['nodes', url, '--remove', id.slice(0, 8)]
  expect((await tetralog(removal)).stderr).toContain("the permission 'admin'")
  expect(JSON.parse((await tetralog([...removal, '--token', token])).stdout)).toEqual({
    removed: id,
  })
  expect((await tetralog([...removal, '--token', token])).stderr).toContain('no node has')
  expect(await metric('nodes{state="away"}')).toBe(0)
  expect(await hasSecretAfter(8)).toBe(false)

  const returned = await nodeOf(journal, { folder: dead.folder })
  await eventually(async () =>
    expect(await problemOf(returned.store)).toMatchObject({ reason: 'behind' }),
  )
  expect(await listed(a.store)).not.toContain(id)
})

test('only a dead node is removed, and it joins again if it returns in time', async () => {
  const { journal, a, b } = await twoNodes()
  await clusterOf(b.store).report()
  const id = idOf(b.store)
  for (const running of [id, idOf(a.store)])
    await expect(a.store.removeNode(running)).rejects.toThrow('stop it first')
  await expect(a.store.removeNode('b')).rejects.toThrow('must be an id')
  await expect((await memoryStore()).removeNode(id)).rejects.toThrow('is not a cluster node')
  await b.store.close()
  expect(await a.store.removeNode(id)).toBe(true)
  expect(await listed(a.store)).not.toContain(id)
  expect(await a.store.removeNode(id)).toBe(false)
  await a.store.append(EVENT)
  await expectEqual(a.store, (await nodeOf(journal, { folder: b.folder })).store)
  await eventually(async () => expect(await listed(a.store)).toContain(id))
})

test('a node removes the dead one whose address it has, and no other', {
  tags: 'slow',
}, async () => {
  const [journal, link] = [new MemoryJournal(), await newLink()]
  const [replaced, stopped] = [
    await nodeOf(journal, { link }),
    await nodeOf(journal, { link: await newLink() }),
  ]
  const kept = idOf(stopped.store)
  for (const { store } of [replaced, stopped]) await store.close()
  const { store } = await nodeOf(journal, { link })
  // A lease makes it report, and so do its maintenance, sooner.
  await store.consume('any', {}, () => {}, { from: 'start' })
  await eventually(async () => expect(await listed(store)).toEqual([kept, idOf(store)].sort()))
})
