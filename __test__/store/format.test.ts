// Releases up to 0.4.0 open only stores of format 1.
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { Store } from '../../index.js'
import { formatOf, setFormat } from '../helpers/manifest.js'
import { rejected } from '../helpers/refusals.js'
import { eventsOf, openStore, temporaryFolder } from '../helpers/stores.js'

async function storeOfFormat(format: number): Promise<string> {
  const folder = temporaryFolder()
  const store = await openStore(folder)
  await store.append(eventsOf('a', 3))
  await store.close()
  expect(formatOf(folder)).toBe(2)
  setFormat(folder, format)
  return folder
}

test.each([{}, { shared: true }])(
  'opening for writing with %o upgrades a store',
  async (options) => {
    const folder = await storeOfFormat(1)
    const store = await openStore(folder, options)
    expect(formatOf(folder)).toBe(2)
    expect(await store.verify()).toMatchObject({ ok: true, events: 3 })
  },
)

test('reading a store and backing it up leave a way back to its release', async () => {
  const [folder, backup] = [await storeOfFormat(1), temporaryFolder()]
  const store = await openStore(folder, { readOnly: true })
  expect(await store.all().count()).toBe(3)
  await store.backup(backup)
  expect([formatOf(folder), formatOf(backup)]).toEqual([1, 1])
})

test('a store of a later format is refused, and left as it is', async () => {
  const folder = await storeOfFormat(3)
  const before = readFileSync(join(folder, 'MANIFEST'))
  for (const options of [{}, { readOnly: true }]) {
    const { message } = await rejected(() => Store.open(folder, options), 'ERR_FORMAT')
    expect(message).toContain('open the store with a newer version')
  }
  await rejected(() => Store.repair(folder), 'ERR_FORMAT')
  expect(readFileSync(join(folder, 'MANIFEST'))).toEqual(before)
})
