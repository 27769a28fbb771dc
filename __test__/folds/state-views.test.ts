// Callers get a read-only view of a projection's state.
import { deepStrictEqual } from 'node:assert'
import { inspect } from 'node:util'
import * as fc from 'fast-check'
import { beforeEach, describe, expect, test } from 'vitest'
import { copyState, type Fold, type Store } from '../../index.js'
import { refusedArgument } from '../helpers/refusals.js'
import { cases } from '../helpers/seeded.js'
import { eventsOf, memoryStore } from '../helpers/stores.js'
import { hasTemporal } from '../helpers/temporal.js'

let store: Store
beforeEach(async () => {
  store = await memoryStore()
})

/** The cast lets a test do what the types refuse. */
async function viewOf<S>(state: () => S): Promise<S> {
  await using projection = store.project({ initial: state, apply() {} })
  return (await projection.upTo()) as S
}

const shop = () => ({
  scores: [10, 50, 30],
  orders: new Map([['a', { lines: [{ pieces: 1 }] }]]),
  members: new Set([{ name: 'Ada' }]),
  frozen: Object.freeze({ inner: { n: 0 } }),
  since: new Date(0),
  bytes: new Uint8Array(1),
})
type Shop = ReturnType<typeof shop>

test.each<[string, (state: Shop) => unknown]>([
  ['sort()', ({ scores }) => scores.sort()],
  ['splice()', ({ scores }) => scores.splice(0, 1)],
  ['an assignment', (state) => Object.assign(state, { scores: [] })],
  ['delete', (state) => Reflect.deleteProperty(state, 'scores')],
  ['freezing', (state) => Object.freeze(state)],
  ['Map.set()', ({ orders }) => orders.set('b', { lines: [] })],
  ['Map.getOrInsert()', ({ orders }) => orders.getOrInsert('b', { lines: [] })],
  [
    'Map.getOrInsertComputed()',
    ({ orders }) => orders.getOrInsertComputed('b', () => ({ lines: [] })),
  ],
  [
    'a change through an iterator helper',
    ({ orders }) => orders.values().take(1).toArray()[0]?.lines.pop(),
  ],
  [
    'a change through union()',
    ({ members }) => Object.assign([...members.union(new Set())][0] ?? {}, { name: '' }),
  ],
  ['Set.clear()', ({ members }) => members.clear()],
  ['a change through get()', ({ orders }) => orders.get('a')?.lines.pop()],
  ['a change through an iterator', ({ orders }) => [...orders][0]?.[1].lines.pop()],
  ['a change through a callback', ({ members }) => members.forEach(Object.seal)],
  ['a change through a spread', (state) => ({ ...state }).scores.pop()],
  ['a change inside a frozen object', ({ frozen }) => frozen.inner.n++],
])('%s is refused', async (_, change) => {
  const view = await viewOf(shop)
  expect(refusedArgument(() => change(view), 'state').message).toContain('copyState(state)')
  deepStrictEqual(copyState(view), shop())
})

test('dates and bytes are copies', async () => {
  const view = await viewOf(shop)
  view.since.setTime(5)
  view.bytes.fill(5)
  expect([view.since, view.bytes]).toEqual([new Date(0), new Uint8Array(1)])
})

test('so are an ArrayBuffer and a DataView', async () => {
  const view = await viewOf(() => ({
    all: new ArrayBuffer(1),
    part: new DataView(new ArrayBuffer(1)),
  }))
  new Uint8Array(view.all as ArrayBuffer).fill(5)
  view.part.setUint8(0, 5)
  expect([new Uint8Array(view.all as ArrayBuffer)[0], view.part.getUint8(0)]).toEqual([0, 0])
})

test('toJSON() does not hand out the state, and is no entry of a dictionary', async () => {
  const view = await viewOf(() => ({ scores: [1], byName: Object.create(null) as object }))
  Object(view).toJSON().scores.pop()
  expect(JSON.stringify(view)).toBe('{"scores":[1],"byName":{}}')
  expect(Object(view.byName).toJSON).toBeUndefined()
})

test('a copy can be changed and cloned, and keeps shared references', async () => {
  const view = await viewOf(() => {
    const state = shop()
    return { state, again: state.orders }
  })
  const copy = structuredClone(copyState(view))
  expect(copy.again).toBe(copy.state.orders)
  copyState(view).again.get('a')?.lines.pop()
  copyState([...view.again.values()])[0]?.lines.pop()
  deepStrictEqual(copyState(view.state), shop())
})

test('a part has one view, and a constant needs none', async () => {
  const PAID = Object.freeze({ label: 'paid' })
  const view = await viewOf(() => ({ status: PAID, ...shop() }))
  const [member] = view.members
  expect(view.status).toBe(PAID)
  expect(view.scores).toBe(view.scores)
  expect(view.members.has(member as { name: string })).toBe(true)
})

test('set operations know an item by its view, and return a set that the caller may change', async () => {
  const { members } = await viewOf(() => ({ members: new Set([{ name: 'Ada' }, { name: 'Bob' }]) }))
  const [ada, bob] = members
  const eve = { name: 'Eve' }
  // A method iterates over the smaller of the two sets.
  for (const others of [[], [eve], [eve, { name: 'Joe' }]]) {
    const other = new Set([ada, ...others])
    const expectItems = (set: Set<unknown>, items: unknown[]) =>
      expect([...set].map((item) => items.indexOf(item))).toEqual([...items.keys()])
    expectItems(members.union(other), [ada, bob, ...others])
    expectItems(members.intersection(other), [ada])
    expectItems(members.difference(other), [bob])
    expectItems(members.symmetricDifference(other), [bob, ...others])
    expectItems(other.difference(members), others)
    expect(members.isDisjointFrom(other)).toBe(false)
    expect(members.isSupersetOf(other)).toBe(others.length === 0)
    expect(members.isSubsetOf(other.add(bob))).toBe(true)
  }
  expect([members.union(members).add(eve).size, members.size]).toEqual([3, 2])
})

test.runIf(hasTemporal)('a Temporal value in a state is handed out as it is', async () => {
  const at = Temporal.Now.instant()
  const view = await viewOf(() => ({ at }))
  expect(view.at).toBe(at)
  expect(copyState(view).at).toBe(at)
})

test('an instance keeps its methods and private fields', async () => {
  class Tally {
    list = [1, 2]
    readonly #factor = 10
    get sum(): number {
      return this.list.length * this.#factor
    }
    all(): number[] {
      return this.list
    }
  }
  const view = await viewOf(() => new Tally())
  expect([view instanceof Tally, view.sum]).toEqual([true, 20])
  refusedArgument(() => view.all().pop(), 'state')
})

describe("a method cannot change a projection's state", () => {
  test('through ordinary fields, or by changing its argument', async () => {
    class Account {
      cents = 5
      history = [1, 2]
      pay(): void {
        this.cents--
      }
      undo(): void {
        this.history.pop()
      }
      addTo(other: Account): void {
        other.cents += this.cents
      }
      doubled(): number[] {
        return this.history.map((one) => one * 2)
      }
    }
    const view = await viewOf(() => new Account())
    for (const change of [() => view.pay(), () => view.undo(), () => view.addTo(view)])
      refusedArgument(change, 'state')
    expect([view.cents, view.doubled().reverse()]).toEqual([5, [4, 2]])
  })

  test('through private fields, a bound function or a built-in base class', async () => {
    class Hidden {
      #rows = [{ cents: 5 }]
      add(): void {
        this.#rows.push({ cents: 1 })
      }
      toJSON(): unknown {
        return this.#rows
      }
      *[Symbol.iterator]() {
        yield* this.#rows
      }
    }
    class Bound {
      cents = 5
      pay = () => this.cents--
    }
    class Registry extends Map<string, number> {
      reset(): void {
        super.clear()
      }
    }
    const view = await viewOf(() => ({
      hidden: new Hidden(),
      bound: new Bound(),
      registry: new Registry([['a', 1]]),
      url: new URL('https://example.org/a'),
    }))
    for (const change of [view.hidden.add, view.bound.pay, view.registry.reset])
      expect(change).toThrow('make it a getter')
    for (const row of view.hidden) refusedArgument(() => row.cents--, 'state')
    view.url.searchParams.set('b', '1')
    expect([JSON.stringify(view.hidden), view.bound.cents, view.registry.size]).toEqual([
      '[{"cents":5}]',
      5,
      1,
    ])
    expect(view.url.search).toBe('')
  })

  test('but that of a frozen instance may use private fields', async () => {
    class Money {
      readonly #cents: number
      constructor(cents: number) {
        this.#cents = cents
        Object.freeze(this)
      }
      isMoreThan(other: Money): boolean {
        return this.#cents > other.#cents
      }
    }
    const view = await viewOf(() => ({ high: new Money(2), low: new Money(1) }))
    expect(view.high.isMoreThan(view.low)).toBe(true)
  })
})

test('a deeply frozen instance keeps its identity, so all its methods work', async () => {
  const labels = new WeakMap<object, string>()
  class Status {
    static readonly OPEN = new Status()
    readonly #codes = [1]
    constructor() {
      labels.set(Object.freeze(this), 'open')
    }
    isOpen(): boolean {
      return this === Status.OPEN
    }
    label(): string | undefined {
      return labels.get(this)
    }
    async *codes(): AsyncGenerator<number> {
      yield* this.#codes
    }
  }
  const { status, map, date } = await viewOf(() => ({
    status: Status.OPEN,
    map: Object.freeze(new Map([['a', 1]])),
    date: Object.freeze(new Date(0)),
  }))
  expect([status === Status.OPEN, status.isOpen(), status.label()]).toEqual([true, true, 'open'])
  expect(await Array.fromAsync(status.codes())).toEqual([1])
  // Freezing does not protect the contents of these.
  refusedArgument(() => map.clear(), 'state')
  expect(Object.isFrozen(date)).toBe(false)
})

test('any state reads, prints and copies like its view', async () => {
  const kinds = { withMap: true, withSet: true, withDate: true, withTypedArray: true }
  const jsonOf = (value: unknown) =>
    JSON.stringify(value, (_, part) => (typeof part === 'bigint' ? `${part}n` : part))
  const check = async (value: unknown) => {
    const [view, state] = [await viewOf(() => ({ value: structuredClone(value) })), { value }]
    deepStrictEqual(inspect(copyState(view)), inspect(state))
    expect([jsonOf(view), inspect(view)]).toEqual([jsonOf(state), inspect(state)])
    expect(view).toEqual(state)
  }
  await fc.assert(fc.property(fc.anything(kinds), check), cases(50))
})

test('a part of a view can be appended', async () => {
  const { scores } = await viewOf(shop)
  await store.append({ entity: 'report', fact: 'made', payload: { scores } })
  expect((await store.latest('report'))?.payload).toEqual({ scores: [10, 50, 30] })
})

describe('a view that the program keeps', () => {
  type Seen = { total: number; byEntity: Map<string, number[]> }
  const seen: Fold<Seen> = {
    name: 'seen',
    initial: () => ({ total: 0, byEntity: new Map() }),
    apply(state, { entity, version }) {
      state.total++
      if (!state.byEntity.has(entity)) state.byEntity.set(entity, [])
      state.byEntity.get(entity)?.push(version)
    },
  }
  beforeEach(() => store.append([...eventsOf('a', 3), ...eventsOf('b', 1)]).then(() => {}))

  test('shows the saved state from which its projection starts', async () => {
    const first = store.project(seen)
    await first.upTo()
    await first.close()
    const projection = store.project(seen)
    const { state } = projection
    await projection.upTo(await store.append(eventsOf('c', 1)))
    expect([state.total, [...state.byEntity.keys()]]).toEqual([5, ['a', 'b', 'c']])
  })

  test('follows rebuilds, and so do its parts', async () => {
    const projection = store.project(seen)
    const state = await projection.upTo()
    const { byEntity } = state
    const versions = byEntity.get('a')
    for (const fact of ['f0', 'f1']) {
      await store.delete({ fact })
      await projection.upTo()
    }
    await projection.upTo(await store.append(eventsOf('a', 1)))
    expect([state.total, byEntity.size, copyState(versions)]).toEqual([2, 1, [2, 3]])
    expect([inspect(state), inspect(byEntity)]).toEqual([
      inspect(copyState(state)),
      "Map(1) { 'a' => [ 2, 3 ] }",
    ])
    // Neither console.dir() nor the REPL shows the deleted event of 'b'.
    for (const options of [{ customInspect: false }, { showProxy: true }]) {
      const printed = inspect(byEntity, { ...options, depth: null })
      expect(printed).toContain("'a' =>")
      expect(printed).not.toContain("'b'")
    }
  })

  test('stays as it is if apply returns a new state for each event', async () => {
    const apply = ({ total }: { total: number }) => ({ total: total + 1 })
    const projection = store.project({ initial: () => ({ total: 0 }), apply })
    const former = await projection.upTo()
    await store.delete('a')
    expect([await projection.upTo(), former]).toEqual([{ total: 1 }, { total: 4 }])
  })
})
