import assert from 'node:assert/strict'
import type { Store } from 'tetralog'
import { describe } from 'vitest'
import { below } from '../measurements/query.js'
import { randomEntities, randomFilters, type WorkloadEvent } from '../workload.js'
import { readBatch, readBatches } from './batches.js'
import { measure, type Work } from './measure.js'
import { filledBatches, filledEvents, openFilled } from './stores.js'

/** The number of stored events of each entity, and of each fact in an organisation. */
const counts = new Map<string, number>()
for (const batch of filledBatches()) {
  for (const { entity, fact, scope = '' } of batch) {
    for (const key of [entity, `${fact} ${scope.split('/')[0]}`])
      counts.set(key, (counts.get(key) ?? 0) + 1)
  }
}

/** Something to read, and the number of events that it has. */
type Lookup<T> = readonly [subject: T, events: number]

const streams = randomEntities(10_000, filledEvents).map(
  (entity) => [entity, counts.get(entity) ?? 0] as const,
)
const queries = randomFilters(1000).map(
  (filter) => [below(filter), counts.get(`${filter.fact} ${filter.organisation}`) ?? 0] as const,
)

/** Each call does the next lookup. `read` resolves with the number of events that it has found. */
async function reading<T>(
  lookups: readonly Lookup<T>[],
  read: (store: Store<WorkloadEvent>, subject: T) => Promise<number>,
): Promise<Work> {
  const store = await openFilled()
  let calls = 0
  return {
    async call() {
      const [subject, events] = lookups[calls++ % lookups.length] as Lookup<T>
      assert.equal(await read(store, subject), events)
    },
    finish: () => store.close(),
  }
}

describe('stream()', () => {
  measure('toArray() of an entity', () =>
    reading(streams, async (store, entity) => readBatch(await store.stream(entity).toArray())),
  )
})

describe('query() of a fact below a scope', () => {
  measure('batches()', () =>
    reading(queries, (store, filter) => readBatches(store.query(filter).batches())),
  )
  measure('count()', () => reading(queries, (store, filter) => store.query(filter).count()))
})
