// Declared indexes over HTTP and on the command line.
import { expect, test, vi } from 'vitest'
import { tetralog } from '../helpers/command.js'
import { appendOrders, CUSTOMER, expectIndexed } from '../helpers/indexes.js'
import { openStore, temporaryFolder } from '../helpers/stores.js'
import { bearer, served, TOKENS, tokensFile } from './servers.js'

vi.setConfig({ testTimeout: 120_000 })

test('/indexes lets readers list, and only admins create and delete', async () => {
  const { store, call } = await served({ tokens: tokensFile() })
  await appendOrders(store, 8, 0)
  const status = async (method: string, body?: object, token = TOKENS.admin) =>
    (await call('/indexes/customer', { method, body, headers: bearer(token) })).status
  const { on } = CUSTOMER
  for (const body of [{}, { on: 'customer' }, { on, fact: [] }, { on, unique: true }])
    expect(await status('PUT', body)).toBe(400)
  expect(await status('PUT', { on }, TOKENS.append)).toBe(403)
  expect(await status('PUT', { on })).toBe(204)
  await expectIndexed(store)
  const { json } = await call('/indexes', { headers: bearer(TOKENS.read) })
  expect(json).toEqual([{ ...CUSTOMER, position: 799, sizeBytes: 0 }])
  expect(await status('DELETE', undefined, TOKENS.append)).toBe(403)
  expect([await status('DELETE'), await status('DELETE')]).toEqual([204, 404])
})

test.each(['closed', 'shared'])('tetralog indexes manages those of a %s store', async (state) => {
  const folder = temporaryFolder()
  const store = await openStore(folder, { shared: state === 'shared' })
  await appendOrders(store, 1, 0)
  if (state === 'closed') await store.close()
  const indexes = (words: string) => tetralog(['indexes', folder, ...words.split(' ')])
  const created = await indexes('customer --on payload.customer.id --fact placed --json')
  expect(JSON.parse(created.stdout)).toMatchObject({ ...CUSTOMER, fact: ['placed'], position: 99 })
  const replaced = await indexes('customer --on ["payload","a.b"] --json')
  expect(JSON.parse(replaced.stdout).on).toEqual(['payload', 'a.b'])
  for (const words of ['a', '--delete', '--on id', 'a --on id --delete', 'a --fact f', 'a --on ['])
    expect((await indexes(words)).code, words).toBe(2)
  expect((await indexes('a --on b')).stderr).toContain("a path like 'payload.customer.id'")
  expect(await indexes('customer --delete --json')).toMatchObject({ code: 0, stdout: '' })
  expect((await indexes('customer --delete')).stderr).toContain("no index 'customer'")
})
