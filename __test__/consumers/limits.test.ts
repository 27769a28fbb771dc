// The options `concurrency`, `globalConcurrency` and `rateLimit`, on a manual clock. remote/job-limits.test.ts has several
// processes.
import { describe, expect, onTestFinished, test, vi } from 'vitest'
import { type ConsumerOptions, manualTime, type RecordedEvent, Store } from '../../index.js'
import { RESET_CONSUMER } from '../../src/consumers/calls.js'
import { HandlerRunner } from '../../src/consumers/handler/handler-runner.js'
import { setPaused } from '../../src/consumers/pausing.js'
import { PullRun } from '../../src/consumers/pull/pull-run.js'
import { ConsumerState } from '../../src/consumers/state/state.js'
import type { Effect } from '../../src/core/calls/writer.js'
import { StateLog } from '../../src/core/state/state-log.js'
import { copyOf, gate } from '../cluster/nodes.js'
import { rejectedArgument } from '../helpers/refusals.js'
import { embeddedContextOf, openStore, temporaryFolder } from '../helpers/stores.js'
import { eventually } from '../server/servers.js'

const MINUTE = 60_000
const jobs = (count: number, first = 0) =>
  Array.from({ length: count }, (_, n) => ({ entity: `job:${first + n}`, fact: 'job' }))

async function storeWith(count: number) {
  const time = manualTime(new Date('2030-01-01'))
  const store = await Store.memory({ time })
  onTestFinished(() => store.close())
  await store.append(jobs(count))
  return { store, time }
}

/** A handler that runs until the test ends it, and ignores its signal. */
function heldHandler() {
  const running = new Map<number, PromiseWithResolvers<void>>()
  const started: number[] = []
  onTestFinished(() => {
    for (const { resolve } of running.values()) resolve()
  })
  return {
    started,
    running: () => [...running.keys()],
    end: (position: number) => running.get(position)?.resolve(),
    fail: (position: number) => running.get(position)?.reject(new Error('broken')),
    handle({ position }: RecordedEvent): Promise<void> {
      const work = Promise.withResolvers<void>()
      started.push(position)
      running.set(position, work)
      return work.promise.finally(() => running.delete(position))
    },
  }
}

const QUIET = { from: 'start', onRetry() {}, onPaused() {} } as const
const KINDS: [string, ConsumerOptions][] = [
  ['a handler', QUIET],
  ['a worker', { ...QUIET, distribute: true }],
]

describe('without concurrency', () => {
  test('a slow handler holds up neither other keys nor the checkpoint, and 65 run at most', {
    tags: 'slow',
  }, async () => {
    const { store, time } = await storeWith(70)
    const held = heldHandler()
    const consumer = await store.consume('c', {}, held.handle, QUIET)
    await time.advance(0)
    await time.advance(999)
    expect(held.running()).toEqual([0])
    await time.advance(1)
    expect([held.running(), consumer.position]).toEqual([[0, 1], 0])
    for (let second = 0; second < 70; second++) await time.advance(1000)
    expect(held.running()).toHaveLength(65)
    await consumer.close({ timeoutMs: 0 })
  })

  test('globalConcurrency bounds the slow handlers', async () => {
    const { store, time } = await storeWith(9)
    const held = heldHandler()
    const consumer = await store.consume('c', {}, held.handle, { ...QUIET, globalConcurrency: 3 })
    for (let second = 0; second < 9; second++) await time.advance(1000)
    expect(held.running()).toEqual([0, 1, 2])
    await consumer.close({ timeoutMs: 0 })
  })
})

describe.each(KINDS)('the concurrency of %s', (_, kind) => {
  test.each([undefined, { afterMs: 10 }])(
    'counts slow handlers and retries (due: %o)',
    async (due) => {
      const { store, time } = await storeWith(4)
      const held = heldHandler()
      const consumer = await store.consume('c', {}, held.handle, { ...kind, concurrency: 2, due })
      await time.advance(MINUTE)
      await time.advance(MINUTE)
      expect(held.running()).toEqual([0, 1])
      held.fail(0)
      await time.advance(0)
      await time.advance(MINUTE)
      expect(held.running()).toEqual([1, 2])
      held.end(1)
      await time.advance(0)
      expect(held.running()).toEqual([2, 0])
      await consumer.close({ timeoutMs: 0 })
    },
  )

  test('lets the checkpoint and thousands of events pass a slow handler', async () => {
    const { store, time } = await storeWith(5000)
    const slow = gate()
    const handle = ({ position }: RecordedEvent) => (position === 0 ? slow.promise : undefined)
    await store.consume('c', {}, handle, { ...kind, concurrency: 2 })
    await time.advance(0)
    await time.advance(1000)
    await eventually(async () => expect((await store.consumers.get('c'))?.position).toBe(4999))
    slow.resolve()
  })

  test('counts a handler that has outlasted close(), and lists the stall', async () => {
    const { store, time } = await storeWith(1)
    const held = heldHandler()
    const start = () => store.consume('c', {}, held.handle, { ...kind, concurrency: 1 })
    const first = await start()
    await time.advance(0)
    await first.close({ timeoutMs: 0 })
    await start()
    await time.advance(MINUTE)
    expect(held.started).toEqual([0])
    // A worker without a free place makes no calls, so its consumer is idle after ten seconds.
    const idle = vi.spyOn(PullRun.prototype, 'isInUse', 'get').mockReturnValue(false)
    const problems = await store.problems().finally(() => idle.mockRestore())
    expect(problems).toMatchObject([{ code: 'CONSUMER_FAILING' }])
    held.end(0)
    await time.advance(0)
    expect([held.started, await store.problems()]).toEqual([[0, 0], []])
    held.end(0)
  })
})

describe('the globalConcurrency of a pull consumer', () => {
  const OPTIONS = { from: 'start', globalConcurrency: 2, leaseMs: MINUTE } as const

  test('counts leases until they are settled or expire', async () => {
    const { store, time } = await storeWith(9)
    await store.consumers.create('c', {}, OPTIONS)
    const receive = () => store.consumers.receive('c')
    const leases = (await receive()).map(({ lease }) => lease)
    expect([leases.length, await receive()]).toEqual([2, []])
    await store.consumers.settle('c', { done: leases.slice(0, 1) })
    expect(await receive()).toHaveLength(1)
    await time.advance(MINUTE)
    expect(await receive()).toHaveLength(2)
    expect((await store.consumers.get('c'))?.pull).toMatchObject({ globalConcurrency: 2 })
  })

  test('counts those from before a crash', async () => {
    const folder = temporaryFolder()
    const store = await openStore(folder)
    await store.append(jobs(9))
    await store.consumers.create('c', {}, OPTIONS)
    const [first] = await store.consumers.receive('c')
    const { consumers } = await openStore(copyOf(folder))
    expect(await consumers.receive('c')).toEqual([])
    await consumers.settle('c', { done: [first?.lease as string] })
    expect(await consumers.receive('c')).toHaveLength(1)
  })

  test('counts the handlers from before a reset', async () => {
    const { store, time } = await storeWith(3)
    const held = heldHandler()
    const options = { ...QUIET, distribute: true, concurrency: 2, globalConcurrency: 1 }
    const worker = await store.consume('c', {}, held.handle, options)
    await time.advance(0)
    const { writer } = embeddedContextOf(store)
    await writer.call(RESET_CONSUMER, {
      name: 'c',
      start: -1,
      isAgain: false,
      discards: true,
      since: 'new',
    })
    expect([await store.consumers.receive('c'), held.started]).toEqual([[], [0]])
    held.end(0)
    await eventually(() => expect(held.started).toEqual([0, 0]))
    await worker.close({ timeoutMs: 0 })
  })

  test('counts the handler of a worker that has closed without it', async () => {
    const { store, time } = await storeWith(3)
    const held = heldHandler()
    const options = { ...QUIET, distribute: true, globalConcurrency: 1 }
    const worker = await store.consume('c', {}, held.handle, options)
    await time.advance(0)
    await worker.close({ timeoutMs: 0 })
    for (let second = 0; second < 20; second++) await time.advance(1000)
    expect(await store.consumers.receive('c')).toEqual([])
    held.end(0)
    await time.advance(0)
    expect(await store.consumers.receive('c')).toMatchObject([
      { event: { position: 0 }, attempt: 1 },
    ])
  })
})

describe.each(KINDS)('the rate limit of %s', (_, kind) => {
  const rateLimit = { max: 3, windowMs: MINUTE }

  test('holds in every window, and waiting is neither an attempt nor a problem', async () => {
    const { store, time } = await storeWith(1)
    const start = +time.now
    const calls: [second: number, attempt: number][] = []
    await store.consume(
      'c',
      {},
      (_, { attempt }) => calls.push([(+time.now - start) / 1000, attempt]),
      { ...kind, rateLimit, attempts: 1, concurrency: 8 },
    )
    await time.advance(50_000)
    await store.append(jobs(7, 1))
    await time.advance(9000)
    expect(await store.problems()).toEqual([])
    expect(await store.consumers.get('c')).toMatchObject({ lag: 5, unfinished: 0, paused: false })
    await time.advance(3 * MINUTE)
    expect(calls).toEqual([0, 50, 50, 60, 110, 110, 120, 170].map((second) => [second, 1]))
  })

  test('counts retries and timers', async () => {
    const { store, time } = await storeWith(1)
    const handle = vi.fn(() => Promise.reject(new Error('broken')))
    await store.consume('c', {}, handle, { ...kind, rateLimit, due: { afterMs: 1000 } })
    await time.advance(MINUTE)
    expect(handle).toHaveBeenCalledTimes(3)
  })

  test('outlasts restarts, a reset and other options', async () => {
    const { store, time } = await storeWith(9)
    const handle = vi.fn()
    for (let attempts = 1; attempts < 5; attempts++) {
      const consumer = await store.consume('c', {}, handle, { ...kind, rateLimit, attempts })
      await time.advance(1000)
      await consumer.close()
      if (attempts === 2) await store.consumers.reset('c', { from: 'start' })
    }
    expect(handle).toHaveBeenCalledTimes(3)
    await store.consume('c', {}, handle, { ...kind, rateLimit: { ...rateLimit, max: 5 } })
    await time.advance(1000)
    expect(handle).toHaveBeenCalledTimes(5)
  })

  test('is not multiplied by crashes inside the handler', { tags: 'slow' }, async () => {
    let folder = temporaryFolder()
    const options = { ...kind, rateLimit: { max: 3, windowMs: 60 * MINUTE } }
    let calls = 0
    for (let life = 0; life < 5; life++) {
      const [store, own] = [await openStore(folder), folder]
      if (life === 0) await store.append(jobs(9))
      const crash = () => {
        calls++
        folder = copyOf(own)
        return new Promise(() => {})
      }
      const consumer = await store.consume('c', {}, crash, {
        ...options,
        concurrency: 1,
        ...(kind.distribute && { leaseMs: 60 * MINUTE }),
      })
      if (life < 3) await eventually(() => expect(calls).toBe(life + 1))
      else if (kind.distribute) expect(await store.consumers.receive('c')).toEqual([])
      else await expect(consumer.upTo({ signal: AbortSignal.timeout(100) })).rejects.toThrow()
      await consumer.close({ timeoutMs: 0 })
      await store.close()
    }
    expect(calls).toBe(3)
  })

  test('needs few saves for many events', async () => {
    const { store } = await storeWith(2000)
    const commit = vi.spyOn(StateLog.prototype, 'commit')
    onTestFinished(() => commit.mockRestore())
    const options = { ...kind, concurrency: 8, rateLimit: { max: 1_000_000, windowMs: 1000 } }
    await (await store.consume('c', {}, () => {}, options)).upTo()
    expect(commit.mock.calls.length).toBeLessThan(20)
  })
})

test('a lease from before a crash counts for the rate limit until its handler has started', {
  tags: 'slow',
}, async () => {
  const folder = temporaryFolder()
  const store = await openStore(folder)
  const copy = Promise.withResolvers<string>()
  const rateLimit = { max: 1, windowMs: 100 }
  // With `globalConcurrency`, each lease is saved before its delivery.
  const limits = { concurrency: 1, globalConcurrency: 2, rateLimit }
  const options = { ...QUIET, ...limits, distribute: true, leaseMs: 60 * MINUTE }
  const crash = () => new Promise(() => copy.resolve(copyOf(folder)))
  await store.append(jobs(2))
  const worker = await store.consume('c', {}, crash, options)
  const next = await openStore(await copy.promise)
  await worker.close({ timeoutMs: 0 })
  // The saved start leaves the window within this time.
  expect(await next.consumers.receive('c', { waitMs: 2000 })).toEqual([])
})

test('an event that crashes its process is parked, however long the rate limit holds it back', async () => {
  const { store, time } = await storeWith(1)
  const rateLimit = { max: 1, windowMs: 120 * MINUTE }
  const options = { ...QUIET, attempts: 2, onParked() {}, rateLimit }
  // Closing then leaves the same record as a crash.
  const { runState } = HandlerRunner.prototype
  const crashing = vi.spyOn(HandlerRunner.prototype, 'runState')
  crashing.mockImplementation(function (this: HandlerRunner) {
    return runState.call(this, false)
  })
  onTestFinished(() => crashing.mockRestore())
  const parked: number[] = []
  for (let life = 0; life < 4; life++) {
    const consumer = await store.consume('c', {}, () => new Promise(() => {}), options)
    await time.advance(life === 0 ? 0 : rateLimit.windowMs + 2000)
    await consumer.close({ timeoutMs: 0 })
    parked.push((await store.consumers.get('c'))?.parked as number)
  }
  expect(parked).toEqual([0, 0, 0, 1])
})

test('a rate limit that cannot be saved is listed, and starts no event until it is', async () => {
  const { store, time } = await storeWith(3)
  const handled: number[] = []
  await store.consumers.create('c', {}, { from: 'start', rateLimit: { max: 5, windowMs: MINUTE } })
  const failure = Object.assign(new Error('no space'), { retryable: true })
  const save = vi.spyOn(ConsumerState.prototype, 'save').mockRejectedValue(failure)
  onTestFinished(() => save.mockRestore())
  const receive = async () => {
    for (const { event } of await store.consumers.receive('c', { limit: 1 }))
      handled.push(event.position)
    return (await store.consumers.get('c'))?.problem
  }
  expect([await receive(), handled]).toEqual([expect.stringMatching(/rate limit.*no space/), []])
  save.mockRestore()
  await time.advance(100)
  for (let nth = 0; nth < 3; nth++) expect(await receive()).toBeUndefined()
  expect(handled).toEqual([0, 1, 2])
})

test('receive() gets what the rate limit allows, without waiting', async () => {
  const { store, time } = await storeWith(50)
  await store.consumers.create('c', {}, { from: 'start', rateLimit: { max: 2, windowMs: 1000 } })
  const receive = async () => (await store.consumers.receive('c', { limit: 1 })).length
  expect([await receive(), await receive(), await receive()]).toEqual([1, 1, 0])
  await time.advance(999)
  expect(await receive()).toBe(0)
  await time.advance(1)
  expect(await receive()).toBe(1)
})

test.each([
  ['options.globalConcurrency', { globalConcurrency: 0 }, /integer from 1/],
  ['options.globalConcurrency', { globalConcurrency: '4' }, /must be a number/],
  ['options.rateLimit', { rateLimit: 100 }, /like \{ max: 100, windowMs: 60_000 \}, not 100/],
  ['options.rateLimit', { rateLimit: { max: 100 } }, /both max and windowMs/],
  ['options.rateLimit.max', { rateLimit: { max: 0.5, windowMs: 1000 } }, /integer/],
  ['options.rateLimit.windowMs', { rateLimit: { max: 1, windowMs: '1m' } }, /must be a number/],
  ['options.rateLimit.duration', { rateLimit: { max: 1, duration: 1000 } }, /windowMs/],
  ['options.limiter', { limiter: { max: 1, duration: 1000 } }, /rateLimit/],
])('%s is refused in %j', async (argument, given, message) => {
  const { store } = await storeWith(1)
  const options = { from: 'start', ...given } as never
  for (const call of [
    () => store.consume('c', {}, () => {}, options),
    () => store.consumers.create('c', {}, options),
  ])
    expect((await rejectedArgument(call, argument)).message).toMatch(message)
})

describe.each(KINDS)('an event that waits in %s', (_, kind) => {
  const MAIL = { entity: 'ada', fact: 'mail', payload: { to: 'ada@example.org' } }
  const REMOVALS: [string, (store: Store) => Promise<unknown>, unknown[]][] = [
    ['deleted', (store) => store.delete('ada'), []],
    ['redacted', (store) => store.redact('ada', { members: ['to'] }), [{}]],
  ]

  describe.each(['a pause', 'the rate limit'])('for %s', (reason) => {
    test.each(REMOVALS)('is delivered as it is after being %s', async (_, remove, expected) => {
      const { store, time } = await storeWith(1)
      const seen: unknown[] = []
      const rateLimit = reason === 'a pause' ? undefined : { max: 1, windowMs: MINUTE }
      const handle = ({ fact, payload }: RecordedEvent) =>
        void (fact === 'mail' && seen.push(payload))
      const consumer = await store.consume('c', {}, handle, { ...kind, rateLimit })
      await consumer.upTo()
      if (reason === 'a pause') await store.consumers.pause('c')
      await store.append(MAIL)
      await time.advance(1000)
      await remove(store)
      await store.consumers.resume('c')
      await time.advance(2 * MINUTE)
      await consumer.upTo()
      expect(seen).toEqual(expected)
    })
  })
})

test('a high globalConcurrency allows no more slow handlers than none', async () => {
  const { store, time } = await storeWith(200)
  const held = heldHandler()
  const consumer = await store.consume('c', {}, held.handle, { ...QUIET, globalConcurrency: 100 })
  for (let second = 0; second < 110; second++) await time.advance(1000)
  expect(held.running()).toHaveLength(65)
  await consumer.close({ timeoutMs: 0 })
})

test('a pause that races with the deletion of its consumer does not reach the next one', async () => {
  const { store } = await storeWith(0)
  await store.consumers.create('c', {}, { from: 'start' })
  const context = embeddedContextOf(store)
  const commit: Effect['commit'] = async (values) => {
    await store.consumers.delete('c')
    await context.state.commit(values, [])
  }
  await setPaused(context, { name: 'c', isPaused: true }, { commit } as Effect)
  await store.consumers.create('c', {}, { from: 'start' })
  expect((await store.consumers.get('c'))?.pausedAt).toBeUndefined()
})

test('handlers that use up globalConcurrency without a lease are listed', async () => {
  const { store, time } = await storeWith(2)
  const held = heldHandler()
  const options = { from: 'start', distribute: true, globalConcurrency: 1, leaseMs: 3000 } as const
  const first = await store.consume('c', {}, held.handle, options)
  await eventually(() => expect(held.running()).toEqual([0]))
  await first.close({ timeoutMs: 0 })
  await store.consume('c', {}, () => {}, { ...options, concurrency: 8 })
  await eventually(async () => {
    await time.advance(500)
    expect((await store.consumers.get('c'))?.problem).toMatch(/use up its globalConcurrency/)
  })
  held.end(0)
  await eventually(async () => {
    await time.advance(500)
    expect(await store.problems()).toEqual([])
  })
})
