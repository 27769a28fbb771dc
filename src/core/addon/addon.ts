// Generated from crates/node by `node scripts/addon-types.mjs`. Do not edit: change the Rust source instead.

/** An append condition that indexes alone cannot decide. */
export interface CostlyCondition {
  /** The index of its append in the submission. */
  readonly append: number
  /** Its index among the conditions of that append. */
  readonly index: number
  /** The offset of its first byte in the submission. */
  readonly start: number
  /** The offset after its last byte. */
  readonly end: number
  /** The number of events after the condition's `after` position. */
  readonly events: number
  /** How many times its filters scan all those events. */
  readonly searches: number
}

/**
 * A packed batch in the engine's memory, which is reused without waiting for a garbage collection. The
 * collector does not know its size, so the caller must release it.
 */
export interface NativeBatch {
  readonly length: number
  /** Whether this is the last batch of its read. */
  readonly isLast: boolean
  /** Copies the batch to the start of `out`, which must be long enough. */
  copyTo(out: Uint8Array): void
  /** Frees the batch's memory. The batch is empty afterwards. */
  release(): void
}

/**
 * What a compaction purges.
 *
 * - `all`: everything that is hidden or outdated.
 * - `expired`: only what retention rules have hidden.
 * - `final`: only what another node's compaction has made final.
 * - `rekey`: the same as `all`, and it also rewrites the files that use older keys.
 * - `state`: only the outdated values of the state log.
 */
export type NativeCompaction = 'all' | 'expired' | 'final' | 'rekey' | 'state'

/** A declaration, whose text only the TypeScript code understands. */
export interface NativeDeclaration {
  /** Increases whenever it is set. It is 0 as long as the store certainly has none. */
  readonly changes: number
  readonly text: string
}

/** The proof that an event is in a tree. */
export interface NativeEventProof {
  readonly head: NativeTreeHead
  /** The data from which the event's link is computed, or just the link. */
  readonly extra: Uint8Array
  /** The 32-byte hashes from the leaf's sibling up to the root, concatenated. */
  readonly path: Uint8Array
}

/** One run of a retention rule. It searches for candidates, lets the caller spare some, and hides the rest. */
export interface NativeExpiry {
  /**
   * Runs one step of the search. Returns null if another step is needed, and otherwise the number of
   * candidates to hide. Zero means that the run is finished.
   */
  search(): Promise<number | null>
  /** Returns the newest candidate that matches a packed query. */
  newest(query: Uint8Array): Promise<NativeFound | null>
  /** Spares the candidates that match a packed query, until the rule's next run. */
  spare(query: Uint8Array): Promise<void>
  /** Like `newest()`, but leaves out the entities that are about to expire whole. */
  newestOfLasting(query: Uint8Array): Promise<NativeFound | null>
  /** Like `spare()`, but lets an entity expire if all of its events are candidates. */
  spareLasting(query: Uint8Array): Promise<void>
  /** Returns the entities of the candidates. */
  entities(): Promise<string[]>
  /** Returns the names of the encrypted snapshots that the candidates' entities may have. */
  encryptedSnapshots(): Promise<string[]>
  /**
   * Spares the candidates that these states need, until the rule's next run. Returns, for each state,
   * whether any were spared.
   */
  spareNeeded(states: readonly NativeNeededEvents[]): Promise<boolean[]>
  /**
   * Hides the remaining candidates, and returns their number. `isUnannounced` says that consumers may lose
   * some without a note.
   */
  hide(isUnannounced: boolean): Promise<number>
}

/** A value that must still be as it was read for a write to succeed. Only nodes check it. */
export interface NativeFencingToken {
  readonly kind: string
  readonly name: string
  readonly value?: Uint8Array | undefined
}

/** A pinned segment of the event log or the state log. */
export interface NativeFile {
  /** The path inside the store's directory, with forward slashes. */
  readonly name: string
  /** The salt of the file's checksums. It changes when the file is rewritten. */
  readonly salt: Buffer
  /** The length in bytes, which may differ from the exact one by a seal. */
  readonly length: number
  readonly isSealed: boolean
  /** Also true for a cold segment. */
  readonly isCompressed: boolean
  readonly isCold: boolean
}

/** Locates an event that is about to expire, or that was lost to damage. */
export interface NativeFound {
  readonly position: number
  readonly entity: string
  readonly version: number
}

/** Identifies an event in an import file. */
export interface NativeIdentity {
  readonly entity: string
  /** 16 bytes. */
  readonly id: Uint8Array
  /** If set, a stored event with the same id but another scope counts as a different event. */
  readonly scope?: string
  /** If set, a stored event with the same id but another fact counts as a different event. */
  readonly fact?: string
}

/** The option `integrity`, after its secrets have been read. */
export interface NativeIntegrity {
  /** 32 bytes each. */
  readonly keys: readonly [Uint8Array, ...Uint8Array[]]
  /** Whether to accept segments that were written before the store was protected. */
  readonly legacy: boolean
}

/** Identifies a prefix of a log. Two logs with the same lineage have the same history up to that point. */
export interface NativeLineage {
  /** The first 8 bytes of the last event's link. */
  readonly link?: Buffer
  /** The id of the last tombstone. */
  readonly tombstone?: string
  /** The number of events that were lost to damage. */
  readonly lost: number
}

/** The writer's lock on a directory. */
export interface NativeLock {
  /** Unlocks the directory. */
  release(): void
}

/** The end of the event log or the state log at a restore point. */
export interface NativeLogEnd {
  /** The log's manifest, which lists only the last segment. */
  readonly manifest: Buffer
  /** The number of events in the log. */
  readonly events: number
}

/** The events from which an entity's state would be rebuilt. */
export interface NativeNeededEvents {
  readonly entity: string
  /** The version before the first event. */
  readonly after: number
  /** The version of the last event. */
  readonly last: number
  readonly needs: NativeNeeds
}

/** Describes a fold's state, so that the engine can decide which expired events it depends on. */
export interface NativeNeeds {
  /** The facts that the fold handles. Absent means all. */
  readonly facts?: readonly string[] | undefined
  /** Rules that an older release applied, and that are known to have hidden nothing that this state needs. */
  readonly unrelated: readonly string[]
}

/**
 * The replication interface of a store, which `crates/core/src/replication` explains. Calls that return a
 * promise run in call order. An applied index is text that the engine stores without interpreting it.
 */
export interface NativeNode {
  /**
   * Returns JSON with the extent of the log, its last recorded time, its number of repair stubs, and whether
   * the store is marked as a node.
   */
  describe(): Promise<string>
  /** Returns the last saved applied index, or null if there is none or it was lost to damage. */
  resume(): Promise<Uint8Array | null>
  /** Marks the store as a node, which cannot be written without a journal, or removes the mark. */
  mark(isNode: boolean): Promise<void>
  /**
   * Makes the store a node that continues from `appliedIndex`, where the log had this many events and
   * tombstones. With `wasEmpty` its values are cleared, because the journal will supply them again.
   */
  begin(
    events: number,
    tombstoneCount: number,
    appliedIndex: string,
    wasEmpty: boolean,
  ): Promise<void>
  /** Makes the store an ordinary one, from the next time it is opened. */
  leave(): Promise<void>
  /**
   * Validates up to this many waiting appends and commands as the next change, without writing anything.
   * `keep()`, `lose()` or `reject()` must follow.
   */
  propose(appends: number, commands: number): Promise<NativeProposal>
  /**
   * Applies changes from the journal, and returns the kinds and names of changed values as JSON. `isDue`
   * saves the applied index even if no value changed. Pass `isConfirmed` only for the node's own proposal,
   * which is then kept as by `keep()`.
   */
  apply(
    changes: readonly Uint8Array[],
    appliedIndex: string,
    isDue: boolean,
    isConfirmed: boolean | undefined,
  ): Promise<string>
  /**
   * Returns three counts: the appends that await validation, the commands that do, and all work without an
   * outcome.
   */
  waiting(): number[]
  /**
   * Records that the proposal was applied, or changes nothing. If the journal has confirmed it, its outcomes
   * are delivered.
   */
  keep(isConfirmed: boolean): void
  /** Records that the proposal did not reach the journal, so its work is validated again. */
  lose(): void
  /** Fails the proposal's appends with `ERR_REFUSED`. Its other work is validated again. */
  reject(): void
  /** Whether the next waiting append must be proposed alone, and so cannot be forwarded. */
  isNextAlone(): boolean
  /** Packs the waiting appends, to forward them to another node. `takeBack()` must follow. */
  lend(): Uint8Array
  /** Delivers the outcomes that the other node returned. Appends without an outcome wait again. */
  takeBack(outcomes: Uint8Array): void
  /**
   * Fails all work that has waited for `afterMs`: with `unknown` if it may be in the journal, and otherwise
   * with `notWritten`. Both errors are JSON.
   */
  giveUp(afterMs: number, notWritten: string, unknown: string): void
  /** Releases the store, and ends the node's thread. */
  stop(): void
}

/** Passes one engine's requests for cold segments to the bucket's thread. It closes with the engine. */
export interface NativeObjects {
  /** The id by which other threads refer to this object, or null once the engine is gone. */
  readonly id: number | null
  /** Hands ownership to the engine, so that this also closes if an unclosed engine is garbage collected. */
  release(): void
  /**
   * Fails the pending requests after the bucket's thread has stopped. The next request calls `onDemand`
   * again.
   */
  reset(): void
  /** Fails the pending requests and all later ones. */
  close(): void
}

/** Reports the progress of a long operation, such as opening or repairing a store, and can cancel it. */
export interface NativeOpening {
  /** Returns the progress as JSON, or null before the first report. */
  progress(): string | null
  /** Makes the operation fail at its next progress report. */
  cancel(): void
}

/** The argument of `NativeStore.open()`. A number that is NaN selects the engine's default. */
export interface NativeOpenOptions {
  readonly path: string
  /** A value of `DURABILITY` in `layouts.ts`. Zero selects the default, which is to sync. */
  readonly durability: number
  readonly readOnly: boolean
  readonly create: boolean
  readonly fsyncIntervalMs: number
  readonly fsyncEventCount: number
  readonly maxInFlightBytes: number
  readonly maxPayloadBytes: number
  readonly segmentMaxBytes: number
  readonly networkFileSystem: boolean
  readonly cacheBytes?: number | undefined
  readonly integrity?: NativeIntegrity | undefined
  /** Whether the store is a cluster node. */
  readonly isNode: boolean
  /** For a node in an empty directory, the store that it replicates. */
  readonly origin?: NativeOrigin | undefined
  /** Access to cold segments, if the store has a bucket. */
  readonly objects?: NativeObjects | undefined
  readonly opening: NativeOpening
  /** Receives the packed outcomes of submitted appends. */
  readonly onOutcomes: (outcomes: Uint8Array) => void
}

/** The store that a new node replicates. */
export interface NativeOrigin {
  readonly id: Uint8Array
  readonly recordedUs: number
}

/** A consistent view of a store's files. They stay readable, and keep their disk space, until it is released. */
export interface NativePin {
  /** Returns the restore point for the pinned moment. */
  point(): NativePoint
  /** Returns the number of tombstones in the log. */
  tombstones(): number
  /** Returns the number of writes to the state log since opening, without a node's heartbeats and leases. */
  valueWrites(): number
  /** Returns the files whose names sort at or after `from`, in order. */
  files(from: string): NativeFile[]
  /** Returns the lineage of the log up to a number of events and tombstones, or null if the log has fewer. */
  lineage(events: number, tombstones: number): Promise<NativeLineage | null>
  /** Returns the first 8 bytes of the state log's link after this many events, or null if it has fewer. */
  stateLink(events: number): Promise<Buffer | null>
  /** Returns the last 8 bytes before an offset in a file, or null if the file ends earlier. */
  fingerprint(name: string, offset: number): Promise<Buffer | null>
  /** Verifies and compresses whole frames from `offset` on, until they cover `wanted` bytes or the file ends. */
  read(name: string, offset: number, wanted: number): Promise<NativeRange>
  /**
   * Compresses a file that belongs to a sealed segment: its index, its cold file or a value file. Returns
   * null if the file does not exist.
   */
  readCompanion(name: string): Promise<NativeRange | null>
  /** Lists the files of declared indexes, each with the name of its segment. */
  valueFiles(): [segment: string, name: string][]
  /** Returns the object key of a cold segment, or null for any other file. */
  coldKey(name: string): Promise<string | null>
  /** Lists the segments to offload so that at most `localBytes` of segments stay local, oldest first. */
  dueForOffloading(localBytes: number): Promise<string[]>
  /**
   * Verifies a segment's object as downloaded from the bucket, and builds the cold file that replaces the
   * segment.
   */
  coldFile(name: string, key: string, object: Uint8Array): Promise<NativeRange>
  /** Replaces a segment with the bytes that `coldFile()` returned. This may wait for a compaction. */
  offload(name: string, coldFile: Uint8Array): Promise<void>
  /** Unpins the files. */
  release(): void
}

/** Everything that a restore needs besides the segments. */
export interface NativePoint {
  readonly log: NativeLogEnd
  readonly state?: NativeLogEnd
  /** The contents of the file `state/CURRENT`. */
  readonly current?: Buffer
}

/** The details of an `ERR_BUCKET` error. */
export interface NativeProblem {
  /** The error's `reason`. An unknown one counts as `unreachable`. */
  readonly reason: string
  /** The error's message. */
  readonly message: string
}

/** A change that the node proposes to append to the journal. */
export interface NativeProposal {
  readonly change: Uint8Array
  /** The number of waiting appends whose outcomes this change decides. */
  readonly appends: number
  /** The same for commands, which write values or tombstones. */
  readonly decisions: number
  /** Whether the change would write nothing. */
  readonly isEmpty: boolean
  /** Whether the change contains appended events. */
  readonly hasAppends: boolean
  /** Whether a retention rule hides events with this change. */
  readonly expires: boolean
  /** Whether any outcome reports stored events, from this change or an earlier one. */
  readonly hasReceipts: boolean
  /** If the events are those of an append that must be alone, that append's sequence number. */
  readonly alone?: number
}

/** A compressed range of a file. */
export interface NativeRange {
  readonly bytes: Buffer
  /** The offset in the file at which the range ends. */
  readonly end: number
  /** Whether the range reaches the end of the file. */
  readonly isLast: boolean
}

/**
 * One read, which sees the log as it was when the read started. Its calls must not overlap.
 *
 * A boolean result means that the step was unfinished: repeat the call with that value as `isCold`. Only a
 * cold step may wait for the bucket.
 */
export interface NativeRead {
  /** Returns the next packed batch, or null at the end. */
  next(isCold: boolean): Promise<Uint8Array | null | boolean>
  /** Like `next()`, but the batch stays outside the JavaScript heap, for a caller that only passes it on. */
  nextNative(isCold: boolean): Promise<NativeBatch | null | boolean>
  /** Includes each event's previous link, from the next batch on. */
  wantPreviousLinks(): void
  /** Counts the events. */
  count(isCold: boolean): Promise<number | boolean>
  /** Returns the query plan and its cost as JSON. */
  explain(): Promise<string>
  /** Ends the read, including a running step. */
  cancel(): void
}

/** The members and tags that a redaction removes. If it names none, it removes the whole payload and metadata. */
export interface NativeRedaction {
  readonly members: readonly string[]
  readonly tags: readonly string[]
  readonly allTags: boolean
  /** Whether the whole payload and metadata are removed beside the tags. */
  readonly content: boolean
}

/** A retention rule, without its filter. */
export interface NativeRule {
  readonly name: string
  readonly maxAgeMs?: number | undefined
  /** Whether age is measured by the event's clock instead of its recorded time. */
  readonly byClock: boolean
  readonly maxCount?: number | undefined
  readonly behindSnapshot?: string | undefined
}

/** Looks up the strings and links that packed batches leave out. It still works after the store is closed. */
export interface NativeSource {
  /** Resolves a string reference of the event at a position, in the segment with this serial number. */
  text(position: number, serial: number, reference: number): string
  /**
   * Reports whether reads that use this source are running. While none are, it does not keep newly created
   * files.
   */
  setReading(isReading: boolean): void
  /** Stops keeping replaced files. Afterwards only `linkStart()` can be relied on. */
  keepNothing(): void
  /** Whether later reads should use a new source, because this one keeps files that were replaced. */
  readonly isOutdated: boolean
  /** Returns the first 8 bytes of the link of the event at a position. */
  linkStart(position: number): Uint8Array
  /** Reads the event at a position again, as a packed batch. Parts that were redacted since are missing. */
  event(position: number): Uint8Array
  /**
   * Returns the 32-byte link that precedes each of these positions. If reading them all would block or take
   * too long, it returns only the first.
   */
  previousLinks(positions: Float64Array): Uint8Array
}

/** One page of a listing of the state log. */
export interface NativeStatePage {
  readonly names: readonly string[]
  /** Null stands for a value that was lost to damage. */
  readonly values: readonly (Uint8Array | null)[]
  /** The cursor for the next page. It is absent on the last page. */
  readonly next?: string
}

/**
 * A store in the engine. Closing it releases the engine and the callback, even if JavaScript keeps the object.
 *
 * Methods whose names end in `Now` run on the JavaScript thread, and return a special value instead of
 * blocking.
 */
export interface NativeStore {
  /** Returns the key that other threads pass to `attach()`. It is valid only in this process. */
  key(): string
  /** Whether the store's path still leads to its files. It does not once the directory is moved or replaced. */
  isInPlace(): boolean
  /** Releases this object's reference to the store, which stays open for other threads. */
  detach(): void
  /** Pins the synced part of the store's files. Except on a node, it syncs first. */
  pin(): Promise<NativePin>
  /**
   * Makes writes fail with `ERR_BUCKET`, because the bucket belongs to another writer or history. Call it
   * without a problem to allow writes again.
   */
  fence(problem: NativeProblem | undefined): void
  /**
   * Reports the state of offloading. A compaction of cold segments waits for offloading, and fails with its
   * problem.
   */
  noteOffloading(localBytes: number, problem: NativeProblem | undefined): void
  /** Whether segments must be offloaded so that at most `localBytes` of segments stay local. */
  hasOffloadingDue(localBytes: number): boolean
  /**
   * Returns the store's replication interface. `onWork` is called when an append or command starts to wait
   * for the journal.
   */
  node(onWork: () => void): NativeNode
  /** Whether `compressNext()` may have work. This makes no system call. */
  hasCompressionDue(afterBytes: number): boolean
  /**
   * Compresses the oldest uncompressed segment that ends at least `afterBytes` before the head. Returns
   * false if there is none, or if a compaction is running.
   *
   * It runs on its own thread, because reads need Node's pool, and an exiting process waits for that pool.
   */
  compressNext(afterBytes: number): Promise<boolean>
  /**
   * Purges hidden data from the files, except for deletions after `deletionEpoch`. Returns the result as
   * JSON.
   */
  compact(
    what: NativeCompaction,
    deletionEpoch: number,
    dryRun: boolean,
    opening: NativeOpening,
  ): Promise<string>
  /**
   * Replaces the declaration. When this returns, the writer has every submission that `submitUnlessChanged()`
   * has accepted under the earlier one, and refuses the appends that `revision` outdates.
   */
  setDeclaration(text: string, revision: number): void
  /** Records that an event was appended which is not known to follow the declaration. */
  noteUnverified(): void
  /** Whether any thread has called `noteUnverified()` since the store was opened. */
  hasUnverified(): boolean
  /** Returns the declaration, or null if it still has this number of changes. */
  changedDeclaration(changes: number): NativeDeclaration | null
  /** Like `changedDeclaration()`, and submits the appends if it returns null. */
  submitUnlessChanged(submission: Uint8Array, changes: number): NativeDeclaration | null
  /** Starts a run of a retention rule over the events that match a packed query. */
  expire(query: Uint8Array, rule: NativeRule): Promise<NativeExpiry>
  /** Whether any event was hidden by a retention rule, or lost to damage. */
  readonly hasExpired: boolean
  /** The number of commits in which retention rules have hidden events. */
  readonly expiries: number
  /** How many of those commits may have taken events from consumers without a note. */
  readonly unannouncedExpiries: number
  /**
   * Returns the newest version of an entity that is hidden only by a retention rule, or -1. It considers
   * versions after `after`, up to the position `asOf`. With `needs`, only events that this state needs
   * count.
   */
  newestExpired(
    entity: string,
    after: number,
    asOf: number | undefined,
    needs: NativeNeeds | undefined,
  ): Promise<number>
  /** The synchronous form of `newestExpired()`. Returns null if it would block. */
  newestExpiredNow(
    entity: string,
    after: number,
    asOf: number | undefined,
    needs: NativeNeeds | undefined,
  ): number | null
  /** Whether a repair has replaced any event with a stub. */
  readonly hasLost: boolean
  /**
   * Returns the newest event that was lost to damage and matches a packed query. Its entity is empty if
   * unknown.
   */
  newestLost(query: Uint8Array): Promise<NativeFound | null>
  /**
   * Whether an older release hid events under this rule name. Those releases did not record which facts a
   * rule hid.
   */
  hasExpiredBy(rule: string): boolean
  /**
   * Whether retention rules may have hidden events that match a packed query. Once a compaction has purged
   * an event, only its entity can rule out a match.
   */
  mayHaveExpired(query: Uint8Array): Promise<boolean>
  /**
   * Hides the events of a read that has not started, in the same commit as a packed append. With `redaction`
   * it hides only parts of them. Without `append` it is a dry run. Returns the result as JSON.
   */
  delete(
    read: NativeRead,
    redaction: NativeRedaction | null,
    append: Uint8Array | null,
    id: Uint8Array,
    fencingTokens: readonly Required<NativeFencingToken>[],
  ): Promise<string>
  /** The deletion epoch: the number of commits so far that deleted, redacted or restored events. */
  readonly deletionEpoch: number
  /** Identifies a deletion epoch across restores. Returns null if the store has not reached it. */
  epochHash(epoch: number): number | null
  /** Returns, for each packed query, whether `delete()` would change events that the query may match. */
  wouldChange(
    read: NativeRead,
    redaction: NativeRedaction | null,
    queries: readonly Uint8Array[],
  ): Promise<boolean[]>
  /** Returns the result that `undelete()` would have, as JSON. */
  wouldUndelete(id: Uint8Array): Promise<string>
  /** Returns whether `undelete()` would restore events that a packed query may match. */
  wouldRestore(id: Uint8Array, query: Uint8Array): Promise<boolean>
  /**
   * Returns the entity of each event that was appended with an idempotency key. After a compaction, this
   * includes names that `appended()` no longer has.
   */
  entitiesFor(idempotencyKey: Uint8Array): Promise<string[]>
  /**
   * Whether any commit after the deletion epoch `since` affects the events of a packed read. For a read of
   * an entity, `facts` limits the events that count. With `countsUndone`, an undone deletion counts too.
   */
  isChangedSince(
    spec: Uint8Array,
    since: number,
    facts?: readonly string[],
    countsUndone?: boolean,
  ): Promise<boolean>
  /**
   * Returns the stored result of a deletion as JSON, or with `isUndone` the result of undoing it. Returns
   * null if there is none.
   */
  decision(id: Uint8Array, isUndone: boolean): Promise<string | null>
  /** Undoes the deletion or redaction with this 16-byte id. Returns the result as JSON. */
  undelete(id: Uint8Array, fencingTokens: readonly Required<NativeFencingToken>[]): Promise<string>
  /** Returns the newest position without reading the log, or -1 if the log is empty. */
  newest(): number
  /**
   * Catches up with what another process has published, unless that would block. Returns whether the store,
   * including its deletion epoch and expiry counts, is up to date.
   */
  catchUpNow(): boolean
  /** Catches up, and returns a number that grows with each change to the log. Returns NaN if it would block. */
  changeCountNow(): number
  /** Releases the files that a writer in another process has replaced. Returns null in a store that writes. */
  releaseReplaced(): Promise<void> | null
  /**
   * Registers a follower as waiting. Returns the position up to which it has no events, or NaN if it must
   * read first.
   */
  waitForEvents(id: number, spec: Uint8Array): number
  /**
   * Returns the number of events that a follower will miss, because retention rules have already hidden
   * them.
   */
  missed(spec: Uint8Array): Promise<number>
  /** Ends a follower's wait. */
  stopWaiting(id: number): void
  /**
   * Ends the waits of followers that have new events. Returns the position up to which the other followers
   * have none. If any were woken, the result is an array of that position and their ids. Returns null if it
   * would block: call `woken()` then.
   */
  wokenNow(): number | number[] | null
  /** The asynchronous form of `wokenNow()`. */
  woken(): Promise<number | number[]>
  /**
   * Arranges for `onOutcomes` to be called once, with no outcomes, when another process or thread publishes
   * events that this object has not seen.
   */
  watch(): void
  /**
   * Looks up events by entity and id. Returns one byte for each: 0 if it is not stored, 1 if it is stored, 2
   * if it is stored but hidden, and 3 if a different event has its id.
   */
  identify(events: readonly NativeIdentity[]): Promise<Uint8Array>
  /** Loads the definitions of the declared indexes. Returns them as JSON, with the build progress of each. */
  indexes(): Promise<string>
  /** Returns the conditions in a submission that indexes alone cannot decide. */
  costlyConditions(submission: Uint8Array): CostlyCondition[]
  /**
   * Resumes building missing index files in the background. If the last attempt failed, this throws its
   * error once.
   */
  resumeIndexBuild(): void
  /** Returns the tree over the first `size` events, or over all events. They are synced first. */
  treeHead(size: number | undefined): Promise<NativeTreeHead>
  /** Proves that the event at a position is in the tree over `size` events, or over all events. */
  proveEvent(position: number, size: number | undefined): Promise<NativeEventProof>
  /**
   * Proves that the tree over `to` events extends the tree over `from` events. Returns concatenated 32-byte
   * hashes.
   */
  proveConsistency(from: number, to: number): Promise<Uint8Array>
  /** Computes the root over the positions from `start` up to but excluding `end`, from the log alone. */
  recomputeRoot(start: number, end: number): Promise<Uint8Array>
  /**
   * Like `appended()`, for an append by a limited token. `limits` is the packed filter as the token spells
   * it.
   */
  appendedWithin(limits: Uint8Array, id: Uint8Array): Promise<string | null>
  /**
   * Whether a deletion, redaction or undo after the deletion epoch `since` may affect events within these
   * limits.
   */
  isTouchedSince(limits: Uint8Array, since: number): Promise<boolean>
  /**
   * Returns JSON with a `hash` of the visible events of a packed read, and the number of `intact`
   * (unredacted) ones.
   */
  fingerprint(spec: Uint8Array): Promise<string>
  /** Returns a value of the state log, or null if it is not set. */
  stateGet(kind: string, name: string): Promise<Uint8Array | null>
  /**
   * Returns the values with these names. If they are many or large, it returns only the first ones, and the
   * caller must ask again for the rest.
   */
  stateGetMany(kind: string, names: readonly string[]): Promise<(Uint8Array | null)[]>
  /**
   * Writes a snapshot to `out` and returns its length, or -2 if there is none. Returns -1 if it would block,
   * does not fit or fails: call `stateGet()` then, which also reports errors.
   */
  snapshotNow(name: string, out: Uint8Array): number
  /** Returns the position that a value depends on, or -1. */
  stateDependsOn(kind: string, name: string): Promise<number>
  /**
   * Sets values atomically. An undefined value removes the entry. `dependsOn` holds the position that each
   * value depends on, or -1.
   */
  stateSet(
    kinds: readonly string[],
    names: readonly string[],
    values: readonly (Uint8Array | undefined)[],
    dependsOn: readonly number[],
    fencingTokens: readonly Required<NativeFencingToken>[],
  ): Promise<void>
  /** Anchors the current retention rules in the log of a protected store, unless they already are. */
  anchorRules(): Promise<void>
  /** Lists the values whose names start with `prefix`. Pass the previous page's `next` as `after`. */
  stateList(kind: string, prefix: string, after: string | undefined): Promise<NativeStatePage>
  /** The number that identifies this store to the functions of `pointReads()`. */
  readonly handle: number
  /** Returns JSON with the store's id, mode, known damage and recovery report. */
  info(): string
  /**
   * Returns a number that changes whenever `info()` does, and is cheaper to get. It is -1 if the store has
   * damage, because more may be found at any time.
   */
  infoState(): number
  /**
   * Hands packed appends to the writer. `more` announces that others follow immediately. Every call of
   * `onOutcomes` must be answered by a call of this method, if only with an empty submission.
   */
  submit(submission: Uint8Array, more: boolean): void
  /**
   * Adds one part of an append that is too large to pack in one turn of the event loop. `expected` is the
   * estimated size of the whole append, and is used only with the first part.
   */
  stage(part: Uint8Array, expected: number): void
  /** Submits the append whose parts were staged. `more` is the same as for `submit()`. */
  submitStaged(more: boolean): void
  /** Discards the staged parts. */
  unstage(): void
  /**
   * Submits one packed append and waits for its outcome. The outcome is written to `out`, or
   * returned if it is too long.
   */
  appendSync(submission: Uint8Array, out: Uint8Array): Uint8Array | null
  /** Whether `appendSync()` would begin at once, instead of waiting behind the work of other threads. */
  isWriterIdle(): boolean
  /** Keeps the process alive until `unref()`, so that outcomes can arrive. */
  ref(): void
  /** Lets the process exit without waiting for outcomes. */
  unref(): void
  /** Returns the newest event of an entity as a packed batch, or null. */
  latestAsync(entity: string): Promise<Uint8Array | null>
  /** Returns the event at a position as a packed batch, or null. */
  eventAsync(position: number): Promise<Uint8Array | null>
  /** Returns the newest version of an entity, or -1. */
  versionAsync(entity: string): Promise<number>
  /** Returns the last version assigned to an entity, even if that event is hidden, or -1. */
  lastVersion(entity: string): Promise<number>
  /** Returns the newest visible position, or -1. */
  head(): Promise<number>
  /**
   * Finds the append that contains a derived id. Returns JSON with its position, the entity and version of
   * each event, and whether any of them is deleted. Returns null if there is no such append. With the
   * idempotency key, it returns only that key's events, even if an import has joined them with others.
   */
  appended(id: Uint8Array, idempotencyKey?: Uint8Array): Promise<string | null>
  /**
   * Returns true if no append contains a derived id, and false if one does or the check would block. Pass
   * `limits` for an append by a limited token.
   */
  isUnusedNow(id: Uint8Array, limits?: Uint8Array): boolean
  /** Creates a read, which starts with its first step. */
  read(spec: Uint8Array): NativeRead
  /**
   * Starts a read, writes its first batch to `out`, and returns the batch's length. Returns -1 if it would
   * block: use `read()` then. Unless the batch is the last one, `begun()` returns the read.
   */
  readNow(spec: Uint8Array, out: Uint8Array): number
  /** Counts the events of a read. Returns NaN if it would block. */
  countNow(spec: Uint8Array): number
  /** Returns the read that the last `readNow()` started, for its remaining batches. */
  begun(): NativeRead
  /** Returns an object that looks up strings and links, which batches leave out. */
  source(): NativeSource
  /** Returns the first 8 bytes of the link of the event at a position, even if that event is hidden. */
  linkStart(position: number): Uint8Array
  /** Whether the store may have cold segments. */
  readonly hasCold: boolean
  /** Begins a verification. With `skipsCold` it reads nothing from the bucket. */
  verify(entity: string | null, skipsCold?: boolean): NativeVerify
  /** Returns the store's statistics as JSON, or null if it would block. */
  statsNow(): string | null
  /** The asynchronous form of `statsNow()`. */
  stats(): Promise<string>
  /** Rejects with the reason why the store cannot write now. Returns false if the writer is too busy to tell. */
  probeWriter(): Promise<boolean>
  /** Waits until everything that was submitted is synced. */
  sync(): Promise<void>
  /** Copies the store to a directory. Returns the result as JSON. */
  backup(target: string, opening: NativeOpening): Promise<string>
  /**
   * Runs one step of the search for encrypted events. Returns null if another step is needed. Otherwise it
   * returns a position at or after the newest encrypted event, or -1 if there is none.
   */
  envelopeBound(): Promise<number | null>
  /**
   * Waits for pending appends, then closes the store. If the store created a file that the directory's owner
   * cannot write to, this returns its path.
   */
  close(): Promise<string | null>
}

/** The time of in-memory stores in a test. It stands still until it is set. */
export interface NativeTime {
  /** Sets the time, in milliseconds since 1970. */
  set(ms: number): void
}

/** The root of the Merkle tree over the first `size` events of the log. */
export interface NativeTreeHead {
  readonly size: number
  readonly root: Uint8Array
}

/** A verification in progress. */
export interface NativeVerify {
  /** Runs one step. Returns JSON with the progress, or with the report after the last step. */
  step(): Promise<string>
  /** Releases the files that the verification reads. */
  end(): void
}

/** A zstd compression or decompression. Its steps must not overlap. */
export interface NativeZstd {
  /**
   * Takes more input, and converts some of it. `isLast` means that no more input follows. While the result
   * has `hasMore`, call it again with empty input.
   */
  step(input: Uint8Array, isLast: boolean): Promise<NativeZstdStep>
  /** Frees the stream's memory, which the garbage collector does not account for. */
  close(): void
}

/** The result of a step. */
export interface NativeZstdStep {
  /** The bytes that this step produced. */
  readonly output: Buffer
  /** Whether the next step, without input, may have more output. */
  readonly hasMore: boolean
  /** Why the data after this output cannot be converted. */
  readonly problem?: string
}

/** A value of the state log that a change sets or removes. */
export interface NodeValue {
  /** The value's name. */
  readonly name: string
  /** Absent if the change removes the value. */
  readonly value?: Uint8Array
}

/** Intact copies that a repair can use in place of damaged segments. */
export interface SegmentCopies {
  /** The folder that contains the copies. */
  readonly folder: string
  /** Their names in that folder. */
  readonly names: readonly string[]
}

/** The exports of the addon. */
export interface Addon {
  /** Completes a request with the bytes that were read from the bucket. */
  answerRequest(id: number, request: number, bytes: Uint8Array): void
  /**
   * Returns a new object for the store with this key, or null if this process has no such store. The object has
   * its own append outcomes and followers.
   */
  attach(key: string, onOutcomes: (outcomes: Uint8Array) => void): NativeStore | null
  /** Identifies the current boot of this machine, or returns null if the system cannot. */
  bootId(): Buffer | null
  /**
   * Returns a marker that identifies the sources and profile that the addon was built from, or `unknown` if
   * Cargo was run directly. `scripts/sources.mjs` searches the file for it to detect an outdated addon.
   */
  builtFrom(): string
  /** Returns a token's limits, which are a packed filter, in canonical form. */
  canonicalLimits(limits: Uint8Array): Uint8Array
  /** Throws if a packed read is invalid for any store. */
  checkRead(spec: Uint8Array): void
  /**
   * Returns the functions by name. Both take `bytes`, the range of the encrypted text in it, `work` and `end`.
   * Returns the two AES-256-GCM functions.
   *
   * The range of `bytes` between `from` and `to` holds the encrypted text: a nonce, the ciphertext and a tag.
   * `work` starts with the key, followed by the associated data up to `end`. The two arrays must not overlap.
   *
   * - `encrypt()` works in place, on a range that holds the nonce, the plaintext and room for the tag.
   * - `decrypt()` writes the plaintext to `work` from `end` on. It returns 1 if the text is authentic, else 0.
   */
  cipher(): {
    encrypt(bytes: Uint8Array, from: number, to: number, work: Uint8Array, end: number): void
    decrypt(bytes: Uint8Array, from: number, to: number, work: Uint8Array, end: number): 0 | 1
  }
  /** Fills `out` with the ids of the events of an append, 16 bytes each, derived from its idempotency key. */
  deriveIds(idempotencyKey: Uint8Array, out: Uint8Array): void
  /** Derives a key for one purpose, with BLAKE3 in derive-key mode over `key` and `more`. */
  deriveKey(context: string, key: Uint8Array, more: Uint8Array): Uint8Array
  /** Empties the log of a node whose journal still has all its events. Returns the directory with the old files. */
  emptyLog(
    path: string,
    integrity: NativeIntegrity | undefined,
    opening: NativeOpening,
  ): Promise<string>
  /**
   * Returns the offset of each event in a packed append, followed by the end of the last one. The result is
   * empty if the append is malformed.
   */
  eventBounds(append: Uint8Array): Uint32Array
  /** Fails a request. */
  failRequest(id: number, request: number, problem: NativeProblem): void
  /** Syncs the restored files in a directory, and turns them into a store. */
  finishRestore(directory: string, point: NativePoint): Promise<void>
  /** Whether a token's limits cover an entity. */
  isEntityWithin(limits: Uint8Array, entity: string): boolean
  /** Returns a stored payload as one line, or null if it is not JSON that an append would accept. */
  jsonLine(payload: Uint8Array): string | null
  /** Returns the 8 bytes that identify a key. */
  keyId(key: Uint8Array): Uint8Array
  /**
   * Returns a slab for the results of short reads. Its memory is reused once the array is garbage collected. It
   * is zeroed, because posting a view of it to another thread copies the whole slab.
   */
  lendSlab(): Uint8Array
  /**
   * Computes an event's link from the previous one. `metadataKind` is 0 (none), 1 (bytes) or 2
   * (JSON).
   */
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
    tags: readonly string[],
    metadataKind: number,
    metadata: Uint8Array,
    payload: Uint8Array,
  ): Uint8Array
  /** Takes the writer's lock on a directory, without opening a store. */
  lockDirectory(path: string): Promise<NativeLock>
  /** Whether a name matches any entity, fact or scope pattern in a packed query. */
  matchesName(query: Uint8Array, name: string): boolean
  readonly NativeObjects: {
    /**
     * `onDemand` is called with true when a thread must call `serveObjects()`, and with false when that
     * thread may end.
     */
    new (onDemand: (isNeeded: boolean) => void): NativeObjects
  }
  readonly NativeOpening: {
    new (): NativeOpening
  }
  readonly NativeStore: {
    /** Opens a store on disk. */
    open(options: NativeOpenOptions): Promise<NativeStore>
    /** Creates a store in memory. */
    memory(
      maxPayloadBytes: number,
      segmentMaxBytes: number,
      time: NativeTime | undefined,
      onOutcomes: (outcomes: Uint8Array) => void,
      integrity: NativeIntegrity | undefined,
    ): Promise<NativeStore>
  }
  readonly NativeTime: {
    new (): NativeTime
  }
  readonly NativeZstd: {
    /** Begins a compression, or a decompression. */
    new (compresses: boolean): NativeZstd
  }
  /** Returns the values of the kind `node` that an encoded change sets or removes. */
  nodeValues(change: Uint8Array): NodeValue[]
  /** Whether the reader of the standard output has gone. Node.js itself notices that only when it writes. */
  outputIsClosed(): boolean
  /** Returns, as JSON, what the conditions of a packed append look for in the payloads of a fact. */
  payloadsSought(append: Uint8Array, fact: string): string[]
  /**
   * Returns the functions by name. Each takes the handle of a store, a slab, an offset in it and a
   * number, and returns a number.
   * Returns the functions for point reads, which never block. Each takes a store's `handle`. To pass an entity,
   * write its name to `slab` at the offset `at`, and pass its `length` in bytes.
   *
   * `latestNow()` and `eventNow()` write the event to the slab from `at` on. They return the offset of its
   * row, 0 if there is no such event, or -n if the slab needs room for n bytes. `versionNow()` returns the
   * entity's newest version, or -1 if it has none.
   *
   * If the read would block, the first two return -1 and `versionNow()` returns NaN. Then call the store's
   * `latestAsync()`, `eventAsync()` or `versionAsync()`.
   */
  pointReads(): {
    latestNow(store: number, slab: Uint8Array, at: number, length: number): number
    eventNow(store: number, slab: Uint8Array, at: number, position: number): number
    versionNow(store: number, slab: Uint8Array, at: number, length: number): number
  }
  /** Adds MACs to a store that is not open. Returns the position from which every event has one. */
  protect(
    path: string,
    keys: readonly [Uint8Array, ...Uint8Array[]],
    history: boolean,
    opening: NativeOpening,
  ): Promise<number>
  /**
   * Repairs the store in a directory, or only plans the repair if `dryRun` is set. Returns the
   * report as JSON.
   */
  repair(
    path: string,
    dryRun: boolean,
    cut: boolean,
    copies: SegmentCopies | undefined,
    integrity: NativeIntegrity | undefined,
    objects: NativeObjects | undefined,
    opening: NativeOpening,
  ): Promise<string>
  /** Decompresses bytes into a file of a store that is being restored. At offset 0 it creates the file. */
  restoreRange(path: string, offset: number, length: number, bytes: Uint8Array): Promise<void>
  /**
   * Sends the requests of a `NativeObjects` to the calling thread, starting with those already pending. Each
   * needs exactly one call of `answerRequest()` or `failRequest()`.
   */
  serveObjects(
    id: number,
    onRequest: (request: number, key: string, offset: number, length: number) => void,
  ): void
  /** Returns the addon's version, which must equal the package's. */
  version(): string
  /** Writes texts and events that are packed as the layout `LINE` describes. */
  writeLines(packed: Uint8Array): Buffer
  /** Fills `out` with the first bytes of the keyed BLAKE3 hash of `bytes`. The two must not overlap. */
  writeMac(key: Uint8Array, bytes: Uint8Array, out: Uint8Array): void
}
