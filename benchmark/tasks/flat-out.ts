// Appends without a pause for some time, and returns the results of each second.
import { setTimeout as sleep } from 'node:timers/promises'
import { type Durability, Store } from 'tetralog'
import { batchSize } from '../contenders/subjects.js'
import { callers } from '../measurements/append-callers.js'
import { EventSource, payloadBytes, type WorkloadEvent } from '../workload.js'
import { MemoryPeak } from './anonymous-memory.js'

interface Way {
  readonly durability: Durability
  /** Number of events in one append. */
  readonly size: number
  /** Number of appends in flight. */
  readonly loops: number
  readonly payloadBytes: number
  /** The approximate bytes of an event on the disk. */
  readonly eventBytes: number
  /** The approximate bytes that the store writes between two syncs. */
  readonly bytesPerSync: number
}

const inBatches = { durability: 'interval', size: batchSize, loops: 4 } as const

export const ways = {
  batches: { ...inBatches, payloadBytes, eventBytes: 352, bytesPerSync: 1 << 20 },
  'small batches': { ...inBatches, payloadBytes: 16, eventBytes: 112, bytesPerSync: 1 << 19 },
  callers: {
    ...{ durability: 'sync', size: 1, loops: callers, payloadBytes },
    ...{ eventBytes: 352, bytesPerSync: callers * 352 },
  },
} satisfies Readonly<Record<string, Way>>
export type Manner = keyof typeof ways
export const manners = Object.keys(ways) as readonly Manner[]

export interface FlatOut {
  readonly path: string
  readonly manner: Manner
  readonly seconds: number
  /** The largest number of events a second. */
  readonly pace: number
}

export interface Second {
  readonly events: number
  /** The time of the longest append that ended in this second. */
  readonly longestMs: number
  /** The processor time of all threads, with the time for making the events. */
  readonly cpuMs: number
}

export async function flatOut({ path, manner, seconds, pace }: FlatOut) {
  const { durability, size, loops, payloadBytes: payload } = ways[manner]
  const source = new EventSource({ payloadBytes: payload })
  const store = await Store.open(path, { durability })
  const peak = new MemoryPeak()
  const seen = new Seconds()
  const started = performance.now()
  let made = 0
  // All loops take from one source, because expected versions follow the order of the calls.
  const loop = async () => {
    for (let asked = started; asked - started < seconds * 1000;) {
      const early = started + (made / pace) * 1000 - asked
      if (early > 1) await sleep(early)
      made += size
      const batch = source.next(size)
      asked = performance.now()
      await store.append<WorkloadEvent>(batch)
      const ms = performance.now() - asked
      seen.add(size, ms)
      peak.sample()
    }
  }
  await Promise.all(Array.from({ length: loops }, loop))
  await store.close()
  return { samples: seen.whole, memory: { peak: peak.highest } }
}

/** Sums the results of each second. */
class Seconds {
  /** Gives the seconds that are over. */
  readonly whole: Second[] = []
  #events = 0
  #longestMs = 0
  #end = performance.now() + 1000
  #cpu = process.cpuUsage()

  add(events: number, ms: number): void {
    const now = performance.now()
    while (now >= this.#end) this.#finish()
    this.#events += events
    this.#longestMs = Math.max(this.#longestMs, ms)
  }

  #finish(): void {
    const { user, system } = process.cpuUsage(this.#cpu)
    this.#cpu = process.cpuUsage()
    const cpuMs = (user + system) / 1000
    this.whole.push({ events: this.#events, longestMs: this.#longestMs, cpuMs })
    this.#events = 0
    this.#longestMs = 0
    this.#end += 1000
  }
}
