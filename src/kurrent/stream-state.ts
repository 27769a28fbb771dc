// The state of a stream is the newest event of its metastream: metadata, a soft delete or a tombstone. It hides events from
// reads at once, and a scavenge deletes them later. Nothing is cached, so all servers and nodes agree.

import { PAYLOAD_KIND } from '../core/addon/layouts.js'
import { kindOf } from '../core/codec/payload.js'
import { dateNow } from '../core/loop/platform.js'
import { storedBytes } from '../core/read/event.js'
import { NO_BYTES } from '../server/grpc/protobuf.js'
import type { Store } from '../store.js'
import type { RecordedEvent } from '../types/index.js'
import { asBuffer, createdNs, isTombstone } from './events.js'
import { END } from './messages/shared.js'
import { limitsIn, NO_LIMITS, type StreamLimits } from './metadata.js'
import { isStreamName, metastreamOf } from './names.js'

/** KurrentDB reads metadata only from an event that is declared as JSON. */
const metadataOf = (meta: RecordedEvent | undefined): Uint8Array =>
  meta !== undefined && kindOf(meta.contentType) === PAYLOAD_KIND.json
    ? storedBytes(meta).payload
    : NO_BYTES

const oldestNsOf = ({ maxAgeSeconds }: StreamLimits): bigint | undefined =>
  maxAgeSeconds === undefined
    ? undefined
    : (BigInt(dateNow()) - BigInt(maxAgeSeconds) * 1000n) * 1_000_000n

const isOlder = (event: RecordedEvent, ns: bigint | undefined): boolean =>
  ns !== undefined && createdNs(event) < ns

export class KurrentStreamState {
  /** The store's versions of the stream and its metastream; -1 without events. */
  readonly version: number
  readonly metaVersion: number
  /** The revision that clients expect. Unlike `version`, it survives a scavenge. */
  readonly last: number
  /** No event below this revision is visible. */
  readonly first: number
  /** No event that was created before this time is visible. */
  readonly oldestNs: bigint | undefined
  readonly isTombstoned: boolean
  /** Whether the metadata is that of a soft delete. The store's own API may have appended since. */
  readonly hasDeletionMark: boolean
  readonly isSoftDeleted: boolean
  readonly #meta: RecordedEvent | undefined

  static async of(store: Store, stream: string): Promise<KurrentStreamState> {
    const [newest, meta] = await store.latest([stream, metastreamOf(stream)])
    const limits = (meta && limitsIn(metadataOf(meta))) ?? NO_LIMITS
    return KurrentStreamState.#from(store, stream, newest, meta, limits)
  }

  /** Returns the states of those streams that have metadata. Most batches need only two reads. */
  static async ofEach(
    store: Store,
    streams: readonly string[],
  ): Promise<Map<string, KurrentStreamState>> {
    const metas = await store.latest(streams.map(metastreamOf))
    const described = streams.filter((_, index) => metas[index] !== undefined)
    const events = await store.latest(described)
    const states = new Map<string, KurrentStreamState>()
    let parsed = { data: NO_BYTES as Uint8Array, limits: NO_LIMITS }
    for (const [index, stream] of streams.entries()) {
      const meta = metas[index]
      if (meta === undefined) continue
      const data = metadataOf(meta)
      // The streams of a category usually have the same metadata.
      if (!asBuffer(data).equals(parsed.data))
        parsed = { data, limits: limitsIn(data) ?? NO_LIMITS }
      const state = KurrentStreamState.#from(
        store,
        stream,
        events[states.size],
        meta,
        parsed.limits,
      )
      states.set(stream, state instanceof Promise ? await state : state)
    }
    return states
  }

  /** Needs no further read while the newest event of the stream is visible. */
  static #from(
    store: Store,
    stream: string,
    newest: RecordedEvent | undefined,
    meta: RecordedEvent | undefined,
    limits: StreamLimits,
  ): KurrentStreamState | Promise<KurrentStreamState> {
    const version = newest?.version ?? -1
    const isVisible =
      newest !== undefined &&
      version >= limits.truncateBefore &&
      !isOlder(newest, oldestNsOf(limits))
    return meta === undefined || isVisible
      ? new KurrentStreamState(meta, limits, version, version, limits.truncateBefore)
      : KurrentStreamState.#fromHidden(store, stream, newest, meta, limits)
  }

  static async #fromHidden(
    store: Store,
    stream: string,
    newest: RecordedEvent | undefined,
    meta: RecordedEvent,
    limits: StreamLimits,
  ): Promise<KurrentStreamState> {
    const version = newest?.version ?? -1
    // An import may have deleted placeholders after an event that is hidden here and scavenged at its source.
    const last = await store.version(stream, { hidden: true })
    // An append between the two reads would count as hidden.
    if (last > version && (await store.version(stream)) !== version)
      return KurrentStreamState.of(store, stream)
    let first = limits.truncateBefore
    if (first === END) {
      // A soft delete hides what was stored before it.
      const later =
        newest !== undefined && newest.position > meta.position
          ? await store.query({ entity: { exact: stream } }, { from: meta.position }).first()
          : undefined
      first = later?.version ?? last + 1
    }
    return new KurrentStreamState(meta, limits, version, last, first)
  }

  private constructor(
    meta: RecordedEvent | undefined,
    limits: StreamLimits,
    version: number,
    last: number,
    truncateBefore: number,
  ) {
    this.version = version
    this.metaVersion = meta?.version ?? -1
    this.last = last
    this.first = Math.max(truncateBefore, last + 1 - limits.maxCount)
    this.oldestNs = oldestNsOf(limits)
    this.isTombstoned = meta !== undefined && isTombstone(meta)
    this.hasDeletionMark = limits.truncateBefore === END
    this.isSoftDeleted = this.hasDeletionMark && truncateBefore > last
    this.#meta = meta
  }

  get metadata(): Uint8Array {
    return metadataOf(this.#meta)
  }

  get exists(): boolean {
    return this.last >= 0 && !this.isSoftDeleted && !this.isTombstoned
  }

  shows(event: RecordedEvent): boolean {
    if (this.isTombstoned || event.version < this.first) return false
    return !isOlder(event, this.oldestNs)
  }
}

const statesOf = (store: Store, events: readonly RecordedEvent[]) =>
  KurrentStreamState.ofEach(
    store,
    [...new Set(events.map(({ entity }) => entity))].filter(isStreamName),
  )

/** Leaves out the events that the metadata of their streams hides, up to a position. */
export async function visibleOf(
  store: Store,
  events: readonly RecordedEvent[],
  upTo = END,
): Promise<readonly RecordedEvent[]> {
  const states = await statesOf(
    store,
    events.filter(({ position }) => position <= upTo),
  )
  return events.filter(
    (event) => event.position > upTo || (states.get(event.entity)?.shows(event) ?? true),
  )
}

/**
 * Keeps one event of each stream: the oldest that is stored, even if it is hidden, because a truncated stream still exists.
 * Deleted streams are left out, up to a position.
 */
export async function oldestOf(
  store: Store,
  events: readonly RecordedEvent[],
  upTo = END,
): Promise<readonly RecordedEvent[]> {
  const lowest = new Map<string, number>()
  for (const { entity, version } of events)
    lowest.set(entity, Math.min(version, lowest.get(entity) ?? END))
  const candidates = events.filter(
    ({ entity, version, position }) =>
      version === lowest.get(entity) && (version === 0 || position <= upTo),
  )
  const states = await statesOf(
    store,
    candidates.filter(({ position }) => position <= upTo),
  )
  const kept: RecordedEvent[] = []
  for (const event of candidates) {
    const state = states.get(event.entity)
    if (state?.exists === false) continue
    // Only a stream with metadata can have lost its first events to a scavenge.
    const oldest = state && event.version > 0 ? await store.stream(event.entity).first() : undefined
    if (event.version === (oldest?.version ?? 0)) kept.push(event)
  }
  return kept
}
