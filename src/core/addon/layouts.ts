// Made from crates/core/src/layouts.rs, which says how to read this file and how to make it again.

/** The number of the protocol. The processes of a store work together only if they have the same one. */
export const PROTOCOL = 8

/**
 * The header of an append. A submission is appends one after another. After the header come a restriction and a
 * guard, if it has them, expected versions by entity (a text, a kind as u8, a version), conditions (the position
 * after which events count, a number of filters, the filters), the events, and perhaps a retry header.
 */
export const APPEND = {
  /** Bytes of the whole append. */
  length: 0,
  sequence: 4,
  /** A u8. */
  durability: 8,
  /** A u8. */
  expectKind: 9,
  /** A u8. */
  flags: 10,
  /** A u8: the declaration of personal data that the sender has checked the events against, or 0. The engine ignores it. */
  declaration: 11,
  expectVersion: 12,
  eventCount: 20,
  /** Number of entities with an expected version. */
  expectCount: 24,
  conditionCount: 28,
  /** Bytes of the restriction that a server has added for a limited token, or 0. */
  restrictionLength: 32,
  /** The first revision of the declaration of personal data under which it must not be stored, or 0 if there is none. */
  outdatedBy: 36,
  bytes: 40,
} as const

/** Flags of an append. */
export const APPEND_FLAG = {
  /** It has an idempotency key, so it is stored once. */
  once: 1,
  /** It ends with a retry header. */
  hasRetryHeader: 2,
  /** It was sent before. */
  repeated: 4,
  /** It belongs to a command, and has a guard. */
  guarded: 8,
  /**
   * It must not be stored. It gets its earlier receipt if it is a duplicate, and otherwise `ERR_REFUSED`, which
   * the sender of this flag replaces with its reason.
   */
  refused: 16,
  /** Its caller has aborted it. The engine treats it as refused, and a client need not send it at all. */
  withdrawn: 32,
  /**
   * A node proposes it without other appends, and never forwards it, because it must commit together with
   * something else. It cannot have a retry header, so no other process can send it.
   */
  alone: 64,
} as const

/**
 * The guard of a command's append. Its first five fields are f64, and -1 if they are not to be checked. The facts of
 * the command's fold follow, a text each.
 */
export const GUARD = {
  /** The deletion epoch before the state was read. */
  deletionEpoch: 0,
  /** The number of expiries before the state was read. */
  expiries: 8,
  /** A random number by which a later append can depend on this one. */
  token: 16,
  /** The token of an append that must have been accepted just before. */
  follows: 24,
  /** The last correction of a snapshot that a client knows of, if its state is a guess. Only servers read it. */
  correction: 32,
  /** 0 if the state depends on all facts. */
  factCount: 40,
  bytes: 44,
} as const

/**
 * The first byte of a restriction, which says which lists of patterns follow, in this order. The ids of a limited
 * token's appends are derived from its restriction, so these bytes never change.
 */
export const RESTRICTION_HAS = {
  entity: 1,
  scope: 4,
} as const

/** The formats of a store, as its manifest numbers them. */
export const STORE_FORMAT = {
  /** The offset of the number in the manifest. It is a u32. */
  at: 8,
  /** The one that the engine writes. */
  newest: 2,
} as const

/** Durabilities. */
export const DURABILITY = {
  notGiven: 0,
  sync: 1,
  interval: 2,
  none: 3,
} as const

/** Kinds of expected versions. */
export const EXPECT = {
  notGiven: 0,
  any: 1,
  none: 2,
  exists: 3,
  /** The only kind with a version. */
  version: 4,
  /** Like `NONE`, but expired events count. */
  new: 5,
} as const

/**
 * The header of an event in an append. Its first four fields are u8. It is followed by entity, fact, scope, clock,
 * content type, tags (a text each), metadata and payload.
 */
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
  /** 16 bytes. */
  id: 44,
  bytes: 60,
} as const

/** Flags of an event in an append. */
export const EVENT_FLAG = {
  clockGiven: 1,
  idGiven: 2,
  /** Refuses the whole append, like its flag of that name. The header of a large append may have been sent already. */
  refused: 4,
  /** The event is imported from an export, so a server's schemas must not change it. The engine ignores this. */
  exported: 8,
} as const

/** Kinds of payloads. */
export const PAYLOAD_KIND = {
  none: 0,
  json: 1,
  text: 2,
  bytes: 3,
} as const

/** Kinds of metadata. The log and the chain have the same numbers, so they never change. */
export const METADATA_KIND = {
  none: 0,
  bytes: 1,
  json: 2,
} as const

/** The retry header that ends an append on its way over RPC. */
export const RETRY_HEADER = {
  /** An f64. */
  token: 0,
  /** A position. */
  from: 8,
  /** 0 leaves it to the writer. */
  maxPayloadBytes: 16,
  /** A u8, and three zeros. */
  durability: 20,
  bytes: 24,
} as const

/** The outcome of an append. The fields after the number of events are a receipt's, or an error's if it failed. */
export const OUTCOME = {
  /** Bytes of the whole outcome. */
  length: 0,
  sequence: 4,
  /** A u8. */
  status: 8,
  eventCount: 12,
  position: 16,
  lastPosition: 24,
  version: 32,
  lastVersion: 40,
  versionCount: 48,
  /** Seconds by which the recorded time is ahead of the machine's clock. */
  secondsAhead: 52,
  /** The version of each event, if they are of several entities. */
  eachVersion: 56,
  errorLength: 16,
  /** The error as JSON. */
  error: 20,
} as const

/** Statuses of an outcome. */
export const OUTCOME_STATUS = {
  new: 0,
  duplicate: 1,
  error: 2,
  /** An earlier append had the same ids, and its events were deleted. */
  deleted: 3,
} as const

/**
 * The header of a read's description: two u8, and four f64 that are NaN if they are not given. It is followed by
 * the start of a checkpoint's link, if it has one, and by the subject.
 */
export const SPEC = {
  kind: 0,
  flags: 1,
  from: 8,
  after: 16,
  asOf: 24,
  limit: 32,
  bytes: 40,
} as const

/** Kinds of subjects of a read. */
export const SPEC_KIND = {
  all: 0,
  /** The entity follows. */
  stream: 1,
  /** A number of filters follows, and the filters. */
  query: 2,
  /** A coordinate (u8) follows, a prefix, whether a name to go on after is given (u8), and that name. */
  names: 3,
  deletions: 4,
  /** A number of entities follows, and their names with a NUL between each two. */
  latest: 5,
  /** Has no header. A restriction follows, and a whole read, which is limited by it. */
  restricted: 6,
  /** A number of positions follows, and each as an f64, in ascending order. */
  positions: 7,
} as const

/** Flags of a read. */
export const SPEC_FLAG = {
  backwards: 1,
  byClock: 2,
  afterCheckpoint: 4,
  follows: 8,
  selfContained: 16,
  /** `AS_OF` is a recorded time in milliseconds since 1970. */
  asOfTime: 32,
} as const

/** Coordinates whose names can be listed. */
export const COORDINATE = {
  entity: 0,
  fact: 1,
  scope: 2,
  tag: 3,
} as const

/**
 * The u16 with which a filter begins. It says which fields follow, in this order. A list is a number and its items,
 * and a condition on JSON is a text. Entities, facts and scopes are lists of patterns.
 */
export const FILTER_HAS = {
  entity: 1,
  fact: 2,
  scope: 4,
  clock: 8,
  anyTag: 16,
  allTags: 32,
  payload: 64,
  metadata: 128,
  /** A list of ids, 16 bytes each. */
  id: 256,
} as const

/** The first byte of a range of clocks, which says which bounds follow, each with its length. */
export const RANGE_HAS = {
  from: 1,
  to: 2,
  before: 4,
} as const

/** The first byte of a pattern. A text follows. Restrictions contain patterns, so these numbers never change. */
export const PATTERN_KIND = {
  /** A star at the end of the text decides. */
  written: 0,
  exact: 1,
  prefix: 2,
  below: 3,
  glob: 4,
} as const

/**
 * The header of a batch of events. It is followed by the records as they stand in the log, padded to a multiple
 * of 8, by a row for each, by their previous links, by parts and gaps for a follower, and by a string table.
 */
export const BATCH = {
  count: 0,
  flags: 4,
  rowsAt: 8,
  /** 0 if there are no parts. */
  partsAt: 12,
  /** The position of the newest event that the read sees. */
  head: 16,
  bytes: 24,
} as const

/** Flags of a batch, or of a list. */
export const BATCH_FLAG = {
  /** The links that the events follow stand after the rows, 32 bytes each. */
  previousLinks: 1,
  /** The read ends with this batch. */
  last: 2,
  /** The batch ends with a string table. */
  selfContained: 4,
  /** The batch is short, and all its payloads are ASCII. */
  shortAscii: 8,
} as const

/** The row of an event in a batch. Its first three fields are f64, its last four u8. */
export const ROW = {
  position: 0,
  version: 8,
  recordedAtUs: 16,
  /** The engine's serial number of the segment. The next four fields refer to strings in it. */
  serial: 24,
  entity: 28,
  fact: 32,
  scope: 36,
  contentType: 40,
  /** Offset of the record in the batch. */
  record: 44,
  /** Offset of the payload in the batch. It follows the metadata and ends the record. */
  payloadOffset: 48,
  payloadLength: 52,
  metadataLength: 56,
  /** Offset of the id in the record. The clock stands before it, the tags after it. */
  idAt: 60,
  clockLength: 61,
  metadataKind: 62,
  tagCount: 63,
  bytes: 64,
} as const

/** Flags beside the kind of the metadata in a row. */
export const ROW_FLAG = {
  /** Payload or metadata were redacted. */
  redacted: 128,
} as const

/** The field of a record that no row points to. The log has it in the same place, so it never moves. */
export const RECORD = {
  /** 32 bytes. */
  link: 8,
} as const

/** A part of a follower's batch, or a gap between its events. */
export const PART = {
  /** The position up to which the part goes, or that of the last event of the gap. */
  position: 0,
  /** Number of the batch's events up to the end of the part. */
  end: 8,
  /** Number of events that the follower never gets; 0 in a part. */
  missed: 12,
  bytes: 16,
} as const

/**
 * The end of a string table. Before it stand, for a follower, the first 8 bytes of the link of the event up to which
 * each part goes; then the bytes of the strings; then a row for each string.
 */
export const STRING_TABLE = {
  stringCount: 0,
  /** Offset of the string table in the batch. */
  start: 4,
  bytes: 8,
} as const

/** The row of a string in a string table. Rows are in the order of their first two fields. */
export const STRING_ROW = {
  serial: 0,
  reference: 4,
  offset: 8,
  length: 12,
  bytes: 16,
} as const

/**
 * The header of an event that is to be written as a line of JSON. It is followed by the record with its length, by
 * entity, fact, scope, tags and content type (a text each), and perhaps by another payload with its length. Before,
 * between and after such events stand texts, which are written unchanged.
 */
export const LINE = {
  /** An f64, like the next field. */
  position: 0,
  recordedAtUs: 8,
  /** A u8, like the next two fields. */
  flags: 16,
  payloadKind: 17,
  tagCount: 18,
  /** 32 bytes. */
  previousLink: 19,
  bytes: 51,
} as const

/** Flags of a line. */
export const LINE_FLAG = {
  redacted: 1,
  /** The line gets the stored text as `payloadText`, if its JSON payload has another text. */
  exact: 2,
  /** The other payload has all names of renamed fields. The stored one goes into the member `stored`. */
  renamed: 4,
  /** The other payload replaces the stored one, so the line has no links. */
  changed: 8,
} as const

/** The header of a list of names or deletions, which begins like that of a batch. Rows follow. */
export const LIST = {
  count: 0,
  flags: 4,
  bytes: 8,
} as const

/** The row of a name. The names stand after the rows. Only entities have a version and a position. */
export const NAME_ROW = {
  /** An f64. */
  events: 0,
  version: 8,
  position: 16,
  nameOffset: 24,
  nameLength: 28,
  bytes: 32,
} as const

/** The row of a deletion. Its fields are f64, but for the 16 bytes of the id. */
export const DELETION_ROW = {
  recordedUs: 0,
  events: 8,
  entities: 16,
  id: 24,
  kind: 40,
  /** 1 if a compaction has removed its events from the files. */
  compacted: 48,
  bytes: 56,
} as const

/** Kinds of deletions. */
export const DELETION_KIND = {
  delete: 0,
  redact: 1,
  retention: 2,
} as const
