// The loop, the sleep and the backoff that all background work shares.
import { setImmediate } from 'node:timers/promises'
import { expect, onTestFinished, test } from 'vitest'
import { bucketError, closed, overloaded } from '../../../src/core/errors/errors.js'
import { Conditions } from '../../../src/core/health/conditions.js'
import { backoffMs, isTemporary, Task, type TaskSettings } from '../../../src/core/loop/task.js'
import { Waiters } from '../../../src/core/loop/waiters.js'
import { SimulatedTime } from '../../../src/testing/time/manual-time.js'
import { warningsOf } from '../../helpers/warnings.js'

/** Runs a task on a fake clock that starts at 0, and records the time of each step. */
function started(step: (count: number) => number, settings: Partial<TaskSettings> = {}) {
  const time = new SimulatedTime(0)
  const task = new Task({ time, backoff: [10, 40], ...settings })
  const times: number[] = []
  const ended = task.run(async () => step(times.push(time.now())))
  onTestFinished(() => task.stop())
  return { time, task, times, ended }
}

function fail(): never {
  throw new Error('It is down.')
}

test('a backoff doubles up to its limit', () => {
  const pauses = [0, 1, 2, 3, 4, 5000].map((failures) => backoffMs(failures, [10, 50]))
  expect(pauses).toEqual([10, 10, 20, 40, 50, 50])
})

test('an outage is temporary, and a closed store or a bug is not', () => {
  const outages = [overloaded('full'), bucketError('refused', ''), { code: 'ERR_JOURNAL' }]
  expect(outages.map(isTemporary)).toEqual([true, true, true])
  const others = [closed(), bucketError('missing', ''), new TypeError('bug'), undefined, null]
  expect(others.filter(isTemporary)).toEqual([])
})

test('a step is repeated after the pause that it returns, until the task is stopped', async () => {
  const { time, task, times, ended } = started((count) => 100 * count)
  await time.advance(650)
  task.stop()
  await ended
  await time.advance(1000)
  expect(times).toEqual([0, 100, 300, 600])
  expect(task.signal.aborted).toBe(true)
})

test('a failed step is repeated with a backoff, and is the problem until one succeeds', async () => {
  const { time, task, times } = started((count) => (count === 1 || count > 5 ? 1000 : fail()))
  await time.advance(1100)
  expect(task.problem).toEqual({ error: new Error('It is down.'), since: 1000, failures: 4 })
  await time.advance(100)
  expect(times).toEqual([0, 1000, 1010, 1030, 1070, 1110])
  expect(task.problem).toBeUndefined()
})

test('each series of failures that lasts is logged once', async () => {
  const settings = {
    waiting: { text: 'The test waits.', afterMs: 60_000 },
    listedIn: new Conditions(),
  }
  const step = (count: number) => ([3, 10].includes(count) ? 1_000_000 : fail())
  const { time } = started(step, { ...settings, backoff: [10_000, 40_000] })
  const during = (ms: number) => warningsOf('TASK_FAILING', () => time.advance(ms))
  const once = [expect.stringMatching(/^TASK_FAILING: The test waits. It is down. It has waited/)]
  expect(await during(1_000_000)).toEqual([])
  expect(await during(1_000_000)).toEqual(once)
  expect(await during(1_000_000)).toEqual(once)
})

test('without afterMs, a failure is logged at once, and is listed with its latest message', async () => {
  const listedIn = new Conditions()
  const task = new Task({ backoff: [1, 1], waiting: { text: 'It failed:' }, listedIn })
  const warnings = await warningsOf('TASK_FAILING', () => {
    for (const message of ['one', 'one', 'two']) task.failed(new Error(message))
  })
  expect(warnings).toEqual([expect.stringContaining('It failed: one')])
  expect(listedIn.list()).toMatchObject([{ message: expect.stringContaining('It failed: two') }])
  task.succeeded()
  expect(listedIn.list()).toEqual([])
})

test('work that may no longer be retried after its backoff is no longer listed', async () => {
  const listedIn = new Conditions()
  const task = new Task({
    backoff: [1, 1],
    waiting: { text: 'It waits.', afterMs: 60_000 },
    listedIn,
  })
  const mayRetry = () => task.problem === undefined
  await expect(task.retry(async () => fail(), mayRetry)).rejects.toThrow('It is down.')
  expect(listedIn.list()).toEqual([])
})

test('the earliest wake-up counts, and one during a step is not lost', async () => {
  const { time, task, times } = started(() => Number.POSITIVE_INFINITY)
  task.wake()
  await time.advance(10)
  for (const ms of [300, 100, 200]) task.wake(ms)
  await time.advance(1000)
  expect(times).toEqual([0, 0, 110])
})

test.each([
  [false, [0, 5]],
  [true, [0]],
])(
  'with ignoresWakeUpsInBackoff %s, a wake-up during a backoff gives steps at %j',
  async (ignoresWakeUpsInBackoff, steps) => {
    const { time, task, times } = started(fail, { ignoresWakeUpsInBackoff })
    task.wake()
    await time.advance(5)
    task.wake()
    await setImmediate()
    expect(times).toEqual(steps)
  },
)

test('onFailure can replace the backoff, or end the task', async () => {
  const { time, times, ended } = started(fail, {
    onFailure: ({ failures }) => (failures < 3 ? 7 : fail()),
  })
  await Promise.all([expect(ended).rejects.toThrow('It is down.'), time.advance(100)])
  expect(times).toEqual([0, 7, 14])
})

test('retry() outlasts temporary errors, but no other error and no stop', async () => {
  const task = new Task({ backoff: [1, 1], keeps: 'process' })
  const errors = [overloaded('one'), overloaded('two')]
  const work = async () => (errors.length > 0 ? Promise.reject(errors.pop()) : 'done')
  expect(await task.retry(work)).toBe('done')
  await expect(task.retry(async () => fail())).rejects.toThrow('It is down.')
  const endless = task.retry(() => Promise.reject(overloaded('still full')))
  task.stop()
  await expect(endless).rejects.toThrow('still full')
})

test('waiters are settled by what they want', async () => {
  const waiters = new Waiters<number, string>()
  const outcomes = Promise.allSettled([1, 2, 3].map((want) => waiters.add(want)))
  waiters.resolve((want) => want === 2, 'met')
  expect(waiters.wants).toEqual([1, 3])
  waiters.reject(closed)
  expect(waiters.size).toBe(0)
  const rejected = { reason: { code: 'ERR_CLOSED' } }
  expect(await outcomes).toMatchObject([rejected, { value: 'met' }, rejected])
})
