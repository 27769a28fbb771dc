// Deletes the events that the metadata of KurrentDB's streams hides. Metastreams stay, so revisions and tombstones do too.
import { isReserved } from '../../log/append/reserved.js'
import { baseOf, isStreamName, METASTREAM_PREFIX } from '../../server/kurrent/names.js'
import { StreamState } from '../../server/kurrent/stream-state.js'
import type { Store } from '../../store.js'
import type { RecordedEvent } from '../../types/index.js'

export interface Scavenged {
  events: number
  streams: number
}

export async function deleteHidden(
  store: Store,
  dryRun: boolean,
  signal: AbortSignal,
): Promise<Scavenged> {
  const total = { events: 0, streams: 0 }
  // Later events have not been checked, and may bring a deleted stream back.
  const head = await store.head()
  const remove = async (streams: readonly string[], upTo: number): Promise<void> => {
    const filter = { entity: streams.map((exact) => ({ exact })) }
    total.streams += streams.length
    total.events += dryRun
      ? await store.query(filter, { asOf: upTo, signal }).count()
      : (await store.delete(filter, { upTo, signal })).events
  }
  for await (const metastreams of store.entities({ prefix: METASTREAM_PREFIX, signal }).batches()) {
    const whole: string[] = []
    for (const { entity } of metastreams) {
      const stream = baseOf(entity)
      if (!isStreamName(entity) || isReserved(stream) || stream.startsWith(METASTREAM_PREFIX))
        continue
      const oldest = await store.stream(stream, { asOf: head, signal }).first()
      if (oldest === undefined) continue
      const kept = await firstVisible(store, stream)
      if (kept === undefined || kept.position > head) whole.push(stream)
      else if (kept.position > oldest.position) await remove([stream], kept.position - 1)
    }
    if (whole.length > 0) await remove(whole, head)
  }
  return total
}

async function firstVisible(store: Store, stream: string): Promise<RecordedEvent | undefined> {
  const state = await StreamState.of(store, stream)
  if (state.isTombstoned) return undefined
  for await (const event of store.stream(stream, { from: state.first }))
    if (state.shows(event)) return event
  return undefined
}
