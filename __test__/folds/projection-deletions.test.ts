// A projection in memory follows deletions, redactions and undeletions.
import { beforeEach, expect, test } from 'vitest'
import type { Fold, Store } from '../../index.js'
import { openStore, temporaryFolder, testWithFiles } from '../helpers/stores.js'

const REGISTERED = { fact: 'registered' }
const names: Fold<unknown[]> = {
  initial: () => [],
  apply: (list, { payload }) => [...list, (payload as { name?: string } | undefined)?.name],
}

let path: string
let store: Store
beforeEach(async () => {
  path = temporaryFolder()
  store = await openStore(path, { durability: 'none' })
  await store.append(['a', 'b'].map((name) => ({ entity: name, ...REGISTERED, payload: { name } })))
})

test.each([undefined, 'names'])('upTo() waits for the rebuild, with the name %s', async (name) => {
  const list = store.project({ ...names, name, revision: 1 }, REGISTERED)
  expect(await list.upTo()).toEqual(['a', 'b'])
  const { id } = await store.delete('a')
  expect(await list.upTo()).toEqual(['b'])
  await store.undelete(id)
  expect(await list.upTo(0)).toEqual(['a', 'b'])
  await store.redact('b', { members: ['name'] })
  expect(await list.upTo()).toEqual(['a', undefined])
  await list.close()
  expect(await store.project({ ...names, name, revision: 1 }, REGISTERED).upTo()).toEqual([
    'a',
    undefined,
  ])
})

test('the state changes without upTo() too', async () => {
  const list = store.project(names, REGISTERED)
  await list.upTo()
  await store.delete('a')
  await expect.poll(() => list.state).toEqual(['b'])
})

testWithFiles('a read-only store notices the deletions of its writer', async () => {
  const list = (await openStore(path, { readOnly: true })).project(names, REGISTERED)
  await list.upTo()
  await store.delete('a')
  expect(await list.upTo(1)).toEqual(['b'])
  await store.delete('b')
  await expect.poll(() => list.state).toEqual([])
})

test('the deletion of other events rebuilds nothing', async () => {
  const list = store.project(names, REGISTERED)
  await store.append({ entity: 'c', fact: 'visited' })
  const before = await list.upTo()
  await store.delete('c')
  expect(await list.upTo()).toBe(before)
})

test('each of many deletions in a row is reflected when its upTo() resolves', async () => {
  const entities = Array.from({ length: 20 }, (_, nth) => `user:${nth}`)
  await store.append(entities.map((name) => ({ entity: name, ...REGISTERED, payload: { name } })))
  const list = store.project(names, REGISTERED)
  await Promise.all(
    entities.map(async (entity) => {
      await store.delete(entity)
      expect(await list.upTo()).not.toContain(entity)
    }),
  )
})

test('a projection that cannot be rebuilt refuses a deletion, or else stops and is listed', async () => {
  const list = store.project(names, REGISTERED)
  await list.upTo(await store.append({ entity: 'a', ...REGISTERED, payload: { name: 'c' } }))
  await store.retention.set({ name: 'last', match: {}, maxCount: 1 })
  expect(await list.upTo()).toEqual(['a', 'b', 'c'])
  const stopped = expect(list.stopped).rejects.toMatchObject({ code: 'ERR_HISTORY_HIDDEN' })
  await expect(store.delete('b')).rejects.toThrow("the projection '(unnamed)'")
  await store.delete('b', { partial: true })
  await expect(list.upTo()).rejects.toMatchObject({ code: 'ERR_HISTORY_HIDDEN' })
  await stopped
  expect(await store.problems()).toMatchObject([{ code: 'PROJECTION_STOPPED' }])
})
