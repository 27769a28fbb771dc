import { describe, expect, test } from 'vitest'
import { clock, manualTime, Store } from '../../index.js'
import { simulatedTimeOf } from '../../src/testing/time/manual-time.js'
import { refusedArgument, rejectedArgument } from '../helpers/refusals.js'

const START = new Date('2026-01-01T00:00:00Z')
const event = { entity: 'e', fact: 'f' }

test('a store in memory gives its events the times that the test sets', async () => {
  const time = manualTime(START)
  await using store = await Store.memory({ time })
  await using other = await Store.memory({ time })
  await store.append([event, event])
  time.advance(90_000)
  await store.append(event)
  await other.append(event)
  const events = [...(await store.all().toArray()), ...(await other.all().toArray())]
  expect(events.map(({ recordedAt }) => recordedAt.getTime() - START.getTime())).toEqual([
    0, 0, 90_000, 90_000,
  ])
  expect(events.map((one) => clock.toDate(one.clock))).toEqual(events.map((one) => one.recordedAt))
  // Clocks of one moment still tell which event came first.
  const clocks = events.map((one) => one.clock)
  expect(clocks).toEqual(clocks.toSorted(clock.compare))
  expect(clocks[0]).not.toEqual(clocks[1])
  expect(
    await store
      .query()
      .since(new Date(START.getTime() + 1))
      .count(),
  ).toBe(1)
  expect(time.now).toEqual(new Date('2026-01-01T00:01:30Z'))
})

test('a consumer tries again when the time has come', async () => {
  const time = manualTime(START)
  await using store = await Store.memory({ time })
  await store.append(event)
  const attempts: number[] = []
  let onRetry = () => {}
  const failed = new Promise<void>((resolve) => {
    onRetry = resolve
  })
  const consumer = await store.consume(
    'mails',
    {},
    (_, { attempt }) => {
      attempts.push(attempt)
      if (attempt === 1) throw new Error('not yet')
    },
    { from: 'start', retryDelayMs: [3_600_000, 3_600_000], onRetry: () => onRetry() },
  )
  await failed
  time.advance(4_000_000)
  await consumer.upTo()
  expect(attempts).toEqual([1, 2])
})

describe('one long step does all that falls due', () => {
  const HOUR_MS = 3_600_000
  const down = new Error('down')

  test.each([
    [
      'at once',
      () => {
        throw down
      },
    ],
    [
      'after a while',
      async () => {
        await new Promise(setImmediate)
        throw down
      },
    ],
  ])('for a handler that fails %s', async (_, fail) => {
    const time = manualTime(START)
    await using store = await Store.memory({ time })
    await store.append(['a', 'b', 'c'].map((entity) => ({ entity, fact: 'asked' })))
    const attempts = { a: 0, b: 0, c: 0 }
    const options = { attempts: 12, concurrency: 2, onRetry() {}, onParked() {} }
    const consumer = await store.consume(
      'c',
      { fact: 'asked' },
      async ({ entity }, { append }) => {
        attempts[entity as 'a']++
        if (entity === 'a') return fail()
        await append({ entity, fact: 'answered' })
      },
      { from: 'start', ...options },
    )
    // Another consumer answers that, and fails too.
    let answers = 0
    const other = await store.consume(
      'd',
      { fact: 'answered' },
      () => {
        if (++answers % 3 !== 0) throw down
      },
      { from: 'start', onRetry() {} },
    )
    await time.advance(HOUR_MS)
    expect(attempts).toEqual({ a: 12, b: 1, c: 1 })
    expect(answers).toBe(6)
    expect(await store.consumers.get('c')).toMatchObject({ parked: 1, unfinished: 0, lag: 0 })
    expect(await store.consumers.get('d')).toMatchObject({ parked: 0, unfinished: 0, lag: 0 })
    expect(time.now.getTime() - START.getTime()).toBe(HOUR_MS)
    await Promise.all([consumer.upTo(), other.upTo()])
  })

  test('for an outage, rules, several stores, and beside a handler that never ends', async () => {
    const time = manualTime(START)
    await using store = await Store.memory({ time })
    await using other = await Store.memory({ time })
    for (const one of [store, other]) {
      await one.append(['a', 'b', 'c'].map((entity) => ({ entity, fact: 'f' })))
      await one.retention.set({
        name: 'hour',
        match: { entity: 'old' },
        maxAgeMs: HOUR_MS,
        legalDeadline: true,
      })
      await one.append({ entity: 'old', fact: 'f' })
    }
    let calls = 0
    const handler = () => {
      if (++calls < 100) throw down
    }
    await store.consume('c', { entity: ['a', 'b'] }, handler, { from: 'start', onRetry() {} })
    const handled: string[] = []
    const hanging = await other.consume(
      'd',
      {},
      ({ entity }) => {
        handled.push(entity)
        return entity === 'a' ? new Promise(() => {}) : undefined
      },
      { from: 'start' },
    )
    await time.advance(30 * 24 * HOUR_MS)
    expect(await store.consumers.get('c')).toMatchObject({ paused: false, lag: 0 })
    expect(calls).toBe(101)
    expect(handled).toEqual(['a', 'b', 'c', 'old'])
    for (const one of [store, other]) expect(await one.exists('old')).toBe(false)
    expect(await other.consumers.get('d')).toMatchObject({ unfinished: 1 })
    // Otherwise the store waits five seconds for the handler that hangs.
    await hanging.close({ timeoutMs: 0 })
  }, 30_000)
})

test('callers that decide within a decision on the same entity go on although the time stands still', {
  tags: 'slow',
}, async () => {
  await using store = await Store.memory({ time: manualTime(START) })
  const sum = { initial: () => 0, apply: (count: number) => count + 1 }
  const { state } = await store.execute(sum, 'e', async (outer) => {
    if (outer === 0) await store.execute(sum, 'e', () => ({ fact: 'inner' }))
    return { fact: 'outer' }
  })
  expect(state).toBe(2)
})

describe('time that a test moves', () => {
  test('begins at the present time if no other is given, and then stands still', async () => {
    const before = Date.now()
    const time = manualTime()
    const now = time.now.getTime()
    expect(now).toBeGreaterThanOrEqual(before)
    expect(now).toBeLessThanOrEqual(Date.now())
    await new Promise((resolve) => setTimeout(resolve, 5))
    expect(time.now.getTime()).toBe(now)
  })

  test('calls back what falls due in order, each at its time, also what was set meanwhile', () => {
    const time = manualTime(START)
    const moved = simulatedTimeOf(time, 'time')
    const called: [string, number][] = []
    const call = (name: string) => () => called.push([name, moved.now() - START.getTime()])
    moved.after(30, call('third'))
    moved.after(10, () => {
      call('first')()
      moved.after(10, call('second'))
      moved.after(100, call('too late'))
    })
    moved.after(20, call('cancelled')).cancel()
    moved.after(30, call('fourth'))
    time.advance(9)
    expect(called).toEqual([])
    time.advance(91)
    expect(called).toEqual([
      ['first', 10],
      ['second', 20],
      ['third', 30],
      ['fourth', 30],
    ])
    expect(time.now.getTime() - START.getTime()).toBe(100)
  })

  test('goes forwards only, from 1970 to 2554', async () => {
    const time = manualTime(START)
    for (const ms of [-1, Number.NaN, 0.5, '5', 1e15]) {
      refusedArgument(() => time.advance(ms as number), 'ms')
    }
    for (const start of [new Date(-1), new Date(Number.NaN), new Date('2600-01-01'), 5]) {
      refusedArgument(() => manualTime(start as Date), 'start')
    }
    const notMade = { now: START, async advance() {} }
    await rejectedArgument(() => Store.memory({ time: notMade }), 'options.time')
  })
})

test('maintenance does not move the clock past slow work that sets a timer', async () => {
  const time = manualTime(START)
  const moved = simulatedTimeOf(time, 'time')
  const called: number[] = []
  const setTimer = () => moved.after(10, () => called.push(moved.now() - START.getTime()))
  moved.after(5, () => {}, 'maintenance')
  moved.during(new Promise((resolve) => setTimeout(resolve, 150)).then(setTimer))
  await time.advance(1000)
  expect(called).toEqual([10])
})
