// Globs and ids, in every call that takes a filter.
import * as fc from 'fast-check'
import { describe, expect, test } from 'vitest'
import { type Filter, type Fold, type Store, uuidFrom } from '../../index.js'
import { refusedArgument, rejected, rejectedArgument } from '../helpers/refusals.js'
import { cases } from '../helpers/seeded.js'
import { memoryStore, openStore, positions, temporaryFolder } from '../helpers/stores.js'

const KEYS = ['entity', 'fact', 'scope'] as const
const idOf = (nth: number): string => uuidFrom(`${nth}`)
const found = async (store: Store, filter: Filter | Filter[] = {}) =>
  positions(await store.query(filter).toArray())
const seen: Fold<number[]> = { initial: () => [], apply: (all, { position }) => [...all, position] }

/** Events with even numbers are those of the EU. */
function order(nth: number) {
  const region = nth % 2 === 0 ? 'eu' : 'us'
  return {
    entity: `order-1-${region}`,
    fact: `${region}.placed`,
    scope: `shop/${region}/web`,
    id: idOf(nth),
    payload: { nth },
  }
}

async function shop(): Promise<Store> {
  const store = await memoryStore()
  await store.append([0, 1, 2, 3].map(order))
  return store
}

const GLOBS: [string, Filter][] = [
  ['a glob of entities', { entity: { glob: 'order-*-eu' } }],
  ['a glob of facts', { fact: ['other', { glob: 'e?.*' }] }],
  ['a glob of facts that is a prefix', { fact: { glob: 'eu.*' } }],
  ['a glob of scopes', { scope: { glob: '*/eu/*' } }],
]
const IDS: Filter = { id: [idOf(4), idOf(2).toUpperCase(), idOf(0), idOf(0)] }

describe.each([...GLOBS, ['a list of ids', IDS] as [string, Filter]])('%s', (_, match) => {
  test('selects in queries, folds and exports', async () => {
    const store = await shop()
    const query = store.query(match)
    expect(await found(store, match)).toEqual([0, 2])
    expect(await query.count()).toBe(2)
    expect(positions(await query.orderBy('clock').backwards().toArray())).toEqual([2, 0])
    expect(await found(store, [{ ...match, payload: { nth: [1, 2] } }, { id: idOf(3) }])).toEqual([
      2, 3,
    ])
    const facts = ['eu.placed', 'us.placed']
    expect((await store.load({ ...seen, facts }, [match])).state).toEqual([0, 2])
    expect(await store.project({ ...seen, name: 'seen', revision: 1 }, match).upTo()).toEqual([
      0, 2,
    ])
    expect((await store.export(`${temporaryFolder()}/out`, { match })).events).toBe(2)
  })

  test('wakes a subscription for names that are new', async () => {
    const store = await memoryStore()
    const subscription = store.subscribe(match)
    const next = subscription[Symbol.asyncIterator]().next()
    await subscription.caughtUp
    for (const nth of [1, 2]) await store.append(order(nth))
    expect((await next).value?.id).toBe(idOf(2))
  })

  test.each(['entity', 'scope'] as const)(
    'finds the parked events of a consumer by %s',
    async (by) => {
      const store = await shop()
      const options = { order: by, attempts: 1, onRetry() {}, onParked() {} }
      const failing = await store.consume('c', match, () => Promise.reject(new Error('no')), {
        from: 'start',
        ...options,
      })
      await failing.upTo()
      await failing.close()
      await store.consumers.retry('c')
      const handled: number[] = []
      await store.consume('c', match, ({ position }) => void handled.push(position), {
        from: 'start',
        ...options,
      })
      await expect.poll(() => handled, { timeout: 20_000 }).toEqual([0, 2])
    },
  )

  test('fails a condition, also within one commit', async () => {
    const store = await shop()
    await rejected(
      () => store.append(order(9), { unless: { match, after: 0 } }),
      'ERR_CONDITION_FAILED',
      { position: 2 },
    )
    const appends = [5, 4, 7].map((nth) =>
      store.append(order(nth), { unless: { match, after: 2 } }),
    )
    expect(await Promise.allSettled(appends)).toMatchObject([
      { value: { position: 4 } },
      { value: { position: 5 } },
      { reason: { code: 'ERR_CONDITION_FAILED', position: 5 } },
    ])
  })

  test('redacts and deletes, which outdates a saved state', async () => {
    const store = await shop()
    const load = async () =>
      (await store.load({ ...seen, name: 's', revision: 1, snapshotEvery: 1 }, [match])).state
    expect((await store.redact(match)).events).toBe(2)
    await store.compact()
    expect(await load()).toEqual([0, 2])
    expect((await store.delete(match)).events).toBe(2)
    expect(await load()).toEqual([])
    await store.compact()
    expect([await found(store), await found(store, match)]).toEqual([[1, 3], []])
  })
})

describe('a retention rule', () => {
  test.each(GLOBS)('with %s hides what its dry run has counted', async (_, match) => {
    const store = await shop()
    const rule = { name: 'eu', match, maxCount: 1 }
    expect(await store.retention.set(rule, { dryRun: true })).toEqual({ events: 1 })
    expect(await store.retention.list().toArray()).toEqual([])
    expect(await found(store)).toEqual([0, 1, 2, 3])
    await store.retention.set(rule)
    expect(await found(store)).toEqual([1, 2, 3])
    expect(await store.retention.set(rule, { dryRun: true })).toEqual({ events: 0 })
  })

  test('with a glob of facts stops only the folds that need them', async () => {
    const store = await memoryStore()
    const facts = ['moved', ...Array<string>(50).fill('air.measured')]
    for (const fact of facts) await store.append({ entity: 's', fact })
    await store.retention.set({ name: 'r', match: { fact: { glob: '*.measured' } }, maxCount: 1 })
    for (const isCompacted of [false, true]) {
      if (isCompacted) await store.compact()
      expect((await store.load({ ...seen, facts: ['moved'] }, 's')).state).toEqual([0])
      await rejected(
        () => store.load({ ...seen, facts: ['air.measured'] }, 's'),
        'ERR_HISTORY_HIDDEN',
      )
    }
  })

  test('cannot name ids', async () => {
    const store = await shop()
    await rejectedArgument(
      () => store.retention.set({ name: 'r', match: IDS, maxCount: 1 }),
      'rule.match',
    )
  })
})

test('globs match what regular expressions do, in index files and in memory', async () => {
  const asRegExp = {
    a: 'a',
    '/': '/',
    '🙂': '🙂',
    '*': '.*',
    '?': '.',
    '\\*': '\\*',
    '\\?': '\\?',
    '\\\\': '\\\\',
    '\\a': 'a',
  }
  const token = fc.constantFrom(...(Object.keys(asRegExp) as (keyof typeof asRegExp)[]))
  const glob = fc.array(fc.oneof(token, fc.constantFrom('*', '?', 'a')), { maxLength: 5 })
  const name = fc
    .string({ unit: fc.constantFrom(...'aaa/🙂*?\\'), minLength: 1, maxLength: 4 })
    .filter((text) => !text.endsWith('*'))
  const event = fc.record({ entity: name, fact: name, scope: fc.oneof(name, fc.constant('')) })
  const events = await fc.sample(event, { ...cases(1), numRuns: 200 })
  const folder = temporaryFolder()
  const before = await openStore(folder, { durability: 'none' })
  await before.append(events.slice(0, 100))
  await before.close()
  const store = await openStore(folder, { durability: 'none' })
  await store.append(events.slice(100))
  const globs = fc.array(glob, { minLength: 1, maxLength: 2 })
  await fc.assert(
    fc.property(
      fc.subarray([...KEYS], { minLength: 1, maxLength: 2 }),
      globs,
      async (keys, anyOf) => {
        const sources = anyOf.map((tokens) => tokens.map((one) => asRegExp[one]).join(''))
        const reference = new RegExp(`^(?:${sources.join('|')})$`, 'u')
        const expected = events.flatMap((one, at) =>
          keys.every((key) => reference.test(one[key])) ? [at] : [],
        )
        const patterns = anyOf.map((tokens) => ({ glob: tokens.join('') }))
        const query = keys.reduce((all, key) => all[key](...patterns), store.query())
        expect(positions(await query.toArray())).toEqual(expected)
        expect(await query.count()).toBe(expected.length)
      },
    ),
    cases(200),
  )
})

test('globs that would backtrack for ever are answered, up to their limits', async () => {
  const store = await memoryStore()
  await store.append({ entity: 'a'.repeat(1024), fact: 'f' })
  const count = (glob: string) => store.query({ entity: { glob } }).count()
  expect(await count(`${'*a'.repeat(500)}*b*`)).toBe(0)
  expect(await count(`${'*a?'.repeat(300)}b`)).toBe(0)
  expect(await count('*a'.repeat(2048))).toBe(0)
  expect(await count('*a'.repeat(1024))).toBe(1)
  expect(await count(`*${'a?'.repeat(32)}*`)).toBe(1)
  expect(await count('?'.repeat(1024))).toBe(1)
})

test('wildcards within a plain string are literal', async () => {
  const store = await shop()
  await store.append({ entity: 'order-*-e?', fact: 'e?.placed' })
  expect(await found(store, [{ entity: 'order-*-e?' }, { fact: 'e?.placed' }])).toEqual([4])
})

test.each(KEYS)('a bad glob as %s is refused at the call', async (key) => {
  const store = await shop()
  const problems: [object, string][] = [
    [{ glob: 'a\\' }, 'has a glob that ends in a backslash'],
    [{ glob: `${'é'.repeat(2048)}*` }, 'has a glob of more than 4096 bytes'],
    [{ glob: `*${'a'.repeat(64)}?*` }, "has a glob with a '?' among more than 64"],
    [{ glob: 'a', exact: 'a' }, 'must have one of'],
  ]
  for (const [pattern, problem] of problems) {
    const match = { [key]: ['a', pattern] }
    const argument = `filter.${key}[1]`
    expect(refusedArgument(() => store.query(match), argument).message).toContain(
      `${argument} ${problem}`,
    )
    refusedArgument(() => store.subscribe(match), argument)
    await rejected(() => store.append(order(9), { unless: { match } }), 'ERR_INVALID_ARGUMENT')
  }
  for (const glob of [undefined, 1, /a/, '\ud800'])
    refusedArgument(() => store.query({ [key]: { glob } }), `filter.${key}.glob`)
})

test.each(KEYS)('a deletion of every %s by a glob is refused', async (key) => {
  const store = await shop()
  for (const glob of ['*', '**', '?*', '*?*'])
    await rejected(() => store.delete({ [key]: { glob } }), 'ERR_INVALID_ARGUMENT')
  expect(await store.all().count()).toBe(4)
})

test('an id finds its events in all entities, also if the store has made it', async () => {
  const store = await shop()
  await store.append({ entity: 'other', fact: 'f', id: idOf(1) })
  await store.append({ entity: 'other', fact: 'f' })
  expect(await found(store, { id: idOf(1) })).toEqual([1, 4])
  expect(await found(store, { id: idOf(1), entity: 'other' })).toEqual([4])
  expect(await store.query({ id: idOf(1), entity: 'other' }).count()).toBe(1)
  expect(await found(store, { id: (await store.event(5))?.id as string })).toEqual([5])
  expect(await found(store, { id: [] })).toEqual([])
  expect((await store.delete({ id: [] })).events).toBe(0)
  for (const id of ['order 1', '', 7, null, undefined])
    refusedArgument(() => store.query({ id } as Filter), 'filter.id')
})
