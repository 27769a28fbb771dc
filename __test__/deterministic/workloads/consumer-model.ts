// What a run knows about its consumers' events. Processes share this model, but never wait for each other through it.
import type { Consumer, ConsumerOptions } from '../../../index.js'
import type { Machine } from '../machines.js'
import { between, chance } from '../random.js'
import type { Process } from '../scheduler.js'

/** What the handler does with an event, apart from succeeding. */
export type Plan = 'poison' | 'flaky' | 'later' | 'slow' | 'effect'

export interface ModelConsumer {
  readonly name: string
  readonly fact: string
  readonly options: ConsumerOptions
  /** The delivery that is running for each key. */
  readonly running: Map<string, ModelDelivery>
  /** Each machine's open consumer. */
  readonly open: Map<Machine, { readonly consumer: Consumer; readonly process: Process }>
}

export interface ModelDelivery {
  readonly at: number
  readonly process: Process
  readonly signal: AbortSignal
  readonly attempt: number
  /** Whether its append has failed, or is still under way. */
  metOutage?: boolean
  doneAt?: number
}

export interface ModelEvent {
  readonly position: number
  readonly plan: Plan | undefined
  readonly deliveries: ModelDelivery[]
  /** How often a flaky handler still fails. */
  failures: number
  entity: string
  fact: string
  /** Set once the append has been acknowledged. */
  stored?: { readonly secret: string; readonly sentAt: number }
  skippedAt?: number
  retriedAt?: number
}

/** A call that began `at` a time. It may take effect at any time until it is acknowledged. */
interface Call {
  readonly at: number
  doneAt?: number
}

export const keyOf = ({ options: { order } }: ModelConsumer, event: ModelEvent): string =>
  order === 'log' ? '' : order === 'none' ? `${event.position}` : event.entity

export const isHandled = ({ deliveries }: ModelEvent, by = Infinity): boolean =>
  deliveries.some(({ doneAt }) => doneAt !== undefined && doneAt <= by)

export class ConsumerModel {
  readonly deletions: (Call & { entity: string; position: number | undefined })[] = []
  readonly skips: (Call & { consumer: ModelConsumer; key: string })[] = []
  readonly expired = new Set<number>()
  /** Once this is set, poisoned events succeed. */
  isHealed = false
  lastDueAt = 0
  readonly #events = new Map<number, ModelEvent>()
  readonly #shares: Readonly<Record<Plan, number>>

  constructor(shares: Readonly<Record<Plan, number>>) {
    this.#shares = shares
  }

  get events(): ModelEvent[] {
    return [...this.#events.values()]
  }

  /** Returns the event at a position. A handler may see it before its append is acknowledged. */
  at(position: number, known?: { entity: string; fact: string }): ModelEvent {
    let event = this.#events.get(position)
    if (event === undefined) {
      const plans = Object.keys(this.#shares) as Plan[]
      const plan = plans.find((name) => chance(this.#shares[name]))
      event = { position, plan, failures: between(1, 3), deliveries: [], entity: '', fact: '' }
      this.#events.set(position, event)
    }
    return Object.assign(event, known && { entity: known.entity, fact: known.fact })
  }

  mayBeDeleted({ entity, position, stored }: ModelEvent, by = Infinity): boolean {
    return (
      this.expired.has(position) ||
      this.deletions.some(
        (one) =>
          one.entity === entity &&
          (one.position ?? position) === position &&
          one.at <= by &&
          (one.doneAt ?? Infinity) >= (stored?.sentAt ?? 0),
      )
    )
  }

  mayBeSkipped(consumer: ModelConsumer, event: ModelEvent, by = Infinity): boolean {
    const [first] = event.deliveries
    return this.skips.some(
      (one) =>
        one.consumer === consumer &&
        one.key === keyOf(consumer, event) &&
        one.at <= by &&
        first !== undefined &&
        first.at <= (one.doneAt ?? Infinity),
    )
  }
}
