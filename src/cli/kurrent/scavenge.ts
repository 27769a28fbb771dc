// Deletes the events that the metadata of KurrentDB's streams hides. Metastreams stay, so revisions and tombstones do too.
import { isReserved } from '../../core/append/reserved.js'
import { baseOf, isMetastream, isStreamName, METASTREAM_PREFIX } from '../../kurrent/names.js'
import { KurrentStreamState } from '../../kurrent/stream-state.js'
import type { Store } from '../../store.js'
import type { Filter } from '../../types/index.js'

/**
 * Each deletion is a synced commit, so one should cover many streams. But its search time grows with the square of its
 * filters.
 */
const FILTERS_PER_DELETION = 256
/** A stream with more hidden events is worth a deletion of its own, which names a position instead of their ids. */
const MAX_IDS = 256

/** The name in `store.meta` under which an import leaves the number of differing streams for the next scavenge. */
export const DIFFERING = 'kurrent-import-differing'

export interface ScavengeCounts {
  events: number
  streams: number
}

/** The hidden events at the start of a stream. */
type HiddenEvents = 'none' | 'all' | { readonly ids: string[] } | { readonly upTo: number }

export async function deleteHidden(
  store: Store,
  dryRun: boolean,
  signal: AbortSignal,
): Promise<ScavengeCounts> {
  const total = { events: 0, streams: 0 }
  // Later events have not been checked, and may bring a deleted stream back.
  const head = await store.head()
  const remove = async (filters: readonly Filter[], upTo = head): Promise<void> => {
    total.events += dryRun
      ? await store.query(filters, { asOf: upTo, signal }).count()
      : (await store.delete(filters, { upTo, signal })).events
  }
  for await (const metastreams of store.entities({ prefix: METASTREAM_PREFIX, signal }).batches()) {
    const streams = metastreams
      .filter(({ entity }) => isStreamName(entity))
      .map(({ entity }) => baseOf(entity))
      .filter((stream) => !isReserved(stream) && !isMetastream(stream))
    const whole: { exact: string }[] = []
    const byIds: Filter[] = []
    for (const [stream, state] of await KurrentStreamState.ofEach(store, streams)) {
      signal.throwIfAborted()
      const hidden = await hiddenIn(store, stream, state, head)
      if (hidden === 'none') continue
      total.streams++
      const entity = { exact: stream }
      if (hidden === 'all') whole.push(entity)
      else if ('upTo' in hidden) await remove([{ entity }], hidden.upTo)
      else if (byIds.push({ entity, id: hidden.ids }) === FILTERS_PER_DELETION)
        await remove(byIds.splice(0))
    }
    if (byIds.length > 0) await remove(byIds)
    if (whole.length > 0) await remove([{ entity: whole }])
  }
  return total
}

async function hiddenIn(
  store: Store,
  stream: string,
  state: KurrentStreamState,
  head: number,
): Promise<HiddenEvents> {
  if (state.version < 0) return 'none'
  const ids: string[] = []
  for await (const event of store.stream(stream, { asOf: head, limit: MAX_IDS })) {
    if (state.shows(event)) return ids.length === 0 ? 'none' : { ids }
    ids.push(event.id)
  }
  if (ids.length === MAX_IDS && !state.isTombstoned)
    for await (const event of store.stream(stream, { from: state.first, asOf: head }))
      if (state.shows(event)) return { upTo: event.position - 1 }
  return ids.length === 0 ? 'none' : 'all'
}
