// How a store becomes a node, and stops being one.
import { readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { expect, test } from 'vitest'
import { Store, type StoreOptions } from '../../index.js'
import { leaveCluster, restoreJournal } from '../../src/open/node.js'
import { overwrite } from '../helpers/damage.js'
import { eventsOf, openStore, temporaryFolder } from '../helpers/stores.js'
import { allowWarnings, OUTAGE_WARNINGS } from '../helpers/warnings.js'
import { eventually } from '../server/servers.js'
import { childNode } from './children.js'
import { MemoryJournal } from './memory-journal.js'
import {
  clusterOf,
  copyOf,
  EVENT,
  expectEqual,
  failureOf,
  filesWith,
  hold,
  nodeOf,
  problemOf,
  twoNodes,
} from './nodes.js'

allowWarnings(...OUTAGE_WARNINGS)

const DAY_MS = 24 * 3_600_000
const BEHIND = {
  code: 'ERR_JOURNAL',
  reason: 'behind',
  message: expect.stringContaining('tetralog clone'),
}

async function ordinaryStore(): Promise<string> {
  const folder = temporaryFolder()
  const store = await openStore(folder)
  await store.append(eventsOf('old', 3))
  await store.meta.set('old', 1)
  await store.close()
  return folder
}

async function backupOf(store: Store): Promise<string> {
  const folder = temporaryFolder()
  await store.backup(folder)
  return folder
}

const idOf = async (store: Store) => (await store.stats()).cluster?.node

test('empty directories that begin a journal at once become the same store', async () => {
  const journal = new MemoryJournal()
  const stores = await Promise.all([1, 2, 3].map(async () => (await nodeOf(journal)).store))
  await Promise.all(stores.map((store) => store.append(EVENT)))
  await expectEqual(...stores)
  expect(await stores[0]?.head()).toBe(2)
})

test.each([false, true])(
  'a lost answer to the first put does no harm (a store exists: %s)',
  async (exists) => {
    const journal = new MemoryJournal()
    const way = journal.way()
    const { put } = way
    way.put = async (n, ...rest) =>
      (await put(n, ...rest)) && (n > 1 || Promise.reject(new Error('lost')))
    const { store } = await nodeOf(journal, {
      way,
      ...(exists && { folder: await ordinaryStore() }),
    })
    expect(await store.append(EVENT)).toMatchObject({ position: exists ? 3 : 0 })
  },
)

test('a store with events begins a journal; its backup is a node, an empty directory and an earlier copy are none', async () => {
  const [journal, folder] = [new MemoryJournal(), await ordinaryStore()]
  const earlier = copyOf(folder)
  const { store } = await nodeOf(journal, { folder })
  const backup = await backupOf(store)
  expect(await store.append(EVENT)).toMatchObject({ position: 3 })
  const empty = temporaryFolder()
  await expect(nodeOf(journal, { folder: empty })).rejects.toMatchObject(BEHIND)
  expect(readdirSync(empty)).toEqual([])
  await expect(nodeOf(journal, { folder: earlier })).rejects.toMatchObject(BEHIND)
  await (await openStore(earlier)).append(EVENT)
  const { store: second } = await nodeOf(journal, { folder: backup })
  expect(await second.meta.get('old')).toBe(1)
  await second.append(EVENT)
  await expectEqual(store, second)
  expect(await idOf(second)).not.toBe(await idOf(store))
})

test('of two stores that begin one journal at once, one is refused and stays an ordinary store', async () => {
  const [journal, folders] = [new MemoryJournal(), [await ordinaryStore(), await ordinaryStore()]]
  const opened = await Promise.allSettled(folders.map((folder) => nodeOf(journal, { folder })))
  expect(opened.map(({ status }) => status).sort()).toEqual(['fulfilled', 'rejected'])
  const nth = opened.findIndex(({ status }) => status === 'rejected')
  expect(opened[nth]).toMatchObject({ reason: { code: 'ERR_JOURNAL', reason: 'changed' } })
  await (await openStore(folders[nth] as string)).append(EVENT)
})

test('a node with the journal of another store writes nothing, and goes on with its own', async () => {
  const [{ journal, a }, other] = [await twoNodes(), await twoNodes()]
  await a.store.append(EVENT)
  await a.store.close()
  const wrong = await nodeOf(other.journal, { folder: a.folder })
  await expect(wrong.store.append(EVENT)).rejects.toMatchObject({
    reason: 'changed',
    written: false,
    message: expect.stringContaining(other.a.store.id),
  })
  await wrong.store.close()
  const { store } = await nodeOf(journal, { folder: a.folder })
  expect(await store.append(EVENT)).toMatchObject({ position: 1 })
})

test('a node keeps its id, and no copy of its directory has it', async () => {
  const { journal, a } = await twoNodes()
  const id = await idOf(a.store)
  await a.store.close()
  expect(await idOf((await nodeOf(journal, { folder: copyOf(a.folder) })).store)).not.toBe(id)
  expect(await idOf((await nodeOf(journal, { folder: a.folder })).store)).toBe(id)
})

test('without its journal a node and its backup can only be read, until they leave', async () => {
  const { a } = await twoNodes()
  await a.store.append(EVENT)
  await a.store.meta.set('kept', 1)
  const backup = await backupOf(a.store)
  await a.store.close()
  for (const folder of [a.folder, backup]) {
    for (const shared of [false, true])
      await expect(openStore(folder, { shared })).rejects.toMatchObject({
        code: 'ERR_JOURNAL',
        reason: 'missing',
      })
    expect(await (await openStore(folder, { readOnly: true })).head()).toBe(0)
    expect([await leaveCluster(folder), await leaveCluster(folder)]).toEqual([true, false])
    const store = await openStore(folder)
    expect([store.appendSync(EVENT).position, await store.meta.get('kept')]).toEqual([1, 1])
  }
})

test('a store that has left and was written does not join again', async () => {
  const { journal, a } = await twoNodes()
  await a.store.close()
  await leaveCluster(a.folder)
  const alone = await openStore(a.folder)
  await alone.append(EVENT)
  await alone.close()
  await expect(nodeOf(journal, { folder: a.folder })).rejects.toMatchObject(BEHIND)
})

test('nor does the one that has begun the journal, if it has only set values since it left', async () => {
  const [journal, folder] = [new MemoryJournal(), await ordinaryStore()]
  await (await nodeOf(journal, { folder })).store.close()
  await leaveCluster(folder)
  const alone = await openStore(folder)
  await alone.meta.set('only here', 1)
  await alone.close()
  await expect(nodeOf(journal, { folder })).rejects.toMatchObject(BEHIND)
})

test('the node that began a journal with values does not rejoin after it has lost them', async () => {
  const [journal, folder] = [new MemoryJournal(), await ordinaryStore()]
  const { store } = await nodeOf(journal, { folder })
  await store.meta.set('new', 1)
  await store.close()
  rmSync(join(folder, 'state'), { recursive: true })
  await Store.repair(folder)
  await expect(nodeOf(journal, { folder })).rejects.toMatchObject(BEHIND)
})

test('a repaired copy follows its new journal, although the restore was interrupted after the first entry', async () => {
  const { store, folder } = await nodeOf(new MemoryJournal())
  for (const payload of ['First', 'Second', 'Third']) await store.append({ ...EVENT, payload })
  await store.close()
  overwrite(join(folder, 'segments'), 'Second')
  await Store.repair(folder)
  const fresh = new MemoryJournal()
  const way = fresh.way()
  way.put = async (n, item, hashBefore) => {
    fresh.put(n, item, hashBefore)
    throw new Error('the reply was lost')
  }
  await expect(restoreJournal(folder, way, 10_000)).rejects.toThrow('the reply was lost')
  const restored = await nodeOf(fresh, { folder })
  expect(await restored.store.append(EVENT)).toMatchObject({ position: 3 })
})

test('a restored journal goes on with the copies that stood at the same item, and with no others', async () => {
  const { journal, a, b } = await twoNodes()
  await a.store.append(EVENT)
  const older = await backupOf(a.store)
  await a.store.append(EVENT)
  await a.store.close()
  await b.store.close()
  const same = copyOf(b.folder)
  await expect(restoreJournal(b.folder, journal.way(), 10_000)).rejects.toMatchObject({
    code: 'ERR_INVALID_ARGUMENT',
  })
  const fresh = new MemoryJournal()
  expect(await restoreJournal(b.folder, fresh.way(), 10_000)).toBe(2)
  const stores = []
  for (const folder of [b.folder, same]) stores.push((await nodeOf(fresh, { folder })).store)
  for (const store of stores) await store.append(EVENT)
  await expectEqual(...stores)
  const { store } = await nodeOf(fresh, { folder: older })
  await expect(store.append(EVENT)).rejects.toMatchObject({
    ...BEHIND,
    reason: 'changed',
    written: false,
  })
})

test.each(['MANIFEST', 'state'])(
  'a node that is repaired after the loss of its %s has everything again',
  async (lost) => {
    const { journal, a, b } = await twoNodes()
    await a.store.append(eventsOf('e', 3))
    await a.store.meta.set('kept', 1)
    await a.store.delete('e', { upTo: 0 })
    await a.store.close()
    rmSync(join(a.folder, lost), { recursive: true })
    await Store.repair(a.folder)
    await expect(openStore(a.folder)).rejects.toMatchObject({ reason: 'missing' })
    const { store } = await nodeOf(journal, { folder: a.folder })
    await store.append(EVENT)
    expect(await store.meta.get('kept')).toBe(1)
    await expectEqual(store, b.store)
  },
)

test.each([
  ['the middle of its log', 'segments', 'Second'],
  ['the end of its log', 'segments', 'Third'],
  ['a value', 'state', 'Value'],
])('a node that is repaired after damage in %s has everything again', async (_, part, text) => {
  const { journal, a, b } = await twoNodes()
  for (const payload of ['First', 'Second', 'Third']) await a.store.append({ ...EVENT, payload })
  await a.store.meta.set('kept', 'Value')
  await a.store.meta.set('later', 1)
  await a.store.close()
  const path = join(a.folder, part, filesWith(join(a.folder, part), text)[0] as string)
  const bytes = readFileSync(path)
  writeFileSync(path, bytes.fill(0x55, bytes.indexOf(text), bytes.indexOf(text) + 3))
  await Store.repair(a.folder)
  const { store } = await nodeOf(journal, { folder: a.folder })
  expect(await store.append(EVENT)).toMatchObject({ position: 3, version: 3 })
  await expectEqual(b.store, store)
  expect(await store.meta.get('kept')).toBe('Value')
})

test('a node that is damaged opens for local reads, and says so', async () => {
  const [journal, folder] = [new MemoryJournal(), temporaryFolder()]
  const child = await childNode(journal.way(), { folder, options: { durability: 'sync' } })
  await child.run(
    `for (const payload of ['First', 'Second']) await store.append({ entity: payload, fact: 'f', payload })`,
  )
  await child.kill()
  const segments = join(folder, 'segments')
  const path = join(segments, filesWith(segments, 'First')[0] as string)
  const bytes = readFileSync(path)
  writeFileSync(path, bytes.fill(0x55, bytes.indexOf('First'), bytes.indexOf('First') + 3))
  const { store: current } = await nodeOf(journal, { folder })
  await expect(current.event(1)).rejects.toMatchObject({
    code: 'ERR_JOURNAL',
    message: expect.stringMatching(/is damaged.*reads: 'local'/),
  })
  await current.close()
  const { store } = await nodeOf(journal, { folder, reads: 'local' })
  await eventually(async () => expect(await problemOf(store)).toMatchObject({ reason: 'local' }))
  expect(await store.event(1)).toMatchObject({ payload: 'Second' })
  await expect(store.append(EVENT)).rejects.toMatchObject({ code: 'ERR_READ_ONLY' })
})

test('a node that runs goes on when its journal is restored from a copy like its own', {
  tags: 'slow',
}, async () => {
  const journal = new MemoryJournal()
  const { store } = await nodeOf(journal)
  await store.append(EVENT)
  // The backup must have the newest applied index, even if the disk is slow to save it.
  const { replica } = clusterOf(store)
  const save = replica.save.bind(replica)
  replica.save = () => new Promise((resolve) => setTimeout(resolve, 500)).then(save)
  journal.items = []
  await eventually(async () =>
    expect(await problemOf(store)).toMatchObject({ reason: 'shortened' }),
  )
  const folder = await backupOf(store)
  await restoreJournal(folder, journal.way(), 10_000)
  await eventually(() => store.append(EVENT))
  await expectEqual(store, (await nodeOf(journal, { folder })).store)
})

test('an opening that is aborted while it waits for the journal frees the directory', async () => {
  const { journal, a } = await twoNodes()
  await a.store.close()
  const release = hold(a.way)
  const [{ read }, control] = [a.way, new AbortController()]
  a.way.read = (...args) => {
    control.abort()
    return read(...args)
  }
  const options = { folder: a.folder, way: a.way, journalTimeoutMs: 500 }
  await expect(nodeOf(journal, { ...options, signal: control.signal })).rejects.toThrow()
  release()
  await (await nodeOf(journal, { folder: a.folder })).store.append(EVENT)
})

test('what is a week old is pruned as far as all nodes have it; a node is waited for a month, and then must be cloned', async () => {
  const { journal, a, b } = await twoNodes()
  const c = await nodeOf(journal)
  await c.store.close()
  const stoodAt = journal.last
  for (let n = 0; n < 5; n++) await a.store.append(EVENT)
  const [cluster, began] = [clusterOf(a.store), Date.now()]
  for (const { store } of [b, a]) await clusterOf(store).report()
  await cluster.prune(began)
  await cluster.noteBackup(cluster.replica.appliedIndex)
  await cluster.prune(began + 6 * DAY_MS)
  expect(journal.items[0]?.n).toBe(1)
  await cluster.prune(began + 8 * DAY_MS)
  expect(journal.items[0]?.n).toBeGreaterThan(1)
  expect(journal.items[0]?.n).toBeLessThanOrEqual(stoodAt)
  await expect(nodeOf(journal)).rejects.toMatchObject(BEHIND)
  await new Promise((resolve) => setTimeout(resolve, 5))
  const silentSince = Date.now()
  for (const { store } of [b, b, a, a]) await clusterOf(store).report()
  await cluster.prune(silentSince - 1 + 30 * DAY_MS)
  expect(journal.items[0]?.n).toBeGreaterThan(stoodAt + 1)
  const { store } = await nodeOf(journal, { folder: c.folder })
  await eventually(async () => expect(await problemOf(store)).toMatchObject({ reason: 'behind' }))
  await expect(store.append(EVENT)).rejects.toMatchObject({ ...BEHIND, written: false })
  await b.store.append(EVENT)
  await expectEqual(a.store, b.store)
})

test('a node whose report has aged in an outage of the journal gets the time to report again', async () => {
  const { a, b } = await twoNodes()
  for (const { store } of [b, a]) await clusterOf(store).report()
  const cluster = clusterOf(a.store)
  await cluster.prune(Date.now() + 31 * DAY_MS)
  await cluster.report()
  expect([...cluster.members.reports.keys()]).toContain(clusterOf(b.store).members.id)
})

test('a node is forgotten only for a silence that this one could hear', async () => {
  const { a, b } = await twoNodes()
  for (const { store } of [b, a]) await clusterOf(store).report()
  const [{ members, replica }, { id }] = [clusterOf(a.store), clusterOf(b.store).members]
  const laterMs = 3_600_000
  const { currentAt } = replica
  const whileCutOff = members.mayBeForgotten(id, Date.now() + laterMs)
  replica.currentAt += laterMs
  const whileCurrent = members.mayBeForgotten(id, Date.now() + laterMs)
  replica.currentAt = currentAt
  expect([whileCutOff, whileCurrent]).toEqual([false, true])
})

test.each([1, 3])(
  'the journal of %i nodes is pruned only as far as a backup has it, and is listed until then',
  async (count) => {
    const journal = new MemoryJournal()
    const { store } = await nodeOf(journal)
    const stores = [store]
    while (stores.length < count) stores.push((await nodeOf(journal)).store)
    await store.meta.set('a', 1)
    const cluster = clusterOf(store)
    const report = async (): Promise<void> => {
      for (const one of stores) {
        await one.sync().then(() => clusterOf(one).replica.save())
        await clusterOf(one).report()
      }
      await store.sync()
    }
    await cluster.prune(Date.now() - 8 * DAY_MS)
    await report()
    await cluster.prune(Date.now())
    expect(journal.items[0]?.n).toBe(1)
    await report()
    for (const one of stores)
      expect(await one.problems()).toMatchObject([{ code: 'JOURNAL_NEEDS_BACKUP' }])
    const folder = await backupOf(store)
    await eventually(async () => expect(await store.problems()).toEqual([]))
    await store.append(EVENT)
    const appended = journal.last
    await cluster.prune(Date.now() + DAY_MS)
    await report()
    await cluster.prune(Date.now() + 20 * DAY_MS)
    expect(journal.items[0]?.n).toBeGreaterThan(1)
    expect(journal.items[0]?.n).toBeLessThan(appended)
    await expectEqual(store, (await nodeOf(journal, { folder })).store)
  },
)

test('a compaction says until when the journal has the deleted events', async () => {
  const journal = new MemoryJournal()
  const { store } = await nodeOf(journal)
  const [cluster, began] = [clusterOf(store), Date.now()]
  await store.append({ ...EVENT, payload: 'a secret' })
  expect(await store.compact()).not.toHaveProperty('journalUntil')
  await store.delete(EVENT.entity)
  const until = Number((await store.compact()).journalUntil)
  expect(Math.floor((until - began) / DAY_MS)).toBe(7)
  await cluster.prune(began)
  await cluster.replica.save().then(() => cluster.report())
  await cluster.noteBackup(cluster.savedIndex)
  await cluster.prune(until)
  expect(journal.items.some(({ item }) => Buffer.from(item).includes('a secret'))).toBe(false)
  expect(await store.compact()).not.toHaveProperty('journalUntil')
})

test.each([
  ['ahead', 365],
  ['behind', -365],
])('pruning keeps its schedule after the clock was a year %s', async (_, days) => {
  const journal = new MemoryJournal()
  const { store } = await nodeOf(journal)
  const [cluster, began] = [clusterOf(store), Date.now()]
  await cluster.prune(began)
  await cluster.prune(began + days * DAY_MS)
  await store.append(EVENT)
  const appended = journal.last
  // Backups and reports go by the applied index that is saved. An append can resolve just before that index advances.
  await cluster.node.catchUp(appended)
  await cluster.replica.save()
  await backupOf(store)
  await cluster.report()
  await cluster.prune(began + DAY_MS)
  await cluster.prune(began + 6 * DAY_MS)
  expect(journal.items[0]?.n).toBe(1)
  // A backup does not wait until the journal has recorded it.
  await eventually(async () => {
    await cluster.prune(began + 9 * DAY_MS)
    expect(journal.items[0]?.n).toBeGreaterThanOrEqual(appended)
  })
})

test('a backup waits for earlier appends that the journal has not answered, unless it is aborted', async () => {
  const { store, way } = await nodeOf(new MemoryJournal())
  const release = hold(way, ['put'])
  const stop = new AbortController()
  const appended = store.append(EVENT)
  const backup = store.backup(temporaryFolder())
  const aborted = failureOf(store.backup(temporaryFolder(), { signal: stop.signal }))
  await sleep(200)
  stop.abort('why')
  expect(await aborted).toBe('why')
  release()
  expect((await backup).position).toBe((await appended).position)
})

const way = new MemoryJournal().way()
test.each<[string, object]>([
  ['options.journal', { journal: 'postgres://user:secret@host/db' }],
  ['options.journal', { journal: { ...way, last: undefined } }],
  ['options.journal', { journal: null }],
  ['options.journalTimeoutMs', { journalTimeoutMs: 5 }],
  ['options.journalTimeoutMs', { journal: way, journalTimeoutMs: 0 }],
  ['options.journalTimeoutMs', { journal: way, journalTimeoutMs: '5' }],
  ['options.link', { link: { url: 'http://127.0.0.1:1' } }],
  ['options.link', { journal: way, link: 'http://127.0.0.1:1' }],
  ['options.link.url', { journal: way, link: { url: 'nowhere' } }],
  ['options.link.tokn', { journal: way, link: { url: 'http://127.0.0.1:1', tokn: 'a' } }],
  ['options.journal', { journal: way, readOnly: true }],
])('a bad %s is refused before anything is made (%#)', async (argument, options) => {
  const folder = temporaryFolder()
  const error = await failureOf(openStore(folder, options as StoreOptions))
  expect(error).toMatchObject({ code: 'ERR_INVALID_ARGUMENT', argument })
  expect(error.message).not.toContain('secret')
  expect(readdirSync(folder)).toEqual([])
})
