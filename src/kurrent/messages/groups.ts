// The messages of event_store.client.persistent_subscriptions.PersistentSubscriptions.
import {
  bool,
  flag,
  int,
  message,
  string,
  type Type,
  uint,
  type ValueOf,
} from '../../server/grpc/schema.js'
import {
  ANY_NUMBER,
  InAll,
  InStream,
  ResolvedEvent,
  StreamName,
  Uuid,
  UuidOption,
} from './shared.js'

const MAX_IDS = 65_536

const withOptions = <T>(options: Type<T>) => message({ options: [1, options] })

const RequestedSettings = message({
  resolveLinks: [1, bool],
  revision: [2, uint],
  extraStatistics: [3, bool],
  timeoutTicks: [4, int],
  maxRetries: [5, int],
  checkpointAfterTicks: [6, int],
  minCheckpointCount: [7, int],
  maxCheckpointCount: [8, int],
  maxReaders: [9, int],
  liveBufferSize: [10, int],
  readBatchSize: [11, int],
  historyBufferSize: [12, int],
  strategyNumber: [13, uint],
  timeoutMs: [14, int],
  checkpointAfterMs: [15, int],
  strategy: [16, string],
})
export type RequestedSettings = ValueOf<typeof RequestedSettings>

/** Also that of Update. The Node.js clients send `oldStream`, with the start in the settings. */
export const CreateRequest = withOptions(
  message({
    oldStream: [1, StreamName],
    group: [2, string],
    settings: [3, RequestedSettings],
    stream: [4, InStream],
    all: [5, InAll],
  }),
)

export const DeleteRequest = withOptions(
  message({ stream: [1, StreamName], group: [2, string], all: [3, flag] }),
)

export const InfoRequest = withOptions(
  message({ stream: [1, StreamName], all: [2, flag], group: [3, string] }),
)

export const ListRequest = withOptions(
  message({
    everything: [1, flag],
    source: [2, message({ stream: [1, StreamName], all: [2, flag] })],
  }),
)

export const ReplayRequest = withOptions(
  message({ group: [1, string], stream: [2, StreamName], all: [3, flag], stopAt: [4, int] }),
)

export const GroupRequest = message({
  options: [
    1,
    message({
      stream: [1, StreamName],
      group: [2, string],
      bufferSize: [3, int],
      uuids: [4, UuidOption],
      all: [5, flag],
    }),
  ],
  ack: [2, message({ ids: [2, Uuid, MAX_IDS] })],
  nack: [3, message({ ids: [2, Uuid, MAX_IDS], action: [3, uint], reason: [4, string] })],
})

export const GroupResponse = message({
  event: [1, ResolvedEvent],
  confirmation: [2, message({ id: [1, string] })],
})
export type GroupResponse = ValueOf<typeof GroupResponse>

const ReaderInfo = message({
  from: [1, string],
  user: [2, string],
  perSecond: [3, uint],
  total: [4, uint],
  sinceLastInfo: [5, uint],
  measurements: [6, message({ key: [1, string], value: [2, uint] }), ANY_NUMBER],
  room: [7, uint],
  inFlight: [8, uint],
  name: [9, string],
})
export type ReaderInfo = ValueOf<typeof ReaderInfo>

const GroupInfo = message({
  stream: [1, string],
  group: [2, string],
  status: [3, string],
  readers: [4, ReaderInfo, ANY_NUMBER],
  perSecond: [5, uint],
  total: [6, uint],
  sinceLastInfo: [7, uint],
  checkpoint: [8, string],
  lastKnown: [9, string],
  resolveLinks: [10, bool],
  start: [11, string],
  timeoutMs: [12, int],
  extraStatistics: [13, bool],
  maxRetries: [14, int],
  liveBufferSize: [15, int],
  historyBufferSize: [16, int],
  readBatchSize: [17, int],
  checkpointAfterMs: [18, int],
  minCheckpointCount: [19, int],
  maxCheckpointCount: [20, int],
  inFlight: [24, uint],
  outstanding: [25, uint],
  strategy: [26, string],
  maxReaders: [27, int],
  parked: [28, uint],
})
export type GroupInfo = ValueOf<typeof GroupInfo>

/** The response of List. With one group, it is that of GetInfo. */
export const InfoResponse = message({ groups: [1, GroupInfo, ANY_NUMBER] })
