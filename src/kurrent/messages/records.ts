// The messages of kurrentdb.protocol.v2.streams.StreamsService, which appends to several streams at once.
import {
  bool,
  bytes,
  double,
  entryOf,
  lazy,
  message,
  sint,
  string,
  type Type,
  uint,
  type ValueOf,
} from '../../server/grpc/schema.js'
import { ANY_NUMBER, MAX_EVENTS } from './shared.js'

const MAX_MEMBERS = 65_536

/** google.protobuf.Value. One without a field is null. */
interface Value {
  number?: number | undefined
  text?: string | undefined
  truth?: boolean | undefined
  object?: { members?: Member[] | undefined } | undefined
  list?: { items?: Value[] | undefined } | undefined
}

interface Member {
  key?: string | undefined
  value?: Value | undefined
}

const Inner: Type<Value> = lazy(() => Value)
const Member = entryOf(Inner)
const Value: Type<Value> = message({
  number: [2, double],
  text: [3, string],
  truth: [4, bool],
  object: [5, message({ members: [1, Member, MAX_MEMBERS] })],
  list: [6, message({ items: [1, Inner, MAX_MEMBERS] })],
})

export const objectOf = (members: readonly Member[] = []): Record<string, unknown> =>
  Object.fromEntries(members.map(({ key = '', value }) => [key, jsonOf(value)]))

function jsonOf({ number, text, truth, object, list }: Value = {}): unknown {
  if (object !== undefined) return objectOf(object.members)
  if (list !== undefined) return (list.items ?? []).map(jsonOf)
  return number ?? text ?? truth ?? null
}

const NewRecord = message({
  id: [1, string],
  properties: [2, Member, MAX_MEMBERS],
  schema: [3, message({ format: [1, uint], name: [2, string], id: [3, string] })],
  data: [4, bytes],
  stream: [5, string],
})
export type NewRecord = ValueOf<typeof NewRecord>

/** A consistency check. In an error, `actual` is set too. */
export const StreamCheck = message({ stream: [1, string], expected: [2, sint], actual: [3, sint] })

export const SessionRequest = message({
  stream: [1, string],
  records: [2, NewRecord, MAX_EVENTS],
  expected: [3, sint],
})

export const RecordsRequest = message({
  records: [1, NewRecord, MAX_EVENTS],
  checks: [2, message({ state: [1, StreamCheck] }), MAX_EVENTS],
})

/** The response of both calls. */
export const RecordsResponse = message({
  streams: [1, message({ stream: [1, string], revision: [2, sint] }), ANY_NUMBER],
  position: [2, sint],
})

export const Violations = message({
  violations: [1, message({ index: [1, uint], state: [2, StreamCheck] }), ANY_NUMBER],
})
export const RecordSize = message({
  stream: [1, string],
  id: [2, string],
  size: [3, uint],
  limit: [4, uint],
})
export const TransactionSize = message({ size: [1, uint], limit: [2, uint] })
