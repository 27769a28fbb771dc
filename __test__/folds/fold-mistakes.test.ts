// The mistakes in a fold that the store finds, and the correct folds that resemble them.
import { beforeEach, describe, expect, test, vi } from 'vitest'
import { type Fold, generateKey, Store } from '../../index.js'
import { given } from '../../src/testing/index.js'
import { encryptingStore, secretOf } from '../helpers/encryption.js'
import { rejectedArgument } from '../helpers/refusals.js'
import { eventsOf, openStore, temporaryFolder } from '../helpers/stores.js'
import { nextWarning, warningsOf } from '../helpers/warnings.js'

const once = (text: string) => [expect.stringContaining(text)]

let path: string
let store: Store
beforeEach(async () => {
  path = temporaryFolder()
  store = await openStore(path, { durability: 'none' })
  await store.append([...eventsOf('a', 3), ...eventsOf('b', 2)])
})

async function reopen(): Promise<void> {
  await store.close()
  store = await openStore(path, { durability: 'none' })
}

const stateOf = async <S>(fold: Fold<S>, entity: string): Promise<S> =>
  (await store.load(fold, entity)).state

describe('a fold that changes an object which two states share', () => {
  function sharing<T extends object>(shared: T, change: (shared: T) => unknown): Fold<unknown> {
    return {
      initial: () => ({ own: { shared } }),
      apply: (state) => void change((state as { own: { shared: T } }).own.shared),
    }
  }

  test.each<[string, Fold<unknown>]>([
    ['an array', sharing([] as number[], (list) => list.push(1))],
    ['a Set', sharing(new Set(), (set) => set.add(set.size))],
    ['a Map', sharing(new Map([['n', 0]]), (map) => map.set('n', Number(map.get('n')) + 1))],
    ['a Date', sharing(new Date(0), (date) => date.setTime(+date + 1))],
    ['bytes', sharing(new Uint8Array(1), (bytes) => bytes.fill(Number(bytes[0]) + 1))],
    ['a part of a frozen object', sharing(Object.freeze({ a: { n: 0 } }), ({ a }) => a.n++)],
  ])('is refused at the second entity, if that is %s', async (_, fold) => {
    await store.load(fold, 'a')
    const { message } = await rejectedArgument(() => store.load(fold, 'none'), 'fold.initial')
    expect(message).toContain('create every object inside initial()')
  })

  test('is refused before a command decides, also if it is inline', async () => {
    const EMPTY = { items: [] as string[] }
    const decide = vi.fn(() => ({ fact: 'added' }))
    const add = (entity: string) =>
      store.execute(
        {
          name: 'cart',
          revision: 1,
          initial: () => ({ ...EMPTY }),
          apply: (s, e) => void s.items.push(e.fact),
        },
        entity,
        decide,
      )
    await add('cart:ada')
    await rejectedArgument(() => add('cart:bob'), 'fold.initial')
    expect(decide).toHaveBeenCalledOnce()
  })

  test('is refused at once in a projection, which could not be rebuilt', async () => {
    const own = new Set<string>()
    const fold: Fold<typeof own> = { initial: () => own, apply: (all, { fact }) => all.add(fact) }
    const { message } = await rejectedArgument(() => store.project(fold).upTo(), 'fold.initial')
    expect(message).toContain('could not be rebuilt')
  })

  test('fails a test of the kit', async () => {
    const fold = sharing([] as number[], (list) => list.push(1))
    const add = (entity: string) => (own: Store) => own.execute(fold, entity, () => ({ fact: 'f' }))
    await given().when(add('a')).when(add('b')).rejects({ argument: 'fold.initial' })
  })

  test('is refused at its first change, also as a class, over queries and in a projection', async () => {
    class Tally {
      events = 0
    }
    class Counting {
      readonly #tally = new Tally()
      initial() {
        return this.#tally
      }
      apply(tally: Tally) {
        tally.events++
      }
    }
    const fold = new Counting()
    await store.load(fold, [{ entity: 'none' }])
    await rejectedArgument(() => store.project(fold, { entity: 'a' }).upTo(), 'fold.initial')
  })
})

describe('sharing alone is no mistake:', () => {
  test('constants keep their identity, and a reducer may copy', async () => {
    const [OPEN, PAID] = [{ label: 'open' }, { label: 'paid' }]
    const EMPTY = { status: OPEN, items: [] as number[] }
    const fold: Fold<typeof EMPTY> = {
      initial: () => EMPTY,
      apply: ({ items }, { version }) => ({ status: PAID, items: [...items, version] }),
    }
    expect([(await stateOf(fold, 'a')).items, (await stateOf(fold, 'b')).items]).toEqual([
      [0, 1, 2],
      [0, 1],
    ])
    expect(await stateOf(fold, 'none')).toBe(EMPTY)
  })

  test('the program may update a table, and apply may use a service or a getter', async () => {
    class Logger {
      lines = 0
    }
    let reads = 0
    const rates = {
      euro: 1,
      get reads() {
        return reads++
      },
    }
    const logger = new Logger()
    const fold: Fold<{ sum: number; rates: typeof rates; logger: Logger }> = {
      initial: () => ({ sum: 0, rates, logger }),
      apply(state) {
        state.sum += state.rates.euro
        state.logger.lines++
      },
    }
    expect((await stateOf(fold, 'a')).sum).toBe(3)
    rates.euro = 10
    expect((await stateOf(fold, 'b')).sum).toBe(20)
  })

  test("commands on a single entity may change the program's own object", async () => {
    const settings = new Map<string, number>()
    const fold: Fold<typeof settings> = {
      initial: () => settings,
      apply: (all, { fact, version }) => void all.set(fact, version),
    }
    for (const fact of ['x', 'y']) await store.execute(fold, 'settings', () => ({ fact }))
    expect(settings.size).toBe(2)
  })

  test('a fold that shares nothing is examined only once', async () => {
    const fold = { initial: vi.fn(() => ({ items: [] })), apply: () => {} }
    await store.load(fold, 'a')
    fold.initial.mockClear()
    await store.load(fold, 'b')
    expect(fold.initial).toHaveBeenCalledOnce()
  })
})

describe('the result of apply', () => {
  const returning = <S>(initial: () => S, apply: (state: S) => unknown) =>
    ({ initial, apply }) as Fold<unknown>

  test.each([
    returning(
      () => ({ tags: new Set() }),
      (state) => state.tags.add(1),
    ),
    returning(
      () => ({ users: [{ roles: new Map() }] }),
      (state) => state.users[0]?.roles.set(1, 1),
    ),
    returning(
      () => new Map([[1, new Map()]]),
      (state) => state.get(1)?.set(2, 2),
    ),
  ])('is refused if it is a Set or Map inside the state (%#)', async (fold) => {
    const { message } = await rejectedArgument(() => store.load(fold, 'a'), 'fold.apply')
    expect(message).toMatch(/only a part of the state: return nothing/)
  })

  test('may be the Set that is the state, a copy of it, or a new one', async () => {
    const sizes = [
      returning(
        () => new Set(),
        (set) => set.add(set.size),
      ),
      returning(
        () => new Set(),
        (set) => new Set(set).add(set.size),
      ),
      returning(
        () => ({}),
        () => new Set([0, 1, 2]),
      ),
    ].map((fold) => stateOf(fold, 'a'))
    expect(await Promise.all(sizes)).toEqual(Array(3).fill(new Set([0, 1, 2])))
  })
})

test("an error of apply for a command's own event says that the event is written", async () => {
  const fold: Fold<number> = {
    initial: () => 0,
    apply(_, { fact }) {
      if (fact === 'odd') throw new RangeError('unknown fact')
    },
  }
  const execute = () => store.execute(fold, 'a', () => ({ fact: 'odd' })).catch((error) => error)
  const error = await execute()
  expect([error instanceof RangeError, error.written]).toEqual([true, true])
  expect(await execute()).not.toHaveProperty('written')
})

test('a fold that begins with undefined is told to use null', async () => {
  const fold = (initial: undefined | null): Fold<unknown> => ({
    initial: () => initial,
    apply: (_, { fact }) => fact,
  })
  expect(await stateOf(fold(null), 'a')).toBe('f2')
  for (const use of [
    () => store.load(fold(undefined), 'a'),
    () => store.execute(fold(undefined), 'a', () => {}),
    async () => store.project(fold(undefined)).upTo(),
  ])
    expect((await rejectedArgument(use, 'fold.initial')).message).toContain('() => null')
})

describe('a frozen object in the state of a named fold', () => {
  const PAID = Object.freeze({ label: 'paid' })
  const saving = (name: string, apply: Fold<object>['apply']): Fold<object> => ({
    name,
    revision: 1,
    snapshotEvery: 1,
    initial: () => ({}),
    apply,
  })

  test('keeps its identity, because that state is not saved', async () => {
    const fold = saving('constant', () => ({ status: PAID }))
    const warnings = await warningsOf('NO_SNAPSHOT', () => store.load(fold, 'a'))
    expect(warnings).toEqual(once('keep a string'))
    await reopen()
    expect(((await stateOf(fold, 'a')) as { status: object }).status).toBe(PAID)
  })

  test("is no obstacle if the whole state is frozen, or if it is an event's tags", async () => {
    const frozen = saving('frozen', () => Object.freeze({ status: PAID }))
    const tagged = saving('tagged', (_, { tags }) => ({ tags }))
    for (const fold of [frozen, tagged]) await store.load(fold, 'a')
  })
})

describe('folds with one name, revision and source text', () => {
  let applied = 0
  const times = (name: string, factor: number): Fold<{ sum: number }> => ({
    name,
    revision: 1,
    snapshotEvery: 1,
    initial: () => ({ sum: 0 }),
    apply(state) {
      applied++
      state.sum += factor
    },
  })
  const sumOf = async (fold: Fold<{ sum: number }>, entity = 'a') =>
    (await stateOf(fold, entity)).sum

  test.each<[string, (fold: Fold<{ sum: number }>) => Promise<{ sum: number }>]>([
    ['a load', (fold) => stateOf(fold, 'a')],
    ['a command', async (fold) => (await store.execute(fold, 'a', () => {})).state],
    ['a query', async (fold) => (await store.load(fold, [{ entity: 'a' }])).state],
    ['a projection', (fold) => store.project(fold, { entity: 'a' }).upTo()],
  ])('get their own states in %s', async (name, run) => {
    const [ones, tens] = [times(name, 1), times(name, 10)]
    const sums: number[] = []
    for (const fold of [ones, tens, ones, times(name, 100)]) {
      sums.push((await run(fold)).sum)
      await reopen()
    }
    expect(sums).toEqual([3, 30, 3, 300])
  })

  test('are told apart in concurrent loads, and after each has used its own state', async () => {
    const [ones, tens] = [times('both', 1), times('both', 10)]
    for (let run = 0; run < 2; run++) {
      expect([await sumOf(ones, 'a'), await sumOf(tens, 'b')]).toEqual([3, 20])
      await reopen()
    }
    expect(await Promise.all([sumOf(tens), sumOf(tens)])).toEqual([30, 30])
  })

  test('are told apart over encrypted events', async () => {
    const { store: first, open } = await encryptingStore()
    await first.append([secretOf('a'), secretOf('a')])
    await first.load(times('encrypted', 1), [{}])
    await first.close()
    const second = await open()
    expect((await second.load(times('encrypted', 10), [{}])).state).toEqual({ sum: 20 })
  })

  test('cost an inline fold one replay', async () => {
    await sumOf(times('inline', 1))
    await reopen()
    applied = 0
    for (let load = 0; load < 5; load++) expect(await sumOf(times('inline', 1))).toBe(3)
    expect(applied).toBe(3)
  })

  test('are not suspected because of a correction', async () => {
    await store.snapshots.save('a', { name: 'corrected', version: 2, state: { sum: 100 } })
    await store.append(eventsOf('a', 1))
    for (let load = 0; load < 3; load++) {
      expect(await sumOf(times('corrected', 1))).toBe(101)
      await reopen()
    }
  })

  test('are not suspected because of expired events', async () => {
    const sums = async () => [
      await sumOf(times('expired', 1)),
      (await store.project(times('expired', 1), { entity: 'a' }).upTo()).sum,
    ]
    await sums()
    await reopen()
    await store.retention.set({ name: 'old', match: { entity: 'a' }, behindSnapshot: 'expired' })
    expect(await store.stream('a').count()).toBeLessThan(3)
    expect(await sums()).toEqual([3, 3])
    await store.compact()
    expect(await sums()).toEqual([3, 3])
  })
})

describe('a projection that starts from its saved state', () => {
  async function saveAndRestart<S>(fold: Fold<S>): Promise<void> {
    await store.project(fold).upTo()
    await reopen()
  }

  test('leaves the constants in its initial state alone', async () => {
    const rates = new Map([['euro', 1]])
    const EMPTY = { sum: 0, rates }
    const copying: Fold<typeof EMPTY> = {
      name: 'copying',
      revision: 1,
      initial: () => EMPTY,
      apply: (state) => ({ ...state, sum: state.sum + 1 }),
    }
    const changing: Fold<typeof EMPTY> = {
      name: 'changing',
      revision: 1,
      initial: () => ({ ...EMPTY }),
      apply: (state) => void state.sum++,
    }
    for (const fold of [copying, changing]) await saveAndRestart(fold)
    await store.append(eventsOf('c', 1))
    for (const fold of [copying, changing]) expect((await store.project(fold).upTo()).sum).toBe(6)
    expect(EMPTY).toStrictEqual({ sum: 0, rates: new Map([['euro', 1]]) })
  })
})

describe('a projection that fails', () => {
  const failing: Fold<number> = {
    initial: () => 0,
    apply() {
      throw new Error('unknown fact')
    },
  }

  test('warns if nobody waits for it', async () => {
    const warned = nextWarning('PROJECTION_STOPPED')
    store.project(failing)
    expect(await warned).toContain('has stopped')
  })

  test('does not warn if upTo() or stopped reports the error, or if it is closed at once', async () => {
    await expect(store.project(failing).upTo()).rejects.toThrow('unknown fact')
    await expect(store.project(failing).stopped).rejects.toThrow('unknown fact')
    store.project({ ...failing, name: 'closed' })
    await store.close()
  })
})

test.each([0, 1])(
  'a partial state can be saved if the newest events have expired, and %i are left',
  async (left) => {
    const count: Fold<number> = {
      name: 'count',
      revision: 1,
      initial: () => 0,
      apply: (events) => events + 1,
    }
    const at = (clock: Date) => ({ entity: 'sensor', fact: 'measured', clock })
    await store.append([...Array(left).fill(at(new Date())), at(new Date(0)), at(new Date(0))])
    const rule = {
      name: 'old',
      match: { entity: 'sensor' },
      maxAgeMs: 1e8,
      ageOf: 'clock',
    } as const
    await store.retention.set(rule)
    const partial = await store.load(count, 'sensor', { partial: true })
    expect(partial).toEqual({ state: left, version: left + 1 })
    await store.snapshots.save('sensor', { name: 'count', ...partial })
    await store.compact()
    await reopen()
    expect(await store.load(count, 'sensor')).toEqual(partial)
    await store.append(at(new Date()), { expect: partial.version })
    expect(await store.load(count, 'sensor')).toEqual({ state: left + 1, version: left + 2 })
  },
)

describe('a named fold with an unfrozen constant in its state', () => {
  const [OPEN, PAID] = [{ name: 'open' }, { name: 'paid' }]
  type Order = { status: typeof OPEN; repeated: number; at?: number }
  let names = 0
  const orders = (isPaid: (order: Order) => boolean): Fold<Order> => ({
    name: `orders-${names++}`,
    initial: () => ({ status: { ...OPEN }, repeated: 0 }),
    apply: (order) => ({ status: PAID, repeated: order.repeated + Number(isPaid(order)) }),
  })

  test('is refused at its second state if it compares with ===, also in a helper', async () => {
    const fold = orders((order) => order.status === PAID)
    expect((await stateOf(fold, 'a')).repeated).toBe(2)
    const { message } = await rejectedArgument(() => store.load(fold, 'b'), 'fold.apply')
    expect(message).toContain('compare by value')
  })

  test('is refused at once if it compares with its initial state', async () => {
    const NONE = { count: 0 }
    const fold: Fold<typeof NONE> = {
      name: 'first',
      initial: () => NONE,
      apply: (state) => (state === NONE ? { count: 10 } : { count: state.count + 1 }),
    }
    await rejectedArgument(() => store.load(fold, 'a'), 'fold.apply')
  })

  test('is refused if a copy makes it throw, however often it is tried', async () => {
    const fold: Fold<Order> = {
      name: 'guarded',
      initial: () => ({ status: OPEN, repeated: 0 }),
      apply(order) {
        if (order.status !== OPEN) throw new Error('The order is closed.')
      },
    }
    for (let nth = 0; nth < 2000; nth++)
      await rejectedArgument(() => store.load(fold, 'a'), 'fold.apply')
  })

  test('is accepted if it compares by value, or has no name', async () => {
    const byValue = orders((order) => order.status.name === PAID.name)
    const unnamed = { ...orders((order) => order.status === PAID), name: undefined }
    for (const fold of [byValue, unnamed, byValue, unnamed])
      expect((await stateOf(fold, 'a')).repeated).toBe(2)
  })

  test('is accepted if it reads the time', async () => {
    await store.append(eventsOf('c', 500))
    for (const time of [Date.now, () => performance.now()]) {
      const fold = { ...orders(() => false), apply: () => ({ status: PAID, repeated: time() }) }
      for (const entity of ['a', 'c']) expect((await stateOf(fold, entity)).status).toEqual(PAID)
    }
  })

  test('is accepted in a store with upcast and encryption', async () => {
    const upcast = { writes: { added: ['n', 'old'] }, apply: () => ({ n: 2 }) }
    const personal = { added: { subject: 'entity' } }
    await using vault = await Store.memory()
    const encryption = { keys: generateKey(), vault, personal }
    await using other = await Store.memory({ upcast, encryption })
    await other.append([1, 2].map((old) => ({ entity: 'c', fact: 'added', payload: { old } })))
    const fold: Fold<Order> = {
      name: 'converted',
      initial: () => ({ status: OPEN, repeated: 0 }),
      apply: (order, { payload }) => ({ ...order, repeated: order.repeated + Object(payload).n }),
    }
    expect((await other.load(fold, 'c')).state.repeated).toBe(4)
  })

  test('may keep and change a payload', async () => {
    await store.append([1, 2, 3].map((n) => ({ entity: 'c', fact: 'added', payload: { n } })))
    const fold: Fold<{ status: object; last: { n: number } }> = {
      name: 'running-total',
      initial: () => ({ status: OPEN, last: { n: 0 } }),
      apply(state, { payload }) {
        const { n } = state.last
        state.last = payload as { n: number }
        state.last.n += n
      },
    }
    expect((await stateOf(fold, 'c')).last).toEqual({ n: 6 })
  })
})

test('decide gets a copy from its first call on, so a test sees what it would after a snapshot', async () => {
  const PAID = { name: 'paid' }
  const fold: Fold<{ status?: object }> = {
    name: 'payments',
    revision: 1,
    snapshotEvery: 1,
    initial: () => ({}),
    apply: () => ({ status: PAID }),
  }
  const seen: unknown[] = []
  const look = () => store.execute(fold, 'order', ({ status }) => void seen.push(status))
  await store.execute(fold, 'order', () => ({ fact: 'paid' }))
  await look()
  await reopen()
  await look()
  expect(seen).toEqual([PAID, PAID])
  expect(seen).not.toContain(PAID)
})
