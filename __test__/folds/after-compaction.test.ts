// States and receipts that rest on events which rules have hidden, before and after these leave the files.

import { truncateSync } from 'node:fs'
import { join } from 'node:path'
import { beforeEach, describe, expect, test } from 'vitest'
import { type Fold, Store, uuidFrom } from '../../index.js'
import { runWithProgress } from '../../src/core/addon/progress.js'
import { ExpiredSpace } from '../../src/deletion/retention/expired-space.js'
import { contextOf } from '../../src/store.js'
import { setAndRelease } from '../helpers/retention.js'
import { openStore, temporaryFolder, testOfWriter, WAY } from '../helpers/stores.js'

const all: Fold<number> = { initial: () => 0, apply: (count) => count + 1 }
const ofK: Fold<number> = { ...all, facts: ['k'] }
const saved: Fold<number> = { ...ofK, name: 'k', revision: 1, snapshotEvery: 1 }
const hidden = { code: 'ERR_HISTORY_HIDDEN' }

let path: string
let store: Store
beforeEach(async () => {
  path = temporaryFolder()
  store = await openStore(path, { durability: 'none' })
})

async function reopen(): Promise<void> {
  await store.close()
  store = await openStore(path, { durability: 'none' })
}

/** Appends an event for each letter, which is its fact. */
const append = (facts: string, entity = 'a') =>
  store.append([...facts].map((fact) => ({ entity, fact, payload: { by: 'Ada' } })))

describe('a load with asOf', () => {
  const answers = async (fold: Fold<number>) => {
    const head = await store.head()
    const load = (_: unknown, asOf: number) =>
      store.load(fold, 'a', { asOf }).then(
        ({ state }) => state,
        ({ code }) => code,
      )
    return Promise.all(Array.from({ length: head + 1 }, load))
  }

  test.each(['nkknn', 'kkknn', 'nkkkkknknn', 'nnnnkk'])('misses the same of %s', async (facts) => {
    await append('xx', 'b')
    await append(facts)
    await store.retention.set({ name: 'r', match: { entity: 'a' }, maxCount: 2 })
    const before = await answers(ofK)
    await store.compact()
    expect(await answers(ofK)).toEqual(before)
  })

  test('does not miss what rules about other facts have hidden', async () => {
    await append('kmmmmmm')
    await store.retention.set({ name: 'r', match: { fact: 'm' }, maxCount: 2 })
    await store.compact()
    expect(await answers(ofK)).toEqual([1, 1, 1, 1, 1, 1, 1])
  })

  test('misses what follows a snapshot', async () => {
    await append('kn')
    await store.load(saved, 'a')
    await reopen()
    await append('kkkkk')
    await setAndRelease(store, { name: 'r', match: { fact: 'k' }, maxCount: 1 })
    const before = await answers(saved)
    expect(before.slice(1, 3)).toEqual([1, hidden.code])
    await store.compact()
    expect(await answers(saved)).toEqual(before)
  })
})

describe('the only snapshot of a fold with facts', () => {
  beforeEach(async () => {
    await append('nkkkkkn')
    await store.load(saved, 'a')
    await reopen()
    await setAndRelease(store, { name: 'r', match: { fact: 'k' }, maxCount: 2 })
  })

  test.each([
    ['redact', 6],
    ['delete', 5],
  ] as const)('outlives %s() of other facts, and compact()', async (call, version) => {
    for (const dryRun of [true, false]) {
      expect(await store[call]({ fact: 'n' }, { dryRun })).not.toHaveProperty('lostStates')
    }
    expect(await store.load(saved, 'a')).toEqual({ state: 5, version })
    await store.compact()
    await reopen()
    expect(await store.load(saved, 'a')).toEqual({ state: 5, version })
    expect(await store.execute(saved, 'a', () => ({ fact: 'k' }))).toMatchObject({ state: 6 })
  })

  testOfWriter('outlives it when rules give space back', async () => {
    await store.retention.set({ name: 'n', match: { fact: 'n' }, maxCount: 1 })
    await store.delete({ fact: 'n' })
    const { session, state } = contextOf(store, 'test')
    await new ExpiredSpace(session, state).reclaim()
    // Rules leave the newest file alone, so the engine is told to write it again.
    await runWithProgress(
      { signal: undefined, onProgress: undefined },
      (opening) => session.addon.compact('all', session.addon.deletionEpoch, false, opening),
      async () => {},
    )
    expect(await store.load(saved, 'a')).toMatchObject({ state: 5 })
  })

  test('is lost with events of its own facts, also if these were removed', async () => {
    const lost = { lostStates: ['a'] }
    expect(await store.redact({ fact: 'k' }, { dryRun: true })).toMatchObject(lost)
    await store.compact()
    expect(await store.redact('a', { partial: true })).toMatchObject(lost)
    await expect(store.load(saved, 'a')).rejects.toMatchObject(hidden)
  })
})

test('a deletion names the read models that are lost with it', { tags: 'slow' }, async () => {
  const sales = { ...all, name: 'sales', revision: 1 }
  const tills = { ...all, name: 'tills', revision: 1 }
  const total = (fold: Fold<number>) =>
    store.project(fold, { scope: 'shop', ...(fold === tills && { entity: 'till' }) }).upTo()
  await append('mmmmm', 'sensor')
  await store.append(Array(5).fill({ entity: 'till', fact: 's', scope: 'shop' }))
  await Promise.all([total(sales), total(tills)])
  await store.retention.set({ name: 'r', match: { fact: ['m', 's'] }, maxCount: 2 })
  await reopen()
  expect(await store.delete('sensor', { dryRun: true })).not.toHaveProperty('lostReadModels')
  expect((await store.delete('till', { dryRun: true })).lostReadModels).toEqual(['sales', 'tills'])
  await store.compact()
  expect((await store.delete('sensor', { dryRun: true })).lostReadModels).toEqual(['sales'])
  const { id, lostReadModels } = await store.delete('sensor', { partial: true })
  expect(lostReadModels).toEqual(['sales'])
  expect(await total(tills)).toBe(5)
  await expect(total(sales)).rejects.toMatchObject(hidden)
  expect(await store.undelete(id)).not.toHaveProperty('lostReadModels')
  expect(await total(sales)).toBe(5)
})

test('a repeated command has the versions of the first one', async () => {
  const events = [...'abababa'].map((entity) => ({ entity, fact: 'm' }))
  const command = () => store.execute(all, [{ fact: 'm' }], () => events, { id: uuidFrom('c') })
  await command()
  await store.append([...events, ...events])
  await store.retention.set({ name: 'r', match: { fact: 'm' }, maxCount: 2 })
  await store.compact()
  expect([...((await command()).receipt?.versions ?? [])]).toEqual([
    ['a', 3],
    ['b', 2],
  ])
})

test('values that were lost with a state log that was replaced are reported until a repair', async () => {
  for (let nth = 0; nth < 9; nth++) await store.meta.set('k', nth)
  await store.close()
  truncateSync(join(path, 'state/0000000001/segments/0000000001.seg'), 4500)
  await reopen()
  await expect(store.meta.get('k')).rejects.toMatchObject({ code: 'ERR_STATE_LOST' })
  const damage = [{ file: 'state' }]
  expect(await store.verify()).toMatchObject({ ok: false, damage })
  await store.compact()
  await store.close()
  // The state log also has a record of each connected client that has written.
  const client = { kind: 'node', name: expect.stringMatching(/^client\//) }
  const clients = WAY === 'connected' ? [client] : []
  const lost = { values: [{ kind: 'meta', name: 'k' }, ...clients] }
  for (const dryRun of [true, false]) {
    expect(await Store.repair(path, { dryRun })).toMatchObject({ damage, lost })
  }
  await reopen()
  expect((await store.verify()).ok).toBe(true)
})
