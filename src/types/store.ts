// Opening, checking and repairing a store.

import type { Durability } from './appends.js'
import type { ClusterStats, Journal, NodeLink } from './cluster.js'
import type { RecordedEvent } from './events.js'
import type { EncryptionOptions, IntegrityOptions, IntegrityStats, Secret } from './keys.js'
import type { Schemas } from './schemas.js'
import type { BucketOptions, BucketStats } from './uploads.js'

/**
 * Returns the payload that a program sees instead of the stored one, which is `event.payload` here; `undefined` leaves it as it
 * is. Called when a payload is first read. Reads, folds and subscriptions see its result; `bytes()`, `text()`, `json()`,
 * `toJSON()`, filters and exports see the stored payload.
 */
export type Upcast = (event: RecordedEvent) => unknown

/** The options of `Store.memory()`. With personal data, name the declaration: `MemoryOptions<typeof personal>`. */
export interface MemoryOptions<P = never> {
  /** Default: 16 MiB. At most 48 MiB. */
  readonly maxPayloadBytes?: number | undefined
  /** Default: 256 MiB. From 1 MiB to 4 GiB - 1. */
  readonly segmentMaxBytes?: number | undefined
  /** Converts old payloads to the shapes that the program expects. */
  readonly upcast?: Upcast | undefined
  /**
   * A payload schema per fact, from any Standard Schema library. Every append is validated, and the schema's output is stored.
   * Facts without a schema are rejected. Reads are not validated.
   */
  readonly schemas?: Schemas | undefined
  /** Encrypts the facts in `personal` and events with `encrypt`, decrypts their payloads, and enables `erase()`. */
  readonly encryption?: EncryptionOptions<P> | undefined
  /**
   * The keys of a protected store, whose bytes have MACs that every read checks. A store that is created with them is protected
   * for good. An existing one needs `Store.protect()` first.
   */
  readonly integrity?: IntegrityOptions | undefined
  /** A fake clock from `manualTime()`, which only the test advances. Default: the system clock. */
  readonly time?: ManualTime | undefined
}

/** A fake clock for in-memory stores in tests. See `manualTime()`. */
export interface ManualTime {
  readonly now: Date
  /**
   * Moves the time forwards. The promise resolves when everything that falls due until then is done, in order. The time has
   * moved when the call returns.
   */
  advance(ms: number): Promise<void>
}

/** The options of `Store.open()`. With personal data, name the declaration: `StoreOptions<typeof personal>`. */
export interface StoreOptions<P = never> extends Omit<MemoryOptions<P>, 'time'> {
  /** Default: `'sync'`. With a journal it applies only to the node's local copy, and defaults to `'interval'`. */
  readonly durability?: Durability | undefined
  /** Opens the store read-only. Any number of read-only instances may follow a store that another process writes. */
  readonly readOnly?: boolean | undefined
  /**
   * Lets any number of processes and threads write the store, if all of them set this option. One of them writes for all, and
   * another one takes over when it ends. Default: `false`.
   */
  readonly shared?: boolean | undefined
  /**
   * A replication log that makes the store a cluster node. Each node has a full copy, and they agree through this journal. The
   * store closes it. A node keeps its process alive until then.
   */
  readonly journal?: Journal | undefined
  /** How long a write waits for the journal, before ERR_JOURNAL. Default: 10,000. */
  readonly journalTimeoutMs?: number | undefined
  /**
   * This node's peer address. It lets nodes forward their appends to the one that writes, instead of alternating as the writer.
   * Each node must serve the store at its address.
   */
  readonly link?: NodeLink | undefined
  /**
   * Backs the store up continuously, to S3 or another bucket. An empty directory is restored from it. Only the process that writes
   * uploads, so with `readOnly` the option has no effect.
   */
  readonly bucket?: BucketOptions | undefined
  /** Whether a store is created if there is none. With `false` a mistyped path is an error. Default: `true`. */
  readonly create?: boolean | undefined
  /** The longest time between syncs with durability `'interval'`. Default: 100. */
  readonly fsyncIntervalMs?: number | undefined
  /** The largest number of events between syncs with durability `'interval'`. Default: 1000. */
  readonly fsyncEventCount?: number | undefined
  /** The bytes that may wait for the writer. Further appends fail with ERR_OVERLOADED. Default: 256 MiB. */
  readonly maxInFlightBytes?: number | undefined
  /**
   * Compresses, in the background, the full segments that end at least this many bytes before the end of the log. They take about
   * half the disk or less, and are slower to read. Earlier releases cannot open the store afterwards. Default: off.
   */
  readonly compressAfterBytes?: number | undefined
  /** Memory for decompressed blocks of compressed segments. Default: 64 MiB. At least 1 MiB. */
  readonly cacheBytes?: number | undefined
  /**
   * How long to wait for another writer to close the store, before ERR_LOCKED. Default: 0. With `shared`, it is how long calls
   * wait for an unresponsive writer, and defaults to 30 seconds.
   */
  readonly lockTimeoutMs?: number | undefined
  /**
   * Allows a directory on NFS or SMB, which is rejected by default. It is safe only if a single machine uses the store, and the
   * server keeps its locks and the data that it was asked to sync.
   */
  readonly networkFileSystem?: boolean | undefined
  /** Cancels opening on an abort, and rejects with `signal.reason`. The store is left unchanged. */
  readonly signal?: AbortSignal | undefined
  /**
   * Called every 100 ms while opening reads the part of the log that no index covers, after a crash or when index files
   * are missing, while an empty directory is restored, and while a node catches up with its journal. Otherwise it is not called.
   */
  readonly onProgress?: ((progress: OpenProgress) => void) | undefined
}

/**
 * - `connected`: calls are answered, and followers receive new events.
 * - `degraded`: the node answers, but does not follow its journal. Reads may be stale, and the client searches for another node.
 * - `reconnecting`: the connection is lost, and the client tries to make another. Calls wait.
 * - `disconnected`: the server has refused the client, as for its token. The next call tries again.
 * - `closed`: the store is closed.
 */
export type ConnectionState = 'connected' | 'degraded' | 'reconnecting' | 'disconnected' | 'closed'

/** The connection of a store to its server, at one moment. */
export interface Connection {
  readonly state: ConnectionState
  /** The server that it is connected to, or has tried last. */
  readonly url: string
  /** Why the state is not `connected`. */
  readonly problem: string | undefined
}

/** The options of `Store.connect()`. With personal data, name the declaration: `ConnectOptions<typeof personal>`. */
export interface ConnectOptions<P = never>
  extends Pick<MemoryOptions<P>, 'upcast' | 'schemas' | 'encryption'> {
  /**
   * The access token, which grants a permission on the server. On the server's own machine, reading and appending may need
   * none. A function is called for each connection, so it can return a renewed token.
   */
  readonly token?: string | (() => string | PromiseLike<string>) | undefined
  /** The CA certificate that signed the server's, in PEM or DER. Default: those that Node.js trusts. */
  readonly ca?: string | Uint8Array | undefined
  /** The client certificate for a server that requires one, in PEM or DER. In PEM, intermediate certificates may follow it. */
  readonly cert?: string | Uint8Array | undefined
  /** The private key of `cert`, in PEM and without a password. */
  readonly key?: string | Uint8Array | undefined
  /** Learns the other nodes' addresses (their `link.url`) from the connected one, for failover. Default: false. */
  readonly discover?: boolean | undefined
  /** A call's timeout while the server is silent. A transfer that makes progress never times out. Default: 30000. */
  readonly timeoutMs?: number | undefined
  /** The timeout per connection attempt and address. Default: 10000, or 4000 with several addresses, and at most `timeoutMs`. */
  readonly connectTimeoutMs?: number | undefined
  /** Called whenever the state of `store.connection` changes. Without it, a long outage is a warning. */
  readonly onConnectionChange?: ((connection: Connection) => void) | undefined
  /** Cancels the initial connection on an abort, and rejects with `signal.reason`. */
  readonly signal?: AbortSignal | undefined
}

/** Progress of reading the log, for opening, a repair, or an index that is built again. */
export interface OpenProgress {
  /** Events read so far. */
  readonly events: number
  /** Bytes of log read so far. */
  readonly bytes: number
  /** The estimated share that is done, from 0 to 1. */
  readonly share: number
}

/** A damaged range of the log, in bytes of a segment, with its positions and entities as far as they are known. */
export interface Damage {
  /** The damaged file, if it is one of `state/`. Then `segment` is one of the log of values there. */
  readonly file?: string
  readonly segment: number
  readonly offset: number
  readonly length: number
  readonly reason: string
  /** Present if the checksum holds and the MAC does not, which no failing disk explains. */
  readonly tampered?: true
  readonly positions?: { readonly from: number; readonly to: number }
  readonly entities: readonly string[]
}

export interface VerifyOptions {
  /** Verifies only this entity's chain. Default: the whole store. */
  readonly entity?: string | undefined
  /** A signed head that you trust, and that the log must extend. This needs no keys. */
  readonly since?: string | undefined
  /** Stops the verification on an abort, and rejects it with `signal.reason`. */
  readonly signal?: AbortSignal | undefined
  /** Called after each slice of the work. `share` goes from 0 to 1. */
  readonly onProgress?:
    | ((progress: { events: number; bytes: number; share: number }) => void)
    | undefined
}

/** An event whose chain hash does not match. */
export interface BrokenLink {
  readonly position: number
  readonly version: number
  readonly entity: string
  /** The reason in words. */
  readonly reason: string
}

/** The result of verifying the hash chains of exported events. */
export interface LinkReport {
  /** Whether every chain hash matches, and no event is missing between two others. */
  readonly ok: boolean
  /** Number of events that were checked. */
  readonly events: number
  /** Number of their entities. */
  readonly entities: number
  /** The first 1000 events whose chain hashes do not match. */
  readonly broken: readonly BrokenLink[]
  /** Number of gaps where events of an entity are missing between two others, because they were deleted or left out. */
  readonly gaps: number
  /** Number of events that say that they were redacted. What is left of them cannot be checked. */
  readonly redacted: number
}

export interface RepairOptions {
  /** Only reports the steps and losses, and changes nothing. */
  readonly dryRun?: boolean | undefined
  /** Ends the log before the first damage that cannot be corrected, and drops the intact events after it. */
  readonly cut?: boolean | undefined
  /** The store's bucket. Damaged segments are fetched from it, so that their events and values are not lost. */
  readonly bucket?: BucketOptions | undefined
  /** The keys of a protected store. Only bytes whose MAC holds are kept. */
  readonly keys?: Secret | undefined
  /** As in the option `integrity`. */
  readonly legacy?: boolean | undefined
  /** Stops the repair on an abort before the first change, and rejects it with `signal.reason`. */
  readonly signal?: AbortSignal | undefined
  /** Called every 100 ms while the store is read and verified. `share` starts from 0 for each reading. */
  readonly onProgress?: ((progress: OpenProgress) => void) | undefined
}

/** A value in `state/` that is lost, or may be. Setting or removing it ends that. */
export interface LostValue {
  /** `waiting` is a consumer's waiting key or a page of its timers, `model` what is known of a read model. */
  readonly kind: 'meta' | 'snapshot' | 'consumer' | 'waiting' | 'retention' | 'model'
  /** Missing for all others of the kind that may be lost, whose names nobody knows. */
  readonly name?: string
}

/** Events that were lost with damage. Those that were deleted or had expired do not count. */
export interface LostEvents {
  readonly events: number
  /** Their positions, in order. Both ends of a range are lost. */
  readonly ranges: readonly { readonly from: number; readonly to: number }[]
  /** Their entities, as far as these are known. */
  readonly entities: readonly string[]
  /** Number of those whose entity is unknown. A state can lack them without being refused. */
  readonly unattributed: number
}

/** One step of a repair. */
export interface RepairStep {
  /**
   * The last three can lose events, the others nothing.
   *
   * - `correct`: changed bytes, or the first page of a segment, are corrected, as checksums prove.
   * - `seal`, `manifest`: it is written again from the intact data.
   * - `fetch`: the segment is restored from the bucket.
   * - `rename`: the file gets the name of the segment that it contains.
   * - `deletions`: what was deleted, redacted or hidden by a rule would be seen again, so it is hidden again.
   * - `clear`: a damaged record without events is replaced by one that does nothing. It may have been a deletion.
   * - `copy`: the values in `state/` that are intact are copied into new files.
   * - `salvage`: the segment is written again with its intact events, and with stubs for the lost ones.
   * - `cut`: the log ends here.
   * - `remove`: the file is removed, because it lies after the cut.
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
  /** The name of the file in the store's directory, as it was found. */
  readonly file: string
  /** Number of the segment; 0 for the manifest. */
  readonly segment: number
  /** The first byte that the step changes. */
  readonly offset: number
  /** Number of bytes that are written again; 0 for `cut` and `remove`. */
  readonly length: number
}

/** The result of a repair, or of a dry run. */
export interface RepairReport {
  readonly dryRun: boolean
  /** All damage that was found. */
  readonly damage: readonly Damage[]
  /** The steps in order. Empty if nothing was damaged. */
  readonly steps: readonly RepairStep[]
  /** Number of events in the store after the repair. */
  readonly events: number
  readonly lost: {
    /** Number of events that this repair replaces by stubs, or cuts off. */
    readonly events: number
    /**
     * Number of those whose records are intact: they are after a cut, or their position or one of their names is lost. The
     * files kept aside have them.
     */
    readonly whole: number
    /** The first and the last of them. Events between them may be kept. */
    readonly positions?: { readonly from: number; readonly to: number }
    /** The events that are replaced by stubs. Their positions are not reused. Present only if there are some. */
    readonly replaced?: LostEvents
    /** The positions that are cut off the end of the log. New events get them. Present only if there are some. */
    readonly cut?: { readonly from: number; readonly to: number }
    /** Number of kept events whose recorded time is an estimate. Present only if there are some. */
    readonly recordedTimes?: number
    /**
     * Deletions, redactions and what retention rules have hidden since this time may be lost, so that it is seen again. Present
     * only if any can be.
     */
    readonly deletionsSince?: Date
    /**
     * In a protected store, the first position whose chain hash is lost, even if its event was deleted. Signed heads that cover it
     * no longer verify, so sign under a new name from now on. Present only if there is one.
     */
    readonly signedHeadsFrom?: number
    /** The values in `state/` that are lost, now or since earlier damage. Present only if there are some. */
    readonly values?: readonly LostValue[]
  }
  /** The directory with the original files, if any were changed. */
  readonly kept: string | undefined
}

export interface VerifyReport {
  readonly ok: boolean
  readonly events: number
  readonly entities: number
  /** Number of events whose MAC was checked; 0 without the keys. Present only if the store is protected. */
  readonly authenticated?: number
  readonly damage: readonly Damage[]
  /** The events that repairs have replaced by stubs. They are no damage. Present only if there are some. */
  readonly lost?: LostEvents
}

export interface StoreStats {
  readonly events: number
  readonly entities: number
  /** The newest visible position; -1 if there is none. */
  readonly head: number
  readonly syncedPosition: number
  /** The size of the log before compression, without indexes. */
  readonly bytes: number
  /** The size of the log on disk: less than `bytes` if segments are compressed or cold. */
  readonly diskBytes: number
  /** The part of `bytes` that is in cold segments, whose events are read from the bucket. */
  readonly coldBytes: number
  readonly segments: number
  readonly pendingAppends: number
  readonly pendingBytes: number
  /** Progress of building a damaged index again. Present only while that lasts. */
  readonly rebuilding?: OpenProgress
  /** Present only if the store is protected. */
  readonly integrity?: IntegrityStats
  /** Present only if the store is a node. */
  readonly cluster?: ClusterStats
  /** Present only if the store's writer has a bucket. */
  readonly bucket?: BucketStats
}

/** A report of the work that opening a store had to do. */
export interface Recovery {
  /** Whether the last writer closed the store. */
  readonly clean: boolean
  /** Number of bytes cut off the end, of appends that were never acknowledged. */
  readonly tornBytes: number
  readonly replayedEvents: number
}
