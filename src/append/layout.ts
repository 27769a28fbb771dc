// The layout of packed appends, little-endian. An append is a header, its expected versions by entity, its conditions
// and its events. An event is a header and, in this order, entity, fact, scope, clock, content type, tags, metadata and
// payload.

/** Offsets in the header of an append. */
export const APPEND = {
  /** Bytes of the whole append. */
  length: 0,
  sequence: 4,
  durability: 8,
  expectKind: 9,
  flags: 10,
  expectVersion: 12,
  eventCount: 20,
  /** Number of entities with an expected version. */
  expectCount: 24,
  conditionCount: 28,
} as const
export const APPEND_HEADER = 32

/** Flag of an append that is made once for its purpose. */
export const ONCE = 1
/** Flags of an append that ends with a stamp, and of one that was sent before. */
export const STAMPED = 2
export const REPEATED = 4

/** Offsets in the header of an event. Lengths are in bytes. */
export const EVENT = {
  flags: 0,
  metadataKind: 1,
  expectKind: 2,
  /** Kind of the payload, if it has the usual content type of that kind, which is not spelled out then. */
  usualType: 3,
  entityLength: 4,
  factLength: 8,
  scopeLength: 12,
  clockLength: 16,
  contentTypeLength: 20,
  tagCount: 24,
  metadataLength: 28,
  payloadLength: 32,
  expectVersion: 36,
  id: 44,
} as const
export const EVENT_HEADER = 60

/** Flags of an event. */
export const CLOCK_GIVEN = 1
export const ID_GIVEN = 2

/** Offsets in the stamp that ends an append on its way over the link. */
export const STAMP = { mark: 0, from: 8, maxPayloadBytes: 16, durability: 20 } as const
export const STAMP_BYTES = 24
