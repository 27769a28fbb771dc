// Whoever has read the event of an erasure can no longer decrypt its subject, however far its view of the vault lags.
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { type Fold, Store } from '../../index.js'
import { MemoryJournal } from '../cluster/memory-journal.js'
import { nodeOf } from '../cluster/nodes.js'
import { stores } from '../helpers/cleanup.js'
import { encryptingStore, keys, memoryVault, secretOf } from '../helpers/encryption.js'
import { openStore, temporaryFolder, testOfWriter } from '../helpers/stores.js'
import { relayTo } from '../helpers/test-relay.js'

const TAG = '$subject-erased'
const RECORD = { entity: 'e', fact: 'erased', tags: ['!', 'a', 'b'] }
const COUNT = 100
const secrets: Fold<number> = {
  name: 'secrets',
  snapshotEvery: 1,
  initial: () => 0,
  apply: (count, { payload }) => count + (payload ? 1 : 0),
}

/** Returns a store whose line to the vault is slow, and a function that does what another process's `erase()` does. */
async function lagging() {
  const near = await memoryVault()
  const { url, token } = await near.serve({ host: '127.0.0.1', port: 0 })
  const relay = await relayTo(Number(new URL(url).port))
  const vault = await Store.connect(relay.url, { token })
  stores.add(vault)
  const store = await openStore(temporaryFolder(), { encryption: { keys, vault } })
  await store.append(Array(COUNT).fill(secretOf('ada')))
  expect((await store.load(secrets, 'e')).state).toBe(COUNT)
  const erase = async () => {
    relay.set({ delayMs: 200 }, 'down')
    await near.append({ entity: 'ada', fact: 'erased' })
    await store.append({ ...RECORD, tags: [...RECORD.tags, TAG] })
  }
  return { store, erase }
}

const READS: Record<string, (store: Store) => Promise<unknown>> = {
  'latest()': (store) => store.latest('e'),
  'event()': (store) => store.event(COUNT),
  'a query': (store) => store.query({ fact: 'erased' }).toArray(),
  'a consumer': async (store) =>
    (await store.consume('c', { fact: 'erased' }, () => {}, { from: 'start' })).upTo(),
  'a fold that does not decrypt': (store) =>
    store.load({ ...secrets, name: 'plain', decrypt: false }, 'e'),
  'a load from a snapshot': async (store) => expect((await store.load(secrets, 'e')).state).toBe(0),
  'a command': (store) =>
    store.execute(secrets, 'e', (state) => {
      expect(state).toBe(0)
      return { fact: 'decided' }
    }),
}

test.each(Object.entries(READS))(
  'nothing is decrypted after %s has read the event',
  { tags: 'slow' },
  async (_, read) => {
    const { store, erase } = await lagging()
    await erase()
    await read(store)
    expect((await store.event(0))?.erased).toBe(true)
  },
)

test.each([{}, { fact: 'f' }])(
  'a projection over %j is rebuilt first',
  { tags: 'slow' },
  async (filter) => {
    const { store, erase } = await lagging()
    await using projection = store.project(secrets, filter)
    expect(await projection.upTo()).toBe(COUNT)
    await erase()
    if ('fact' in filter) await store.latest('e')
    expect(await projection.upTo()).toBe(0)
  },
)

testOfWriter('a node of the vault catches up with its journal', async () => {
  const [journal, path] = [new MemoryJournal(), temporaryFolder()]
  const [near, far] = [await nodeOf(journal), await nodeOf(journal)]
  const one = await openStore(path, { encryption: { keys, vault: near.store } })
  await one.append(secretOf('ada'))
  const two = await openStore(path, { readOnly: true, encryption: { keys, vault: far.store } })
  const before = await two.event(0)
  await one.erase('ada', { append: RECORD })
  expect([(await two.latest('e'))?.fact, before?.erased]).toEqual(['erased', true])
})

test('a tag that is imported from another vault, or forged, erases nobody and holds up no reader', async () => {
  const [{ store: source }, { store }] = [await encryptingStore(), await encryptingStore()]
  const file = join(temporaryFolder(), 'events.ndjson')
  await source.erase('ada', { append: RECORD })
  await source.export(file)
  await store.append(secretOf('ada', 1, 'ada'))
  await store.event(0)
  await store.import(file)
  await store.append({ ...RECORD, tags: [TAG] })
  expect(await store.query({ tags: { all: [TAG] } }).toArray()).toHaveLength(2)
  expect((await store.event(0))?.payload).toBe(1)
})

test('an event without room for the tag is refused before anybody is erased', async () => {
  const { store, vault } = await encryptingStore()
  const tags = Array.from({ length: 64 }, (_, nth) => `${nth}`)
  await expect(store.erase('ada', { append: { ...RECORD, tags } })).rejects.toMatchObject({
    code: 'ERR_LIMIT_EXCEEDED',
  })
  expect(await vault.head()).toBe(-1)
})
