// The ways to time a round.
import { setTimeout as sleep } from 'node:timers/promises'
import { median, milliseconds, rate } from '../measurement.js'
import type { Round } from './row.js'
import { concurrent } from './scale.js'

type Call = () => unknown

const REST_MS = 3

export const times = <T>(length: number, make: (nth: number) => T): T[] =>
  Array.from({ length }, (_, nth) => make(nth))

export const random = (below: number): number => Math.floor(Math.random() * below)

export function check(actual: unknown, expected: unknown): void {
  if (actual !== expected) throw new Error(`The result is ${actual}, not ${expected}.`)
}

/** Operations a second of several callers. `make` returns the call of one, which does `each` operations. */
export function rateOfCallers(callers: number, make: (nth: number) => Call, each = 1): Round {
  const calls = times(concurrent(callers), make)
  return async (ms) => {
    const start = performance.now()
    let count = 0
    async function repeat(call: Call): Promise<void> {
      do {
        await call()
        count += each
      } while (performance.now() < start + ms)
    }
    await Promise.all(calls.map(repeat))
    return (count / (performance.now() - start)) * 1000
  }
}

/** Operations a second of one caller. */
export const rateOf = (call: Call, each = 1): Round => rateOfCallers(1, () => call, each)

/** Calls a second of work that uses something up, so a round makes only `count` calls. They are numbered across rounds. */
export function rateOfFew(count: number, call: (nth: number) => unknown): Round {
  let nth = 0
  return () =>
    rate(count, async () => {
      for (let left = count; left > 0; left--) await call(nth++)
    })
}

/** The median of the milliseconds that `sample` returns, in a service that rests between calls. */
export function medianOf(sample: () => Promise<number>): Round {
  return async (ms) => {
    const end = performance.now() + ms
    const samples: number[] = []
    while (samples.length < 3 || performance.now() < end) {
      samples.push(await sample())
      await sleep(REST_MS)
    }
    return median(samples)
  }
}

export const latencyOf = (call: Call): Round => medianOf(() => milliseconds(call))

/** The milliseconds of one piece of work. */
export const durationOf =
  (work: Call): Round =>
  () =>
    milliseconds(work)

/** Lets one caller wait until something has happened a number of times. */
export class Countdown {
  #left = 0
  #resolve = (): void => {}

  readonly tick = (): void => {
    if (--this.#left === 0) this.#resolve()
  }

  expect(count: number): Promise<void> {
    this.#left += count
    return new Promise((resolve) => {
      this.#resolve = resolve
    })
  }
}
