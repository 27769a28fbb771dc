// The state of a stream, which is the newest event of its metastream. It hides events from reads at once, and a scavenge deletes
// them later. Nothing is cached, so all servers and nodes agree.
import { dateNow, parseJson } from '../../base/platform.js'
import { storedBytes } from '../../log/read/event.js'
import type { Store } from '../../store.js'
import type { RecordedEvent } from '../../types/index.js'
import { asBuffer, createdNs, isTombstone } from './events.js'
import { END } from './messages/shared.js'
import { isStreamName, metastreamOf } from './names.js'

/** Metadata is parsed for every read of its stream. */
export const MAX_METADATA_BYTES = 256 * 1024

/** Parses metadata. What is not a JSON object counts as an empty one. */
export function objectIn(data: Uint8Array): Record<string, unknown> {
  try {
    const value = data.length <= MAX_METADATA_BYTES && parseJson(asBuffer(data).toString())
    return typeof value === 'object' && value !== null && !Array.isArray(value) ? value : {}
  } catch {
    return {}
  }
}

const positive = (value: unknown): number | undefined =>
  Number.isInteger(value) && (value as number) > 0 ? (value as number) : undefined

function oldestNsOf(settings: Record<string, unknown>): bigint | undefined {
  const maxAge = positive(settings.$maxAge)
  return maxAge === undefined
    ? undefined
    : (BigInt(dateNow()) - BigInt(maxAge) * 1000n) * 1_000_000n
}

const isOlder = (event: RecordedEvent, ns: bigint | undefined): boolean =>
  ns !== undefined && createdNs(event) < ns

export class StreamState {
  readonly settings: Readonly<Record<string, unknown>>
  /** The store's versions of the stream and its metastream; -1 without events. */
  readonly version: number
  readonly metaVersion: number
  /** The revision that clients expect. Unlike `version`, it survives a scavenge. */
  readonly last: number
  /** No event below this revision is visible. */
  readonly first: number
  readonly isTombstoned: boolean
  /** Whether the metadata is that of a soft delete. The store's own API may have appended since. */
  readonly hasDeletionMark: boolean
  readonly isSoftDeleted: boolean
  readonly #oldestNs: bigint | undefined

  static async of(store: Store, stream: string): Promise<StreamState> {
    const [newest, meta] = await store.latest([stream, metastreamOf(stream)])
    const version = newest?.version ?? -1
    if (meta === undefined) return new StreamState(meta, {}, version, version, 0)
    const settings = objectIn(storedBytes(meta).payload)
    let first = positive(settings.$tb) ?? 0
    // An import may have deleted placeholders after an event that is hidden here and scavenged at its source.
    const isHidden =
      newest === undefined || version < first || isOlder(newest, oldestNsOf(settings))
    const last = isHidden ? await store.version(stream, { hidden: true }) : version
    // An append between the two reads would count as hidden.
    if (last > version && (await store.version(stream)) !== version)
      return StreamState.of(store, stream)
    if (first >= END) {
      // A soft delete hides what was stored before it.
      const later =
        newest !== undefined && newest.position > meta.position
          ? await store.query({ entity: { exact: stream } }, { from: meta.position }).first()
          : undefined
      first = later?.version ?? last + 1
    }
    return new StreamState(meta, settings, version, last, first)
  }

  private constructor(
    meta: RecordedEvent | undefined,
    settings: Record<string, unknown>,
    version: number,
    last: number,
    truncateBefore: number,
  ) {
    this.settings = settings
    this.version = version
    this.metaVersion = meta?.version ?? -1
    this.last = last
    this.first = Math.max(truncateBefore, last + 1 - (positive(settings.$maxCount) ?? END))
    this.isTombstoned = meta !== undefined && isTombstone(meta)
    this.hasDeletionMark = (positive(settings.$tb) ?? 0) >= END
    this.isSoftDeleted = this.hasDeletionMark && truncateBefore > last
    this.#oldestNs = oldestNsOf(settings)
  }

  get exists(): boolean {
    return this.last >= 0 && !this.isSoftDeleted && !this.isTombstoned
  }

  shows(event: RecordedEvent): boolean {
    if (this.isTombstoned || event.version < this.first) return false
    return !isOlder(event, this.#oldestNs)
  }
}

/** Leaves out the events that the metadata of their streams hides, up to a position. */
export async function visibleOf(
  store: Store,
  events: readonly RecordedEvent[],
  upTo = END,
): Promise<readonly RecordedEvent[]> {
  const older = events.filter(({ position }) => position <= upTo)
  const streams = [...new Set(older.map(({ entity }) => entity))].filter(isStreamName)
  const metas = await store.latest(streams.map(metastreamOf))
  const states = new Map<string, StreamState>()
  for (const [index, stream] of streams.entries())
    if (metas[index] !== undefined) states.set(stream, await StreamState.of(store, stream))
  return events.filter(
    (event) => event.position > upTo || (states.get(event.entity)?.shows(event) ?? true),
  )
}
