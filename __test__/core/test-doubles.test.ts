// What the tests of a program do to a store: they replace its methods, and the class Date.
import { afterEach, describe, expect, test, vi } from 'vitest'
import { clock, type Delivery, manualTime, Store } from '../../index.js'
import { connect } from '../../src/client/index.js'
import { cloneState } from '../../src/folds/cloning.js'
import { serialiseState } from '../../src/folds/serialising.js'
import { given } from '../../src/testing/index.js'
import { run } from '../helpers/child.js'
import { memoryStore } from '../helpers/stores.js'

afterEach(() => {
  vi.useRealTimers()
  vi.restoreAllMocks()
})

const count = { initial: () => 0, apply: (count: number) => count + 1 }
const counted = () => ({ fact: 'counted' })

describe('execute()', () => {
  test.each(['store', 'prototype'])('can be spied on in the %s, and restored', async (where) => {
    const store = await memoryStore()
    const spy = vi.spyOn(where === 'store' ? store : Store.prototype, 'execute')
    spy.mockRejectedValueOnce(new Error('planned'))
    const { execute: spied } = store
    await expect(store.execute(count, 'a', counted)).rejects.toThrow('planned')
    expect((await spied(count, 'a', counted)).state).toBe(1)
    expect(spy).toHaveBeenCalledTimes(2)
    expect(store.execute).toHaveBeenCalledTimes(2)
    spy.mockRestore()
    const { execute } = store
    expect([vi.isMockFunction(execute), execute instanceof Function]).toEqual([false, true])
    expect((await execute(count, 'a', counted)).state).toBe(2)
    expect(spy).not.toHaveBeenCalled()
  })

  test('has the name of a method', async () => {
    expect([Store.prototype.execute.name, (await Store.memory()).execute.name]).toEqual([
      'execute',
      'execute',
    ])
  })

  test('can be assigned in one store, and overridden in a subclass', async () => {
    const [one, other] = [await memoryStore(), await memoryStore()]
    one.execute = vi.fn().mockResolvedValue('replaced')
    class Renaming extends (Store as unknown as new () => {
      execute(...args: unknown[]): unknown
    }) {
      override execute(fold: unknown, _: unknown, decide: unknown) {
        return super.execute(fold, 'renamed', decide)
      }
    }
    Object.setPrototypeOf(other, Renaming.prototype)
    expect(await one.execute(count, 'a', counted)).toBe('replaced')
    await other.execute(count, 'a', counted)
    expect(await other.version('renamed')).toBe(0)
  })
})

function methodsOf(object: object | null, of = object): string[] {
  if (object === null || object === Object.prototype) return []
  const own = Object.getOwnPropertyNames(object).filter(
    (name) => name !== 'constructor' && typeof Object(of)[name] === 'function',
  )
  return [...own, ...methodsOf(Object.getPrototypeOf(object), of)]
}

test('every method can be replaced', async () => {
  const store = await memoryStore()
  let delivery: Delivery | undefined
  const consumer = await store.consume(
    'a',
    {},
    (_, given) => {
      delivery = given
    },
    { from: 'start' },
  )
  await consumer.upTo(await store.append({ entity: 'a', fact: 'f' }))
  const client = connect('http://127.0.0.1:1')
  const parts = {
    ...{ store, consumer, delivery, clock, client },
    time: manualTime(),
    projection: store.project(count),
    query: store.query({}),
    scenario: given(),
    clientQuery: client.query({}),
  }
  const owners = [
    ...Object.keys(parts).map((name) => () => Object(parts)[name]),
    ...['meta', 'snapshots', 'indexes', 'consumers', 'retention'].map(
      (name) => () => Object(store)[name],
    ),
    () => client.consumers,
  ]
  for (const owner of owners) {
    expect(methodsOf(owner())).not.toEqual([])
    for (const name of methodsOf(owner())) {
      const spy = vi.spyOn(owner(), name).mockReturnValue('replaced')
      expect(owner()[name](), name).toBe('replaced')
      spy.mockRestore()
      // An assignment throws if there is only a getter.
      Object.assign(owner(), { [name]: owner()[name] })
    }
  }
})

describe.each([
  ['useFakeTimers()', () => vi.useFakeTimers()],
  ['setSystemTime()', () => vi.setSystemTime(1_800_000_000_000)],
])('with vi.%s', (_, fake) => {
  const real = new Date(5)
  const paid = {
    name: 'paid',
    initial: () => ({ until: new Date(0), days: new Map([['a', [new Date(5)]]]) }),
    apply() {},
  }

  test('a state may have dates, also after the timers are restored', async () => {
    const store = await memoryStore()
    fake()
    await store.execute(paid, 'a', counted)
    const { state } = await store.execute(paid, 'a', counted)
    vi.useRealTimers()
    expect(cloneState(state)?.state).toEqual(paid.initial())
    expect(() => serialiseState(state)).not.toThrow()
  })

  test("a program's own kinds of dates are still not copied", () => {
    class Early extends Date {}
    fake()
    class Marked extends Date {}
    class Day extends Date {
      static override now = () => 0
      next() {}
    }
    const zoned = Object.assign(new Date(0), { zone: 'UTC' })
    const Bare = { prototype: Object.assign(Object.create(Date.prototype), { next() {} }) }
    const own = [Early, Marked, Day, Bare].map(({ prototype }) =>
      Object.setPrototypeOf(new Date(0), prototype),
    )
    for (const date of [...own, zoned]) {
      expect(cloneState({ date })).toBeUndefined()
      expect(() => serialiseState({ date })).toThrow('a copy would change')
    }
  })

  test('real and fake dates are the same in clocks and filters, and refused in payloads', async () => {
    const store = await memoryStore()
    const serving = await store.serve({ port: 0, anonymous: true })
    const client = connect(serving.url)
    fake()
    for (const date of [real, new Date(5)])
      for (const target of [store, client]) {
        const event = { entity: 'a', fact: 'f', clock: date }
        await expect(target.append({ ...event, payload: { date } })).rejects.toThrow('is a Date')
        await target.append({ ...event, payload: { date: date.toISOString() } })
      }
    const filter = { clock: { from: real, to: new Date(5) }, payload: { date: real.toJSON() } }
    expect(await store.query(filter).count()).toBe(4)
    expect(await client.query(filter).count()).toBe(4)
  })

  test('the test kit compares dates by their time', async () => {
    const expected = paid.initial()
    fake()
    const event = { entity: 'a', fact: 'f', clock: real }
    await given(event).folds(paid, 'a', expected)
    await expect(given(event).folds(paid, 'a', { ...expected, until: real })).rejects.toThrow()
    await given()
      .when((store) => store.append(event))
      .appends(event)
  })
})

test('dates are clocks if fake timers were installed before the package was loaded', async () => {
  const fake = `const Real = Date
    globalThis.Date = class extends Real {
      static [Symbol.hasInstance] = (value) => value instanceof Real
    }`
  const { stdout, stderr } = await run(
    `const store = await Store.memory()
    await store.append({ entity: 'a', fact: 'f', clock: new Date(5) })
    console.log(await store.query({ clock: { to: new Date(5) } }).count())`,
    [],
    [`--import=data:text/javascript,${encodeURIComponent(fake)}`],
  )
  expect(stdout, stderr).toBe('1\n')
})
