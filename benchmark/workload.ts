// The workload of all measurements. The same seed gives the same events on every machine.
import type { NewEvent } from 'tetralog'

export const payloadBytes = 256
export const entityCount = 10_000
export const factCount = 16
export const organisationCount = 10
export const teamCount = 10

const firstClockNs = 1_700_000_000_000_000_000n
const clockStepNs = 1_000_000n
const clockBytes = 8
const poolBytes = 1 << 22
const mostNamesKept = 100_000

export type WorkloadEvent = { readonly fact: string; readonly payload: Uint8Array }
export type Events = readonly NewEvent<WorkloadEvent>[]

/** Makes a generator of random numbers (xorshift32), from 0 and below a bound. */
export function randomNumbers(seed: number): (below: number) => number {
  let state = seed | 0 || 1
  return (below) => {
    state ^= state << 13
    state ^= state >>> 17
    state ^= state << 5
    return Math.floor(((state >>> 0) / 2 ** 32) * below)
  }
}

/** The clock of a source's event, which is counted from 0. */
export function clockOf(nth: number): Date {
  return new Date(Number((firstClockNs + BigInt(nth) * clockStepNs) / 1_000_000n))
}

export function entityName(number: number): string {
  return `entity:${number}`
}

export function factName(number: number): string {
  return `fact_${number}`
}

export function organisation(number: number): string {
  return `org:${number}`
}

const facts = Array.from({ length: factCount }, (_, number) => factName(number))
const scopes = Array.from({ length: organisationCount * teamCount }, (_, number) => {
  return `${organisation(Math.floor(number / teamCount))}/team:${number % teamCount}`
})

export interface SourceOptions {
  /** Number of entities. Default: 10,000. */
  readonly entities?: number
  /** Whether every entity gets one event, in order, before entities are drawn at random. */
  readonly isEveryEntityFirst?: boolean
  /** Bytes of each payload. Default: 256. */
  readonly payloadBytes?: number
  readonly seed?: number
}

/**
 * Makes events of random entities, each with its expected version. It keeps four bytes for each entity and none for
 * events.
 */
export class EventSource {
  readonly entities: number
  readonly #random: (below: number) => number
  readonly #pool = new Uint8Array(poolBytes)
  readonly #versions: Int32Array
  readonly #names: readonly string[]
  readonly #inOrder: number
  readonly #payloadBytes: number
  #made = 0

  constructor({
    entities = entityCount,
    isEveryEntityFirst = false,
    payloadBytes: bytes = payloadBytes,
    seed = 42,
  }: SourceOptions = {}) {
    this.entities = entities
    this.#random = randomNumbers(seed)
    for (let index = 0; index < poolBytes; index += 1) this.#pool[index] = this.#random(256)
    this.#versions = new Int32Array(entities).fill(-1)
    const named = Math.min(entities, mostNamesKept)
    this.#names = Array.from({ length: named }, (_, number) => entityName(number))
    this.#inOrder = isEveryEntityFirst ? entities : 0
    this.#payloadBytes = bytes
  }

  /** Makes the next events, which follow the earlier ones. */
  next(count: number): NewEvent<WorkloadEvent>[] {
    const clocks = new Uint8Array(count * clockBytes)
    const view = new DataView(clocks.buffer)
    return Array.from({ length: count }, (_, index) => {
      const start = index * clockBytes
      view.setBigUint64(start, firstClockNs + BigInt(this.#made) * clockStepNs)
      return this.#make(clocks.subarray(start, start + clockBytes))
    })
  }

  /** Gives batches with `events` events in all. Each is made when it is asked for. */
  *batches(events: number, size: number): Generator<NewEvent<WorkloadEvent>[]> {
    for (let left = events; left > 0; left -= size) yield this.next(Math.min(left, size))
  }

  #make(clock: Uint8Array): NewEvent<WorkloadEvent> {
    const random = this.#random
    const entity = this.#made < this.#inOrder ? this.#made : random(this.entities)
    this.#made += 1
    const version = this.#versions[entity] ?? -1
    this.#versions[entity] = version + 1
    const start = random(poolBytes - this.#payloadBytes)
    return {
      entity: this.#names[entity] ?? entityName(entity),
      fact: facts[random(factCount)] ?? '',
      scope: scopes[random(scopes.length)] ?? '',
      clock,
      payload: this.#pool.subarray(start, start + this.#payloadBytes),
      expect: version === -1 ? 'none' : version,
    }
  }
}

export function groupsOf<T>(events: readonly T[], size: number): (readonly T[])[] {
  const groups: T[][] = []
  for (let start = 0; start < events.length; start += size) {
    groups.push(events.slice(start, start + size))
  }
  return groups
}

/** Gives names of random entities of a store with a number of events. */
export function randomEntities(count: number, events: number, entities = entityCount): string[] {
  const random = randomNumbers(7)
  const known = Math.min(entities, events)
  return Array.from({ length: count }, () => entityName(random(known)))
}

export interface FactAndOrganisation {
  readonly fact: string
  readonly organisation: string
}

/** Makes filters for one fact below one scope. There are 16 facts and 10 organisations, so 1 event in 160 matches. */
export function randomFilters(count: number): FactAndOrganisation[] {
  const random = randomNumbers(11)
  return Array.from({ length: count }, () => ({
    fact: factName(random(factCount)),
    organisation: organisation(random(organisationCount)),
  }))
}
