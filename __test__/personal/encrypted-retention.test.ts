// Retention rules beside encrypted snapshots of entities: erasing one person never costs the state of another.

import { expect, test, vi } from 'vitest'
import { type Fold, Store } from '../../index.js'
import { EVERYTHING } from '../../src/core/read/filter.js'
import { querySpec } from '../../src/core/read/spec.js'
import { projectionRegistry } from '../../src/folds/projections/registry.js'
import { recentStates } from '../../src/folds/recent-states.js'
import { encryptedKeyOf, keyOfEntity } from '../../src/folds/snapshots/saved-states.js'
import { removeErasedSnapshots, statesLostWith } from '../../src/personal/erasure/lost-states.js'
import { dataKeys } from '../../src/personal/hook.js'
import { contextOf } from '../../src/store.js'
import type { RetentionRule } from '../../src/types/index.js'
import { gate } from '../cluster/nodes.js'
import { encryptingStore, keys, memoryVault } from '../helpers/encryption.js'
import { holdMessages, setAndRelease } from '../helpers/retention.js'
import { embeddedContextOf, openStore, temporaryFolder, testOfWriter } from '../helpers/stores.js'

const count: Fold<number> = {
  name: 'count',
  revision: 1,
  snapshotEvery: 10,
  initial: () => 0,
  apply: (n) => n + 1,
}

/** Makes events of a subject, or unencrypted ones. */
const credits = (length: number, subject?: string, entity = 'account', fact = 'credited') =>
  Array.from({ length }, () => ({
    entity,
    fact,
    payload: { cents: 1 },
    ...(subject !== undefined && { encrypt: { subject } }),
  }))
const SHARED = [...credits(18, 'customer'), ...credits(1, 'courier'), ...credits(1, 'customer')]

const stateOf = (store: Store, fold = count, entity = 'account') =>
  store.load(fold, entity).then(
    ({ state }) => state,
    ({ code }) => code,
  )

const versionsSaved = async (store: Store, entity = 'account') =>
  (await store.snapshots.list(entity).toArray()).map(({ version }) => version)

/** Loads an entity, and waits for its snapshot. */
async function snapshot(store: Store, fold = count, entity = 'account'): Promise<void> {
  const { version } = await store.load(fold, entity)
  const saved = () => store.snapshots.list(entity, { name: fold.name as string }).toArray()
  await vi.waitFor(
    async () => expect(await saved()).toContainEqual(expect.objectContaining({ version })),
    20_000,
  )
}

/** Applies a rule that keeps five events, without the hold of the fold itself. Returns the number of all that are left. */
async function expire(store: Store, rule: Partial<RetentionRule> = {}): Promise<number> {
  await store.retention.delete('few')
  await setAndRelease(store, { name: 'few', match: {}, maxCount: 5, ...rule })
  return store.all().count()
}

async function withSnapshot(events = SHARED, fold = count) {
  const made = await encryptingStore()
  await made.store.append(events)
  await snapshot(made.store, fold)
  return made
}

async function eraseAndTidy(store: Store, subject: string): Promise<void> {
  await store.erase(subject)
  await removeErasedSnapshots(contextOf(store, 'erase'), [subject])
}

test('a rule keeps the events of an encrypted snapshot, so its entity loads after an erasure', async () => {
  const { store, open } = await withSnapshot()
  await store.append(credits(20, 'customer', 'without a snapshot'))
  await store.close()
  const second = await open()
  expect(await expire(second)).toBe(25)
  expect(await statesLostWith(contextOf(second, 'erase'), ['courier'])).toEqual([])
  await eraseAndTidy(second, 'courier')
  expect(await expire(second)).toBe(25)
  expect(await stateOf(second)).toBe(20)
})

testOfWriter('it says so, with the advice to do without decrypting', async () => {
  const { store } = await withSnapshot()
  await expire(store)
  expect(await holdMessages(store)).toEqual([
    expect.stringMatching(/'few'.*'count'.*decrypt: false/),
  ])
})

test('it keeps only what the plain snapshot lacks, and goes on once that has all', async () => {
  const { store } = await withSnapshot(credits(10))
  await store.append(SHARED)
  await snapshot(store)
  expect(await expire(store)).toBe(20)
  await store.erase('courier')
  expect(await stateOf(store)).toBe(30)

  await store.append(credits(1))
  const clear = { ...count, decrypt: false, revision: 2, upgrade: (n: unknown) => n as number }
  await snapshot(store, clear)
  expect(await expire(store)).toBe(5)
  expect(await stateOf(store, clear)).toBe(31)
})

const MIXED = [...credits(10, 'customer', 'account', 'viewed'), ...credits(10, 'customer')]
test.each([
  ['all facts', 'all facts', undefined, {}, 20],
  ['all facts', 'one fact', undefined, { fact: 'viewed' }, 20],
  ['one fact', 'all facts', ['credited'], {}, 10],
  ['one fact', 'another fact', ['credited'], { fact: 'viewed' }, 11],
  ['one fact', 'that fact', ['viewed'], { fact: 'viewed' }, 20],
])(
  'a fold of %s under a rule for %s keeps only the events that it needs',
  async (_, __, facts, match, left) => {
    const fold = { ...count, ...(facts && { facts }) }
    const { store } = await withSnapshot(MIXED, fold)
    expect(await expire(store, { match, maxCount: 1 })).toBe(left)
    await store.erase('customer')
    expect(await stateOf(store, fold)).toBeTypeOf('number')
  },
)

testOfWriter('snapshots are found among many others, also under the longest names', async () => {
  const { store, open } = await encryptingStore()
  const long = 'é'.repeat(500)
  const entities = [...Array.from({ length: 150 }, (_, nth) => `e${nth}`), `${long}a`, `${long}b`]
  const isEncrypted = (nth: number) => nth % 50 < 12 && nth < 151
  for (const [nth, entity] of entities.entries()) {
    await store.append(credits(10, isEncrypted(nth) ? 'customer' : undefined, entity))
    await store.load(count, entity)
  }
  // The index of the state log is in a file after the closing.
  await store.close()
  const second = await open()
  await expire(second, { match: { entity: [{ prefix: 'e1' }, { prefix: 'e5' }, { prefix: 'é' }] } })
  const left = await Promise.all(entities.map((entity) => second.stream(entity).count()))
  expect(left).toEqual(
    entities.map((name, nth) => (isEncrypted(nth) || /^e[^15]/.test(name) ? 10 : 5)),
  )
})

test.each<[string, (store: Store) => Promise<unknown>]>([
  ['removed', (store) => store.snapshots.delete('account')],
  ['outdated by a redaction', (store) => store.redact({ entity: 'account' })],
  ['behind expired events', (store) => store.append(credits(7)).then(() => expire(store))],
  [
    'made of erased events only',
    (store) => eraseAndTidy(store, 'courier').then(() => eraseAndTidy(store, 'customer')),
  ],
])('the rule goes on once the snapshot is %s', async (_, spoil) => {
  const { store } = await withSnapshot()
  expect(await expire(store)).toBe(20)
  await spoil(store)
  expect(await expire(store)).toBe(5)
})

test('an erasure releases the entity of its subject, but not one with unencrypted events of somebody else', async () => {
  const { store } = await withSnapshot([...credits(19), ...credits(1, 'courier')])
  await store.append([...credits(19, undefined, 'courier'), ...credits(1, 'courier', 'courier')])
  await snapshot(store, count, 'courier')
  expect(await expire(store)).toBe(40)
  await eraseAndTidy(store, 'courier')
  expect(await expire(store)).toBe(25)
  expect(await stateOf(store)).toBe(20)
})

testOfWriter(
  'a snapshot that arrives after the rule has taken its events is not saved',
  async () => {
    const { store } = await encryptingStore()
    await store.append(SHARED)
    const { writer } = embeddedContextOf(store)
    const [call, late] = [writer.call.bind(writer), gate()]
    let saving: Promise<unknown> | undefined
    vi.spyOn(writer, 'call').mockImplementation((...args) => {
      if (args[0].name !== 'saveState') return call(...args)
      saving = late.promise.then(() => call(...args))
      return saving as never
    })
    await store.load(count, 'account')
    expect(await expire(store)).toBe(5)
    late.resolve()
    expect(saving).toBeDefined()
    await saving
    expect(await versionsSaved(store)).toEqual([])
  },
)

testOfWriter('a rule waits for a snapshot that is being written', async () => {
  const { store } = await encryptingStore()
  await store.append(SHARED)
  // The fold and the first rule are recorded beforehand, so that only the snapshot is slow.
  await store.load(count, 'other')
  await store.retention.set({ name: 'first', match: { fact: 'none' }, maxCount: 1 })
  await store.retention.delete('first')
  const { state } = embeddedContextOf(store)
  const [set, slow] = [state.set.bind(state), gate()]
  vi.spyOn(state, 'set').mockImplementation((...args) =>
    args[0] === 'snapshot' ? slow.promise.then(() => set(...args)) : set(...args),
  )
  await store.load(count, 'account')
  const left = expire(store)
  await vi.waitFor(
    async () => expect(await store.retention.list().toArray()).toHaveLength(1),
    20_000,
  )
  slow.resolve()
  expect(await left).toBe(20)
})

testOfWriter('a rule goes on if events are purged while they wait', async () => {
  const { store } = await withSnapshot()
  await store.append(credits(20, undefined, 'purged'))
  const { addon, session } = embeddedContextOf(store)
  const rule = { name: 'few', maxCount: 5, byClock: false }
  const expiry = await addon.expire(querySpec(EVERYTHING, {}, undefined), rule)
  expect(await expiry.search()).toBe(30)
  await store.delete({ entity: 'purged' })
  await store.compact()
  expect(
    await projectionRegistry(embeddedContextOf(store)).hide(
      { session, expiry, isDeadline: false, report() {} },
      async () => {},
    ),
  ).toBe(0)
  expect(await store.all().count()).toBe(20)
})

test('an encrypted state in memory does not stand in for expired events', async () => {
  const { store } = await encryptingStore()
  const rare = { ...count, snapshotEvery: 100 }
  await store.append(credits(60, 'customer'))
  expect(await stateOf(store, rare)).toBe(60)
  expect(await expire(store)).toBe(5)
  await store.append(credits(60, 'customer'))
  expect(await stateOf(store, rare)).toBe('ERR_HISTORY_HIDDEN')
  expect(await versionsSaved(store)).toEqual([])
})

test('only the states in memory that have an erased key are dropped for it', async () => {
  const { store } = await encryptingStore()
  const entities = ['a', 'b', 'plain']
  await store.append([
    ...credits(50, 'a', 'a'),
    ...credits(50, 'b', 'b'),
    ...credits(50, undefined, 'plain'),
  ])
  for (const entity of entities) await store.load(count, entity)
  const { session } = contextOf(store, 'erase')
  for (const key of (await dataKeys(session)?.fetch(['a'])) ?? [])
    recentStates(contextOf(store, 'erase')).deleteWith(key)
  const names = entities.map((entity) => keyOfEntity(entity, 'count'))
  const kept = names.map(
    (name) =>
      recentStates(contextOf(store, 'erase')).get(name) ??
      recentStates(contextOf(store, 'erase')).get(encryptedKeyOf(name)),
  )
  expect(kept.map(Boolean)).toEqual([false, true, true])
})

/** Opens a store in which a rule has spared nothing for the snapshots of two entities, as in earlier releases. */
async function withSoleHolders() {
  const [path, encryption] = [
    temporaryFolder(),
    { keys, vault: await memoryVault(), vaultIsBackedUp: true },
  ]
  const earlier = await Store.open(path, { encryption })
  await earlier.append([...SHARED, ...credits(20, 'courier', 'courier')])
  for (const entity of ['account', 'courier']) await snapshot(earlier, count, entity)
  const { encryptedSnapshots } = projectionRegistry(embeddedContextOf(earlier))
  vi.spyOn(encryptedSnapshots, 'spareAndHide').mockImplementation((_, hide) => hide())
  expect(await expire(earlier)).toBe(10)
  await earlier.close()
  return { path, store: await openStore(path, { encryption }) }
}

test('an entity whose expired events are only in an encrypted snapshot keeps loading, and gets newer snapshots', async () => {
  const { store } = await withSoleHolders()
  await store.append(credits(10, 'customer'))
  await snapshot(store)
  expect(await expire(store)).toBe(10)
  expect(await stateOf(store)).toBe(30)
})

test('the erasure that loses such an entity names it, and a later one does not', async () => {
  const { store, path } = await withSoleHolders()
  const lostWith = (one: Store, subject: string) =>
    statesLostWith(contextOf(one, 'erase'), [subject])
  expect(await lostWith(store, 'stranger')).toEqual([])
  await store.erase('courier')
  expect(await lostWith(store, 'courier')).toEqual(['account'])
  await using reader = await Store.open(path, { readOnly: true })
  expect(await lostWith(reader, 'courier')).toEqual(['account'])
  expect(await stateOf(store)).toBe('ERR_HISTORY_HIDDEN')
  expect(await lostWith(store, 'customer')).toEqual([])
})

test('a deletion names such an entity too, and its snapshot cannot be removed', async () => {
  const { store } = await withSoleHolders()
  await expect(store.snapshots.delete('account')).rejects.toMatchObject({
    code: 'ERR_HISTORY_HIDDEN',
  })
  const { lostStates } = await store.redact({ entity: 'account' }, { dryRun: true })
  expect(lostStates).toEqual(['account'])
})
