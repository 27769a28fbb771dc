// The cache of the hand-written handlers. It neither copies nor invalidates states, so it suits only a single writer.
import type { EventType } from 'tetralog'
import { type Domain, replay } from './domain.js'

const generationSize = 5000

interface Entry<S> {
  readonly state: S
  nextVersion: number
}

export class StateCache<S, E extends EventType> {
  readonly #domain: Domain<S, E>
  #young = new Map<string, Entry<S>>()
  #old = new Map<string, Entry<S>>()

  constructor(domain: Domain<S, E>) {
    this.#domain = domain
  }

  get(entity: string): Entry<S> | undefined {
    return this.#young.get(entity) ?? this.#old.get(entity)
  }

  /** Folds all events of an entity, and keeps the result. */
  add(entity: string, events: readonly E[]): Entry<S> {
    if (this.#young.size === generationSize) [this.#young, this.#old] = [new Map(), this.#young]
    const entry = { state: replay(this.#domain, events), nextVersion: events.length }
    this.#young.set(entity, entry)
    return entry
  }
}
