// The work of benchmarks that append the standard workload.
import type { Store } from 'tetralog'
import { EventSource, type Events, type WorkloadEvent } from '../workload.js'
import type { Work } from './measure.js'
import type { EmptyStore } from './stores.js'

export type Append = (store: Store<WorkloadEvent>, events: Events) => Promise<unknown>

/** Makes an append of each event, without waiting between them. */
export const appendEach: Append = (store, events) =>
  Promise.all(events.map((event) => store.append(event)))

export const appendBatch: Append = (store, events) => store.append(events)

/** Each call appends so many new events. */
export function appending(
  { store, finish }: EmptyStore<WorkloadEvent>,
  count: number,
  append: Append,
): Work {
  const source = new EventSource()
  let events: Events = []
  let made = 0
  return {
    before() {
      events = source.next(count)
      made += count
    },
    call: () => append(store, events),
    finish: () => finish(made),
  }
}
