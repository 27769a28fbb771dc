// What the stores need to know about a kind of entity, such as an order.
import type { EventType, Schemas } from 'tetralog'

export interface Domain<S, E extends EventType> {
  readonly fold: {
    readonly name: string
    readonly revision: number
    readonly initial: () => S
    readonly apply: (state: S, event: E) => void
  }
  /** There is a schema for each fact. */
  readonly schemas: Schemas
}

export interface Command<S, E> {
  readonly entity: string
  /** Returns the event that the command causes, or throws if the state forbids it. */
  readonly decide: (state: S) => E
}

/** Resolves when the command's event is durable. */
export type Handler<S, E> = (command: Command<S, E>) => Promise<unknown>

export function replay<S, E extends EventType>({ fold }: Domain<S, E>, events: readonly E[]): S {
  const state = fold.initial()
  for (const event of events) fold.apply(state, event)
  return state
}
