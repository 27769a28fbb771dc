// The calls AppendSession and AppendRecords: one atomic append to several streams.

import { randomUUID } from '../../core/loop/platform.js'
import type { Requests } from '../../server/grpc/methods.js'
import { NO_BYTES } from '../../server/grpc/protobuf.js'
import { GrpcError, MESSAGE_BYTES, STATUS, type StatusName } from '../../server/grpc/status.js'
import type { NewEvent } from '../../types/index.js'
import type { KurrentCall } from '../call.js'
import { AppendTooLarge, invalid, kurrentErrorOf, streamDeleted } from '../errors.js'
import { contentTypeOf } from '../events.js'
import {
  type NewRecord,
  objectOf,
  RecordSize,
  RecordsRequest,
  RecordsResponse,
  SessionRequest,
  StreamCheck,
  TransactionSize,
  Violations,
} from '../messages/records.js'
import { commitOf, StatusMessage } from '../messages/shared.js'
import { quoted, streamName } from '../names.js'
import {
  type Check,
  codeOf,
  conflictMessage,
  expectedOf,
  type ObservedCheck,
  STATE_CODES,
} from './checks.js'
import { EventCollector } from './collected.js'
import { type CommitResult, commit } from './commit.js'

/** By their numbers, from 1. */
const FORMATS = ['Json', 'Protobuf', 'Avro', 'Bytes']
/** Clients take 8 KiB of trailers, so further violations are left out. */
const VIOLATIONS_BYTES = 4096
const VIOLATION_OVERHEAD = 16

export async function appendSession(call: KurrentCall, requests: Requests): Promise<void> {
  const checks = new Map<string, Check>()
  const collector = new EventCollector()
  const { events } = collector
  try {
    for await (const request of requests) {
      const { stream = '', records, expected = STATE_CODES.any } = SessionRequest.decode(request)
      addCheck(checks, stream, expected, 'append')
      collector.add(
        atLeastOne(records).map((record) => newEventOf(stream, record)),
        request.length,
      )
      call.exchange.hold(collector.heldBytes)
    }
    const outcome = await commit(call, { events: atLeastOne(events), checks: [...checks.values()] })
    if ('violations' in outcome) throw conflict(outcome.violations[0])
    await answer(call, outcome)
  } catch (error) {
    throw withSizes(kurrentErrorOf(error), events)
  }
}

export async function appendRecords(call: KurrentCall, request: Buffer): Promise<void> {
  const { records, checks: given = [] } = RecordsRequest.decode(request)
  const events = atLeastOne(records).map((record) => newEventOf(record.stream ?? '', record))
  const written = new Set(events.map(({ entity }) => entity))
  const checks = new Map<string, Check>()
  for (const { state: { stream = '', expected = 0 } = {} } of given)
    addCheck(checks, stream, expected, written.has(stream) ? 'append' : 'check')
  for (const stream of written)
    if (!checks.has(stream)) addCheck(checks, stream, STATE_CODES.any, 'append')
  const outcome = await commit(call, { events, checks: [...checks.values()] }).catch((error) => {
    throw withSizes(kurrentErrorOf(error), events)
  })
  if ('violations' in outcome) throw violated(outcome.violations)
  await answer(call, outcome)
}

function atLeastOne<T>(records: T[] = []): T[] {
  if (records.length === 0) throw invalid('records is empty: send at least one.')
  return records
}

function addCheck(
  checks: Map<string, Check>,
  stream: string,
  code: number,
  purpose: Check['purpose'],
): void {
  if (checks.has(stream))
    throw invalid(`The stream ${quoted(stream)} is named twice: name it once.`)
  checks.set(streamName(stream), { stream, expected: expectedOf(code), purpose })
}

function newEventOf(
  entity: string,
  { id, properties, schema = {}, data = NO_BYTES }: NewRecord,
): NewEvent {
  const { name = '' } = schema
  const format = FORMATS[(schema.format ?? 0) - 1]
  if (format === undefined) throw invalid(`schema.format must be one of ${FORMATS.join(', ')}.`)
  return {
    entity,
    fact: name,
    id: id || randomUUID(),
    payload: data,
    contentType: contentTypeOf(data, format === 'Json'),
    metadata: {
      ...objectOf(properties),
      '$schema.name': name,
      '$schema.format': format,
      ...(schema.id && { '$schema.id': schema.id }),
    },
  }
}

function answer(call: KurrentCall, { position, revisions }: CommitResult): Promise<void> {
  const streams = [...revisions].map(([stream, revision]) => ({ stream, revision }))
  return call.answer(RecordsResponse, { streams, position: commitOf(position) })
}

function detailed(status: StatusName, text: string, name: string, value: Buffer): GrpcError {
  // The Python client demands the same message in both places, so it must be too short to be cut later.
  const message = text.slice(0, MESSAGE_BYTES / 4).toWellFormed()
  const typeUrl = `type.googleapis.com/kurrentdb.protocol.v2.streams.errors.${name}ErrorDetails`
  const bytes = StatusMessage.encode({ code: STATUS[status], message, detail: { typeUrl, value } })
  return new GrpcError(status, message, { 'grpc-status-details-bin': bytes.toString('base64') })
}

function conflict(violation: ObservedCheck): GrpcError {
  const { stream, expected, actual, state } = violation
  if (state.isTombstoned) {
    const { status, message } = streamDeleted(stream)
    return detailed(status, message, 'StreamTombstoned', StreamCheck.encode({ stream }))
  }
  const detail = StreamCheck.encode({ stream, expected: codeOf(expected), actual })
  return detailed(
    'FAILED_PRECONDITION',
    conflictMessage(violation),
    'StreamRevisionConflict',
    detail,
  )
}

function violated(all: readonly ObservedCheck[]): GrpcError {
  const violations = []
  let bytes = 0
  for (const { index, stream, expected, actual, state, isSoftDeleted } of all) {
    bytes += Buffer.byteLength(stream) + VIOLATION_OVERHEAD
    if (bytes > VIOLATIONS_BYTES) break
    const found = state.isTombstoned ? 'tombstoned' : isSoftDeleted ? 'deleted' : actual
    violations.push({ index, state: { stream, expected: codeOf(expected), actual: codeOf(found) } })
  }
  const message = `${all.length} of the consistency checks failed: read the streams, and decide again.`
  return detailed(
    'FAILED_PRECONDITION',
    message,
    'AppendConsistencyViolation',
    Violations.encode({ violations }),
  )
}

function withSizes(error: GrpcError, events: readonly NewEvent[]): GrpcError {
  if (!(error instanceof AppendTooLarge)) return error
  const { message, size, limit, index = -1 } = error
  const event = events[index]
  if (event === undefined)
    return detailed(
      'ABORTED',
      message,
      'AppendTransactionSizeExceeded',
      TransactionSize.encode(error),
    )
  const detail = RecordSize.encode({ stream: event.entity, id: event.id, size, limit })
  return detailed('INVALID_ARGUMENT', message, 'AppendRecordSizeExceeded', detail)
}
