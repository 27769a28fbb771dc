// Snapshots that folds take by themselves.
import * as fc from 'fast-check'
import { beforeEach, describe, expect, test, vi } from 'vitest'
import type { Fold, RecordedEvent, Store } from '../../index.js'
import { BEGIN_PROJECTION } from '../../src/folds/calls.js'
import { contextOf } from '../../src/store.js'
import { gate } from '../cluster/nodes.js'
import { rejectedArgument } from '../helpers/refusals.js'
import { cases } from '../helpers/seeded.js'
import { eventsOf, openStore, temporaryFolder } from '../helpers/stores.js'
import { allowWarnings, warningsOf } from '../helpers/warnings.js'

let applied = 0
beforeEach(() => {
  applied = 0
})

interface Count {
  events: number
}

const count: Fold<Count> = {
  name: 'count',
  revision: 1,
  snapshotEvery: 50,
  initial: () => ({ events: 0 }),
  apply: (state) => {
    applied++
    state.events++
  },
}

let path: string
let store: Store
beforeEach(async () => {
  path = temporaryFolder()
  store = await openStore(path, { durability: 'none' })
  await store.append([...eventsOf('a', 60), ...eventsOf('b', 10)])
})

/** Opens the store again, so that nothing of its states is in memory. */
async function reopen(options = {}): Promise<void> {
  await store.close()
  store = await openStore(path, options)
  applied = 0
}

const overAll = [{ entity: ['a', 'b'] }]

test('a state is saved after enough events, and only later ones are applied then', async () => {
  expect(await store.load(count, 'a')).toEqual({ state: { events: 60 }, version: 59 })
  expect((await store.load(count, overAll)).state).toEqual({ events: 70 })
  await store.append(eventsOf('a', 5))
  await reopen()
  expect(await store.load(count, 'a')).toEqual({ state: { events: 65 }, version: 64 })
  expect(applied).toBe(5)
  const over = await store.load(count, overAll)
  expect([over.state, over.head, applied]).toEqual([{ events: 75 }, 74, 10])
  expect((await store.load(count, 'b')).state).toEqual({ events: 10 })
  expect(applied).toBe(20)
})

test('a read-only store uses the states that were saved', async () => {
  await store.load(count, 'a')
  await reopen({ readOnly: true })
  for (let i = 0; i < 2; i++) expect((await store.load(count, 'a')).state).toEqual({ events: 60 })
  expect(applied).toBe(0)
  expect((await store.load({ ...count, name: 'other' }, 'a')).state).toEqual({ events: 60 })
})

test('a projection saves its state when it is closed, and goes on from there', async () => {
  for (const events of [70, 75]) {
    const projection = store.project(count, overAll)
    expect(await projection.upTo()).toEqual({ events })
    await projection.close()
    await reopen()
    await store.append(eventsOf('b', 5))
  }
  await store.project(count, overAll).upTo()
  expect(applied).toBe(5)
})

test('a projection of few events saves its state too, when it or the store is closed', async () => {
  const few = [{ entity: 'b' }]
  const closed = store.project(count, few)
  await closed.upTo()
  await closed.close()
  expect(await store.project(count, few).upTo()).toEqual({ events: 10 })
  expect(applied).toBe(10)
  await store.append(eventsOf('b', 1))
  await store.project(count, few).upTo()
  await reopen()
  expect(await store.project(count, few).upTo()).toEqual({ events: 11 })
  expect(applied).toBe(0)
})

test('the state of a stopped projection outlives the purge of another event', async () => {
  const often = { ...count, snapshotEvery: 1 }
  const project = () => store.project(often, [{ fact: 'f1' }]).upTo()
  await store.append({ entity: 'c', fact: 'other' })
  expect(await project()).toEqual({ events: 2 })
  await reopen()
  await store.delete('c')
  await store.compact()
  await store.compact()
  await reopen()
  expect(await project()).toEqual({ events: 2 })
  expect(applied).toBe(0)
})

test('a state over a query outlives deletions of other events, and their compaction', async () => {
  const facts = [{ fact: 'f1' }]
  const often = { ...count, snapshotEvery: 1 }
  await store.append({ entity: 'c', fact: 'other' })
  const running = store.project(often, facts)
  expect(await running.upTo()).toEqual({ events: 2 })
  await store.delete('c')
  await running.close()
  await store.compact()
  await reopen()
  const next = store.project(often, facts)
  expect(await next.upTo()).toEqual({ events: 2 })
  expect(applied).toBe(0)
  await store.append([...eventsOf('d', 2), { entity: 'e', fact: 'other' }])
  expect(await next.upTo()).toEqual({ events: 3 })
  await store.delete('e')
  await store.compact()
  await reopen()
  expect(await store.project(often, facts).upTo()).toEqual({ events: 3 })
  expect(applied).toBe(0)
  await store.delete('b')
  expect(await store.project(often, facts).upTo()).toEqual({ events: 2 })
})

test('callers may change the states that they get', async () => {
  for (let i = 0; i < 3; i++) {
    const { state } = await store.load(count, 'a')
    expect(state).toEqual({ events: 60 })
    state.events = 1000
  }
  expect(applied).toBe(60)
})

test('execute() goes on from snapshots, and takes them', async () => {
  for (let i = 0; i < 120; i++) await store.execute(count, 'c', () => ({ fact: 'f' }))
  await reopen()
  expect(await store.execute(count, 'c', () => ({ fact: 'f' }))).toMatchObject({ version: 120 })
  expect(applied).toBeLessThanOrEqual(51)
})

test('asOf a position before the snapshot, the events are applied again', async () => {
  await store.load(count, 'a')
  await store.load(count, overAll)
  expect(await store.load(count, 'a', { asOf: 30 })).toEqual({ state: { events: 31 }, version: 30 })
  expect((await store.load(count, overAll, { asOf: 30 })).state).toEqual({ events: 31 })
  applied = 0
  expect((await store.load(count, 'a', { asOf: 59 })).state).toEqual({ events: 60 })
  expect(applied).toBe(0)
})

test('with and without snapshots, every state is the same', { tags: 'slow' }, async () => {
  const entity = fc.constantFrom('a', 'b')
  const fold: Fold<number[]> = {
    name: 'seen',
    revision: 1,
    snapshotEvery: 5,
    initial: () => [],
    apply: (all, event) => [...all, event.position],
  }
  const over = fc.constantFrom('a', 'b', [{ entity: 'a' }], [{ fact: ['f1', 'f2'] }])
  const step = fc.oneof(
    { weight: 3, arbitrary: fc.record({ append: entity, count: fc.integer({ min: 1, max: 60 }) }) },
    { weight: 5, arbitrary: fc.record({ load: over, asOf: fc.option(fc.nat(300)) }) },
    { weight: 1, arbitrary: fc.constant({ reopen: true }) },
  )
  const run = async (steps: (typeof step extends fc.Arbitrary<infer S> ? S : never)[]) => {
    // With one store for all cases, each would take longer than the one before.
    path = temporaryFolder()
    await reopen({ durability: 'none' })
    await store.append([...eventsOf('a', 60), ...eventsOf('b', 10)])
    for (const each of steps) {
      if ('append' in each) await store.append(eventsOf(each.append, each.count))
      else if ('load' in each) {
        const options = each.asOf === null ? {} : { asOf: Math.min(each.asOf, await store.head()) }
        const load = (fold: Fold<number[]>) => store.load(fold, each.load as string, options)
        expect(await load(fold)).toEqual(await load({ ...fold, name: undefined }))
      } else await reopen({ durability: 'none' })
    }
  }
  await fc.assert(fc.property(fc.array(step, { maxLength: 30 }), run), cases(20))
})

describe('a state of another revision', () => {
  test('is not used, and replaced', async () => {
    await store.load({ ...count, revision: 2 }, 'a')
    for (const revision of [1, 3]) {
      const fold = { ...count, revision }
      await reopen()
      expect((await store.load(fold, 'a')).state).toEqual({ events: 60 })
      expect(applied).toBe(60)
      await reopen()
      await store.load(fold, 'a')
      expect(applied).toBe(0)
    }
  })

  test('can be upgraded from an older one, or refused', async () => {
    await store.load(count, 'a')
    const upgraded: Fold<{ count: number }> = {
      ...count,
      revision: 5,
      initial: () => ({ count: 0 }),
      apply: (state) => {
        applied++
        state.count++
      },
      upgrade: (state, revision) => ({ count: (state as Count).events + revision * 1000 }),
    }
    await reopen()
    expect((await store.load(upgraded, 'a')).state).toEqual({ count: 1060 })
    expect(applied).toBe(0)
    const refusing = { ...upgraded, upgrade: () => undefined }
    expect((await store.load(refusing, 'a')).state).toEqual({ count: 60 })
  })
})

test('snapshots that the application deletes are gone for folds too', async () => {
  await store.load(count, 'a')
  const saved = async () => (await store.snapshots.load('a', { name: 'count' }))?.state
  await expect.poll(saved, { timeout: 20_000 }).toEqual({ events: 60 })
  expect(await store.snapshots.delete('a')).toBe(1)
  await store.load(count, 'a')
  expect(applied).toBe(120)
})

test('what is redacted leaves every state, and what is restored comes back', async () => {
  const payloads: Fold<unknown[]> = {
    name: 'payloads',
    revision: 1,
    snapshotEvery: 2,
    initial: () => [],
    apply: (all, event) => [...all, event.payload],
  }
  await store.append([1, 2, 3].map((payload) => ({ entity: 'c', fact: 'paid', payload })))
  const states = async () => [
    (await store.load(payloads, 'c')).state,
    (await store.load(payloads, [{ fact: 'paid' }])).state,
  ]
  expect(await states()).toEqual([
    [1, 2, 3],
    [1, 2, 3],
  ])
  const { id } = await store.redact('c')
  const nothing = [undefined, undefined, undefined]
  expect(await states()).toEqual([nothing, nothing])
  await store.undelete(id)
  expect(await states()).toEqual([
    [1, 2, 3],
    [1, 2, 3],
  ])
})

test('a projection saves no state that lacks events which were deleted only while it read them', async () => {
  const { writer } = contextOf(store, 'test')
  const call = writer.call.bind(writer)
  const deleted = gate()
  vi.spyOn(writer, 'call').mockImplementation(async (declared, ...args) => {
    if (declared === BEGIN_PROJECTION) await deleted.promise
    return call(declared, ...args)
  })
  const projection = store.project(count, overAll)
  const { id } = await store.delete('b')
  deleted.resolve()
  expect(await projection.upTo()).toEqual({ events: 60 })
  await store.undelete(id)
  await projection.close()
  await reopen()
  expect(await store.project(count, overAll).upTo()).toEqual({ events: 70 })
})

test('a projection is still saved after other events were deleted and purged', async () => {
  const others = ['first', 'second'].map((entity) => ({ entity, fact: 'other' }))
  await store.append([...others, { entity: 'c', fact: 'wanted' }])
  const projection = store.project(count, { fact: 'wanted' })
  await projection.upTo()
  await store.delete('first')
  await store.compact()
  await store.delete('second')
  await store.append({ entity: 'c', fact: 'wanted' })
  await projection.upTo()
  await projection.close()
  await reopen()
  expect([await store.project(count, { fact: 'wanted' }).upTo(), applied]).toEqual([
    { events: 2 },
    0,
  ])
})

describe('a saved state that may be another one is made anew:', () => {
  const changed = 'FOLD_CHANGED'

  test('that of a fold with the same name and other functions', async () => {
    const versions = {
      ...count,
      apply: (_: Count, { version }: RecordedEvent) => ({ events: version }),
    }
    const load = (fold: Fold<Count>) => store.load(fold, 'a').then(({ state }) => state.events)
    expect([await load(count), await load(versions)]).toEqual([60, 59])
    // Made anew in each call, as many folds are.
    expect([await load({ ...count }), await load({ ...versions })]).toEqual([60, 59])
  })

  test('that of a first state with other members', async () => {
    await store.load(count, 'a')
    await reopen()
    const sum = { ...count, initial: () => ({ events: 0, pieces: 0 }) }
    expect((await store.load(sum, 'a')).state).toEqual({ events: 60, pieces: 0 })
  })

  test('that of payloads without an upcast, or with one', async () => {
    const payloads: Fold<unknown[]> = {
      name: 'payloads',
      revision: 1,
      snapshotEvery: 1,
      initial: () => [],
      apply: (all, { payload }) => void all.push(payload),
    }
    await store.append({ entity: 'c', fact: 'paid', payload: 1 })
    const states = async () => [
      (await store.load(payloads, 'c')).state,
      await store.project(payloads, { fact: 'paid' }).upTo(),
    ]
    expect(await states()).toEqual([[1], [1]])
    await reopen({ upcast: { writes: 'all', apply: () => 'one' } })
    expect(await states()).toEqual([['one'], ['one']])
    await reopen()
    expect(await states()).toEqual([[1], [1]])
  })

  test('unless rules have hidden events that it alone has', async () => {
    const kept = { ...count, name: 'kept' }
    await store.load(kept, 'a')
    await reopen()
    await store.retention.set({ name: 'rule', match: { entity: 'a' }, behindSnapshot: 'kept' })
    const next = { ...kept, initial: () => ({ events: 0, more: 0 }) }
    const warnings = await warningsOf(changed, async () => {
      expect((await store.load(next, 'a')).state).toEqual({ events: 60 })
    })
    expect(warnings).toEqual([expect.stringContaining('add an upgrade function')])
  })
})

describe('a state that a copy would change', () => {
  class Money {
    cents = 0
  }

  test('is refused at the first use of its fold', async () => {
    const money = { name: 'money', revision: 1, initial: () => new Money(), apply: () => {} }
    await rejectedArgument(() => store.load(money, 'a'), 'fold.initial')
    const functions = {
      name: 'functions',
      revision: 1,
      initial: () => ({ f: () => 0 }),
      apply: () => {},
    }
    await rejectedArgument(() => store.execute(functions, 'a', () => {}), 'fold.initial')
    expect((await store.load({ ...money, name: undefined }, 'a')).state).toBeInstanceOf(Money)
  })

  test('is made anew, also if the instance of a class is deep in a later one', async () => {
    allowWarnings('NO_SNAPSHOT')
    const carts: Fold<{ lines: unknown[] }> = {
      name: 'carts',
      revision: 1,
      initial: () => ({ lines: [] }),
      apply: (state, { entity }) => void state.lines.push(entity === 'b' && { price: new Money() }),
    }
    const often = { ...carts, snapshotEvery: 1 }
    await store.load(often, 'a')
    for (let i = 0; i < 2; i++) {
      expect((await store.load(often, 'b')).state.lines[0]).toEqual({ price: expect.any(Money) })
      await reopen()
    }
  })

  test('is never saved, and problems() says so', async () => {
    allowWarnings('NO_SNAPSHOT')
    const sums: Fold<{ last?: Money }> = {
      name: 'sums',
      revision: 1,
      snapshotEvery: 1,
      initial: () => ({}),
      apply: (state, event: RecordedEvent) => {
        state.last = new Money()
        state.last.cents = event.version
      },
    }
    for (let i = 0; i < 3; i++) {
      const { state } = await store.load(sums, 'a')
      expect(state.last).toBeInstanceOf(Money)
    }
    expect(await store.problems()).toMatchObject([{ code: 'NO_SNAPSHOT', name: 'sums' }])
  })
})
