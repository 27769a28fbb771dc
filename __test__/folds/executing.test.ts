import { beforeEach, describe, expect, onTestFinished, test, vi } from 'vitest'
import type { Fold, Store } from '../../index.js'
import { systemTime } from '../../src/core/loop/time.js'
import { rejected, rejectedArgument } from '../helpers/refusals.js'
import { memoryStore } from '../helpers/stores.js'
import { lengthenTurns } from '../helpers/timeouts.js'

const count: Fold<number> = { initial: () => 0, apply: (count) => count + 1 }
const event = { fact: 'f' }

/** Timers that are set during the rest of the test never fire, so that no pause of the machine ends a lock. */
function holdTimers(): void {
  const spy = vi.spyOn(systemTime, 'after').mockReturnValue({ cancel() {}, ref() {}, unref() {} })
  onTestFinished(() => spy.mockRestore())
}

let store: Store
beforeEach(async () => {
  store = await memoryStore()
})

test('a decision is appended to its entity, and is part of the state', async () => {
  const first = await store.execute(count, 'a', (state, version) => {
    expect([state, version]).toEqual([0, -1])
    return [event, { fact: 'g', payload: { state } }]
  })
  expect(first).toMatchObject({ state: 2, version: 1, receipt: { count: 2, duplicate: false } })
  const second = await store.execute(count, 'a', async () => event)
  expect(second).toMatchObject({ state: 3, version: 2, receipt: { version: 2 } })
  expect((await store.stream('a').toArray()).map(({ fact }) => fact)).toEqual(['f', 'g', 'f'])
})

test('without a decision nothing is appended', async () => {
  for (const decide of [() => undefined, () => [], async () => {}]) {
    const done = await store.execute(count, 'a', decide)
    expect(done).toEqual({ state: 0, version: -1, receipt: undefined })
  }
  expect(await store.head()).toBe(-1)
})

test('a decision over a query is appended only if no other event matches by then', async () => {
  holdTimers()
  const taken = () => store.query({ fact: 'registered', tags: { all: ['email:a@b.c'] } })
  const register = (entity: string) =>
    store.execute(count, taken(), async (count, head) => {
      expect(head).toBe(await store.head())
      if (count > 0) throw new Error('taken')
      return { entity, fact: 'registered', tags: ['email:a@b.c'] }
    })
  const both = await Promise.allSettled([register('user:1'), register('user:2')])
  expect(both).toMatchObject([
    { status: 'fulfilled', value: { state: 1, head: 0, receipt: { position: 0 } } },
    { status: 'rejected', reason: { message: 'taken' } },
  ])
})

describe('a conflict', () => {
  test('lets the caller decide again', async () => {
    const seen: number[] = []
    const done = await store.execute(count, 'a', async (state, version) => {
      seen.push(version)
      if (state < 3) await store.append({ entity: 'a', fact: 'meanwhile' })
      return event
    })
    expect(seen).toEqual([-1, 0, 1, 2])
    expect(done).toMatchObject({ state: 4, version: 3 })
  })

  test('over a query lets the caller decide again too', async () => {
    const done = await store.execute(count, [{ fact: 'f' }], async (state) => {
      if (state < 2) await store.append({ entity: 'a', fact: 'f' })
      return { entity: 'b', fact: 'f' }
    })
    expect(done).toMatchObject({ state: 3, head: 2 })
  })

  test('is thrown after the last attempt, by default the tenth', async () => {
    let decisions = 0
    const fail = (options?: { attempts: number }) =>
      store.execute(
        count,
        'a',
        async () => {
          decisions++
          await store.append({ entity: 'a', fact: 'meanwhile' })
          return event
        },
        options,
      )
    await rejected(() => fail(), 'ERR_WRONG_EXPECTED_VERSION', { entity: 'a', actual: 9 })
    expect(decisions).toBe(10)
    await rejected(() => fail({ attempts: 2 }), 'ERR_WRONG_EXPECTED_VERSION')
    expect(decisions).toBe(12)
  })

  test('with a condition of the caller is thrown at once', async () => {
    await store.append({ entity: 'b', fact: 'full' })
    let decisions = 0
    const call = () =>
      store.execute(count, 'a', () => ({ fact: `f${decisions++}` }), {
        unless: { match: { fact: 'full' } },
      })
    await rejected(call, 'ERR_CONDITION_FAILED', { position: 0 })
    expect(decisions).toBe(1)
  })
})

test('200 callers who decide on one entity at once take turns, so hardly anybody decides twice', async () => {
  lengthenTurns()
  let decisions = 0
  const call = () =>
    store.execute(count, 'a', async (state) => {
      decisions++
      await undefined
      return { fact: 'f', payload: state }
    })
  const done = await Promise.all(Array.from({ length: 200 }, call))
  expect(done.map(({ version }) => version)).toEqual(done.map((_, nth) => nth))
  expect(decisions).toBeLessThan(300)
})

test('a caller who decides for ever does not keep others from deciding', {
  tags: 'slow',
}, async () => {
  const controller = new AbortController()
  const stuck = store.execute(count, 'a', () => new Promise<undefined>(() => {}), {
    signal: controller.signal,
  })
  expect(await store.execute(count, 'a', () => event)).toMatchObject({ version: 0 })
  controller.abort(new Error('enough'))
  await expect(stuck).rejects.toThrow('enough')
})

test('a decision that is made after the store has closed is refused', async () => {
  const deciding = store.execute(count, 'a', async () => {
    await store.close()
    return event
  })
  await expect(deciding).rejects.toMatchObject({ code: 'ERR_CLOSED', written: false })
})

describe('within a decision, another one on the same entity', () => {
  test('is refused when it outdates the first one again, also by way of another entity', {
    tags: 'slow',
  }, async () => {
    const decideOn = (entity: string) => store.execute(count, entity, () => event)
    const direct = () =>
      store.execute(count, 'a', async () => {
        await decideOn('a')
        return event
      })
    const indirect = () =>
      store.execute(count, 'b', async () => {
        await store.execute(count, 'c', async () => void (await decideOn('b')))
        return event
      })
    const afterWaiting = () =>
      store.execute(count, 'd', async () => {
        await store.version('d')
        await decideOn('d')
        return event
      })
    const errors = await Promise.all(
      [direct, indirect, afterWaiting].map((call) => rejectedArgument(call, 'execute()')),
    )
    for (const { message } of errors) expect(message).toMatch(/within `decide`.* return all events/)
    // Each inner decision was stored once, and none of the outer ones.
    expect([await store.version('a'), await store.version('b')]).toEqual([0, 0])
    expect(await store.version('d')).toBe(0)
  })

  test('has its turn if the first one does not wait for it', async () => {
    let second: Promise<unknown> | undefined
    await store.execute(count, 'a', () => {
      second = store.execute(count, 'a', () => event)
      return event
    })
    expect(await second).toMatchObject({ state: 2, version: 1 })
  })

  test('is free to decide on another entity, or in another store', async () => {
    const other = await memoryStore()
    await store.execute(count, 'a', async () => {
      await store.execute(count, 'b', () => event)
      await other.execute(count, 'a', () => event)
      return event
    })
    expect([await store.head(), await other.head()]).toEqual([1, 0])
  })
})

test.each([[false], [null], [[event, false]]])(
  'a decision of %j is refused with advice',
  async (decision) => {
    for (const over of ['a', [{ fact: 'f' }]]) {
      const call = () => store.execute(count, over as string, () => decision as never)
      const { message } = await rejectedArgument(call, 'decide')
      expect(message).toMatch(/^decide returned (false|null) .*return undefined/)
    }
    expect(await store.head()).toBe(-1)
  },
)

describe('a command with an id', () => {
  const id = '0197A3B0-0000-7000-8000-000000000001'
  const pay = (options: { id: string }, payload = 1) =>
    store.execute(count, 'a', () => [{ fact: 'paid', payload }, event], options)

  test('is executed once, and the repeated one gets the first receipt and the state of today', async () => {
    const first = await pay({ id })
    await store.append({ entity: 'a', fact: 'later' })
    const decide = () => {
      throw new Error('not called')
    }
    const again = await store.execute(count, 'a', decide, { id: id.toLowerCase() })
    expect(again).toMatchObject({ state: 3, version: 2 })
    expect(again.receipt).toEqual({ ...first.receipt, duplicate: true })
    expect((await pay({ id: id.replace('1', '2') })).version).toBe(4)
  })

  test('is executed once however many callers repeat it at once', async () => {
    const all = await Promise.all(Array.from({ length: 20 }, (_, nth) => pay({ id }, nth)))
    expect(all.filter(({ receipt }) => receipt?.duplicate === false)).toHaveLength(1)
    expect(await store.version('a')).toBe(1)
  })

  test('is another one on another entity, or over a query', async () => {
    await pay({ id })
    expect(await store.execute(count, 'b', () => event, { id })).toMatchObject({ version: 0 })
    const over = () =>
      store.execute(count, [{ fact: 'f' }], () => ({ entity: 'c', ...event }), { id })
    expect((await over()).receipt).toMatchObject({ position: 3, duplicate: false })
    expect((await over()).receipt).toMatchObject({ position: 3, duplicate: true })
  })

  test('that appended nothing is decided again', async () => {
    await store.execute(count, 'a', () => undefined, { id })
    expect((await pay({ id })).receipt).toMatchObject({ duplicate: false })
  })
})

describe('an abort', () => {
  test('stops those who wait for their turn, and nobody after them', async () => {
    holdTimers()
    const controller = new AbortController()
    let go = (): void => {}
    const gone = new Promise<void>((resolve) => {
      go = resolve
    })
    const first = store.execute(count, 'a', async () => {
      await gone
      return event
    })
    const { signal } = controller
    const second = store.execute(count, 'a', () => event, { signal })
    const third = store.execute(count, 'a', () => event)
    await new Promise(setImmediate)
    controller.abort()
    await expect(second).rejects.toBe(signal.reason)
    go()
    expect([(await first).version, (await third).version]).toEqual([0, 1])
  })

  test('before the append leaves nothing', async () => {
    const controller = new AbortController()
    const { signal } = controller
    const reason = new Error('stopped')
    const decide = () => {
      controller.abort(reason)
      return event
    }
    await expect(store.execute(count, 'a', decide, { signal })).rejects.toBe(reason)
    await expect(store.execute(count, 'a', decide, { signal })).rejects.toBe(reason)
    expect(await store.exists('a')).toBe(false)
  })
})

test('a store that is closed after the decision answers with the new state', async () => {
  const closing: Promise<void>[] = []
  const { state, receipt } = await store.execute(count, 'a', () => {
    setImmediate(() => closing.push(store.close()))
    return Array(20_000).fill(event)
  })
  expect([state, receipt?.count]).toEqual([20_000, 20_000])
  await Promise.all(closing)
})

test('what a decision throws comes out as it is, and the next caller has its turn', async () => {
  const failed = new Error('refused')
  const fail = () => {
    throw failed
  }
  await expect(store.execute(count, 'a', fail)).rejects.toBe(failed)
  await expect(store.execute(count, 'a', async () => fail())).rejects.toBe(failed)
  expect(await store.execute(count, 'a', () => event)).toMatchObject({ version: 0 })
})

test('what a fold throws comes out: before the decision nothing is stored, after it the event is', async () => {
  const failed = new Error('unknown fact')
  const strict: Fold<number> = {
    initial: () => 0,
    apply: (_, { fact }) => {
      if (fact === 'g') throw failed
      return 1
    },
  }
  await expect(store.execute(strict, 'a', () => ({ fact: 'g' }))).rejects.toBe(failed)
  expect(await store.version('a')).toBe(0)
  await expect(store.execute(strict, 'a', () => event)).rejects.toBe(failed)
  expect(await store.version('a')).toBe(0)
})

test('execute() can be taken off its store', async () => {
  const { execute } = store
  expect(await execute(count, 'a', () => event)).toMatchObject({ version: 0 })
})

test.each([
  ['decide', () => store.execute(count, 'a', event as never)],
  ['events[0]', () => store.execute(count, 'a', (() => new Date()) as never)],
  ['events[1].entity', () => store.execute(count, 'a', () => [event, { ...event, entity: 'b' }])],
  ['events[0].expect', () => store.execute(count, 'a', () => ({ ...event, expect: 'none' }))],
  ['options.id', () => store.execute(count, 'a', () => event, { id: 'x' })],
  ['options.attempts', () => store.execute(count, 'a', () => event, { attempts: 0 })],
  ['options.expect', () => store.execute(count, 'a', () => event, { expect: 1 } as never)],
  ['options.unless', () => store.execute(count, [], () => undefined, { unless: [] } as never)],
])('a wrong argument is named: %s', async (argument, call) => {
  await rejectedArgument(call, argument)
  expect(await store.head()).toBe(-1)
})

test('the receipt of a repeated command names no entity otherwise than callers do', async () => {
  const options = { id: '0190163d-8694-739b-aea5-966c26f8ad91' }
  const onOne = () => store.execute(count, 'a', () => [event, event], options)
  const over = () =>
    store.execute(
      count,
      [{ fact: 'f' }],
      () => [
        { ...event, entity: 'b' },
        { ...event, entity: 'c' },
      ],
      options,
    )
  const first = await onOne()
  await over()
  await store.delete([{ entity: ['a', 'b'] }])
  await store.compact()
  expect((await onOne()).receipt).toEqual({
    ...first.receipt,
    duplicate: true,
    deleted: true,
  })
  expect((await over()).receipt?.versions).toEqual(new Map([['c', 0]]))
})

test('a state of several thousand objects is kept for the next command', async () => {
  let applied = 0
  const basket: Fold<object[]> = {
    name: 'basket',
    // Without snapshots, only the kept state can spare the replay.
    snapshotEvery: 1_000_000,
    initial: () => [],
    apply: (lines, { version }) =>
      void lines.push({ version, nth: applied++, title: 'x'.repeat(100) }),
  }
  await store.append(Array.from({ length: 5000 }, () => ({ entity: 'a', ...event })))
  // A shared store may load the state for a second time before it keeps one.
  for (let nth = 0; nth < 2; nth++) await store.execute(basket, 'a', () => event)
  applied = 0
  for (let nth = 0; nth < 5; nth++) await store.execute(basket, 'a', () => event)
  expect(applied).toBe(5)
})
