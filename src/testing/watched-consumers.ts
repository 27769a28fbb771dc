// Wraps `consume()` of a scenario's store, so that the scenario can wait for its consumers, notice their failures, and
// redeliver their events.

import { fail } from 'node:assert'
import type { Store } from '../../index.js'
import { isRetryLater } from '../consumers/handler-errors.js'
import { isRecord } from '../core/errors/describe.js'
import type {
  Consumer,
  ConsumerOptions,
  Delivery,
  Filter,
  ManualTime,
  RecordedEvent,
} from '../types/index.js'

/** If handlers are still appending after this many rounds, they are assumed to be in an endless loop. */
const MAX_ROUNDS = 200

type Handler = (event: RecordedEvent, delivery: Delivery) => unknown

interface Watched {
  /** Where a replay begins. Undefined until its handler has received an event. */
  first: number | 'start' | Promise<number> | undefined
  restart(): Promise<Consumer>
}

export class WatchedConsumers {
  /** Rejects with the first error of a handler. */
  readonly failure: Promise<never>
  readonly #store: Store
  readonly #time: ManualTime
  #handling = 0
  readonly #running = new Map<Consumer, Watched>()
  readonly #starting: Promise<Consumer>[] = []
  #fail!: (error: unknown) => void

  #noteDeferral!: () => void
  /**
   * Resolves when a handler throws `RetryLater`. From then on, `upTo()` may not resolve until the test advances its
   * clock.
   */
  readonly #deferral = new Promise<void>((resolve) => {
    this.#noteDeferral = resolve
  })

  constructor(store: Store, time: ManualTime) {
    this.#store = store
    this.#time = time
    this.failure = new Promise((_, reject) => {
      this.#fail = reject
    })
    store.consume = ((...args: [string, Filter, Handler, ConsumerOptions]) => {
      const starting = this.#consume(...args)
      this.#starting.push(starting)
      return starting
    }) as Store['consume']
  }

  async #consume(
    name: string,
    filter: Filter,
    handler: Handler,
    options?: ConsumerOptions,
  ): Promise<Consumer> {
    const watched: Watched = {
      first: undefined,
      restart: () => this.#consume(name, filter, handler, options),
    }
    // Timers are delivered out of order, so a replay from the first delivered one would drop others.
    const from = options?.due && (options.from ?? 'start')
    const start =
      from === 'now'
        ? this.#store.head().then(
            (head) => head + 1,
            () => 0,
          )
        : from
    const watching: Handler = async (event, delivery) => {
      watched.first ??= start ?? event.position
      this.#handling++
      try {
        await handler(event, delivery)
      } catch (error) {
        if (!isRetryLater(error)) return this.#fail(error)
        this.#noteDeferral()
        throw error
      } finally {
        this.#handling--
      }
    }
    const { consume } = Object.getPrototypeOf(this.#store) as Store
    // An event that lacks a required field never reaches the handler, and is only reported to this listener.
    const onRetry: ConsumerOptions['onRetry'] = ({ error }) => this.#fail(error)
    const listening = isRecord(options ?? {}) ? { ...options, onRetry } : options
    const consumer = await consume.call(this.#store, name, filter, watching, listening)
    this.#running.set(consumer, watched)
    consumer.stopped.then(() => this.#running.delete(consumer), this.#fail)
    return consumer
  }

  /** Waits until all events have been handled, including those that handlers append. Returns the head. */
  async drain(): Promise<number> {
    await Promise.allSettled(this.#starting)
    for (let round = 0, head = Number.NaN; round < MAX_ROUNDS; round++) {
      await this.#store.sync()
      const newest = await this.#store.head()
      if (newest === head) return head
      head = newest
      // A consumer that closes meanwhile has nothing more to do.
      const done = [...this.#running.keys()].map((consumer) => consumer.upTo(newest))
      await Promise.race([Promise.allSettled(done), this.#deferral.then(() => this.#untilIdle())])
    }
    return fail(
      'The consumers do not stop appending. Does a filter match the events of its own handler?',
    )
  }

  /** Resolves when no handler is running, and the store has no work that is due. */
  async #untilIdle(): Promise<void> {
    do await this.#time.advance(0)
    while (this.#handling > 0)
  }

  /** Delivers the events of every consumer again. */
  async replay(): Promise<void> {
    if (this.#running.size === 0)
      fail('twice() has no consumer to test: start one in with({ start }).')
    for (const [consumer, { first, restart }] of [...this.#running]) {
      if (first === undefined) continue
      await consumer.close()
      await this.#store.consumers.reset(consumer.name, { from: await first })
      await restart()
    }
  }

  async close(): Promise<void> {
    await Promise.all([...this.#running.keys()].map((consumer) => consumer.close({ timeoutMs: 0 })))
  }
}
