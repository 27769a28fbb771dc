// Places of those who follow the log when they are closed while events come.
import * as fc from 'fast-check'
import { afterEach, beforeEach, describe, expect, test, vi } from 'vitest'
import { type Consumer, type Fold, type Projection, Store, type Subscription } from '../../index.js'
import { resultBudget } from '../../src/core/loop/turn-budget.js'
import { cases, SCALE } from '../helpers/seeded.js'
import { eventsOf, memoryStore, positions, temporaryFolder } from '../helpers/stores.js'

const turn = () => new Promise(setImmediate)

/** Lets reads pause between the parts of a batch whenever the function says so. */
function pauseIf(wants: () => boolean): void {
  const isSpent = resultBudget.isSpent.bind(resultBudget)
  vi.spyOn(resultBudget, 'isSpent').mockImplementation(() => isSpent() || wants())
}

afterEach(() => {
  vi.restoreAllMocks()
})

describe('a follower that ends between two parts of a batch', () => {
  let store: Store
  let isPausing = false

  beforeEach(async () => {
    store = await memoryStore()
    for (let nth = 0; nth < 5; nth++) await store.append(eventsOf('a', 400))
    isPausing = false
    pauseIf(() => isPausing)
  })

  const ends: Record<string, (subscription: Subscription, controller: AbortController) => unknown> =
    {
      'close()': (subscription) => subscription.close(),
      'an abort': (_, controller) => controller.abort(),
      "the store's close()": () => store.close(),
    }

  test.each(Object.entries(ends))('by %s has the place after what it gave', async (_, end) => {
    const controller = new AbortController()
    const subscription = store.subscribe({}, { signal: controller.signal })
    const batches = subscription.batches()[Symbol.asyncIterator]()
    const { value: first = [] } = await batches.next()
    isPausing = true
    const next = batches.next().catch(() => ({ done: true }))
    await end(subscription, controller)
    isPausing = false
    expect(await next).toMatchObject({ done: true })
    expect(first.length).toBeLessThan(2000)
    expect(subscription.position).toBe(first.length - 1)
    expect(subscription.checkpoint).toBe(first.at(-1)?.checkpoint)
  })

  test('saves a read model with everything up to its place', async () => {
    const fold: Fold<number[]> = {
      name: 'positions',
      initial: () => [],
      apply: (list, { position }) => {
        list.push(position)
        if (position === 0) isPausing = true
      },
    }
    const before = store.project(fold)
    while (!isPausing) await turn()
    const closed = before.close()
    isPausing = false
    await closed
    const after = store.project(fold)
    expect(await after.upTo()).toEqual(Array.from({ length: 2000 }, (_, nth) => nth))
  })
})

test('a read model whose apply() fails when it is aborted is not saved in the middle of a batch', async () => {
  const store = await memoryStore()
  await store.append(eventsOf('a', 4))
  const controller = new AbortController()
  const fold = (signal?: AbortSignal): Fold<number[]> => ({
    name: 'aborted',
    initial: () => [],
    apply: (list, { position }) => {
      list.push(position)
      if (position === 2 && signal !== undefined) controller.abort()
      signal?.throwIfAborted()
    },
  })
  await store
    .project(fold(controller.signal), {}, { signal: controller.signal })
    .stopped.catch(() => {})
  expect(await store.project(fold()).upTo()).toEqual([0, 1, 2, 3])
})

test('a consumer that begins now gets what is appended while it starts', async () => {
  const store = await memoryStore()
  await store.append(eventsOf('a', 2))
  const handled: number[] = []
  const handler = ({ position }: { position: number }) => void handled.push(position)
  const starting = store.consume('c', {}, handler, { from: 'now' })
  store.appendSync(eventsOf('a', 1))
  const consumer = await starting
  await consumer.upTo()
  expect(handled).toEqual([2])
  await consumer.close()
  const resetting = store.consumers.reset('c', { from: 'now' })
  store.appendSync(eventsOf('a', 1))
  await resetting
  await (await store.consume('c', {}, handler, { from: 'start' })).upTo()
  expect(handled).toEqual([2, 3])
})

/** Follows the log in one way. It can be stopped at any time, and goes on from the place that it has then. */
interface Follower {
  start(store: Store): unknown
  stop(how: number): Promise<unknown>
  /** Resolves when it has everything up to a position. */
  reach(position: number): Promise<unknown>
  readonly got: readonly number[]
}

class Loop implements Follower {
  readonly got: number[] = []
  readonly #inBatches: boolean
  #subscription: Subscription | undefined
  #controller = new AbortController()
  #ended: Promise<void> = Promise.resolve()
  #leave: 'break' | 'throw' | undefined

  constructor(inBatches: boolean) {
    this.#inBatches = inBatches
  }

  start(store: Store): void {
    this.#leave = undefined
    this.#controller = new AbortController()
    const after = this.#subscription?.checkpoint ?? ''
    this.#subscription = store.subscribe({}, { after, signal: this.#controller.signal })
    this.#ended = this.#run(this.#subscription).catch(() => {})
  }

  async #run(subscription: Subscription): Promise<void> {
    for await (const events of this.#inBatches ? subscription.batches() : subscription) {
      this.got.push(...positions([events].flat()))
      if (this.#leave === 'throw') throw new Error('left')
      if (this.#leave === 'break') break
    }
  }

  async stop(how: number): Promise<void> {
    if (how === 0) this.#controller.abort()
    else if (how < 3) this.#leave = how === 1 ? 'break' : 'throw'
    await turn()
    await this.#subscription?.close()
    await this.#ended
  }

  async reach(position: number): Promise<void> {
    while ((this.got.at(-1) ?? -1) < position) await turn()
  }
}

class Model implements Follower {
  #projection: Projection<number[]> | undefined
  #controller = new AbortController()

  get got(): readonly number[] {
    return this.#projection?.state ?? []
  }

  start(store: Store): void {
    this.#controller = new AbortController()
    const apply = (list: number[], { position }: { position: number }) => void list.push(position)
    const fold = { name: 'positions', initial: (): number[] => [], apply }
    this.#projection = store.project(fold, undefined, { signal: this.#controller.signal })
  }

  async stop(how: number): Promise<void> {
    if (how === 0) this.#controller.abort()
    await this.#projection?.close()
  }

  async reach(position: number): Promise<void> {
    await this.#projection?.upTo(position)
  }
}

class Job implements Follower {
  readonly got: number[] = []
  #consumer: Consumer | undefined

  async start(store: Store): Promise<void> {
    const handler = ({ position }: { position: number }) => {
      this.got.push(position)
      return position % 64 === 0 ? turn() : undefined
    }
    this.#consumer = await store.consume('job', {}, handler, { from: 'start', order: 'log' })
  }

  async stop(): Promise<void> {
    await this.#consumer?.close()
  }

  async reach(position: number): Promise<void> {
    await this.#consumer?.upTo(position)
  }
}

const step = fc.oneof(
  { weight: 5, arbitrary: fc.record({ append: fc.integer({ min: 1, max: 600 }) }) },
  { weight: 3, arbitrary: fc.record({ turns: fc.integer({ min: 0, max: 4 }) }) },
  { weight: 4, arbitrary: fc.record({ stop: fc.nat(3), how: fc.nat(3) }) },
  { weight: 1, arbitrary: fc.constant('reopen' as const) },
)

async function follow(steps: readonly (typeof step extends fc.Arbitrary<infer S> ? S : never)[]) {
  const folder = temporaryFolder()
  const open = () => Store.open(folder, { durability: 'none' })
  let store = await open()
  const followers: Follower[] = [new Loop(false), new Loop(true), new Model(), new Job()]
  const start = async () => {
    for (const follower of followers) await follower.start(store)
  }
  await start()
  let count = 0
  for (const step of steps) {
    if (step === 'reopen') {
      await store.close()
      for (const follower of followers) await follower.stop(3)
      store = await open()
      await start()
    } else if ('append' in step) {
      void store.append(eventsOf('a', step.append))
      count += step.append
    } else if ('turns' in step) {
      for (let nth = 0; nth < step.turns; nth++) await turn()
    } else {
      await followers[step.stop]?.stop(step.how)
      await followers[step.stop]?.start(store)
    }
  }
  await store.sync()
  await Promise.all(followers.map((follower) => follower.reach(count - 1)))
  await store.close()
  const all = Array.from({ length: count }, (_, position) => position)
  for (const { got } of followers) expect(got).toEqual(all)
}

test('nothing is skipped or comes twice, however followers are closed while events come', {
  tags: 'slow',
  timeout: 120_000 * SCALE,
}, async () => {
  await fc.assert(
    fc.property(fc.array(step, { minLength: 5, maxLength: 30 }), fc.nat(), (steps, seed) => {
      vi.restoreAllMocks()
      let random = seed
      pauseIf(() => {
        random = (random * 48_271 + 11) % 0x7fff_ffff
        return random % 3 === 0
      })
      return follow(steps)
    }),
    cases(20),
  )
})
