// The callers of one process. Each waits for its append before it makes the next one.
import type { NewEvent } from 'tetralog'
import { EventSource, entityName, randomNumbers, type WorkloadEvent } from '../workload.js'

type Event = NewEvent<WorkloadEvent>
type Append = (event: Event, isAlone: boolean) => unknown

/** The appends of one process. The entities from `firstEntity` on are its own, so that the expected versions hold. */
export interface Work {
  readonly firstEntity: number
  readonly entities: number
  readonly callers: number
}

export class Callers {
  readonly #append: Append
  readonly #patterns = new EventSource().next(1000)
  readonly #random = randomNumbers(5)
  readonly #versions = new Map<number, number>()

  constructor(append: Append) {
    this.#append = append
  }

  #eventOf(entity: number): Event {
    const version = this.#versions.get(entity) ?? -1
    this.#versions.set(entity, version + 1)
    const { fact, scope, clock, payload } = this.#patterns[
      this.#random(this.#patterns.length)
    ] as Event
    const expect = version < 0 ? 'none' : version
    return { entity: entityName(entity), fact, scope, clock, payload, expect }
  }

  /** Runs the callers for as long as `goesOn` says so after each append. */
  async #call({ firstEntity, entities, callers }: Work, goesOn: () => boolean) {
    const each = Math.floor(entities / callers)
    const caller = async (_: unknown, nth: number): Promise<void> => {
      do
        await this.#append(
          this.#eventOf(firstEntity + nth * each + this.#random(each)),
          callers === 1,
        )
      while (goesOn())
    }
    await Promise.all(Array.from({ length: callers }, caller))
  }

  /** Gives the number of appends that were acknowledged by a time of the system's clock. */
  async appendUntil(work: Work, end: number): Promise<number> {
    let count = 0
    await this.#call(work, () => Date.now() < end && ++count > 0)
    return count
  }

  /** Each caller appends once at least. */
  async appendSome(work: Work, events: number): Promise<void> {
    let left = events - work.callers
    await this.#call(work, () => left-- > 0)
  }
}
