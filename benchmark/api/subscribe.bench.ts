import assert from 'node:assert/strict'
import { Store } from 'tetralog'
import { describe } from 'vitest'
import { callers } from '../measurements/append-callers.js'
import type { WorkloadEvent } from '../workload.js'
import { appendEach, appending } from './appending.js'
import { readBatches } from './batches.js'
import { measure, type Work } from './measure.js'
import { type EmptyStore, filledEvents, openEmpty, openFilled } from './stores.js'

const idleCount = 1000

/** A sync would take much longer than what these benchmarks are about. */
const openUnsynced = () => openEmpty({ durability: 'none' })

async function catchingUp(): Promise<Work> {
  const store = await openFilled()
  return {
    async call() {
      assert.equal(await readBatches(store.subscribe().batches(), filledEvents), filledEvents)
    },
    finish: () => store.close(),
  }
}

/** Each call appends an event, and waits until a subscription of the reader has it. */
function delivering(writer: EmptyStore<WorkloadEvent>, reader: Store<WorkloadEvent>): Work {
  const subscription = reader.subscribe()
  const arrivals = subscription[Symbol.asyncIterator]()
  let position = 0
  const work = appending(writer, 1, async (store, events) => {
    const [arrival] = await Promise.all([arrivals.next(), store.append(events)])
    assert.equal(arrival.value?.position, position++)
  })
  return {
    ...work,
    async finish() {
      await subscription.close()
      if (reader !== writer.store) await reader.close()
      await work.finish()
    },
  }
}

/** Each call appends events that none of the subscriptions selects. */
async function appendingBesideIdle(): Promise<Work> {
  const writer = await openUnsynced()
  const subscriptions = Array.from({ length: idleCount }, (_, nth) =>
    writer.store.subscribe({ entity: `other:${nth}` }),
  )
  const deliveries = subscriptions.map((subscription) => readBatches(subscription.batches()))
  await Promise.all(subscriptions.map((subscription) => subscription.caughtUp))
  const work = appending(writer, callers, appendEach)
  return {
    ...work,
    async finish() {
      await Promise.all(subscriptions.map((subscription) => subscription.close()))
      assert.equal(Math.max(...(await Promise.all(deliveries))), 0)
      await work.finish()
    },
  }
}

describe('subscribe()', () => {
  measure(`catching up with ${filledEvents} events`, catchingUp)
  measure('from append() to a subscriber', async () => {
    const writer = await openUnsynced()
    return delivering(writer, writer.store)
  })
  measure('from append() to a subscriber of a read-only store', async () => {
    const writer = await openUnsynced()
    return delivering(writer, await Store.open<WorkloadEvent>(writer.path, { readOnly: true }))
  })
  measure(
    `${callers} concurrent appends beside ${idleCount} idle subscriptions`,
    appendingBesideIdle,
  )
})
