// States of folds and read models that are made of encrypted events.

import { describe, expect, test, vi } from 'vitest'
import type { Fold, Store } from '../../index.js'
import { contextOf } from '../../src/store.js'
import { filesWith } from '../cluster/nodes.js'
import { encryptingStore, keys, secretOf } from '../helpers/encryption.js'
import { holdMessages, setAndRelease } from '../helpers/retention.js'
import { eventsOf, openStore, temporaryFolder, testOfWriter } from '../helpers/stores.js'
import { allowWarnings } from '../helpers/warnings.js'

let applied = 0
const names: Fold<unknown[]> = {
  name: 'names',
  revision: 1,
  snapshotEvery: 2,
  initial: () => [],
  apply(list, { payload }) {
    applied++
    list.push(payload)
  },
}
const PEOPLE = [secretOf('a', 'Lovelace'), secretOf('b', 'Hopper'), secretOf('a', 'Byron')]
const ALL = ['Lovelace', 'Hopper', 'Byron']
const WITHOUT_A = [undefined, 'Hopper', undefined]

/** Returns a state, and the number of events that it took. */
async function counted(make: () => Promise<unknown>): Promise<[unknown, number]> {
  applied = 0
  return [await make(), applied]
}

const WAYS = {
  'an entity': async (store: Store) => (await store.load(names, 'e')).state,
  'a query': async (store: Store) => (await store.load(names, [{ fact: 'f' }])).state,
  'a read model': (store: Store) => store.project(names, { fact: 'f' }).upTo(),
}

test.each(Object.entries(WAYS))(
  'the state of %s is saved encrypted, and made again after an erasure',
  async (_, stateOf) => {
    const { store, open, path } = await encryptingStore()
    await store.append(PEOPLE)
    expect(await counted(() => stateOf(store))).toEqual([ALL, 3])
    await store.close()
    expect(ALL.flatMap((name) => filesWith(path, name))).toEqual([])

    const second = await open()
    expect(await counted(() => stateOf(second))).toEqual([ALL, 0])
    await second.erase('a')
    expect(await stateOf(second)).toEqual(WITHOUT_A)
    await second.close()

    const third = await open()
    expect(await counted(() => stateOf(third))).toEqual([WITHOUT_A, 0])
    await third.erase('b')
    expect(await stateOf(third)).toEqual([undefined, undefined, undefined])
  },
)

test('a state that goes on from a saved one still depends on the subjects in that', async () => {
  const { store, open } = await encryptingStore()
  await store.append(PEOPLE)
  await store.load(names, 'e')
  await store.close()
  const second = await open()
  await second.append([secretOf('c', 1), secretOf('c', 2)])
  await second.execute(names, 'e', () => secretOf('c', 3))
  await second.close()
  const third = await open()
  await third.erase('a')
  expect((await third.load(names, 'e')).state).toEqual([...WITHOUT_A, 1, 2, 3])
})

test('a store without the vault does not get the state', async () => {
  const { store, open } = await encryptingStore()
  await store.append(PEOPLE)
  await store.load(names, 'e')
  await store.close()
  const other = await open({ encryption: undefined })
  await expect(other.load(names, 'e')).rejects.toMatchObject({ code: 'ERR_KEY', reason: 'missing' })
  expect(await other.snapshots.load('e', { name: 'names' })).toBeUndefined()
  expect(await other.snapshots.delete('e', { name: 'names' })).toBe(1)
  expect(await other.snapshots.list('e').count()).toBe(0)
})

test('running projections and remembered states drop a subject that another store has erased', async () => {
  const { store, vault } = await encryptingStore()
  const other = await openStore(temporaryFolder(), { encryption: { keys, vault } })
  await store.append(PEOPLE)
  const views = [store.project(names), store.project({ ...names, name: undefined })]
  await Promise.all([...views.map((view) => view.upTo()), store.load(names, 'e')])
  await other.erase('a')
  await vi.waitFor(
    () => expect(views.map(({ state }) => state)).toEqual([WITHOUT_A, WITHOUT_A]),
    20_000,
  )
  expect((await store.load(names, 'e')).state).toEqual(WITHOUT_A)
  await store.append(secretOf('c', 'Noether'))
  for (const view of views) expect(await view.upTo()).toEqual([...WITHOUT_A, 'Noether'])
})

test('a projection that cannot be made again fails, and gives no state', async () => {
  allowWarnings('PROJECTION_STOPPED')
  const { store } = await encryptingStore()
  await store.append(PEOPLE)
  const view = store.project({
    initial: () => 0,
    apply: (sum, event) => sum + (event.payload as string).length,
  })
  await view.upTo()
  await store.erase('a')
  await expect(view.stopped).rejects.toThrow(TypeError)
  await expect(view.upTo()).rejects.toThrow(TypeError)
  expect(() => view.state).toThrow(TypeError)
})

test('with decrypt: false a fold sees clear fields, needs no vault, and outlives its events', async () => {
  const { store, vault, open } = await encryptingStore()
  const order = {
    ...secretOf('a', { total: 3, name: 'Lovelace' }),
    encrypt: { subject: 'a', except: ['total'] },
  }
  await store.append([order, order, secretOf('b')])
  await vault.close()
  const clear = { ...names, decrypt: false }
  const expected = [{ total: 3 }, { total: 3 }, undefined]
  expect(await store.project(clear).upTo()).toEqual(expected)
  expect((await store.load(clear, 'e')).state).toEqual(expected)
  await store.close()
  const other = await open({ encryption: undefined })
  await other.retention.set({ name: 'r', match: {}, behindSnapshot: 'names' })
  expect(await other.all().count()).toBe(1)
  expect((await other.load(clear, 'e')).state).toEqual(expected)
  expect(await other.project(clear).upTo()).toEqual(expected)
})

test('a state that was made with decrypt: false is not taken for a decrypted one', async () => {
  const { store, open } = await encryptingStore()
  await store.append(PEOPLE)
  await store.load({ ...names, decrypt: false }, 'e')
  await store.close()
  expect((await (await open()).load(names, 'e')).state).toEqual(ALL)
})

test('retention rules rely only on the state without plaintext, so an erasure loses no other event', async () => {
  const { store: first, open } = await encryptingStore()
  await first.append([1, 2, 3].map((payload) => ({ entity: 'e', fact: 'f', payload })))
  for (const stateOf of [WAYS['an entity'], WAYS['a read model']]) await stateOf(first)
  await first.close()
  const second = await open()
  await second.append(PEOPLE)
  for (const stateOf of [WAYS['an entity'], WAYS['a read model']]) await stateOf(second)
  await second.close()

  const store = await open()
  const view = store.project(names, { fact: 'f' })
  await view.upTo()
  await store.retention.set({ name: 'behind', match: {}, behindSnapshot: 'names' })
  expect(await store.all().count()).toBe(4)
  const rule = { name: 'last', match: {}, maxCount: 1 }
  await setAndRelease(store, rule)
  for (const message of await holdMessages(store)) expect(message).toContain('decrypt: false')
  expect(await store.all().count()).toBe(3)
  await store.erase('a')
  expect(await view.upTo()).toEqual([1, 2, 3, ...WITHOUT_A])
  expect(await WAYS['an entity'](store)).toEqual([1, 2, 3, ...WITHOUT_A])
})

testOfWriter(
  'a large encrypted read model is saved in parts, which a compaction keeps',
  { tags: 'slow' },
  async () => {
    const { store, open } = await encryptingStore()
    const large: Fold<{ bytes: Uint8Array }> = {
      name: 'large',
      revision: 1,
      initial: () => ({ bytes: new Uint8Array() }),
      apply: () => ({ bytes: new Uint8Array((17 << 20) + 0 * applied++) }),
    }
    await store.append([secretOf('a'), { entity: 'gone', fact: 'other' }])
    await store.delete('gone')
    await store.close()
    for (const events of [1, 0]) {
      const again = await open()
      await again.compact()
      const [, count] = await counted(() => again.project(large, { fact: 'f' }).upTo())
      expect(count).toBe(events)
      if (events === 0) {
        const names = []
        for await (const page of contextOf(again, 'test').state.list('snapshot', ''))
          names.push(...page)
        expect(names).toHaveLength(3)
      }
      await again.close()
    }
  },
)

test('a state in memory is not given out while erasures could go unnoticed', async () => {
  const { store, vault } = await encryptingStore()
  await store.append(PEOPLE)
  const view = store.project(names)
  await Promise.all([view.upTo(), store.load(names, 'e')])
  await vault.close()
  await expect(store.load(names, 'e')).rejects.toThrow(/^The vault/)
  await expect(view.upTo()).rejects.toThrow(/^The vault/)
})

test('a read model whose state without plaintext is lost is not made again from the rest', async () => {
  allowWarnings('PROJECTION_STOPPED')
  const { store: first, open } = await encryptingStore()
  await first.append([...eventsOf('old', 5), ...eventsOf('gone', 1)])
  await first.project(names).upTo()
  await first.close()
  const store = await open()
  const view = store.project(names)
  await view.upTo()
  await store.retention.set({ name: 'last', match: { entity: 'old' }, maxCount: 1 })
  await view.upTo(await store.append(PEOPLE))
  expect(await store.delete('gone', { partial: true })).toMatchObject({ lostReadModels: ['names'] })
  await expect(view.upTo()).rejects.toMatchObject({ code: 'ERR_HISTORY_HIDDEN' })
})

test('a projection has each event once, however appends and erasures overlap', {
  tags: 'slow',
}, async () => {
  const { store } = await encryptingStore()
  const view = store.project(names)
  const expected = []
  for (let round = 0; round < 8; round++) {
    await store.append([secretOf(`s${round}`), secretOf('stays', round)])
    await view.upTo()
    const erasing = store.erase(`s${round}`)
    expected.push(undefined, round)
    for (let nth = 0; nth < 10; nth++)
      await store.append(secretOf('stays', expected.push(expected.length) - 1))
    await erasing
  }
  expect(await view.upTo()).toEqual(expected)
})

describe('the state that a command keeps', () => {
  const rarelySaved = { ...names, snapshotEvery: 1000 }
  const add = (store: Store, subject: string, name: string, fold = rarelySaved) =>
    store.execute(fold, 'e', () => secretOf(subject, name))
  const seenBy = async (store: Store) => (await store.execute(rarelySaved, 'e', () => {})).state

  testOfWriter('needs each event only once, until one of its subjects is erased', async () => {
    const { store } = await encryptingStore()
    await store.execute(rarelySaved, 'e', () => ({ fact: 'f', payload: 'plain' }))
    for (const { encrypt, payload } of PEOPLE) await add(store, encrypt.subject, payload as string)
    expect(await counted(() => seenBy(store))).toEqual([['plain', ...ALL], 0])
    await store.erase('a')
    expect(await counted(() => seenBy(store))).toEqual([['plain', ...WITHOUT_A], 4])
    await store.erase('b')
    expect(await seenBy(store)).toEqual(['plain', undefined, undefined, undefined])
  })

  test('is dropped if a subject is erased while the command has it', async () => {
    const { store } = await encryptingStore()
    await add(store, 'a', 'Lovelace')
    await store.execute(rarelySaved, 'e', async () => {
      await store.erase('a')
      return secretOf('b', 'Hopper')
    })
    expect(await seenBy(store)).toEqual([undefined, 'Hopper'])
  })

  test('is saved only encrypted, although it has begun as a plain one', async () => {
    const { store, open, path } = await encryptingStore()
    await store.execute(names, 'e', () => ({ fact: 'f', payload: 'plain' }))
    for (const { encrypt, payload } of PEOPLE)
      await add(store, encrypt.subject, payload as string, names as typeof rarelySaved)
    await store.close()
    expect(ALL.flatMap((name) => filesWith(path, name))).toEqual([])
    const second = await open()
    const stateOf = () => WAYS['an entity'](second)
    expect(await counted(stateOf)).toEqual([['plain', ...ALL], 0])
    await second.erase('a')
    expect(await stateOf()).toEqual(['plain', ...WITHOUT_A])
  })
})
