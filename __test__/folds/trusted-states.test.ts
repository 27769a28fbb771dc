// Which saved states a fold starts from, and on which of them retention relies.
import { beforeEach, describe, expect, test } from 'vitest'
import type { Fold, Store, StoreOptions } from '../../index.js'
import { encodeState, keyOfEntity } from '../../src/folds/snapshots/saved-states.js'
import { contextOf } from '../../src/store.js'
import { filesWith } from '../cluster/nodes.js'
import { encryptingStore, secretOf } from '../helpers/encryption.js'
import { rejected, rejectedArgument } from '../helpers/refusals.js'
import { forceExpiry, holdMessages } from '../helpers/retention.js'
import { eventsOf, openStore, temporaryFolder } from '../helpers/stores.js'
import { allowWarnings } from '../helpers/warnings.js'

let applied = 0
let path: string
let store: Store
beforeEach(async () => {
  path = temporaryFolder()
  store = await openStore(path, { durability: 'none' })
  await store.append(eventsOf('a', 6))
})

async function reopen(): Promise<void> {
  await store.close()
  store = await openStore(path, { durability: 'none' })
  applied = 0
}

/** All of these have the same source text. */
const times = (factor: number, revision?: number): Fold<number> => ({
  name: 'sum',
  revision,
  snapshotEvery: 1,
  initial: () => 0,
  apply(sum) {
    applied++
    return sum + factor
  },
})
/** Two builds of one fold. */
const build = times(1, 1)
const otherBuild: Fold<number> = {
  ...build,
  apply(n) {
    applied++
    return 1 + n
  },
}

const loaded = async (fold: Fold<number>) => (await store.load(fold, 'a')).state
const projected = (fold: Fold<number>) => store.project(fold, { entity: 'a' }).upTo()
const left = () => store.stream('a').count()
const BEHIND = { name: 'old', match: { entity: 'a' }, behindSnapshot: 'sum' }

describe.each<[string, (fold: Fold<number>) => Promise<number>]>([
  ['a load', loaded],
  ['a command', async (fold) => (await store.execute(fold, 'a', () => {})).state],
  ['a query', async (fold) => (await store.load(fold, [{ entity: 'a' }])).state],
  ['a projection', projected],
])('%s', (_, stateOf) => {
  /** Returns the state and the number of events that it took, and leaves only what was saved. */
  async function run(fold: Fold<number>): Promise<number[]> {
    applied = 0
    const result = [await stateOf(fold), applied]
    await reopen()
    return result
  }

  test('without a revision starts only from the states of the very same fold', async () => {
    const [faulty, corrected] = [times(2), times(1)]
    expect(await run(faulty)).toEqual([12, 6])
    expect(await run(corrected)).toEqual([6, 6])
    expect(await run({ ...corrected })).toEqual([6, 0])
  })

  test.each([build, { ...times(1, 2), upgrade: (sum: unknown) => sum as number }])(
    'rebuilds a state when the fold gets the revision $revision',
    async (fold) => {
      await run(times(2))
      expect(await run(fold)).toEqual([6, 6])
    },
  )

  test('with a revision rebuilds the state of another source text', async () => {
    expect(await run({ ...build, apply: (sum) => sum + 2 })).toEqual([12, 0])
    expect(await run(build)).toEqual([6, 6])
  })

  test('lets two builds each continue from their own state', async () => {
    await run(build)
    await run(otherBuild)
    for (const sum of [8, 10]) {
      await store.append(eventsOf('a', 2))
      expect([await run(build), await run(otherBuild)]).toEqual([
        [sum, 2],
        [sum, 2],
      ])
    }
  })

  test("does not use a build's replaced state after a deletion", async () => {
    await run(build)
    await run(otherBuild)
    await store.delete({ entity: 'a', fact: 'f2' })
    expect(await run(otherBuild)).toEqual([5, 5])
    expect(await run(build)).toEqual([5, 5])
  })
})

test('a change to formerly or upcast rebuilds a state', async () => {
  const last: Fold<unknown> = {
    ...build,
    initial: () => null,
    apply: (_, { payload }) => payload,
    upgrade: undefined,
  }
  await store.append({ entity: 'b', fact: 'paid', payload: { euros: 1 } })
  const releases: [StoreOptions, object][] = [
    [{ formerly: { paid: { sum: 'euros' } } }, { sum: 1 }],
    [{ formerly: { paid: { total: 'euros' } } }, { total: 1 }],
    [{ upcast: { writes: 'all', apply: () => ({ cents: 10 }) } }, { cents: 10 }],
    [{ upcast: { writes: 'all', apply: () => ({ cents: 100 }) } }, { cents: 100 }],
  ]
  for (const [options, state] of releases) {
    await store.close()
    store = await openStore(path, { durability: 'none', ...options })
    expect((await store.load(last, 'b')).state).toEqual(state)
  }
})

test("a compaction purges a build's replaced states, which are never listed", async () => {
  const payloads: Fold<unknown[]> = {
    name: 'payloads',
    revision: 1,
    snapshotEvery: 1,
    initial: () => [],
    apply: (all, { payload }) => [...all, payload],
  }
  await store.append({ entity: 'b', fact: 'named', payload: 'Ada Lovelace' })
  const other: Fold<unknown[]> = { ...payloads, apply: (all, e) => all.concat([e.payload]) }
  for (const fold of [payloads, other]) {
    await store.load(fold, 'b')
    await store.project(fold, { fact: 'named' }).upTo()
    await reopen()
  }
  expect(await store.snapshots.list('b').toArray()).toMatchObject([{ name: 'payloads' }])
  await store.redact('b')
  await store.compact()
  await store.close()
  expect(filesWith(path, 'Ada Lovelace')).toEqual([])
})

test('two builds each keep an encrypted state, until an erasure', async () => {
  const encrypting = await encryptingStore()
  store = encrypting.store
  await store.append([secretOf('ada', {}, 'a'), secretOf('bob', {}, 'a')])
  const runBoth = async () => {
    applied = 0
    for (const fold of [build, otherBuild]) {
      expect(await loaded(fold)).toBe(2)
      await store.close()
      store = await encrypting.open()
    }
    return applied
  }
  expect([await runBoth(), await runBoth()]).toEqual([4, 0])
  await store.erase('ada')
  expect(await runBoth()).toBe(4)
})

describe('a correction', () => {
  const correct = (version: number, more = {}) =>
    store.snapshots.save('a', { name: 'sum', version, state: 100, ...more })

  test.each([
    ['without a revision', times(1), times(1)],
    ['of another build', build, otherBuild],
  ])("outlasts the fold's own snapshots, for a fold %s", async (_, first, next) => {
    await loaded(next)
    await reopen()
    await loaded(first)
    await reopen()
    await correct(5)
    await store.append(eventsOf('a', 2))
    expect(await loaded(first)).toBe(102)
    await reopen()
    expect(await loaded(next)).toBe(102)
  })

  test('is refused, and not stored, if the fold would ignore it', async () => {
    await loaded(times(1, 3))
    await reopen()
    const versions = { entity: 'a', expected: 4, actual: 5 }
    await rejected(() => correct(4, { revision: 3 }), 'ERR_WRONG_EXPECTED_VERSION', versions)
    const { message } = await rejectedArgument(() => correct(5), 'snapshot.revision')
    expect(message).toContain('add revision: 3')
    expect(await store.snapshots.list('a').toArray()).toMatchObject([{ version: 5, revision: 3 }])
  })

  test('lets a rule expire its events, even if the fold has no revision', async () => {
    await correct(5)
    await store.retention.set(BEHIND)
    expect(await left()).toBe(1)
    await store.append(eventsOf('a', 1))
    expect(await loaded(times(2))).toBe(102)
    await reopen()
    expect(await loaded(times(1))).toBe(101)
  })
})

describe.each([
  ['a snapshot', loaded, BEHIND],
  ['a projection', projected, { name: 'old', match: { entity: 'a' }, maxCount: 1 }],
])('a rule behind %s', (_, stateOf, rule) => {
  test('keeps the events until the fold has a revision, and says so', async () => {
    const faulty = times(2)
    await stateOf(faulty)
    await reopen()
    await stateOf(faulty)
    await store.retention.set(rule)
    expect(await left()).toBe(6)
    expect(await holdMessages(store)).toEqual([expect.stringContaining('Add revision: 1')])
    await reopen()
    expect(await stateOf(build)).toBe(6)
    await reopen()
    await store.retention.set({ ...rule, name: 'again' })
    expect([await left(), await holdMessages(store)]).toEqual([1, []])
  })

  test('leaves a state that any build uses, and a fold without a revision too', async () => {
    allowWarnings('FOLD_CHANGED')
    await stateOf(build)
    await reopen()
    await store.retention.set(rule)
    expect(await left()).toBe(1)
    for (const fold of [otherBuild, times(1), times(1), build]) {
      expect(await stateOf(fold)).toBe(6)
      await reopen()
    }
  })
})

describe('a rule behind a snapshot from 0.4.0', () => {
  /** That release recorded neither the source text nor whether the fold had a revision. */
  async function saveOld(state: number, revision: number): Promise<void> {
    const version = await store.version('a')
    const madeBy = { shape: 'number', hasUpcast: false }
    const saved = { name: 'sum', state, version, revision, madeBy, savedAt: 0, deletionEpoch: 0 }
    await contextOf(store, 'test').state.set(
      'snapshot',
      keyOfEntity('a', 'sum'),
      encodeState(saved),
      version,
    )
  }

  test('keeps the events until the running fold has rebuilt it', async () => {
    await saveOld(12, 1)
    await store.retention.set(BEHIND)
    expect(await left()).toBe(6)
    expect(await holdMessages(store)).toEqual([expect.stringContaining('Load each')])
    expect(await loaded(build)).toBe(6)
    await reopen()
    await store.retention.set({ ...BEHIND, name: 'again' })
    expect([await left(), await loaded(build), await holdMessages(store)]).toEqual([1, 6, []])
  })

  test('goes on if the fold had a revision', async () => {
    await saveOld(6, 2)
    await store.retention.set(BEHIND)
    expect(await left()).toBe(1)
  })

  test('goes on if the snapshot cannot be rebuilt', async () => {
    await loaded(build)
    await reopen()
    await store.retention.set(BEHIND)
    expect(await left()).toBe(1)
    await store.append(eventsOf('a', 2))
    await saveOld(8, 1)
    await store.retention.set({ ...BEHIND, name: 'again' })
    expect([await left(), await holdMessages(store)]).toEqual([1, []])
  })
})

test('a projection without a revision survives a legal deadline', async () => {
  await projected(times(1))
  await forceExpiry(store, { match: { entity: 'a' }, maxCount: 1 })
  await reopen()
  expect([await left(), await projected(times(1))]).toEqual([1, 6])
})

describe('a command whose decide changes a state that is no copy', () => {
  class Purse {
    #cents = 0
    add(cents: number): number {
      this.#cents += cents
      return this.#cents
    }
  }
  type Wallet = { cents: number; large?: string }
  const wallet: Fold<Wallet> = { initial: () => ({ cents: 0 }), apply: (one) => void one.cents++ }
  const large: Fold<Wallet> = {
    ...wallet,
    name: 'large',
    snapshotEvery: 1,
    apply: ({ cents }) => ({ cents: cents + 1, large: 'x'.repeat(1 << 21) }),
  }

  test.each<[string, Fold<Wallet>, unknown]>([
    ['a fold without a name', wallet, 'a'],
    ['a query', { ...wallet, name: 'wallet' }, [{ entity: 'a' }]],
    ['a large state', large, 'a'],
  ])('returns the state of the events, with %s', async (_, fold, over) => {
    await store.load(fold, over as string)
    await reopen()
    const spend = async (events: { entity: string; fact: string }[]) => {
      const { state } = await store.execute(fold, over as string, (one) => {
        one.cents -= 3
        return events
      })
      return state.cents
    }
    expect([await spend([]), await spend(eventsOf('a', 1))]).toEqual([6, 7])
  })

  test('returns it too if the change is to a private field', async () => {
    const purse: Fold<Purse> = { initial: () => new Purse(), apply: (one) => void one.add(1) }
    const { state } = await store.execute(purse, 'a', (one) => ({ fact: `${one.add(-3)}` }))
    expect(state.add(0)).toBe(7)
  })

  test('is the only one that loads it again', async () => {
    applied = 0
    await store.execute({ ...times(1), name: undefined }, 'a', () => ({ fact: 'spent' }))
    expect(applied).toBe(7)
  })
})
