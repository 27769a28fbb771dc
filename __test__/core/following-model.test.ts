// Random appends, restarts and filters against a plain list of what was appended.
// @module-tag slow
import * as fc from 'fast-check'
import { expect, test } from 'vitest'
import type { Filter, NewEvent, RecordedEvent, Store, Subscription } from '../../index.js'
import { cases, SCALE } from '../helpers/seeded.js'
import { openStore, temporaryFolder } from '../helpers/stores.js'

/** An event as the model knows it. */
interface Known {
  readonly event: NewEvent
  /** The last position of its append, and whether that append alone is larger than a batch. */
  readonly end: number
  readonly isLarge: boolean
}

const filters: readonly {
  readonly filter: Filter
  readonly wants: (event: NewEvent) => boolean
}[] = [
  { filter: {}, wants: () => true },
  { filter: { entity: 'e1' }, wants: ({ entity }) => entity === 'e1' },
  { filter: { entity: { prefix: 'e' }, fact: 'f2' }, wants: ({ fact }) => fact === 'f2' },
  { filter: { fact: ['f0', 'f3'] }, wants: ({ fact }) => fact === 'f0' || fact === 'f3' },
  { filter: { scope: 's/*' }, wants: ({ scope }) => scope === 's/1' },
  {
    filter: { tags: { all: ['t'] }, entity: { prefix: 'e' } },
    wants: ({ tags }) => tags !== undefined,
  },
  { filter: { fact: 'never' }, wants: () => false },
]

const event: fc.Arbitrary<NewEvent> = fc.record(
  {
    entity: fc.constantFrom('e0', 'e1', 'e2'),
    fact: fc.constantFrom('f0', 'f1', 'f2', 'f3'),
    scope: fc.constantFrom('s/1', 'other'),
    tags: fc.constant(['t']),
  },
  { requiredKeys: ['entity', 'fact'] },
)

/** The sizes reach over a batch of 512 events, and payloads over one of a MiB. */
const append = fc.record({
  sample: fc.array(event, { minLength: 1, maxLength: 7 }),
  count: fc.oneof(
    { weight: 8, arbitrary: fc.integer({ min: 1, max: 9 }) },
    fc.integer({ min: 1, max: 1300 }),
  ),
  payloadBytes: fc.oneof(
    { weight: 8, arbitrary: fc.constant(0) },
    fc.integer({ min: 0, max: 3000 }),
  ),
})
const step = fc.oneof(
  { weight: 12, arbitrary: append },
  fc.constant('restart' as const),
  fc.constant('wait' as const),
)

class Follower {
  readonly got: RecordedEvent[] = []
  /** The position after each batch. */
  readonly ends: number[] = []
  readonly #filter: Filter
  readonly #inBatches: boolean
  readonly #after: number
  #subscription: Subscription | undefined
  #ended: Promise<void> = Promise.resolve()

  constructor(filter: Filter, inBatches: boolean, after: number) {
    this.#filter = filter
    this.#inBatches = inBatches
    this.#after = after
  }

  follow(store: Store): void {
    const before = this.#subscription
    const subscription = store.subscribe(this.#filter, { after: before?.checkpoint ?? this.#after })
    this.#subscription = subscription
    this.#ended = this.#inBatches ? this.#takeBatches(subscription) : this.#takeEvents(subscription)
  }

  async #takeBatches(subscription: Subscription): Promise<void> {
    for await (const batch of subscription.batches()) {
      this.got.push(...batch)
      this.ends.push(subscription.position)
    }
  }

  async #takeEvents(subscription: Subscription): Promise<void> {
    for await (const event of subscription) this.got.push(event)
  }

  /** Resolves when everything up to a position was handed out. */
  async reach(position: number): Promise<void> {
    while ((this.#subscription?.position ?? -1) < position) await new Promise(setImmediate)
  }

  ended(): Promise<void> {
    return this.#ended
  }
}

test(
  'every subscriber gets exactly the events that match, in order, once, by whole appends',
  async () => {
    await fc.assert(
      fc.property(fc.array(step, { minLength: 1, maxLength: 30 }), async (steps) => {
        const folder = temporaryFolder()
        const known: Known[] = []
        let store = await openStore(folder, { durability: 'none' })
        const followers = filters.flatMap(({ filter }) => [
          new Follower(filter, true, -1),
          new Follower(filter, false, -1),
        ])
        for (const follower of followers) follower.follow(store)
        for (const step of steps) {
          if (step === 'wait') {
            await Promise.all(followers.map((follower) => follower.reach(known.length - 1)))
          } else if (step === 'restart') {
            await store.close()
            await Promise.all(followers.map((follower) => follower.ended()))
            store = await openStore(folder, { durability: 'none' })
            for (const follower of followers) follower.follow(store)
          } else {
            const payload = step.payloadBytes > 0 ? 'x'.repeat(step.payloadBytes) : undefined
            const events = Array.from({ length: step.count }, (_, nth) => ({
              ...(step.sample[nth % step.sample.length] as NewEvent),
              payload,
            }))
            const end = known.length + events.length - 1
            const isLarge = step.count > 512 || step.count * (step.payloadBytes + 200) > 1 << 20
            known.push(...events.map((event) => ({ event, end, isLarge })))
            await store.append(events)
          }
        }
        await Promise.all(followers.map((follower) => follower.reach(known.length - 1)))
        await store.close()
        for (const [nth, { got, ends }] of followers.entries()) {
          const { wants } = filters[nth >> 1] as (typeof filters)[number]
          const expected = known.flatMap(({ event }, position) => (wants(event) ? [position] : []))
          expect(got.map(({ position }) => position)).toEqual(expected)
          for (const position of ends) {
            const last = known[position]
            expect(last === undefined || last.end === position || last.isLarge).toBe(true)
          }
        }
      }),
      cases(25),
    )
  },
  120_000 * SCALE,
)
