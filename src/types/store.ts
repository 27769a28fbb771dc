// The options and reports of opening, verifying and repairing a store.

import type { Durability } from './appends.js'
import type { ClusterStats, Journal, NodeLink } from './cluster.js'
import type { RecordedEvent } from './events.js'
import type { EncryptionOptions, IntegrityOptions, IntegrityStats, Secret } from './keys.js'
import type { OpenProgress } from './progress.js'
import type { Schemas } from './schemas.js'
import type { BucketOptions, BucketStats } from './uploads.js'

/** Converts the payloads of old events to the shape that your program expects. To rename a field, use {@link Formerly}. */
export interface Upcast {
  /**
   * The top-level fields that `apply` adds, changes or removes: a list for each fact, one list for all facts, or `'all'`.
   *
   * A filter sees only what is stored, so one on such a field is rejected, also in processes without this option. If `apply` writes a field that is not
   * listed, reading that payload throws `ERR_UPCAST`.
   */
  readonly writes:
    | 'all'
    | readonly string[]
    | { readonly [fact: string]: 'all' | readonly string[] }
  /**
   * Receives the event, whose fields `formerly` has already renamed, and returns the new payload, or `undefined` to
   * keep it.
   *
   * It is called when a payload is first accessed. Reads, folds and subscriptions see its result. Exports, `bytes()`,
   * `text()` and `json()` see the stored payload.
   */
  readonly apply: (event: RecordedEvent) => unknown
}

/**
 * The former names of renamed top-level fields, for each fact, as in `{ registered: { email: 'mail' } }`. After several
 * renames, list the names from the newest to the oldest.
 *
 * Payloads are read with the current name. Filters, conditions, indexes, timers, redactions and the declarations of
 * personal data take that name too, and reach the events that were stored with a former one.
 *
 * The store records the names, so servers, commands and programs without this option reach those events too.
 */
export interface Formerly {
  readonly [fact: string]: { readonly [field: string]: string | readonly string[] | undefined }
}

/**
 * The options of {@link Store.memory}.
 *
 * @typeParam P The type of `encryption.personal`, as in `MemoryOptions<typeof personal>`.
 */
export interface MemoryOptions<P = never> {
  /** The size of the largest payload that an append accepts, up to 48 MiB. Default: 16 MiB. */
  readonly maxPayloadBytes?: number | undefined
  /** The maximum size of one log file (*segment*), from 1 MiB to one byte less than 4 GiB. Default: 256 MiB. */
  readonly segmentMaxBytes?: number | undefined
  /** The former names of renamed fields, such as `{ registered: { email: 'mail' } }`. */
  readonly formerly?: Formerly | undefined
  /** Converts old payloads to the shapes that your program expects, when they are read. */
  readonly upcast?: Upcast | undefined
  /**
   * A payload schema for each fact, from any Standard Schema library. The store infers its event type from them.
   *
   * Every append through this `Store` object is validated, and the schema's output is stored. A fact without a schema
   * is rejected. Folds, consumers and projections never get an event that, after `upcast`, lacks a field of its schema.
   * Schemas must be synchronous, and do not check metadata.
   *
   * A store on disk records that it has schemas, and then refuses a writer without them. `false` opens it anyway, and
   * validates nothing.
   */
  readonly schemas?: Schemas | false | undefined
  /**
   * Encrypts personal data with a key for each person, and enables {@link Store.erase} and {@link Store.rewrap}. Only
   * this `Store` object sees the plaintext.
   */
  readonly encryption?: EncryptionOptions<P> | undefined
  /**
   * The keys of a protected store, whose data is authenticated by MACs that every read checks. A store that is created
   * with this option is protected permanently. To protect an existing store, call {@link Store.protect} first.
   */
  readonly integrity?: IntegrityOptions | undefined
  /** A fake clock from {@link manualTime}, for tests. Several stores can share one. Default: the system clock. */
  readonly time?: ManualTime | undefined
}

/** A fake clock for in-memory stores, which moves only when a test advances it. Create one with {@link manualTime}. */
export interface ManualTime {
  /** The current time of the clock. */
  readonly now: Date
  /**
   * Moves the clock forwards, and runs everything that becomes due, in order. The promise resolves when that work is
   * done.
   *
   * Normally the clock shows the new time as soon as the call returns. While a consumer with timers runs, the clock
   * stops at each due time instead, so that handlers see and record that time. It then reaches the end only when the
   * promise resolves.
   *
   * @param ms The number of milliseconds to advance.
   */
  advance(ms: number): Promise<void>
}

/**
 * The options of {@link Store.open}. Pass them each time you open the store. `docs/reference/options.md` lists the few that
 * are remembered.
 *
 * @typeParam P The type of `encryption.personal`, as in `StoreOptions<typeof personal>`.
 */
export interface StoreOptions<P = never> extends Omit<MemoryOptions<P>, 'time'> {
  /**
   * When an append resolves. `'bucket'` is also the default of consumers and SQL projections, and the store records
   * it. Default: `'bucket'` if that is recorded, or else `'sync'`.
   *
   * On a cluster node, an acknowledged append is always in the journal. This option then applies only to the local
   * copy, and defaults to `'interval'`.
   */
  readonly durability?: Durability | 'bucket' | undefined
  /**
   * Opens an existing store without taking its lock or writing anything. Any number of read-only instances can run
   * beside the writer, and they see its new events. It cannot be combined with `shared`, `journal` or
   * `compressAfterBytes`. Default: `false`.
   */
  readonly readOnly?: boolean | undefined
  /**
   * Allows several processes and threads on one machine to write to the store, if all of them set this option. One of
   * them writes on behalf of all, and another takes over when it closes or dies. Default: `false`.
   */
  readonly shared?: boolean | undefined
  /**
   * The replication log that makes this store a node of a cluster. Each node has a full copy of the store, and accepts
   * writes. A node keeps its process alive until you close the store, which also closes the journal.
   */
  readonly journal?: Journal | undefined
  /**
   * How long a call waits for the journal without progress before it rejects with `ERR_JOURNAL`, in milliseconds.
   * Default: 10,000.
   */
  readonly journalTimeoutMs?: number | undefined
  /**
   * What a node's reads see. With `'current'`, each read first asks the journal, and so sees every write that any node
   * had acknowledged before it began. It rejects with `ERR_JOURNAL` while the journal is unavailable. With `'local'`,
   * reads use the node's own copy as it is. They are much faster and work during an outage, but may lack the latest
   * writes of other nodes. Clients of `Store.connect()` read as their server does. Default: `'current'`.
   */
  readonly reads?: 'current' | 'local' | undefined
  /**
   * This node's address, at which it must serve the store, and its credentials for the other nodes. With it, nodes
   * forward appends to one writer instead of competing for the journal, and a new node can clone a running one.
   */
  readonly link?: NodeLink | undefined
  /**
   * Backs the store up continuously to S3 or another bucket. If the directory is empty, the store is first restored
   * from the bucket. A failing bucket does not stop appends.
   *
   * Once a store has a bucket, it is not written without it. `false` allows that, and is meant for a copy of the
   * directory. With `shared`, a process without this option can join a running writer, but never becomes the writer.
   * With `readOnly`, it is needed only to read events that `localBytes` has moved off the disk.
   */
  readonly bucket?: BucketOptions | false | undefined
  /**
   * Whether to create a store if the path has none. Set it to `false` so that a mistyped path is an error, and nothing
   * is created. Default: `true`.
   */
  readonly create?: boolean | undefined
  /** With durability `'interval'`: the longest delay before a sync, from 1 to 3,600,000 milliseconds. Default: 100. */
  readonly fsyncIntervalMs?: number | undefined
  /** With durability `'interval'`: the number of unsynced events that triggers a sync. Default: 1000. */
  readonly fsyncEventCount?: number | undefined
  /**
   * How many bytes may be waiting to be written before further appends reject with `ERR_OVERLOADED`. A single append
   * may be larger. Default: 256 MiB.
   */
  readonly maxInFlightBytes?: number | undefined
  /**
   * Compresses old log files in the background: every full file that ends at least this many bytes before the end of
   * the log. With 0, all full files are compressed. They then take about half the disk space or less, and are slower to
   * read.
   *
   * Default: no compression.
   */
  readonly compressAfterBytes?: number | undefined
  /**
   * The memory for caching blocks of compressed or cold log files, at least 1 MiB. It is not used while the store has
   * no such files. Default: 64 MiB.
   */
  readonly cacheBytes?: number | undefined
  /**
   * How long to wait for another writer to close the store before rejecting with `ERR_LOCKED`, in milliseconds.
   * Default: 0.
   *
   * With `shared`, it is how long calls wait for an unresponsive writer or a failover, and 0 means 30 seconds.
   */
  readonly lockTimeoutMs?: number | undefined
  /**
   * Allows a directory on NFS or SMB. That is safe only if a single machine uses the store, and the file server
   * reliably keeps its locks and synced data. On FUSE or 9p, it takes the store over from any writer that has not closed
   * it, so only one side of that folder may write. Default: `false`.
   */
  readonly networkFileSystem?: boolean | undefined
  /** Aborting it cancels opening, which rejects with `signal.reason`. The store is left unchanged. */
  readonly signal?: AbortSignal | undefined
  /**
   * Called every 100 ms if opening has lengthy work to do: replaying the log after a crash or without index files,
   * restoring from a bucket, or catching up with the journal. A replay ends with `share: 1`.
   */
  readonly onProgress?: ((progress: OpenProgress) => void) | undefined
}

/**
 * The state of a remote store's connection.
 *
 * - `'connected'`: calls are answered, and subscriptions receive new events.
 * - `'degraded'`: the node responds, but has stopped replicating. Reads fail or may be stale, and the client is looking for
 *   another node.
 * - `'reconnecting'`: the connection was lost, and calls wait while the client reconnects.
 * - `'disconnected'`: the server rejected the client, for example because of its token. The next call tries again, but
 *   you must restart subscriptions, projections and consumers.
 * - `'closed'`: the store is closed.
 */
export type ConnectionState = 'connected' | 'degraded' | 'reconnecting' | 'disconnected' | 'closed'

/** The status of a remote store's connection at one moment. */
export interface Connection {
  /** Whether the connection works. */
  readonly state: ConnectionState
  /** The address of the server that the client is connected to, or tried last. */
  readonly url: string
  /** Why the state is not `'connected'`. */
  readonly problem: string | undefined
}

/**
 * The options of {@link Store.connect}.
 *
 * @typeParam P The type of `encryption.personal`, as in `ConnectOptions<typeof personal>`.
 */
export interface ConnectOptions<P = never>
  extends Pick<MemoryOptions<P>, 'formerly' | 'upcast' | 'schemas' | 'encryption'> {
  /**
   * The access token. A server needs one, unless it accepts your client certificate or has the option `anonymous`.
   *
   * If you pass a function, it is called for each connection, so it can return a renewed token. If it throws, that
   * attempt fails as it would in an outage.
   */
  readonly token?: string | (() => string | PromiseLike<string>) | undefined
  /**
   * The CA certificate that signed the server's certificate, as PEM text, or PEM or DER bytes. It replaces the
   * authorities that Node.js trusts.
   */
  readonly ca?: string | Uint8Array | undefined
  /**
   * A client certificate, in PEM or DER, if the server requires one. In PEM, intermediate certificates may follow it.
   */
  readonly cert?: string | Uint8Array | undefined
  /** The private key of `cert`, in PEM and without a password. */
  readonly key?: string | Uint8Array | undefined
  /**
   * Asks the connected node for the other nodes' addresses (their `link.url`), and uses them for failover. Default:
   * `false`.
   */
  readonly discover?: boolean | undefined
  /**
   * How long a call waits for a silent server before it rejects with `ERR_UNREACHABLE`, in milliseconds. A transfer
   * that makes progress never times out. Default: 30,000.
   */
  readonly timeoutMs?: number | undefined
  /**
   * The timeout for each attempt to connect to an address, in milliseconds, and never more than `timeoutMs`. Default:
   * 10,000, or 4000 with several addresses.
   */
  readonly connectTimeoutMs?: number | undefined
  /**
   * Called whenever `store.connection.state` changes. An outage of 10 seconds is also logged, as the problem
   * `WRITER_UNREACHABLE`.
   */
  readonly onConnectionChange?: ((connection: Connection) => void) | undefined
  /** Aborting it cancels the first connection, and the call rejects with `signal.reason`. */
  readonly signal?: AbortSignal | undefined
}

/** A damaged range of bytes in a store's files. */
export interface Damage {
  /** The damaged file, if it belongs to the state log in `state/`. `segment` then refers to that log. */
  readonly file?: string
  /** The number of the log file, or 0 for the manifest. */
  readonly segment: number
  /** The offset of the first damaged byte. */
  readonly offset: number
  /** The number of damaged bytes. 0 means that the damage extends to the end of the file. */
  readonly length: number
  /** A description of the damage. */
  readonly reason: string
  /** Present if the checksum is valid but the MAC is not. A failing disk cannot cause that. */
  readonly tampered?: true
  /** The first and last affected position, if they are known. */
  readonly positions?: { readonly from: number; readonly to: number }
  /** Up to 100 of the affected entities, as far as they are known. */
  readonly entities: readonly string[]
}

/** The options of {@link Store.verify}. */
export interface VerifyOptions {
  /** Verifies only this entity's events. Default: the whole store. */
  readonly entity?: string | undefined
  /**
   * A signed head that you trust. If the log is intact but does not extend it, the call rejects with
   * `ERR_CHECKPOINT_DIVERGED`. This check needs no keys.
   */
  readonly since?: string | undefined
  /** Aborting it stops the verification, which rejects with `signal.reason`. */
  readonly signal?: AbortSignal | undefined
  /** Called repeatedly with the events and bytes verified so far. `share` goes from 0 to 1. */
  readonly onProgress?:
    | ((progress: { events: number; bytes: number; share: number }) => void)
    | undefined
}

/** An event whose chain hash does not match. */
export interface BrokenLink {
  /** The event's position. */
  readonly position: number
  /** The event's version. */
  readonly version: number
  /** The event's entity. */
  readonly entity: string
  /** A description of the mismatch. */
  readonly reason: string
}

/** The result of {@link verifyLinks}. */
export interface LinkReport {
  /** Whether every chain hash matches, and no event is missing between two others. */
  readonly ok: boolean
  /** The number of events that were checked. */
  readonly events: number
  /** The number of entities that they belong to. */
  readonly entities: number
  /** The first 1000 events whose chain hashes do not match. */
  readonly broken: readonly BrokenLink[]
  /** How often events are missing between two others of the same entity, because they were deleted or left out. */
  readonly gaps: number
  /** The number of events that are marked as redacted. What remains of them cannot be verified. */
  readonly redacted: number
}

/** The options of {@link Store.repair}. */
export interface RepairOptions {
  /** Reports the steps and losses of a repair, and changes nothing. */
  readonly dryRun?: boolean | undefined
  /**
   * Truncates the log at the first damage that cannot be corrected. The log then has no gaps, but loses all later
   * events, even intact ones.
   */
  readonly cut?: boolean | undefined
  /**
   * The store's bucket, from which damaged log files are fetched. It is required if the store has one. `false` repairs
   * without it, which gives up the damaged events, so that a prefix that has them then refuses the directory.
   */
  readonly bucket?: BucketOptions | false | undefined
  /** The keys of a protected store. Only data with a valid MAC is kept. */
  readonly keys?: Secret | undefined
  /** Accepts older events without MACs. See {@link IntegrityOptions.legacy}. */
  readonly legacy?: boolean | undefined
  /** Aborting it before the first change stops the repair, which rejects with `signal.reason`. */
  readonly signal?: AbortSignal | undefined
  /** Called every 100 ms while the store is read and verified. `share` starts again from 0 for each pass. */
  readonly onProgress?: ((progress: OpenProgress) => void) | undefined
}

/** A value of the state log in `state/` that is lost, or may be. Setting or removing the value clears this. */
export interface LostValue {
  /**
   * What the value belongs to. `'waiting'` is a consumer's waiting key or a page of its timers, and `'model'` is the
   * store's record of a projection.
   */
  readonly kind: 'meta' | 'snapshot' | 'consumer' | 'waiting' | 'retention' | 'model'
  /**
   * The name of the value. If it is absent, the entry stands for any other values of this kind, whose names are
   * unknown.
   */
  readonly name?: string
}

/** The events that were lost to damage. Events that were already deleted or expired do not count. */
export interface LostEvents {
  /** The number of lost events. */
  readonly events: number
  /** Their positions, as inclusive ranges in ascending order. */
  readonly ranges: readonly { readonly from: number; readonly to: number }[]
  /** Their entities, as far as they are known. */
  readonly entities: readonly string[]
  /** The number of lost events whose entity is unknown. A state that lacks these events loads without an error. */
  readonly unattributed: number
}

/** One step of a repair. */
export interface RepairStep {
  /**
   * What the step does. Only the last three actions can lose events.
   *
   * - `'correct'`: restores changed bytes, or the first page of a log file, where checksums prove the original.
   * - `'seal'`, `'manifest'`: rewrites a log file's seal, or the manifest, from intact data.
   * - `'fetch'`: restores a log file from the bucket.
   * - `'rename'`: renames a file after the segment that it contains.
   * - `'deletions'`: restores tombstones, so that deleted, redacted or expired data stays hidden.
   * - `'clear'`: replaces a damaged record that has no events with one that does nothing. It may have been a deletion.
   * - `'copy'`: copies the intact values in `state/` to new files.
   * - `'salvage'`: rewrites a log file with its intact events, and with stubs in place of the lost ones.
   * - `'cut'`: truncates the log here.
   * - `'remove'`: removes a file that lies after the cut or is no part of the log, or the record of lost values.
   */
  readonly action:
    | 'correct'
    | 'seal'
    | 'manifest'
    | 'fetch'
    | 'rename'
    | 'deletions'
    | 'clear'
    | 'copy'
    | 'salvage'
    | 'cut'
    | 'remove'
  /** The name of the file in the store's directory before the repair. */
  readonly file: string
  /** The number of the log file, or 0 for the manifest. */
  readonly segment: number
  /** The offset of the first byte that the step changes. */
  readonly offset: number
  /** The number of bytes that are rewritten. It is 0 for `'cut'` and `'remove'`. */
  readonly length: number
}

/** The result of {@link Store.repair}. After a dry run, it describes what a repair would do. */
export interface RepairReport {
  /** Whether this was a dry run. */
  readonly dryRun: boolean
  /** All damage that was found. */
  readonly damage: readonly Damage[]
  /** The steps of the repair, in order. It is empty if nothing was damaged. */
  readonly steps: readonly RepairStep[]
  /** The number of events in the store after the repair. */
  readonly events: number
  /** What the repair could not save. The optional fields are present only if they apply. */
  readonly lost: {
    /** The number of events that were replaced by stubs or cut off. */
    readonly events: number
    /**
     * How many of those have intact records, but come after a cut, or have lost their position or one of their names.
     * The original files in `kept` still contain them.
     */
    readonly whole: number
    /** The first and last lost position. Events between them may have been kept. */
    readonly positions?: { readonly from: number; readonly to: number }
    /** The events that were replaced by stubs. Their positions are not reused. */
    readonly replaced?: LostEvents
    /** The positions that were cut off the end of the log. New events reuse them. */
    readonly cut?: { readonly from: number; readonly to: number }
    /** The number of kept events whose recorded time had to be estimated. */
    readonly recordedTimes?: number
    /**
     * Tombstones written since this time may be lost, so data that was deleted, redacted or expired since then may be
     * visible again. Repeat those deletions.
     */
    readonly deletionsSince?: Date
    /**
     * In a protected store, the first position whose chain hash is lost, even if its event was deleted. Signed heads
     * that cover this position no longer verify, so sign under a new name from now on.
     */
    readonly signedHeadsFrom?: number
    /** The values in `state/` that were lost, to this damage or to earlier damage. */
    readonly values?: readonly LostValue[]
  }
  /** The directory in which the originals of the changed files are kept, or `undefined` if none changed. */
  readonly kept: string | undefined
  /**
   * A file that the repair has created, and to which the store's owner cannot write. Restore the ownership of the
   * store's files with `chown -R`. Present only if there is one.
   */
  readonly foreignFile?: string
}

/** The result of {@link Store.verify}. */
export interface VerifyReport {
  /** Whether no damage was found. */
  readonly ok: boolean
  /** The number of events in the intact parts of the log. */
  readonly events: number
  /** The number of entities that were verified. */
  readonly entities: number
  /** The number of events whose MAC was checked, which is 0 without the keys. Present only for a protected store. */
  readonly authenticated?: number
  /** The damage that was found. */
  readonly damage: readonly Damage[]
  /** The events that earlier repairs replaced by stubs. They do not count as damage. Present only if there are any. */
  readonly lost?: LostEvents
}

/** The result of {@link Store.stats}. */
export interface StoreStats {
  /** The number of events. Damaged events count, but deleted ones do not. */
  readonly events: number
  /** The number of entities. */
  readonly entities: number
  /** The position of the newest event, or -1 if the log is empty. */
  readonly head: number
  /** The position of the newest event that is synced to disk. */
  readonly syncedPosition: number
  /** The size of the log before compression, excluding indexes. */
  readonly bytes: number
  /** The size of the log on disk, excluding indexes. It is less than `bytes` if log files are compressed or cold. */
  readonly diskBytes: number
  /** The part of `bytes` that exists only in the bucket. */
  readonly coldBytes: number
  /** The number of log files. */
  readonly segments: number
  /** The number of appends through this `Store` object that have not settled yet. */
  readonly pendingAppends: number
  /** The number of bytes that are waiting to be written. */
  readonly pendingBytes: number
  /** The progress of rebuilding a damaged index. Present only while that runs. */
  readonly rebuilding?: OpenProgress
  /** The MACs and keys in use. Present only for a protected store. */
  readonly integrity?: IntegrityStats
  /** The replication status. Present only for a cluster node. */
  readonly cluster?: ClusterStats
  /** The status of the continuous backup. Present only if the store's writer has a bucket. */
  readonly bucket?: BucketStats
}

/** The crash recovery that was performed when a store was opened. */
export interface Recovery {
  /** Whether the store is new, or its last writer closed it properly. */
  readonly clean: boolean
  /**
   * The number of bytes that were cut off the end of the log, and kept in `torn/`. They belonged to appends that were
   * not synced, unless the last write before the crash was damaged afterwards.
   */
  readonly tornBytes: number
  /** The number of events that were read again because no index file covered them. */
  readonly replayedEvents: number
}
