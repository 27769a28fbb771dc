// A projection starts while the store cannot record that, and a retention rule wants to expire its events.

import { expect, test, vi } from 'vitest'
import type { Store } from '../../index.js'
import { fromSystem } from '../../src/core/errors/errors.js'
import { projectionRegistry } from '../../src/folds/projections/registry.js'
import { holdMessages } from '../helpers/retention.js'
import { embeddedContextOf, eventsOf, openStore, temporaryFolder } from '../helpers/stores.js'
import { shrinkTimeouts } from '../helpers/timeouts.js'
import { warningsOf } from '../helpers/warnings.js'

const COUNT = { name: 'count', revision: 1, initial: () => 0, apply: (count: number) => count + 1 }
const LAST = { name: 'last', match: { entity: 'a' }, maxCount: 1 }

/** Opens a store with ten events, and starts a projection while its record does not fit on the disk. */
async function startedOnFullDisk() {
  const store = await openStore(temporaryFolder())
  await store.append(eventsOf('a', 10))
  const { records } = projectionRegistry(embeddedContextOf(store))
  const full = fromSystem('state', Object.assign(new Error('no space'), { code: 'ENOSPC' }))
  const update = vi.spyOn(records, 'update').mockRejectedValue(full)
  expect(await store.project(COUNT, LAST.match).upTo()).toBe(10)
  return { store, records, freeSpace: () => update.mockRestore() }
}

/** Returns the projection's state in a copy of the files, which lacks whatever closing would save. */
async function countAfterCrash(store: Store): Promise<number> {
  const copy = temporaryFolder()
  await store.backup(copy)
  return (await openStore(copy)).project(COUNT, LAST.match).upTo()
}

const visible = (store: Store) => store.stream('a').count()

test('a rule records the projection and has it saved, before it expires its events', async () => {
  const { store, freeSpace } = await startedOnFullDisk()
  freeSpace()
  await store.retention.set(LAST)
  expect([await visible(store), await countAfterCrash(store)]).toEqual([1, 10])
})

test('while that is impossible, the rule spares its events and says why', async () => {
  const { store } = await startedOnFullDisk()
  await store.retention.set(LAST)
  expect(await holdMessages(store)).toContainEqual(
    expect.stringMatching(/'count'.*cannot be recorded/),
  )
  expect([await visible(store), await countAfterCrash(store)]).toEqual([10, 10])
})

test('the record is stored as soon as there is room, and a long wait for that warns', {
  tags: 'slow',
}, async () => {
  shrinkTimeouts({ longWait: 0 })
  const warnings = await warningsOf('TASK_FAILING', async () => {
    const { records, freeSpace } = await startedOnFullDisk()
    await vi.waitUntil(() => vi.mocked(records.update).mock.calls.length > 1, 20_000)
    freeSpace()
    await expect.poll(async () => (await records.all()).size, { timeout: 20_000 }).toBe(1)
  })
  expect(warnings).toEqual([expect.stringContaining('cannot be recorded')])
})

test('a rule spares the events of a running projection whose record an earlier writer never stored', async () => {
  const store = await openStore(temporaryFolder())
  await store.append(eventsOf('a', 10))
  await store.project(COUNT, LAST.match).upTo()
  const { records } = projectionRegistry(embeddedContextOf(store))
  for (const key of [...(await records.all()).keys()]) await records.remove(key)
  await store.retention.set(LAST)
  expect(await holdMessages(store)).toEqual([
    expect.stringMatching(/'count'.*call project\(\) again/),
  ])
  expect(await visible(store)).toBe(10)
})
