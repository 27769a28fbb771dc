// Nodes of a protected store, whose journal items have MACs.
import { expect, test } from 'vitest'
import { generateKey, Store } from '../../index.js'
import { type ItemKeys, itemKeysOf } from '../../src/cluster/item-macs.js'
import { decodeItem, encodeItem, type Item } from '../../src/cluster/items.js'
import { keyRing } from '../../src/files/secrets.js'
import { leaveCluster } from '../../src/open/node.js'
import { verifyEvent, verifyHead } from '../../src/proof/index.js'
import { keys, SIGNING, verifier } from '../helpers/keys.js'
import { rejected } from '../helpers/refusals.js'
import { eventsOf, temporaryFolder } from '../helpers/stores.js'
import { allowWarnings } from '../helpers/warnings.js'
import { MemoryJournal } from './memory-journal.js'
import { deafWay, EVENT, expectEqual, nodeOf, twoNodes } from './nodes.js'

const keysOf = (text: string): ItemKeys =>
  itemKeysOf({ keys: keyRing(text, 'keys'), legacy: false, signer: undefined })

test('nodes sign the same heads, and one that lags catches up for a proof or for since', async () => {
  const journal = new MemoryJournal()
  const a = await nodeOf(journal, { ...SIGNING, shared: true })
  const way = Object.assign(deafWay(journal), { maxItemBytes: 16_384 })
  const b = await nodeOf(journal, { ...SIGNING, way })
  await b.store.append({ ...EVENT, payload: new Uint8Array(100_000) })
  expect(Math.max(...journal.items.map(({ item }) => item.length))).toBe(16_384)
  await a.store.append(eventsOf('a', 300))
  const since = await a.store.signHead()
  expect(verifyHead(since, verifier).size).toBe(301)
  expect(verifyEvent(await b.store.proveEvent(300), verifier).head).toBe(since)
  const c = await nodeOf(journal, { integrity: { keys, since } })
  await expectEqual(a.store, b.store, c.store)
})

test('an item with any changed byte is refused', async () => {
  const { journal } = await twoNodes(SIGNING)
  const [item, own] = [journal.items[0]?.item as Uint8Array, keysOf(keys)]
  expect(decodeItem(item, own)).toMatchObject({ kind: 'beginning' })
  for (let at = 0; at < item.length; at++) {
    const changed = item.map((byte, nth) => (nth === at ? byte ^ 3 : byte))
    expect(decodeItem(changed, own)).toBeTypeOf('string')
  }
})

const FORGERIES: Record<string, (item: Item) => Uint8Array> = {
  'has no MAC': (item) => encodeItem(item, []),
  "is not in this node's ring": (item) => encodeItem(item, keysOf(generateKey())),
  'does not match its MAC': (item) =>
    encodeItem(
      item,
      keysOf(keys).map(({ id }) => ({ id, key: new Uint8Array(32) })),
    ),
}

test.each(Object.entries(FORGERIES))('a node stops at an item that %s', async (words, forged) => {
  allowWarnings('JOURNAL_FAILING')
  const { journal, a, b } = await twoNodes(SIGNING)
  await b.store.close()
  const before = journal.items.length
  await a.store.append(EVENT)
  await a.store.close()
  // The item that follows b's last one gets another MAC, or none.
  const [{ n, item } = expect.fail()] = journal.items.splice(before)
  journal.items.push({ n, item: forged(decodeItem(item, keysOf(keys)) as Item) })
  const { store } = await nodeOf(journal, { ...SIGNING, folder: b.folder, reads: 'local' })
  const error = await rejected(() => store.append(EVENT), 'ERR_JOURNAL', {
    reason: 'changed',
    item: n,
  })
  expect([error.message, await store.head()]).toEqual([expect.stringContaining(words), -1])
})

test('a new node with keys that do not fit the journal is refused', async () => {
  const { journal } = await twoNodes(SIGNING)
  await rejected(() => nodeOf(journal), 'ERR_KEY', { reason: 'missing' })
  const integrity = { keys: generateKey() }
  await rejected(() => nodeOf(journal, { integrity }), 'ERR_KEY', { reason: 'unknown' })
  const plain = await twoNodes()
  await rejected(() => nodeOf(plain.journal, SIGNING), 'ERR_KEY', { reason: 'unprotected' })
})

test('nodes go on while a new key moves to the front of their rings', async () => {
  const [journal, fresh] = [new MemoryJournal(), generateKey()]
  const a = await nodeOf(journal, { integrity: { keys: `${keys} ${fresh}` } })
  const b = await nodeOf(journal, { integrity: { keys: `${fresh} ${keys}` } })
  for (const { store } of [a, b, a]) await store.append(EVENT)
  await b.store.compact({ rekey: true })
  await Promise.all([a.store.close(), b.store.close()])
  const rekeyed = { folder: b.folder, integrity: { keys: `${fresh} ${keys}` } }
  await (await nodeOf(journal, rekeyed)).store.close()
  // It has applied all items of the old key by now.
  const { store } = await nodeOf(journal, { ...rekeyed, integrity: { keys: fresh } })
  await store.append(EVENT)
  await expectEqual(store, (await nodeOf(journal, { ...rekeyed, folder: a.folder })).store)
})

test('a cluster is protected by leaving its journal, and beginning a new one', async () => {
  const old = await nodeOf(new MemoryJournal())
  await old.store.append(eventsOf('a', 2))
  await old.store.close()
  await rejected(() => Store.protect(old.folder, { keys }), 'ERR_JOURNAL', { reason: 'missing' })
  await leaveCluster(old.folder)
  await Store.protect(old.folder, { keys })
  const [journal, folder] = [new MemoryJournal(), temporaryFolder()]
  const a = await nodeOf(journal, { ...SIGNING, folder: old.folder })
  await a.store.backup(folder)
  const b = await nodeOf(journal, { ...SIGNING, folder })
  await b.store.append(EVENT)
  await expectEqual(a.store, b.store)
  expect(await a.store.signHead()).toBe(await b.store.signHead())
})
