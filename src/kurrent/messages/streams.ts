// The messages of event_store.client.streams.Streams.
import { bool, flag, message, string, uint, type ValueOf } from '../../server/grpc/schema.js'
import { ProposedEvent } from './proposed-event.js'
import {
  FilterOptions,
  InAll,
  InStream,
  MAX_EVENTS,
  Milliseconds,
  Position,
  ResolvedEvent,
  StatusMessage,
  StreamName,
  Uuid,
  UuidOption,
} from './shared.js'

const ReadOptions = message({
  stream: [1, InStream],
  all: [2, InAll],
  backwards: [3, bool],
  resolveLinks: [4, bool],
  count: [5, uint],
  subscription: [6, flag],
  filter: [7, FilterOptions],
  noFilter: [8, flag],
  uuids: [9, UuidOption],
  control: [10, message({ compatibility: [1, uint] })],
})
export type KurrentReadOptions = ValueOf<typeof ReadOptions>

export const ReadRequest = message({ options: [1, ReadOptions] })

export const ReadResponse = message({
  event: [1, ResolvedEvent],
  confirmation: [2, message({ id: [1, string] })],
  checkpoint: [3, message({ commit: [1, uint], prepare: [2, uint], time: [3, Milliseconds] })],
  notFound: [4, message({ stream: [1, StreamName] })],
  firstRevision: [5, uint],
  lastRevision: [6, uint],
  caughtUp: [8, message({ time: [1, Milliseconds], revision: [2, uint], position: [3, Position] })],
})
export type ReadResponse = ValueOf<typeof ReadResponse>

/** Only BatchAppend has `deadline` and `timeout`. */
const WriteOptions = message({
  stream: [1, StreamName],
  revision: [2, uint],
  none: [3, flag],
  any: [4, flag],
  exists: [5, flag],
  deadline: [6, Milliseconds],
  timeout: [7, Milliseconds],
})
export type WriteOptions = ValueOf<typeof WriteOptions>

const Success = message({ current: [1, uint], currentNone: [2, flag], position: [3, Position] })

export const AppendRequest = message({ options: [1, WriteOptions], event: [2, ProposedEvent] })

export const AppendResponse = message({
  success: [1, Success],
  wrongVersion: [
    2,
    message({
      current: [6, uint],
      currentNone: [7, flag],
      revision: [8, uint],
      any: [9, flag],
      exists: [10, flag],
      none: [11, flag],
    }),
  ],
})

export const BatchRequest = message({
  correlationId: [1, Uuid],
  options: [2, WriteOptions],
  events: [3, ProposedEvent, MAX_EVENTS],
  isFinal: [4, bool],
})
export type BatchRequest = ValueOf<typeof BatchRequest>

/** The fields that are needed to answer a BatchRequest whose others cannot be read. */
export const BatchEnvelope = message({ correlationId: [1, Uuid], isFinal: [4, bool] })

export const BatchResponse = message({
  correlationId: [1, Uuid],
  error: [2, StatusMessage],
  success: [3, Success],
  stream: [4, StreamName],
  revision: [5, uint],
  none: [6, flag],
  any: [7, flag],
  exists: [8, flag],
})
export type BatchResponse = ValueOf<typeof BatchResponse>

// The details of an error in a BatchResponse.
export const WrongExpectedVersion = message({
  current: [1, uint],
  currentNone: [2, flag],
  revision: [3, uint],
  any: [4, flag],
  exists: [5, flag],
  none: [6, flag],
})
export const StreamDeleted = message({ stream: [1, StreamName] })
export const MaximumAppendSizeExceeded = message({ limit: [1, uint] })
export const BadRequest = message({ message: [1, string] })

// Tombstone has the same messages.
export const DeleteRequest = message({ options: [1, WriteOptions] })
export const DeleteResponse = message({ position: [1, Position] })
