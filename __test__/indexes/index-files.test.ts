// The files of declared indexes: they are derived, and they leave the disk with what they were derived from.
import { readFileSync, rmSync, writeFileSync } from 'node:fs'
import { describe, expect, test, vi } from 'vitest'
import { generateKey, Store, type StoreOptions } from '../../index.js'
import { overwrite } from '../helpers/damage.js'
import {
  appendOrders,
  CUSTOMER,
  expectIndexed,
  ofCustomer,
  SMALL_SEGMENTS,
  valueFiles,
  zeroBlock,
} from '../helpers/indexes.js'
import { keys } from '../helpers/keys.js'
import { rejected } from '../helpers/refusals.js'
import { openStore, positions, temporaryFolder } from '../helpers/stores.js'

vi.setConfig({ testTimeout: 120_000 })

const eventually = (check: () => unknown) => vi.waitFor(check, { timeout: 20_000, interval: 20 })

/** Returns the folder of a closed store whose sealed segments have their value files. */
async function indexedFolder(options: StoreOptions = {}): Promise<string> {
  const folder = temporaryFolder()
  const store = await openStore(folder, { ...SMALL_SEGMENTS, ...options })
  await store.indexes.create(CUSTOMER)
  await appendOrders(store)
  await store.close()
  expect(valueFiles(folder).length).toBeGreaterThan(2)
  return folder
}

/** The hashes in all value files. */
function hashesIn(folder: string): Set<number> {
  const hashes = valueFiles(folder).flatMap((path) => {
    const bytes = readFileSync(path)
    // The number of rows is the last field of the header.
    const length = bytes.readUInt32LE(16 + bytes.readUInt32LE(16))
    return Array.from({ length }, (_, row) => bytes.readUInt32LE(4096 + row * 8 + 4))
  })
  return new Set(hashes)
}

describe.each([
  ['plain', {}],
  ['protected', { integrity: { keys } }],
])('in a %s store', (_, options) => {
  test('missing and damaged files change no result, and are built again', async () => {
    const folder = await indexedFolder(options)
    for (const [nth, path] of valueFiles(folder).entries()) {
      if (nth === 2) rmSync(path)
      else zeroBlock(path, nth % 2)
    }
    const store = await openStore(folder, options)
    expect(await store.query(ofCustomer(7)).count()).toBe(8)
    await expectIndexed(store)
  })

  // 1,024 rows fill the blocks 1 and 2, and the directory follows.
  test.each([1, 2, 3])('damage to block %i of a larger file hides no event', async (block) => {
    const folder = temporaryFolder()
    const ids = Array.from({ length: 1024 }, (_, id) => id)
    const filling = await openStore(folder, { ...SMALL_SEGMENTS, ...options })
    await filling.indexes.create(CUSTOMER)
    await filling.append(ids.map((id) => ({ entity: 'e', fact: 'f', ...ofCustomer(id) })))
    await filling.close()
    expect(valueFiles(folder)).toHaveLength(1)
    for (const path of valueFiles(folder)) zeroBlock(path, block)
    const store = await openStore(folder, options)
    expect(await store.query({ payload: { customer: { id: ids } } }).count()).toBe(1024)
    await expectIndexed(store, 1)
  })

  test('a restored backup builds its files unasked', { tags: 'slow' }, async () => {
    const [store, backup] = [
      await openStore(await indexedFolder(options), options),
      temporaryFolder(),
    ]
    await store.backup(backup)
    expect(valueFiles(backup)).toEqual([])
    const restored = await openStore(backup, options)
    await eventually(() => expect(valueFiles(backup)).not.toEqual([]))
    await expectIndexed(restored)
  })

  test('the hashes of redacted and deleted values are gone after a compaction', async () => {
    const folder = await indexedFolder(options)
    const before = hashesIn(folder).size
    const store = await openStore(folder, options)
    await store.redact(ofCustomer(1), { members: ['customer'] })
    await store.delete(ofCustomer(2))
    await store.compact()
    expect(hashesIn(folder).size).toBe(before - 2)
    await expectIndexed(store)
  })
})

test('every value is found in its file, also beside one that most events have', async () => {
  const folder = temporaryFolder()
  const ids = Array.from({ length: 12_000 }, (_, nth) => (nth % 20 === 0 ? nth : -1))
  const filling = await openStore(folder, SMALL_SEGMENTS)
  await filling.indexes.create(CUSTOMER)
  await filling.append(ids.map((id) => ({ entity: 'e', fact: 'f', ...ofCustomer(id) })))
  await filling.close()
  const store = await openStore(folder)
  expect(await store.indexes.list().first()).toMatchObject({ sizeBytes: 12_000 * 8 })
  const find = async (id: number, window = {}) =>
    positions(await store.query(ofCustomer(id), window).toArray())
  for (const id of ids.filter((id) => id >= 0)) {
    expect([await find(id), await find(id + 1)]).toEqual([[id], []])
  }
  expect(await find(-1)).toHaveLength(11_400)
  expect(await find(-1, { from: 5999, asOf: 6002 })).toEqual([5999, 6001, 6002])
})

test('a compaction removes the files that an interrupted one has left', async () => {
  const folder = await indexedFolder()
  const [path = ''] = valueFiles(folder)
  const bytes = readFileSync(path)
  const store = await openStore(folder)
  await store.redact(ofCustomer(1))
  await store.compact()
  writeFileSync(path, bytes)
  await store.compact()
  expect(valueFiles(folder)).not.toContain(path)
})

test('files leave the disk with the last index that uses them', async () => {
  const folder = await indexedFolder()
  const store = await openStore(folder)
  expect((await store.indexes.list().first())?.sizeBytes).toBeGreaterThanOrEqual(600 * 8)
  await store.indexes.create({ ...CUSTOMER, name: 'twin' })
  await store.indexes.delete('twin')
  await expectIndexed(store)
  await store.indexes.delete('customer')
  await eventually(() => expect(valueFiles(folder)).toEqual([]))
})

test('an index outlasts protecting the store, and a change of keys', async () => {
  const [folder, newer] = [await indexedFolder(), generateKey()]
  await Store.protect(folder, { keys })
  const store = await openStore(folder, { integrity: { keys: `${newer}\n${keys}` } })
  await expectIndexed(store)
  await store.compact({ rekey: true })
  await store.close()
  const rekeyed = await openStore(folder, { integrity: { keys: newer } })
  await expectIndexed(rekeyed)
})

test('no use of an index reads the records of other values', async () => {
  const folder = await indexedFolder()
  const filling = await openStore(folder, SMALL_SEGMENTS)
  await filling.append({ entity: 'e', fact: 'f', payload: { text: 'a tripwire for scans' } })
  await appendOrders(filling)
  await filling.close()
  overwrite(folder, 'a tripwire for scans')
  const store = await openStore(folder)
  await store.append(
    { entity: 'e', fact: 'f', ...ofCustomer(100) },
    { unless: { match: ofCustomer(100) } },
  )
  expect(await store.query(ofCustomer(7)).count()).toBe(16)
  expect(await store.query(ofCustomer(7), { orderBy: 'clock' }).toArray()).toHaveLength(16)
  for await (const { position } of store.subscribe(ofCustomer(100), { from: 0 })) {
    expect(position).toBe(1601)
    break
  }
  expect((await store.delete(ofCustomer(7))).events).toBe(16)
  await expect(store.indexes.create({ name: 'other', on: 'id' })).rejects.toThrow(/damaged/)
})

test('a read-only store uses the files of its writer while runs merge, and declares nothing', {
  tags: 'slow',
}, async () => {
  const folder = temporaryFolder()
  const writer = await openStore(folder, { durability: 'none' })
  const reader = await openStore(folder, { readOnly: true })
  await writer.indexes.create(CUSTOMER)
  // Two rounds fill a run.
  for (let round = 1; round <= 14; round++) {
    await appendOrders(writer, 1, 45_000)
    expect(await reader.query(ofCustomer(7)).count()).toBe(round)
  }
  await writer.close()
  await expectIndexed(reader, 14)
  expect(await reader.indexes.list().toArray()).toMatchObject([{ position: 1399 }])
  await reader.indexes.create(CUSTOMER)
  await rejected(() => reader.indexes.create({ name: 'id', on: 'id' }), 'ERR_READ_ONLY')
  await rejected(() => reader.indexes.delete('customer'), 'ERR_READ_ONLY')
})
