// Commands over several entities, and the priority of a command over a query, in every mode.
import { setTimeout as sleep } from 'node:timers/promises'
import { beforeEach, describe, expect, onTestFinished, test, vi } from 'vitest'
import { type Fold, manualTime, Store, uuidFrom } from '../../index.js'
import { systemTime } from '../../src/core/loop/time.js'
import { given } from '../../src/testing/index.js'
import { MemoryJournal } from '../cluster/memory-journal.js'
import { nodeOf } from '../cluster/nodes.js'
import { encryptingStore } from '../helpers/encryption.js'
import { rejected, rejectedArgument } from '../helpers/refusals.js'
import { memoryStore } from '../helpers/stores.js'
import { lengthenTurns } from '../helpers/timeouts.js'
import { MODES, type Open } from '../remote/modes.js'
import { eventually } from '../server/servers.js'

vi.setConfig({ testTimeout: 120_000 })

let applied = 0
const wallet: Fold<{ cents: number }> = {
  name: 'wallet',
  revision: 1,
  initial: () => ({ cents: 0 }),
  apply(state, { payload }) {
    applied++
    state.cents += (payload as number | undefined) ?? 0
  },
}
const facts: Fold<string[]> = { initial: () => [], apply: (all, { fact }) => void all.push(fact) }
const moved = (payload: number) => ({ fact: 'moved', payload })
const pay = (store: Store, entity: string, cents: number) =>
  store.append({ entity, ...moved(cents) })
const together = <T>(length: number, call: (nth: number) => Promise<T>) =>
  Promise.all(Array.from({ length }, (_, nth) => call(nth)))

const transfer = (
  { execute }: Pick<Store, 'execute'>,
  from: string,
  to: string,
  cents: number,
  options = {},
) =>
  execute(
    { from: [wallet, from], to: [wallet, to] },
    ({ from }) => {
      if (from.cents < cents) throw new Error('Insufficient funds.')
      return { from: moved(-cents), to: moved(cents) }
    },
    options,
  )

/** Keeps four callers busy with commands on an entity while `work` runs. */
async function beside(store: Store, entity: string, work: () => Promise<unknown>): Promise<void> {
  let isBusy = true
  const meters = together(4, async () => {
    while (isBusy) await store.execute(wallet, entity, () => moved(0), { attempts: 1000 })
  })
  try {
    await work()
  } finally {
    isBusy = false
    await meters
  }
}

describe.each(Object.entries(MODES))('%s', (_, create) => {
  let open: Open
  let store: Store
  beforeEach(async () => {
    open = await create()
    store = await open()
    await pay(store, 'a', 100)
  })

  test('the events of all entities are one append, in the order of the decision', async () => {
    const result = await store.execute(
      { from: [wallet, 'a'], to: [wallet, 'b'], log: [facts, 'log'] },
      (states, versions) => {
        expect(states).toEqual({ from: { cents: 100 }, to: { cents: 0 }, log: [] })
        expect(versions).toEqual({ from: 0, to: -1, log: -1 })
        states.from.cents = 7
        states.log.push('changed')
        return { to: [moved(10), moved(20)], log: undefined, from: moved(-30) }
      },
    )
    expect(result).toMatchObject({
      states: { from: { cents: 70 }, to: { cents: 30 }, log: [] },
      versions: { from: 1, to: 1, log: -1 },
      receipt: { position: 1, count: 3, duplicate: false },
    })
    const events = await store.all().toArray()
    expect(events.map(({ entity }) => entity)).toEqual(['a', 'b', 'b', 'a'])
    expect((await store.execute(wallet, 'b', () => moved(1))).state).toEqual({ cents: 31 })
  })

  test('nothing is stored if decide throws or returns nothing, or one event is invalid', async () => {
    const both = { from: [wallet, 'a'], to: [wallet, 'b'] } as const
    await expect(transfer(store, 'a', 'b', 101)).rejects.toThrow('Insufficient funds.')
    const invalid = () => store.execute(both, () => ({ from: moved(-1), to: { fact: '' } }))
    await rejectedArgument(invalid, 'events[1].fact')
    for (const decision of [undefined, {}, { from: [] }])
      expect(await store.execute(both, async () => decision)).toEqual({
        states: { from: { cents: 100 }, to: { cents: 0 } },
        versions: { from: 0, to: -1 },
        receipt: undefined,
      })
    expect(await store.head()).toBe(0)
  })

  test.each([
    ['another gets events', { paid: moved(1) }],
    ['none does', undefined],
  ])('an entity that is only read must be unchanged, if %s', async (_, decision) => {
    const seen: number[] = []
    const run = (attempts: number) =>
      store.execute(
        { paid: [wallet, 'b'], read: [wallet, 'a'] },
        async ({ read }) => {
          if (seen.push(read.cents) < 3) await pay(store, 'a', 1)
          return decision
        },
        { attempts },
      )
    await rejected(() => run(1), 'ERR_WRONG_EXPECTED_VERSION', { entity: 'a' })
    expect((await run(10)).states.read).toEqual({ cents: 102 })
    expect(seen).toEqual([100, 101, 102])
    expect(await store.version('b')).toBe(decision ? 0 : -1)
  })

  test.each(['a', 'b', 'c'])('a deletion in the entity %s is a conflict', async (entity) => {
    for (const one of ['a', 'b', 'c'])
      await store.append([
        { entity: one, fact: 'wrong', payload: 5 },
        { entity: one, ...moved(0) },
      ])
    let calls = 0
    const { states } = await store.execute(
      { a: [wallet, 'a'], b: [wallet, 'b'], c: [wallet, 'c'] },
      async () => {
        if (calls++ === 0) await store.delete({ entity, fact: 'wrong' })
        return { a: moved(0), b: moved(0) }
      },
      // The guard must not take this condition for the command's input.
      { unless: { match: { fact: 'frozen' } } },
    )
    expect(calls).toBe(2)
    expect(states.a.cents + states.b.cents + states.c.cents).toBe(110)
  })

  test("a condition of the program's own fails at once, with its own index", async () => {
    const unless = [{ match: { fact: 'frozen' } }, { match: { fact: 'moved' } }]
    const call = () => transfer(store, 'a', 'b', 1, { unless })
    await rejected(call, 'ERR_CONDITION_FAILED', { index: 1, position: 0 })
  })

  test('a repeated command gets the first receipt, and does not decide', async () => {
    const [id, other] = [uuidFrom('transfer'), await open()]
    const first = await Promise.all(
      [store, other].map((one) => transfer(one, 'a', 'b', 100, { id })),
    )
    expect(first.map(({ receipt }) => receipt?.duplicate).toSorted()).toEqual([false, true])
    const again = await transfer(other, 'a', 'b', 100, { id })
    expect(again).toMatchObject({
      states: { from: { cents: 0 }, to: { cents: 100 } },
      versions: { from: 1, to: 0 },
      receipt: { position: 1, count: 2, duplicate: true },
    })
    expect([...(again.receipt?.versions ?? [])]).toEqual([
      ['a', 1],
      ['b', 0],
    ])
  })

  test("a handler's transfer is stored once for its event", async () => {
    const receipts: unknown[] = []
    await store.append({ entity: 'order', fact: 'placed' })
    await using consumer = await store.consume(
      'paying',
      { fact: 'placed' },
      async (_, delivery) => {
        receipts.push((await transfer(delivery, 'a', 'b', 60)).receipt?.duplicate)
        if (delivery.attempt === 1) throw new Error('The handler fails after its command.')
      },
      { from: 'start', retryDelayMs: [1, 1], onRetry() {} },
    )
    await consumer.upTo()
    expect(receipts).toEqual([false, true])
    expect((await store.load(wallet, 'b')).state).toEqual({ cents: 60 })
  })
})

/** Nodes that do not hear each other would wait until each ticket has expired. */
async function nodes(): Promise<Open> {
  const journal = new MemoryJournal()
  return async () => (await nodeOf(journal)).store
}

describe.each(Object.entries({ ...MODES, nodes }))('competing commands, %s', (_, create) => {
  let open: Open
  let store: Store
  beforeEach(async () => {
    open = await create()
    store = await open()
    await pay(store, 'a', 100)
  })

  test('transfers in opposite directions all succeed, also from two stores', async () => {
    const stores = [store, await open()]
    for (const entity of ['b', 'c']) await pay(store, entity, 100)
    const pairs = ['ab', 'ba', 'bc', 'ca', 'cb', 'ac', 'ab']
    await together(42, (nth) => {
      const [from = '', to = ''] = pairs[nth % 7] ?? ''
      return transfer(stores[nth % 2] as Store, from, to, 1)
    })
    await store.sync()
    const loaded = await Promise.all(['a', 'b', 'c'].map((one) => store.load(wallet, one)))
    expect(loaded.map(({ state }) => state.cents)).toEqual([94, 106, 100])
  })

  test('it is not starved by commands on one of its entities', async () => {
    await beside(await open(), 'b', async () => {
      for (let nth = 0; nth < 10; nth++) await transfer(store, 'a', 'b', 1)
    })
    expect((await store.load(wallet, 'a')).state).toEqual({ cents: 90 })
  })

  test.each([
    ['names the entity', { entity: 'a' }],
    ['has only a fact', { fact: 'moved' }],
  ])('a command over a query that %s is not starved', async (_, filter) => {
    const decide = async () => {
      await sleep(1)
      return { entity: 'a', ...moved(-1) }
    }
    await beside(store, 'a', async () => {
      for (let nth = 0; nth < 10; nth++) await store.execute(wallet, [filter], decide)
    })
    expect((await store.load(wallet, 'a')).state).toEqual({ cents: 90 })
  })
})

test('commands take turns in the order of their calls, and need no timeout to do so', async () => {
  const store = await memoryStore()
  const spy = vi.spyOn(systemTime, 'after').mockReturnValue({ cancel() {}, ref() {}, unref() {} })
  onTestFinished(() => spy.mockRestore())
  const order: number[] = []
  const names = ['ab', 'ba', 'a', 'b', 'b', 'bc', 'ca', 'c', 'cab']
  await together(27, (nth): Promise<unknown> => {
    const own = [...(names[nth % 9] as string)]
    const decide = () => void (own.includes('b') && order.push(nth))
    if (own.length === 1) return store.execute(wallet, own[0] as string, () => decide() ?? moved(1))
    const entities = Object.fromEntries(own.map((name) => [name, [wallet, name] as const]))
    return store.execute(entities, () => decide() ?? { [own[0] as string]: moved(1) })
  })
  expect(order).toHaveLength(18)
  expect(order).toEqual(order.toSorted((one, other) => one - other))
})

test("commands that a query's priority holds back keep their order", async () => {
  lengthenTurns()
  const store = await memoryStore()
  for (let round = 0; round < 3; round++) {
    const order: string[] = []
    const note = (name: string) => () => void order.push(name)
    const [hasPriority, decided] = [Promise.withResolvers<void>(), Promise.withResolvers<void>()]
    let attempts = 0
    const query = store.execute(wallet, [{ entity: 'a' }], async () => {
      if (++attempts <= 2) await pay(store, 'a', 1)
      else {
        hasPriority.resolve()
        await decided.promise
      }
      return { entity: 'a', ...moved(1) }
    })
    await hasPriority.promise
    const controller = new AbortController()
    const calls = [
      store.execute({ a: [wallet, 'a'], b: [wallet, 'b'] }, note('joint')),
      store.execute(wallet, 'b', note('aborted'), { signal: controller.signal }).catch(() => {}),
      store.execute(wallet, 'b', note('b')),
    ]
    controller.abort()
    await store.execute(wallet, 'c', note('unrelated'))
    decided.resolve()
    await query
    await Promise.all([...calls, store.execute(wallet, 'b', note('last'))])
    expect(order).toEqual(['unrelated', 'joint', 'b', 'last'])
  }
})

test('a command that is aborted while it waits gives up the turns that it has', async () => {
  const store = await memoryStore()
  const spy = vi.spyOn(systemTime, 'after').mockReturnValue({ cancel() {}, ref() {}, unref() {} })
  onTestFinished(() => spy.mockRestore())
  const [slow, controller] = [Promise.withResolvers<undefined>(), new AbortController()]
  const first = store.execute(wallet, 'b', () => slow.promise)
  const waiting = transfer(store, 'a', 'b', 0, { signal: controller.signal })
  const next = store.execute(wallet, 'a', () => moved(1))
  controller.abort(new Error('Too late.'))
  await expect(waiting).rejects.toThrow('Too late.')
  expect((await next).version).toBe(0)
  slow.resolve(undefined)
  await first
})

test("each entity's own state is kept and saved", async () => {
  const store = await memoryStore()
  for (const entity of ['a', 'b', 'c'])
    await store.append(Array.from({ length: 300 }, () => ({ entity, ...moved(1) })))
  for (const entity of ['a', 'b', 'c']) await store.execute(wallet, entity, () => moved(1))
  applied = 0
  for (let nth = 0; nth < 200; nth++) await transfer(store, 'a', nth % 2 ? 'b' : 'c', 1)
  expect(applied).toBe(400)
  await eventually(async () =>
    expect((await store.snapshots.load('a', { name: 'wallet' }))?.version).toBeGreaterThan(400),
  )
})

test('it continues from snapshots that have no later events, and whose older events have expired', async () => {
  const store = await memoryStore()
  for (const entity of ['a', 'b']) {
    await pay(store, entity, 1)
    await pay(store, entity, 1)
    await store.snapshots.save(entity, { version: 1, state: { cents: 50 }, name: 'wallet' })
  }
  await store.retention.set({ name: 'old', match: { entity: 'a' }, behindSnapshot: 'wallet' })
  await eventually(async () => expect(await store.stream('a').count()).toBe(1))
  const { states } = await transfer(store, 'a', 'b', 50, { attempts: 1 })
  expect(states).toEqual({ from: { cents: 0 }, to: { cents: 100 } })
})

test('it takes as many entities as its limit allows, under any names', async () => {
  const store = await memoryStore()
  const names = ['__proto__', 'then', ...Array.from({ length: 998 }, (_, nth) => `w:${nth}`)]
  const entities = Object.fromEntries(
    names.map((name) => [name, [{ ...wallet, facts: ['moved'] }, name] as const]),
  )
  const decide = () => Object.fromEntries(names.map((name) => [name, moved(1)]))
  await store.execute(entities, decide)
  const { states } = await store.execute(entities, decide)
  expect(Object.entries(states)).toEqual(names.map((name) => [name, { cents: 2 }]))
  await rejectedArgument(
    () => store.execute({ ...entities, z: [wallet, 'z'] }, () => {}),
    'entities',
  )
})

test('encrypted events are applied to their own entities', async () => {
  const { store } = await encryptingStore()
  const send = () =>
    store.execute({ from: [wallet, 'a'], to: [wallet, 'b'] }, () => ({
      from: { ...moved(-1), encrypt: { subject: 'ada' } },
      to: { ...moved(1), encrypt: { subject: 'bob' } },
    }))
  await send()
  expect((await send()).states).toEqual({ from: { cents: -2 }, to: { cents: 2 } })
  await store.erase('bob')
  const { states } = await store.execute({ from: [wallet, 'a'], to: [wallet, 'b'] }, () => {})
  expect(states).toEqual({ from: { cents: -2 }, to: { cents: 0 } })
})

test('mistakes are refused', async () => {
  const store = await memoryStore()
  const execute = store.execute as (...args: unknown[]) => Promise<unknown>
  const both = { from: [wallet, 'a'], to: [wallet, 'b'] }
  await rejectedArgument(() => transfer(store, 'a', 'a', 0), 'entities.to')
  await rejectedArgument(() => execute({}, () => {}), 'entities')
  await rejectedArgument(() => execute(Object.values(both), () => {}), 'entities')
  await expect(execute({ to: [wallet, undefined] }, () => {})).rejects.toThrow(
    'not [an object, undefined]',
  )
  for (const to of ['b', ['b', wallet], [wallet], [wallet, [{ entity: 'b' }]], [wallet, 'b*']])
    await rejectedArgument(() => execute({ ...both, to }, () => {}), 'entities.to')
  await rejectedArgument(() => execute({ ...both, to: [{}, 'b'] }, () => {}), 'fold.initial')
  for (const decision of [moved(1), [moved(1)], { form: moved(1) }, { to: 1 }, null, true])
    await rejectedArgument(() => execute(both, () => decision), 'decide')
  const elsewhere = { to: { entity: 'c', ...moved(1) } }
  await rejectedArgument(() => execute(both, () => elsewhere), 'events[0].entity')
  await rejectedArgument(() => execute(both, () => {}, { expect: 0 }), 'options.expect')
  await rejectedArgument(() => execute(both, () => {}, {}, {}), 'execute()')
  expect(await store.head()).toBe(-1)
})

test("decide gets the store's time", async () => {
  const time = manualTime(new Date('2030-01-01'))
  await using store = await Store.memory({ time })
  const times: Date[] = []
  const decide = (_state: unknown, _version: unknown, now: Date) => void times.push(now)
  await store.execute(wallet, 'a', decide)
  await time.advance(86_400_000)
  await store.execute(wallet, [{ fact: 'moved' }], decide)
  await store.execute({ a: [wallet, 'a'] }, decide)
  expect(times).toEqual(['2030-01-01', '2030-01-02', '2030-01-02'].map((day) => new Date(day)))
})

test('the test kit runs it', () =>
  given({ entity: 'a', ...moved(5) })
    .when((store) => transfer(store, 'a', 'b', 5))
    .appends({ entity: 'a', payload: -5 }, { entity: 'b', payload: 5 }))
