// An erasure says until when a journal has the person.
import { expect, test } from 'vitest'
import type { Store } from '../../index.js'
import { compactFiles } from '../../src/deletion/compaction/compact-files.js'
import { overdueCopies } from '../../src/personal/erasure/awaited-copies.js'
import { erasure, keys, memoryVault, registered } from '../helpers/encryption.js'
import { embeddedContextOf, openStore, temporaryFolder } from '../helpers/stores.js'
import { MemoryJournal } from './memory-journal.js'
import { clusterOf, filesWith, nodeOf } from './nodes.js'

const personal = { registered: { subject: 'entity' } } as const
const WAITING = { ...erasure(1, 'journal'), until: expect.any(Date) }

/** What a node would list two days after an estimate. */
const listedAfter = (node: Store, until: unknown) =>
  overdueCopies(embeddedContextOf(node), Number(until) + 2 * 86_400_000)
const OVERDUE = [{ code: 'ERASURE_INCOMPLETE', message: expect.stringContaining('The journal') }]

/** Prunes what the journal has now, after `meanwhile` has added more. */
async function prune(
  node: Store,
  until: unknown,
  meanwhile: () => Promise<unknown>,
): Promise<void> {
  const cluster = clusterOf(node)
  await cluster.prune(Date.now())
  await meanwhile()
  await cluster.replica.save().then(() => cluster.report())
  await cluster.noteBackup(cluster.savedIndex)
  await cluster.prune(Number(until))
}

test("the vault's journal is reported until it has lost the key, whoever is erased later", async () => {
  const { store: vault } = await nodeOf(new MemoryJournal())
  const store = await openStore(temporaryFolder(), {
    encryption: { keys, vault, personal },
  } as never)
  await store.append([registered('ada', 'a'), registered('bob', 'b')])
  const erased = await store.erase('ada')
  expect(erased).toEqual(WAITING)
  await prune(vault, erased.until, () => store.erase('bob'))
  expect(await store.erase('ada')).toEqual(erasure(0))
  expect(await store.erase('bob')).toEqual({ ...WAITING, keys: 0 })
})

test("the store's journal is reported only while it may have purged plaintext", async () => {
  const journal = new MemoryJournal()
  const { store: keyless, folder } = await nodeOf(journal)
  await keyless.append(registered('ada', 'a'))
  await keyless.close()
  const encryption = { keys, vault: await memoryVault(), personal }
  const { store } = await nodeOf(journal, { folder, encryption } as never)
  await store.append([registered('ada', 'a'), registered('bob', 'b')])
  expect(await store.erase('bob')).toEqual(erasure(1))
  await store.redact('ada', { upTo: 0 })
  await store.compact()
  const erased = await store.erase('ada')
  expect(erased).toEqual(WAITING)
  expect(await store.problems()).toEqual([])
  expect(await listedAfter(store, erased.until)).toEqual(OVERDUE)
  await prune(store, erased.until, async () => {})
  expect(await listedAfter(store, erased.until)).toEqual([])
  expect(await store.erase('ada')).toEqual(erasure(0))
})

test("the store's journal is reported while it has a snapshot that the program has removed", async () => {
  const encryption = { keys, vault: await memoryVault(), personal }
  const { store } = await nodeOf(new MemoryJournal(), { encryption } as never)
  await store.append([registered('ada', 'a'), registered('bob', 'b')])
  await store.snapshots.save('ada', { version: 0, state: { email: 'a' } })
  await store.snapshots.delete('ada')
  expect(await store.erase('bob')).toEqual(erasure(1))
  const erased = await store.erase('ada')
  expect(erased).toEqual(WAITING)
  await prune(store, erased.until, async () => {})
  expect(await store.erase('ada')).toEqual(erasure(0))
})

test('every node purges the expired plaintext that an erasure has counted on', async () => {
  const journal = new MemoryJournal()
  const [{ store: keyless, folder }, other] = [await nodeOf(journal), await nodeOf(journal)]
  await keyless.append([registered('ada', 'plain-secret'), registered('bob', 'b'.repeat(10_000))])
  await keyless.close()
  const encryption = { keys, vault: await memoryVault(), personal }
  const { store } = await nodeOf(journal, { folder, encryption } as never)
  await store.append(registered('ada', 'a'))
  await store.retention.set({ name: 'last', match: { entity: 'ada' }, maxCount: 1 })
  await expect.poll(() => store.stream('ada').toArray(), { timeout: 20_000 }).toHaveLength(1)
  // This is what a node does in its own time. Unlike compact(), it asks nothing of the others.
  await compactFiles(embeddedContextOf(store).session, 'final', 0)
  expect(filesWith(folder, 'plain-secret')).toEqual([])
  const follow = () => other.store.sync().then(() => clusterOf(other.store).purges.follow())
  await follow()
  expect(filesWith(other.folder, 'plain-secret')).not.toEqual([])
  await store.erase('ada')
  await follow()
  expect(filesWith(other.folder, 'plain-secret')).toEqual([])
})

test("a wait for the vault's journal is a problem only while it is overdue", async () => {
  const { store: vault } = await nodeOf(new MemoryJournal())
  const store = await openStore(temporaryFolder(), {
    encryption: { keys, vault, personal },
  } as never)
  await store.append(registered('ada', 'a'))
  const { until } = await store.erase('ada')
  expect(await store.problems()).toEqual([])
  expect(await listedAfter(store, until)).toEqual([])
  expect(await listedAfter(vault, until)).toEqual(OVERDUE)
  await prune(vault, until, async () => {})
  expect(await listedAfter(vault, until)).toEqual([])
  const { state } = embeddedContextOf(vault)
  await state.settled()
  expect((await state.list('node', 'awaited/').next()).value ?? []).toEqual([])
})
