// Reads events as an application would, so that their decoding is measured too.
import type { RecordedEvent } from 'tetralog'
import { touchTwo } from '../measurements/scan.js'
import { touch } from '../measurements/sink.js'
import type { WorkloadEvent } from '../workload.js'

type Batch = readonly RecordedEvent<WorkloadEvent>[]

/** Reads the position and the payload of each event, and returns the number of events. */
export function readBatch(batch: Batch): number {
  touch(batch.reduce((sum, event) => sum + touchTwo(event), 0))
  return batch.length
}

/** Reads batches until they end, or until they have had `limit` events. Resolves with the number of events. */
export async function readBatches(
  batches: AsyncIterable<Batch>,
  limit = Number.POSITIVE_INFINITY,
): Promise<number> {
  let events = 0
  for await (const batch of batches) {
    events += readBatch(batch)
    if (events >= limit) break
  }
  return events
}
