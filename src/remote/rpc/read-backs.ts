// Returns stored events together with the outcomes of their appends, which saves a round trip. A client cannot build
// these events itself, because the server determines their ids, times and chain hashes, and its schemas may change
// their payloads.

import type { ReadBack } from '../../core/append/read-back.js'
import { Outcomes } from '../../core/append/receipt.js'
import { now } from '../../core/loop/platform.js'
import type { BatchSource } from '../../core/read/batch.js'
import { decodeEvents } from '../../core/read/event.js'
import { allSpec, packedQuerySpec } from '../../core/read/spec.js'
import type { RecordedEvent } from '../../types/index.js'
import type { EngineBytes } from './messages.js'
import type { OpenReads } from './open-reads.js'
import { ResponseBuffer } from './response-buffer.js'

/** For each append of a submission: false for no events, true for all, or packed filters that select some. */
export type WantedEvents = readonly (boolean | Uint8Array)[]

/** A response with events. `lengths` has the length of each append's batch, 0 if it has none, or `SHARED`. */
export type OutcomesWithEvents<Bytes = Uint8Array> = readonly [
  outcomes: Uint8Array,
  lengths: readonly number[],
  batches: Bytes,
]

/** Marks an append whose events are in the previous append's batch. */
const SHARED = -1
/** Adjacent appends share one read, up to this many events. */
const MAX_SHARED = 32
/** The limits on the number and total time of the reads for one submission, so that other clients are not delayed. */
const MAX_READS = 128
const MAX_MS = 4

interface Range {
  readonly first: number
  last: number
  readonly from: number
  asOf: number
  readonly filters: Uint8Array | true
}

/** The server's side. It omits events that it cannot read at once, and the client then reads those itself. */
export function withEvents(
  reads: OpenReads,
  outcomes: Uint8Array,
  wanted: WantedEvents,
): OutcomesWithEvents<EngineBytes> {
  const buffer = new ResponseBuffer()
  const lengths: number[] = []
  const until = now() + MAX_MS
  for (const { first, last, from, asOf, filters } of rangesOf(outcomes, wanted)) {
    if (now() > until) break
    const before = buffer.length
    const window = { from, asOf }
    const spec = filters === true ? allSpec(window, undefined) : packedQuerySpec(filters, window)
    const length = buffer.addBatch(reads, spec)
    if (!buffer.endsRead) buffer.rollBack(before)
    else {
      while (lengths.length < first) lengths.push(0)
      lengths.push(length)
      while (lengths.length <= last) lengths.push(SHARED)
    }
  }
  return [outcomes, lengths, buffer.finish()]
}

function rangesOf(bytes: Uint8Array, wanted: WantedEvents): Range[] {
  const ranges: Range[] = []
  const outcomes = new Outcomes(bytes)
  for (let nth = 0; !outcomes.atEnd && ranges.length < MAX_READS; nth++, outcomes.next()) {
    const filters = wanted[nth]
    if (!outcomes.isNew || !(filters === true || filters instanceof Uint8Array)) continue
    const from = outcomes.position
    const asOf = from + outcomes.count - 1
    const before = ranges.at(-1)
    const isShared =
      filters === true &&
      before?.filters === true &&
      before.last === nth - 1 &&
      before.asOf === from - 1 &&
      asOf - before.from < MAX_SHARED
    if (isShared) Object.assign(before, { last: nth, asOf })
    else ranges.push({ first: nth, last: nth, from, asOf, filters })
  }
  return ranges
}

/** The client's side. `readBacks` has an element for each append of the submission. */
export function takeEvents(
  readBacks: readonly (ReadBack | undefined)[],
  [, lengths, batches]: OutcomesWithEvents,
  source: BatchSource,
): void {
  let end = 0
  let events: readonly RecordedEvent[] | undefined
  for (const [nth, length] of lengths.entries()) {
    if (length > 0) {
      end += length
      const batch = decodeEvents(batches.subarray(end - length, end), source)
      events = batch.items(0, batch.count)
    }
    const readBack = readBacks[nth]
    if (readBack !== undefined && length !== 0) readBack.events = events
  }
}
