// The only import of the native addon. The rest of src relies on its interfaces alone.
import native from '#binding'
import type { Integrity } from '../base/integrity.js'
import type { NativePin, NativePoint, NativeProblem } from './pin.js'

/**
 * One read, bounded by the head at its beginning. Its calls must not overlap. A boolean result asks for the same call again, with it as
 * `isCold`, which `ReadTurns` makes. Only a cold step may wait for the bucket. A read over RPC never has such a result.
 */
export interface NativeRead {
  next(isCold: boolean): Promise<Uint8Array | null | boolean>
  /** Lets events come with their previous links, from the next batch on. */
  wantPreviousLinks(): void
  count(isCold: boolean): Promise<number | boolean>
  explain(): Promise<string>
  cancel(): void
}

/** A read of this process's engine. */
export interface AddonRead extends NativeRead {
  /** Like `next()`, for a caller that only passes the batch on. */
  nextNative(isCold: boolean): Promise<NativeBatch | null | boolean>
}

/** A condition of an append that indexes alone cannot decide. */
export interface CostlyCondition {
  /** The index of its append in the submission, and its own among the conditions of that append. */
  readonly append: number
  readonly index: number
  /** Its bytes in the submission. */
  readonly start: number
  readonly end: number
  /** The events after its `after`, and how often its filters pass over all of them. */
  readonly events: number
  readonly searches: number
}

/** A packed batch in the engine's memory. The garbage collector does not know its size, so it has to be released. */
export interface NativeBatch {
  readonly length: number
  readonly isLast: boolean
  copyTo(out: Uint8Array): void
  release(): void
}

/** Looks up strings and links that events need and their batch does not have. Works after the store is closed too. */
export interface NativeSource {
  /** Returns the string that a reference of the event at a position represents. */
  text(position: number, serial: number, reference: number): string
  /** Whether later reads should have another source, because this one keeps files that were replaced. */
  readonly isOutdated: boolean
  /** Says whether reads are under way whose events will use it. Without any, it keeps no files that are made later. */
  setReading(isReading: boolean): void
  /** Makes it keep no replaced files. It is then good for `linkStart` only. */
  keepNothing(): void
  previousLinks(positions: Float64Array): Uint8Array
  /** Returns the event at a position again, as a packed batch. What was redacted since is missing. */
  event(position: number): Uint8Array
  /** Returns the first 8 bytes of the link of the event at a position. */
  linkStart(position: number): Uint8Array
}

/** An event of an import. One with the same id, but another scope or fact, is another event, if these are given. */
export interface NativeIdentity {
  readonly entity: string
  readonly id: Uint8Array
  readonly scope?: string
  readonly fact?: string
}

export interface NativeVerify {
  step(): Promise<string>
  /** Lets go of the files that it reads. */
  end(): void
}

/** The Merkle tree over the first events of the log. */
export interface NativeTreeHead {
  readonly size: number
  readonly root: Uint8Array
}

export interface NativeEventProof {
  readonly head: NativeTreeHead
  /** What the event's link is computed from, or the link alone. */
  readonly extra: Uint8Array
  /** Hashes of 32 bytes. */
  readonly path: Uint8Array
}

/**
 * `expired` is only what retention rules have hidden, and `final` what another node has made final. `rekey` is `all`, and
 * rewrites the files of older keys too.
 */
export type NativeCompaction = 'all' | 'expired' | 'final' | 'rekey'

export interface NativeStore {
  /** Pins the files as far as they are synced. It syncs first, except on a node. */
  pin(): Promise<NativePin>
  /** Makes writes fail with ERR_BUCKET. Without a problem they succeed again. */
  fence(problem: NativeProblem | undefined): void
  /** Whether segments may be cold. */
  readonly hasCold: boolean
  /** Whether segments have to become cold to leave `localBytes` of the others. */
  hasOffloadingDue(localBytes: number): boolean
  /** Says how offloading goes. A compaction of cold segments waits for it, and fails with its problem. */
  noteOffloading(localBytes: number, problem: NativeProblem | undefined): void
  info(): string
  /** Returns a number that changes whenever `info()` does, and costs less. It is -1 if there is damage, which may grow. */
  infoState(): number
  /** Hands over packed appends. `more` says that further ones follow soon. */
  submit(submission: Uint8Array, more: boolean): void
  /** Adds a part of a large append. The first part carries the estimated bytes of all parts. */
  stage(part: Uint8Array, totalBytes: number): void
  /** Hands over the append whose parts were added. */
  submitStaged(more: boolean): void
  /** Drops the parts of an append that is refused. */
  unstage(): void
  /** Appends, and waits. Puts the packed outcome into `outcome`, or returns it if it is longer. */
  appendSync(submission: Uint8Array, outcome: Uint8Array): Uint8Array | null
  /** Keeps the process alive until `unref`. */
  ref(): void
  unref(): void
  /** The number of the store, which the functions of point reads take. */
  readonly handle: number
  latestAsync(entity: string): Promise<Uint8Array | null>
  eventAsync(position: number): Promise<Uint8Array | null>
  versionAsync(entity: string): Promise<number>
  /** Returns the last version that an entity was given, even if that event is hidden. */
  lastVersion(entity: string): Promise<number>
  head(): Promise<number>
  /** Returns the append that holds a derived id as JSON, in the form of `EarlierAppend`. */
  appended(id: Uint8Array): Promise<string | null>
  /** The same for an append of a limited token. `limits` is a packed filter, as the token spells it. */
  appendedWithin(limits: Uint8Array, id: Uint8Array): Promise<string | null>
  /** Whether a deletion, redaction or undo after a deletion epoch may concern events within some limits. */
  isTouchedSince(limits: Uint8Array, since: number): Promise<boolean>
  /** Returns JSON with a `hash` of what readers see of a packed read, and the number of its `intact` events. */
  fingerprint(spec: Uint8Array): Promise<string>
  /**
   * Returns the entity of each event of the append for an idempotency key, with names that `appended` lacks after a compaction.
   */
  entitiesFor(idempotencyKey: Uint8Array): Promise<string[]>
  /** Returns for each event whether the store has it: 0 no, 1 yes, 2 it is deleted, 3 another event has its id. */
  identify(events: readonly NativeIdentity[]): Promise<Uint8Array>
  read(spec: Uint8Array): NativeRead
  /** Puts the first batch into `out`, and returns its length. -1 means that the read would have to wait: use `read`. */
  readNow(spec: Uint8Array, out: Uint8Array): number
  /** Returns the number of events of a read, or NaN if another thread has to count. */
  countNow(spec: Uint8Array): number
  /** Returns the read of the last `readNow`, for its further batches. */
  begun(): AddonRead
  source(): NativeSource
  /** Returns the first 8 bytes of the link of the event at a position, hidden or not. */
  linkStart(position: number): Uint8Array
  /** Returns the newest position at once, without reading the log; -1 for none. */
  newest(): number
  /** Lets a follower wait. Returns the position up to which nothing is there for it, or NaN if it has to read. */
  waitForEvents(id: number, spec: Uint8Array): number
  stopWaiting(id: number): void
  /** Returns the number of events that a follower will miss, because retention rules hide them already. */
  missed(spec: Uint8Array): Promise<number>
  /**
   * Ends the waits of followers that have events. Returns the position up to which nothing is there for the others, in a list
   * with the numbers of the followers, if there are any. Returns null if another thread has to check: use `woken`.
   */
  wokenNow(): number | number[] | null
  woken(): Promise<number | number[]>
  /** Lets `onOutcomes` be called once, with no outcomes, when another process or thread has published events. */
  watch(): void
  /** With `skipsCold` it reads nothing from the bucket. */
  verify(entity: string | null, skipsCold?: boolean): NativeVerify
  /**
   * Hides the events of a read that has not begun, in the same commit as one packed append. With `members` it redacts these
   * members, or everything if there are none. Without an append it only reports what that would do. Returns the result as JSON.
   */
  delete(
    read: NativeRead,
    redaction: NativeRedaction | null,
    append: Uint8Array | null,
    id: Uint8Array,
    fencingTokens: readonly NativeFencingToken[],
  ): Promise<string>
  /** Returns the result of the deletion with an id, or of taking it back, as JSON; null if that is not stored. */
  decision(id: Uint8Array, isUndone: boolean): Promise<string | null>
  /** Reads what another process has published, if that needs no waiting. Returns whether the numbers below are up to date. */
  catchUpNow(): boolean
  /** The deletion epoch: the number of commits so far that hid events or showed them again. */
  readonly deletionEpoch: number
  /** Whether any commit since that number concerns the events of a packed read; of an entity, those of `facts`. */
  isChangedSince(spec: Uint8Array, since: number, facts?: string[]): Promise<boolean>
  /** Returns for each packed query whether `delete` would change events that it may match. */
  wouldChange(
    read: NativeRead,
    redaction: NativeRedaction | null,
    queries: Uint8Array[],
  ): Promise<boolean[]>
  /** Begins to apply a retention rule: finds those events of a packed query that the rule does not keep. */
  expire(query: Uint8Array, rule: NativeRule): Promise<NativeExpiry>
  /** Whether retention rules have hidden any event, or one is lost. */
  readonly hasExpired: boolean
  /** Whether a repair has replaced any event by a stub. */
  readonly hasLost: boolean
  /** Returns the newest lost event that a packed query matches. Its entity is empty if that is unknown. */
  newestLost(
    query: Uint8Array,
  ): Promise<{ entity: string; version: number; position: number } | null>
  /** Number of times that retention rules have hidden events. */
  readonly expiries: number
  /**
   * Returns the newest version of an entity, later than the version `after` and up to the position `asOf`, that only a
   * retention rule hides; -1 if there is none. With `needs`, one that such a state needs.
   */
  newestExpired(
    entity: string,
    after: number,
    asOf: number | undefined,
    needs: NativeNeeds | undefined,
  ): Promise<number>
  /** Returns the same at once, or null if that would have to wait. */
  newestExpiredNow(
    entity: string,
    after: number,
    asOf: number | undefined,
    needs: NativeNeeds | undefined,
  ): number | null
  /** Whether an older version has hidden events by rules of a name. It did not say what the rules took. */
  hasExpiredBy(rule: string): boolean
  /**
   * Whether retention rules may have hidden events that a packed query matches. Of what a compaction has removed, only the
   * entity can show that it does not match.
   */
  mayHaveExpired(query: Uint8Array): Promise<boolean>
  /** Takes the deletion or redaction with an id of 16 bytes back. Returns the result as JSON. */
  undelete(id: Uint8Array, fencingTokens: readonly NativeFencingToken[]): Promise<string>
  /** Returns the tree over `size` events, or over all. They are synced first. */
  treeHead(size: number | undefined): Promise<NativeTreeHead>
  proveEvent(position: number, size: number | undefined): Promise<NativeEventProof>
  /** Returns hashes of 32 bytes. */
  proveConsistency(from: number, to: number): Promise<Uint8Array>
  /** Computes the root over the positions from `start` to before `end`, from the log alone. */
  recomputeRoot(start: number, end: number): Promise<Uint8Array>
  /** Reads the definitions of the declared indexes. Returns them as JSON, with how far each is built. */
  indexes(): Promise<string>
  costlyConditions(submission: Uint8Array): CostlyCondition[]
  /** Lets missing files of indexes be built. Throws once what has ended the last attempt. */
  resumeIndexBuild(): void
  /** Whether it is known at once that no append has a derived id. `limits` are those of a limited token. */
  isUnusedNow(id: Uint8Array, limits?: Uint8Array): boolean
  statsNow(): string | null
  stats(): Promise<string>
  sync(): Promise<void>
  stateGet(kind: string, name: string): Promise<Uint8Array | null>
  /** May return only the values of the first names, if they are many or large. */
  stateGetMany(kind: string, names: readonly string[]): Promise<(Uint8Array | null)[]>
  /** Puts a saved state into `out`, and returns its length. -2 means that there is none, and -1 that `stateGet` has to read it. */
  snapshotNow(name: string, out: Uint8Array): number
  /** Returns the position that a value depends on, or -1. */
  stateRestsOn(kind: string, name: string): Promise<number>
  /** Makes the log of a protected store vouch for the present retention rules, if it does not yet. */
  anchorRules(): Promise<void>
  /** Catches up, and returns a number that grows with each change of the log. It is NaN if that would have to wait. */
  changeCountNow(): number
  /** Lets go of the files that the writer of another process has replaced. Returns null in a store that writes. */
  releaseReplaced(): Promise<void> | null
  /** Sets values, all or none; undefined removes one. `restsOn` has the position that each depends on, or -1. */
  stateSet(
    kinds: string[],
    names: string[],
    values: (Uint8Array | undefined)[],
    restsOn: number[],
    fencingTokens: readonly NativeFencingToken[],
  ): Promise<void>
  stateList(kind: string, prefix: string, after: string | undefined): Promise<NativeStatePage>
  /** Purges what readers no longer see, except for deletions after an epoch. Returns the result as JSON. */
  compact(
    what: NativeCompaction,
    deletionEpoch: number,
    dryRun: boolean,
    opening: NativeOpening,
  ): Promise<string>
  /** Whether `compressNext()` may have work. Makes no system call. */
  hasCompressionDue(afterBytes: number): boolean
  /** Compresses the oldest plain segment that ends this far behind the head. Returns false if there is none, or a compaction runs. */
  compressNext(afterBytes: number): Promise<boolean>
  /** Returns the result as JSON. */
  backup(target: string, opening: NativeOpening): Promise<string>
  /** Does a step of the search for encrypted events. Returns null while it goes on, then a position at or after the newest, or -1. */
  envelopeBound(): Promise<number | null>
  /** Returns a file that the store has made, and that the owner of its directory cannot write to. */
  close(): Promise<string | null>
  /** Whether its path still leads to the store's files. */
  isInPlace(): boolean
  /** Returns the key by which other threads of this process attach to the store. */
  key(): string
  /** Lets go of the store, and leaves it open for the others. */
  detach(): void
  /** Returns the store as a node. `onWork` is called when something begins to wait for the journal. */
  node(onWork: () => void): NativeNode
}

/** A value that has to be as it was read. It counts only on a node. */
export interface NativeFencingToken {
  readonly kind: string
  readonly name: string
  readonly value: Uint8Array | undefined
}

/** A change that a node wants to put, with the numbers of appends and decisions that have their outcomes with it. */
export interface NativeProposal {
  readonly change: Uint8Array
  readonly appends: number
  readonly decisions: number
  readonly isEmpty: boolean
  readonly hasAppends: boolean
  readonly expires: boolean
  readonly hasReceipts: boolean
}

/** The calls of a node, which crates/core/src/replication describes. Applied indexes are text that the engine only keeps. */
export interface NativeNode {
  /** Returns the extent of the log, its last recorded time, and whether it is marked as a node, as JSON. */
  describe(): Promise<string>
  resume(): Promise<Uint8Array | null>
  mark(isNode: boolean): Promise<void>
  begin(
    events: number,
    deletionEpoch: number,
    appliedIndex: string,
    wasEmpty: boolean,
  ): Promise<void>
  leave(): Promise<void>
  propose(appends: number, decisions: number): Promise<NativeProposal>
  /** Returns the kinds and names of changed values as JSON. With `isConfirmed` it is the node's proposal, which is kept. */
  apply(
    changes: Uint8Array[],
    appliedIndex: string,
    isDue: boolean,
    isConfirmed: boolean | undefined,
  ): Promise<string>
  /** Returns the appends and the decisions that wait to be validated, and all that have no outcome yet. */
  waiting(): number[]
  keep(isConfirmed: boolean): void
  lose(): void
  lend(): Uint8Array
  takeBack(outcomes: Uint8Array): void
  /** Fails what has waited so long, with errors in JSON. */
  giveUp(afterMs: number, notWritten: string, unknown: string): void
  stop(): void
}

/** The store of which a new one is a copy. */
export interface NativeOrigin {
  readonly id: Uint8Array
  readonly recordedUs: number
}

/** A state of an entity, as far as that decides which hidden events it needs. */
export interface NativeNeeds {
  /** The name of its snapshots. */
  readonly snapshot?: string | undefined
  /** The facts that it is about. */
  readonly facts?: string[] | undefined
  /** Rules of older versions that are known to have hidden nothing of this. */
  readonly unrelated: string[]
}

/** The events from which a state of an entity would be made again. */
export interface NativeNeededEvents {
  readonly entity: string
  /** The version before the first one. */
  readonly after: number
  /** The version of the last one. */
  readonly last: number
  readonly needs: NativeNeeds
}

/** What a redaction takes out of events. If it names nothing, that is payload and metadata. */
export interface NativeRedaction {
  readonly members: readonly string[]
  readonly tags: readonly string[]
  readonly allTags: boolean
}

/** A retention rule, without what its events match. */
export interface NativeRule {
  readonly name: string
  readonly maxAgeMs?: number | undefined
  /** Whether the age is that of the clock, not of the recorded time. */
  readonly byClock: boolean
  readonly maxCount?: number | undefined
  readonly behindSnapshot?: string | undefined
}

/** An event that a retention rule is about to hide. */
export interface NativeFound {
  readonly position: number
  readonly entity: string
  readonly version: number
}

/** The application of a retention rule. */
export interface NativeExpiry {
  /** Does a step of the search. Returns null while it goes on, then the number of events that wait to be hidden. 0 is the end. */
  search(): Promise<number | null>
  /** Returns the newest waiting event that a packed query matches. */
  newest(query: Uint8Array): Promise<NativeFound | null>
  /** Leaves the waiting events that a packed query matches to the next application of the rule. */
  spare(query: Uint8Array): Promise<void>
  /** Returns the names of the encrypted snapshots that the entities of the waiting events may have. */
  encryptedSnapshots(): Promise<string[]>
  /** Leaves the waiting events that some states need to the next application. Reports for each state whether there were any. */
  spareNeeded(states: readonly NativeNeededEvents[]): Promise<boolean[]>
  /** Hides the waiting events, and returns their number. */
  hide(): Promise<number>
}

/** Some values of a list, and the cursor after which it continues. */
export interface NativeStatePage {
  readonly names: readonly string[]
  /** Lost values are missing. */
  readonly values: readonly (Uint8Array | null)[]
  readonly next?: string
}

/** Copies of damaged segments: a folder, and their names in it. */
export interface SegmentCopies {
  readonly folder: string
  readonly names: readonly string[]
}

/** An open or a repair that is in progress. */
export interface NativeOpening {
  /** Returns the progress as JSON, or null at the beginning. */
  progress(): string | null
  cancel(): void
}

export type OnOutcomes = (outcomes: Uint8Array) => void

/** The time of stores in memory, in milliseconds since 1970. It is frozen until it is set. */
export interface NativeTime {
  set(ms: number): void
}

/** A zstd compression or decompression. Its steps must not overlap. */
export interface NativeZstd {
  /** Takes more input, and converts some of it. With `hasMore`, call it again without input. */
  step(
    input: Uint8Array,
    isLast: boolean,
  ): Promise<{ readonly output: Buffer; readonly hasMore: boolean; readonly problem?: string }>
  close(): void
}

interface NativeStoreClass {
  open(
    path: string,
    durability: number,
    readOnly: boolean,
    create: boolean,
    fsyncIntervalMs: number,
    fsyncEventCount: number,
    maxInFlightBytes: number,
    maxPayloadBytes: number,
    segmentMaxBytes: number,
    networkFileSystem: boolean,
    opening: NativeOpening,
    onOutcomes: OnOutcomes,
    isNode: boolean,
    origin: NativeOrigin | undefined,
    integrity: Integrity | undefined,
    cacheBytes: number | undefined,
    objects?: NativeObjects,
  ): Promise<NativeStore>
  memory(
    maxPayloadBytes: number,
    segmentMaxBytes: number,
    time: NativeTime | undefined,
    onOutcomes: OnOutcomes,
    integrity: Integrity | undefined,
  ): Promise<NativeStore>
}

/**
 * Reads that answer at once or not at all. -1, or NaN from `versionNow`, means that the read would have to wait: use the
 * store's `…Async`.
 *
 * The name of the entity is in the slab from `at` on, in `length` bytes. The event is put in its place. The result is the
 * offset of its row, 0 if there is no event, or -n if the slab has no room for n bytes.
 */
interface PointReads {
  latestNow(store: number, slab: Uint8Array, at: number, length: number): number
  eventNow(store: number, slab: Uint8Array, at: number, position: number): number
  versionNow(store: number, slab: Uint8Array, at: number, length: number): number
}

/** AES-256-GCM, as crates/node/src/cipher.rs describes. `bytes` and `work` must not overlap. */
interface Cipher {
  /** Encrypts in place. */
  encrypt(bytes: Uint8Array, from: number, to: number, work: Uint8Array, end: number): void
  /** Decrypts into `work`. Returns 1 if the text is authentic. */
  decrypt(bytes: Uint8Array, from: number, to: number, work: Uint8Array, end: number): 0 | 1
}

/** Passes an engine's requests for cold segments to another thread. It closes with the engine. */
export interface NativeObjects {
  /** It is null once the engine is gone. */
  readonly id: number | null
  /** Leaves it to the engine, so that it closes if that is collected without being closed. */
  release(): void
  /** Fails the pending requests, because their thread has stopped. */
  reset(): void
  close(): void
}

/** Functions that need no store. */
interface Tools {
  /** Makes this thread get the requests of a `NativeObjects`. Each needs one call of the next two functions. */
  serveObjects(
    id: number,
    onRequest: (request: number, key: string, offset: number, length: number) => void,
  ): void
  answerRequest(id: number, request: number, bytes: Uint8Array): void
  failRequest(id: number, request: number, problem: NativeProblem): void
  /** Decompresses bytes into a file of a store that is being restored. At offset 0 it makes the file. */
  restoreRange(path: string, offset: number, length: number, bytes: Uint8Array): Promise<void>
  /** Syncs the restored files in a directory, and makes them a store. */
  finishRestore(directory: string, point: NativePoint): Promise<void>
  /** Returns another object for the store with a key, with outcomes and followers of its own; null if this process has none. */
  attach(key: string, onOutcomes: OnOutcomes): NativeStore | null
  /** Throws if a packed read is one that every store refuses. */
  checkRead(spec: Uint8Array): void
  /** Whether a name matches any pattern in a packed query, of whichever coordinate. */
  matchesName(query: Uint8Array, name: string): boolean
  /** Returns the limits of a token, which are a packed filter, in their canonical form. */
  canonicalLimits(limits: Uint8Array): Uint8Array
  isEntityWithin(limits: Uint8Array, entity: string): boolean
  /** Lends memory, which is used again when the array is collected. */
  lendSlab(): Uint8Array
  /** Derives the ids of the events of an append from its idempotency key, 16 bytes each. */
  deriveIds(idempotencyKey: Uint8Array, count: number): Uint8Array
  /** Returns the version of the addon, which is that of the package. */
  version(): string
  /** Whether nobody reads the standard output any more. */
  outputIsClosed(): boolean
  /** Returns the report as JSON. */
  repair(
    path: string,
    dryRun: boolean,
    cut: boolean,
    copies: SegmentCopies | undefined,
    integrity: Integrity | undefined,
    objects: NativeObjects | undefined,
    opening: NativeOpening,
  ): Promise<string>
  /** Empties the log of a node whose journal has all its events. Returns the directory with the old files. */
  emptyLog(path: string, integrity: Integrity | undefined, opening: NativeOpening): Promise<string>
  /** Takes the writer's lock of a directory, without opening a store. */
  lockDirectory(path: string): Promise<{ release(): void }>
  /** Returns the offset of each event of a packed append, and the end of the last. It is empty if the engine cannot decode it. */
  eventBounds(append: Uint8Array): Uint32Array
  /** Returns the values of the kind `node` that an encoded change sets or removes. */
  nodeValues(change: Uint8Array): { readonly name: string; readonly value?: Uint8Array }[]
  /** Adds MACs to a store that nobody has open. Returns the position from which on all events have one. */
  protect(
    path: string,
    keys: Integrity['keys'],
    history: boolean,
    opening: NativeOpening,
  ): Promise<number>
  /** Returns the 8 bytes that name a key. */
  keyId(key: Uint8Array): Uint8Array
  /** Derives a key for one purpose: BLAKE3 in derive-key mode, over the key and `more`. */
  deriveKey(context: string, key: Uint8Array, more: Uint8Array): Uint8Array
  /** Fills `out`, which must not overlap `bytes`, with the beginning of their keyed BLAKE3 hash. */
  writeMac(key: Uint8Array, bytes: Uint8Array, out: Uint8Array): void
  linkOf(
    previous: Uint8Array,
    version: number,
    recordedUs: number,
    id: Uint8Array,
    entity: string,
    fact: string,
    scope: string,
    contentType: string,
    clock: Uint8Array,
    tags: string[],
    metadataKind: number,
    metadata: Uint8Array,
    payload: Uint8Array,
  ): Uint8Array
}

export const {
  serveObjects,
  answerRequest,
  failRequest,
  restoreRange,
  finishRestore,
  attach,
  checkRead,
  matchesName,
  canonicalLimits,
  isEntityWithin,
  repair,
  emptyLog,
  lockDirectory,
  eventBounds,
  nodeValues,
  protect,
  keyId,
  deriveKey,
  writeMac,
  linkOf,
  lendSlab,
  deriveIds,
  version,
  outputIsClosed,
} = native as unknown as Tools
export const { encrypt, decrypt } = (native.cipher as () => Cipher)()
export const pointReads: () => PointReads = native.pointReads as () => PointReads

export const NativeOpening = native.NativeOpening as new () => NativeOpening
/** `onDemand` gets true when a thread has to call `serveObjects()`, and false when that may end. */
export const NativeObjects = native.NativeObjects as new (
  onDemand: (isNeeded: boolean) => void,
) => NativeObjects
export const NativeTime = native.NativeTime as new () => NativeTime
export const NativeZstd = native.NativeZstd as new (compresses: boolean) => NativeZstd
export const nativeStore = native.NativeStore as NativeStoreClass

/** The settings that the native constructors take. NaN means the default. */
export interface NativeOptions {
  durability: number
  readOnly: boolean
  create: boolean
  fsyncIntervalMs: number
  fsyncEventCount: number
  maxInFlightBytes: number
  maxPayloadBytes: number
  segmentMaxBytes: number
  networkFileSystem: boolean
  integrity?: Integrity | undefined
  cacheBytes?: number | undefined
  /** The engine is told this with each call of `compressNext()`. */
  compressAfterBytes?: number | undefined
}

export function openNative(
  path: string,
  options: NativeOptions,
  opening: NativeOpening,
  onOutcomes: OnOutcomes,
  node?: { readonly origin?: NativeOrigin | undefined },
  objects?: NativeObjects,
): Promise<NativeStore> {
  return nativeStore.open(
    path,
    options.durability,
    options.readOnly,
    options.create,
    options.fsyncIntervalMs,
    options.fsyncEventCount,
    options.maxInFlightBytes,
    options.maxPayloadBytes,
    options.segmentMaxBytes,
    options.networkFileSystem,
    opening,
    onOutcomes,
    node !== undefined,
    node?.origin,
    options.integrity,
    options.cacheBytes,
    objects,
  )
}
