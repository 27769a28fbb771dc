// Declared indexes on nodes: the journal carries the definitions, and each node builds its own files.
import { expect, test, vi } from 'vitest'
import {
  appendOrders,
  CUSTOMER,
  expectIndexed,
  ofCustomer,
  valueFiles,
} from '../helpers/indexes.js'
import { eventually } from '../server/servers.js'
import { EVENT, expectEqual, nodeOf, twoNodes } from './nodes.js'

vi.setConfig({ testTimeout: 120_000 })

test('all nodes build an index, have it after a restart, and remove its files', async () => {
  const options = { segmentMaxBytes: 2 ** 20 }
  const { journal, a, b } = await twoNodes(options)
  await appendOrders(a.store)
  await a.store.indexes.create(CUSTOMER)
  await expectIndexed(a.store)
  await eventually(() => expect(valueFiles(b.folder)).not.toEqual([]))
  await b.store.close()
  const restarted = await nodeOf(journal, { folder: b.folder })
  for (const { store } of [restarted, await nodeOf(journal, options)]) await expectIndexed(store)
  expect(await restarted.store.indexes.delete('customer')).toBe(true)
  await eventually(() => expect([a.folder, b.folder].flatMap(valueFiles)).toEqual([]))
})

test('a value stays unique when two nodes append it at once', async () => {
  const { a, b } = await twoNodes()
  await a.store.indexes.create(CUSTOMER)
  const appends = Array.from({ length: 400 }, (_, id) => ofCustomer(id)).flatMap((match) =>
    [a, a, b].map(({ store }) =>
      store.append({ ...EVENT, ...match }, { unless: { match } }).catch(({ code }) => code),
    ),
  )
  const refused = (await Promise.all(appends)).filter((code) => code === 'ERR_CONDITION_FAILED')
  expect(refused).toHaveLength(800)
  await expectEqual(a.store, b.store)
  expect(await b.store.head()).toBe(399)
})
