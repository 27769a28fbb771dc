// Every write in KurrentDB's protocol goes through `commit()`. KurrentDB's expectations depend on soft deletes and tombstones,
// which the store knows nothing about. So `commit()` checks them against the state of each stream, and appends on condition
// that this state has not changed. A stream without metadata takes a fast path that needs no read.

import { isReserved } from '../../core/append/reserved.js'
import { JSON_TYPE } from '../../core/codec/payload.js'
import { isUuid, uuidProblem } from '../../core/codec/uuid.js'
import { hasCode } from '../../core/errors/errors.js'
import { dateNow, randomUUID } from '../../core/loop/platform.js'
import { appendByIds, indexOfUnsetId } from '../../server/core/repetition.js'
import { GrpcError } from '../../server/grpc/status.js'
import type { ExpectedVersion, NewEvent, Receipt } from '../../types/index.js'
import type { KurrentCall } from '../call.js'
import { accessDenied, invalid } from '../errors.js'
import { isTombstone } from '../events.js'
import { END } from '../messages/shared.js'
import { MAX_METADATA_BYTES, withTruncation } from '../metadata.js'
import { baseOf, isComputed, isMetastream, METADATA_TYPE, metastreamOf, quoted } from '../names.js'
import { KurrentStreamState } from '../stream-state.js'
import { refuseAcl } from './acls.js'
import { type Check, isMet, type ObservedCheck, observe } from './checks.js'

/** How often a write is attempted while other servers keep changing its streams. */
const MAX_ATTEMPTS = 100

export interface Write {
  /** Every event has an id, and bytes as its payload. */
  readonly events: readonly NewEvent[]
  /** One for each stream, written or not. */
  readonly checks: readonly Check[]
  /** In milliseconds since 1970. Nothing is handed to the store after it. */
  readonly deadline?: number | undefined
}

export interface CommitResult {
  /** The store's position of the last event. */
  readonly position: number
  /** The last revision of each stream that was appended to. */
  readonly revisions: ReadonlyMap<string, number>
}

export type CommitOutcome =
  CommitResult | { readonly violations: readonly [ObservedCheck, ...ObservedCheck[]] }

type Expectations = (readonly [entity: string, ExpectedVersion])[]

export async function commit(call: KurrentCall, write: Write): Promise<CommitOutcome> {
  const { events, checks } = write
  refuseForbidden(call, write)
  // The fast path, for streams without metadata. Appends to other streams try it too, so that they reach the lock in order.
  if (events.length > 0 && checks.every(isPlain)) {
    const expectations = checks.flatMap(
      ({ stream, expected }): Expectations => [
        [stream, expected as ExpectedVersion],
        [metastreamOf(stream), -1],
      ],
    )
    const result = await tryAppend(call, write, expectations)
    if (typeof result === 'object' && !result.duplicate) return committed(events, result)
  }
  const streams = checks.map(({ stream }) => baseOf(stream))
  return call.server.locks.runAll(streams, async () => {
    for (let attempt = 0; attempt < MAX_ATTEMPTS; attempt++) {
      const outcome = await readAndAppend(call, write)
      if (outcome !== undefined) return outcome
    }
    throw new GrpcError(
      'UNAVAILABLE',
      'Other writers keep changing the stream: call again after a pause.',
    )
  })
}

const isPlain = ({ stream, expected, purpose }: Check): boolean =>
  (purpose === 'append' || purpose === 'check') &&
  !isMetastream(stream) &&
  expected !== 'deleted' &&
  expected !== 'tombstoned'

function refuseForbidden(call: KurrentCall, { events, checks }: Write): void {
  for (const { stream, purpose } of checks) {
    if (!call.owns(stream))
      throw accessDenied(`The token is limited, and may not write to ${quoted(stream)}.`)
    if (isReserved(baseOf(stream)))
      throw accessDenied(`${quoted(stream)} is written by the store itself: use another name.`)
    if (isComputed(stream))
      throw accessDenied(`${quoted(stream)} is computed when it is read: write to another stream.`)
    if (isMetastream(purpose === 'append' ? baseOf(stream) : stream) && purpose !== 'check')
      throw invalid('A metastream has no metadata, and cannot be deleted: name its stream.')
  }
  for (const [index, event] of events.entries()) {
    // The store's own refusal would advise a JavaScript function.
    if (!isUuid(event.id))
      throw invalid(`The id of event ${index + 1} of the append ${uuidProblem(event.id)}.`)
    if (call.server.hasTokens) refuseAcl(event)
    if (!isMetastream(event.entity)) continue
    const data = event.payload as Uint8Array
    if (data.length > MAX_METADATA_BYTES)
      throw invalid(
        `Stream metadata has more than ${MAX_METADATA_BYTES} bytes: store it in an event.`,
      )
    if (isTombstone(event) && checks[0]?.purpose !== 'tombstone')
      throw invalid('A tombstone cannot be appended: call Tombstone.')
  }
}

/** Reads the streams' states, checks the expectations, and appends. Returns undefined if a stream changed in between. */
async function readAndAppend(call: KurrentCall, write: Write): Promise<CommitOutcome | undefined> {
  const { store, whole, exchange } = call
  const { events, checks } = write
  await exchange.session?.beforeRead()
  exchange.session?.refuseIfStale(true)
  const states = new Map<string, KurrentStreamState>()
  const observed: ObservedCheck[] = []
  for (const [index, check] of checks.entries()) {
    const stream = baseOf(check.stream)
    const state = states.get(stream) ?? (await KurrentStreamState.of(whole, stream))
    states.set(stream, state)
    observed.push(observe(check, index, state))
  }
  const failed = observed.filter((one) => !isMet(one))
  const refusal = refusalOf(failed)
  const appended = observed.filter(({ purpose }) => purpose === 'append')
  const [first] = events
  if (first === undefined) {
    const revisions = new Map(appended.map(({ stream, actual }) => [stream, actual]))
    return refusal ?? { position: await store.head(), revisions }
  }
  if (refusal && (appended.length === 0 || appended.some(({ state }) => state.isTombstoned)))
    return refusal

  // A refused append may be a retry. The store checks ids before versions, so an impossible expectation detects that without
  // writing.
  const extra = refusal ? [] : revivals(events, appended)
  let result = refusal ? undefined : await tryAppend(call, write, unchanged(observed), extra)
  if (result === 'moved') return undefined
  if (typeof result === 'object' && !result.duplicate) return committed(events, result, extra)
  if (result === undefined || extra.length > 0)
    result = await tryAppend(call, write, [[first.entity, END]])
  if (typeof result === 'object' && (await isRetry(call, events, result, appended)))
    return committed(events, result)
  if (refusal) return refusal
  // KurrentDB calls a partial retry a wrong version. At the right revision it would store an id again, which the store cannot.
  if (result === 'ids taken' && appended.every(({ expected }) => typeof expected !== 'number'))
    return refusalOf(appended)
  throw invalid('An event has the id of an earlier one in its stream: give each event its own.')
}

const refusalOf = ([first, ...rest]: readonly ObservedCheck[]): CommitOutcome | undefined =>
  first && { violations: [first, ...rest] }

/** Returns the expected versions that make the append fail if anything that the checks depended on has changed. */
function unchanged(observed: readonly ObservedCheck[]): Expectations {
  return observed.flatMap(({ stream, expected, state }): Expectations => {
    const base = baseOf(stream)
    const meta = [metastreamOf(base), state.metaVersion] as const
    const needsVersion =
      state.hasDeletionMark || (stream === base && expected !== 'any' && expected !== 'exists')
    return needsVersion ? [meta, [base, state.version]] : [meta]
  })
}

/** Returns the metadata that ends the soft deletion of streams, and keeps their old events hidden. */
function revivals(events: readonly NewEvent[], appended: readonly ObservedCheck[]): NewEvent[] {
  const deleted = new Map(
    appended
      .filter(({ state }) => state.hasDeletionMark)
      .map(({ stream, state }) => [metastreamOf(baseOf(stream)), state]),
  )
  if (deleted.size === 0) return []
  const newest = new Map(events.map((event) => [event.entity, event]))
  return [...deleted].map(([entity, state]) => {
    const given = newest.get(entity)
    const data = given?.contentType === JSON_TYPE ? (given.payload as Uint8Array) : state.metadata
    return {
      entity,
      fact: METADATA_TYPE,
      id: randomUUID(),
      payload: withTruncation(data, state.first),
      contentType: JSON_TYPE,
    }
  })
}

async function tryAppend(
  { store, exchange }: KurrentCall,
  { events, deadline }: Write,
  expectations: Expectations,
  extra: readonly NewEvent[] = [],
): Promise<Receipt | 'moved' | 'ids taken'> {
  if (exchange.isOver || (deadline !== undefined && dateNow() >= deadline))
    throw new GrpcError('DEADLINE_EXCEEDED', 'The deadline has passed, and nothing was written.')
  try {
    return await appendByIds(store, events.concat(extra), {
      expect: Object.fromEntries(expectations),
    })
  } catch (error) {
    if (hasCode(error, 'ERR_WRONG_EXPECTED_VERSION')) return 'moved'
    if (hasCode(error, 'ERR_ID_CONFLICT')) return 'ids taken'
    throw error
  }
}

function countsOf(events: readonly NewEvent[]): Map<string, number> {
  const counts = new Map<string, number>()
  for (const { entity } of events) counts.set(entity, (counts.get(entity) ?? 0) + 1)
  return counts
}

/** Converts a receipt, leaving out the `extra` events at the end of the append. */
function committed(
  events: readonly NewEvent[],
  { position, version, versions }: Receipt,
  extra: readonly NewEvent[] = [],
): CommitResult {
  const extras = countsOf(extra)
  const revisions = new Map<string, number>()
  for (const [stream, count] of countsOf(events)) {
    const isFirst = revisions.size === 0
    revisions.set(
      stream,
      isFirst ? version + count - 1 : (versions.get(stream) ?? -1) - (extras.get(stream) ?? 0),
    )
  }
  return { position: position + events.length - 1, revisions }
}

/** Whether events with these ids are stored just where the caller expects to append. */
async function isRetry(
  { store }: KurrentCall,
  events: readonly NewEvent[],
  duplicate: Receipt,
  appended: readonly ObservedCheck[],
): Promise<boolean> {
  const { revisions } = committed(events, duplicate)
  const counts = countsOf(events)
  for (const { stream, expected, state } of appended) {
    if (expected === 'any' || expected === 'exists') continue
    const stored = (revisions.get(stream) ?? -1) + 1 - (counts.get(stream) ?? 0)
    const start = isMetastream(stream) ? 0 : state.first
    const from = typeof expected === 'number' ? expected + 1 : Math.min(start, stored)
    if (stored === from) continue
    if (stored < from) return false
    // Only deleted events may lie between the two.
    const next = await store.stream(stream, { from, limit: 1 }).first()
    if (next !== undefined && next.version < stored) return false
  }
  return (await indexOfUnsetId(store, events, duplicate)) < 0
}
