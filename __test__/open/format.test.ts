import { expect, test } from 'vitest'
import { formatOf, setFormat } from '../helpers/manifest.js'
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
