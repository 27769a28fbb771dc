// Consumers against a model: random events, and handlers that fail, take long, hang and decide otherwise each time.
// @module-tag slow
import { setImmediate } from 'node:timers/promises'
import * as fc from 'fast-check'
import { expect, onTestFinished, test } from 'vitest'
import {
  type Consumer,
  manualTime,
  PermanentError,
  type RecordedEvent,
  RetryLater,
  Store,
} from '../../index.js'
import { SIZES } from '../../src/core/sizes.js'
import { cases, SCALE } from '../helpers/seeded.js'
import { allowWarnings } from '../helpers/warnings.js'

const ORDERS = ['entity', 'scope', 'log'] as const

/** Gives numbers from 0 to below 1, always the same for a seed. */
function randomOf(seed: number): () => number {
  let state = seed
  return () => {
    state = (state + 0x6d2b79f5) | 0
    let mixed = Math.imul(state ^ (state >>> 15), 1 | state)
    mixed = (mixed + Math.imul(mixed ^ (mixed >>> 7), 61 | mixed)) ^ mixed
    return ((mixed ^ (mixed >>> 14)) >>> 0) / 2 ** 32
  }
}

/** A program that uses one consumer, and what it has seen. */
class Run {
  readonly #random: () => number
  readonly #time = manualTime()
  readonly #order: (typeof ORDERS)[number]
  readonly #asked: RecordedEvent[] = []
  readonly #handled = new Set<number>()
  /** Ends the waiting of handlers. */
  readonly #waiting: (() => void)[] = []
  /** What the consumer has done wrong. Errors in handlers would be its own affair. */
  readonly #faults: string[] = []
  #isCalm = false
  #concurrency = 0
  /** Includes the handlers that have outlasted `close()`. */
  #running = 0
  #store!: Store
  #consumer!: Consumer

  constructor(seed: number) {
    this.#random = randomOf(seed)
    this.#order = ORDERS[this.#below(3)] ?? 'entity'
  }

  #below(count: number): number {
    return Math.floor(this.#random() * count)
  }

  #keyOf(event: RecordedEvent): string {
    return this.#order === 'log' ? '' : event[this.#order]
  }

  async all(): Promise<void> {
    this.#store = await Store.memory({ time: this.#time })
    await this.#start()
    for (let step = 0; step < 60; step++) await this.#step()
    await this.#finish()
    await this.#check()
    await this.#store.close()
  }

  async #start(): Promise<void> {
    // The events that this consumer has handled, and its keys with a running handler.
    const own = { done: new Set<number>(), busy: new Set<string>() }
    this.#concurrency = 1 + this.#below(4)
    this.#consumer = await this.#store.consume(
      'c',
      { fact: 'asked' },
      (event, delivery) => this.#handle(own, event, delivery),
      {
        from: 'start',
        order: this.#order,
        concurrency: this.#concurrency,
        attempts: 1 + this.#below(4),
        retryDelayMs: [50, 400],
      },
    )
  }

  #handle(
    { done, busy }: { readonly done: Set<number>; readonly busy: Set<string> },
    event: RecordedEvent,
    { append, signal }: Parameters<Parameters<Store['consume']>[2]>[1],
  ): unknown {
    const key = this.#keyOf(event)
    if (done.has(event.position)) this.#faults.push(`${event.position} comes again`)
    if (this.#running >= this.#concurrency) this.#faults.push(`${event.position} exceeds the limit`)
    if (busy.has(key)) this.#faults.push(`${event.position} runs beside another of its key`)
    for (const { position } of this.#asked.filter((other) => this.#keyOf(other) === key)) {
      if (position < event.position && !this.#handled.has(position)) {
        this.#faults.push(`${event.position} comes before ${position} is done`)
      }
    }
    if (!this.#isCalm && this.#below(8) === 0) throw new Error('fails at once')
    if (!this.#isCalm && this.#below(8) === 0)
      throw this.#below(2) ? new RetryLater(this.#below(2000)) : new PermanentError('no')
    busy.add(key)
    this.#running++
    const kind = this.#isCalm ? 0 : this.#below(5)
    const act = async (): Promise<void> => {
      try {
        if (kind === 1) await new Promise<void>((resolve) => this.#waiting.push(resolve))
        signal.throwIfAborted()
        if (kind === 2) throw new Error('fails')
        await append({ entity: `effect:${this.#below(9)}`, fact: 'done', payload: event.position })
        if (kind === 3) throw new Error('fails after its append')
        this.#handled.add(event.position)
        done.add(event.position)
      } finally {
        busy.delete(key)
        this.#running--
      }
    }
    return act()
  }

  async #step(): Promise<void> {
    const what = this.#below(8)
    if (what < 3) {
      const events = Array.from({ length: 1 + this.#below(6) }, () => ({
        entity: `entity:${this.#below(SIZES.cachedKeys === 1 ? 12 : 5)}`,
        scope: `scope:${this.#below(3)}`,
        fact: 'asked',
      }))
      const { position } = await this.#store.append(events)
      this.#asked.push(
        ...(await this.#store.all({ from: position, limit: events.length }).toArray()),
      )
    } else if (what < 5) this.#time.advance(this.#below(3000))
    else if (what < 6) this.#waiting.shift()?.()
    else if (what < 7) await this.#store.consumers.retry('c')
    else if (this.#below(3) === 0) {
      await this.#consumer.close({ timeoutMs: 0 })
      await this.#start()
    }
    for (let turn = this.#below(4); turn > 0; turn--) await setImmediate()
  }

  /** Lets every handler succeed, until everything is done. */
  async #finish(): Promise<void> {
    this.#isCalm = true
    for (let round = 0; round < 2000; round++) {
      for (const release of this.#waiting.splice(0)) release()
      await this.#store.consumers.retry('c')
      this.#time.advance(1000)
      await setImmediate()
      const parked = (await this.#store.consumers.get('c'))?.parked
      if (parked === 0 && this.#handled.size === this.#asked.length) return
    }
    throw new Error('some events are never handled')
  }

  async #check(): Promise<void> {
    await this.#consumer.upTo()
    expect(this.#faults).toEqual([])
    const effects = await this.#store.query({ fact: 'done' }).toArray()
    const of = effects.map(({ payload }) => payload as number).sort((a, b) => a - b)
    expect(of, 'each event has one effect').toEqual(this.#asked.map(({ position }) => position))
  }
}

async function checkModel(): Promise<void> {
  allowWarnings('TETRALOG_HANDLER_FAILED')
  const property = fc.property(fc.integer(), (seed) => new Run(seed).all())
  await fc.assert(property, cases(40))
}

test(
  'whatever handlers do, every event is handled in order, and its effect is stored once',
  checkModel,
  120_000 * SCALE,
)

test(
  'the same holds if nearly all waiting keys are evicted from memory',
  () => {
    const { cachedKeys } = SIZES
    onTestFinished(() => void Object.assign(SIZES, { cachedKeys }))
    SIZES.cachedKeys = 1
    return checkModel()
  },
  120_000 * SCALE,
)
