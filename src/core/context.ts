// The log layer gives features ordered appends, reads, subscriptions and small durable values, whether the engine runs
// in this thread, in another process or on a server. Features reach all of that through the `StoreContext` defined
// here, which src/open/ assembles.
//
// Reads go through the `session` (read/), appends through the `queue` (append/), and all other changes through the
// `writer`.

import type { BucketDurability } from '../bucket/store/durability.js'
import type { BucketBackup } from '../bucket/store/interface.js'
import type { NodeSettings } from '../cluster/interface/node-settings.js'
import type { Contention } from '../folds/commands/contention.js'
import type { DecisionLocks } from '../folds/commands/decision-locks.js'
import type { SharedLocks } from '../folds/commands/shared-lock.js'
import type { Needs } from '../folds/needs.js'
import type { StoppedProjections } from '../folds/projections/stopped-projections.js'
import type { RecentStates } from '../folds/recent-states.js'
import type { StateKey } from '../folds/snapshots/saved-states.js'
import type { Integrity } from '../integrity/options.js'
import type { Deduplication } from '../remote/deduplication.js'
import type { Submissions } from '../remote/submissions.js'
import type { Connection } from '../types/index.js'
import type { NativeOptions, NativeStore } from './addon/binding.js'
import type { AppendQueue } from './append/append-queue.js'
import type { CallOrder } from './calls/order.js'
import type { Writer } from './calls/writer.js'
import type { StoreInfo } from './info.js'
import type { Locks } from './loop/locks.js'
import type { Mutex } from './loop/mutex.js'
import type { Time } from './loop/time.js'
import type { Permission } from './permissions.js'
import type { Session } from './read/session.js'
import type { ShutdownSteps } from './shutdown-steps.js'
import type { StateLog } from './state/state-log.js'

/** A projection that was started through this open store. */
export interface OwnProjection {
  readonly key: StateKey | undefined
  /** Settles when the projection has resumed from its saved state. */
  readonly begun: Promise<unknown>
  /** Rebuilds the state in the background if a deletion has outdated it. */
  refreshSoon(): void
}

/** The parts that every open store has, however it was opened. */
export interface StoreContext {
  readonly session: Session
  readonly queue: AppendQueue
  readonly writer: Writer
  readonly durability: BucketDurability
  /** Keeps the order of the program's writing calls. */
  readonly order: CallOrder
  readonly info: StoreInfo
  /** The clock and timers of everything above the log. */
  readonly time: Time
  /** When this store was opened, in milliseconds since 1970. */
  readonly openedAt: number
  /** The locks that serialise the `execute()` calls of this `Store`. */
  readonly decisionLocks: DecisionLocks
  readonly contention: Contention
  readonly recentStates: RecentStates
  /** Set if the program has opened the store with `schemas: false`. */
  skipsSchemas?: boolean
  /** Small durable values by name. */
  readonly state: StateLog
  /** The steps that have to finish before the log closes. */
  readonly shutdown: ShutdownSteps
  /** Records which events this program's folds and conditions need. */
  readonly needs: Needs
  readonly ownProjections: Set<OwnProjection>
  readonly stoppedProjections: StoppedProjections
  /** This open store's consumers by name, whether running or on standby. Workers are those with `distribute`. */
  readonly ownConsumers: Map<string, 'handler' | 'worker'>
  /** False if the store is read-only, or its token is limited or allows only reading. */
  readonly maySaveState: boolean
  /** Returns the permission of the current token. Set only if the writer is reached over RPC. */
  readonly permission?: () => Permission
  /** Whether the store's token allows only reading. */
  readonly hasReadToken?: boolean
  /** Whether the store's token is limited to some events. */
  readonly isLimited?: boolean | undefined
  /**
   * Set in a server for a limited token: the digest of its limits, and the deletion epoch that it is allowed to see.
   */
  readonly limits?: { readonly digest: string; readonly deletions: { readonly epoch: number } }
  /**
   * Subscribes to reconnections after which earlier events may look different: the token has other limits, or a restore
   * has undone deletions. Returns a function that unsubscribes.
   */
  readonly onViewChanged?: (listener: () => void) => () => void
  /**
   * Subscribes to reconnections to a log that lacks something which this client has already seen. The listener is
   * called before any response from that log is processed, and receives a function that creates the error with which
   * pending calls fail. Returns a function that unsubscribes.
   */
  readonly onDiverged?: (listener: (error: () => Error) => void) => () => void
  /** The directory; undefined for a store in memory or on a server. */
  readonly path: string | undefined
  /** Whether `path` is a temporary directory, because the store was opened without one. */
  isTemporary?: boolean
  /** The vault, if the store has opened one for itself. */
  defaultVault?: StoreContext
  /** Opens the default vault in the journal's database, for a node that has no keys. */
  openDefaultVault?: () => Promise<StoreContext>
  /** Whether the store is on a server that has it only in memory. */
  readonly isServedFromMemory?: boolean | undefined
  /** Set if the store is protected, and was opened with its keys. */
  readonly integrity?: Integrity | undefined
  /** Set if this store uploads to a bucket itself, rather than through another process. */
  bucket?: BucketBackup
  /** Set for a store on a server. */
  readonly connection?: () => Connection
  /** The bucket URL in the options of a shared store. It is set even if another process does the uploading. */
  readonly bucketUrl?: string | undefined
  /** The store's options, if it shares its directory with other processes. */
  readonly shared?: NativeOptions & {
    readonly directory: string
    readonly lockTimeoutMs?: number
    readonly node?: NodeSettings | undefined
  }
}

/** The context of a store that is its own writer. Each feature extends it with what its call handlers need. */
export interface WriterContext extends StoreContext {
  /**
   * The engine. Unlike `session.addon`, it remains available to calls that were made before the store began to close.
   */
  readonly addon: NativeStore
  /** The absolute path of its directory, if it is on disk. */
  readonly directory: string | undefined
  readonly submissions: Submissions
  readonly sharedLocks: SharedLocks
  readonly deduplication: Deduplication
  /** Held while a client's snapshot is compared with the newest one and stored. */
  readonly snapshotLocks: Locks
  /**
   * Serialises use of the Merkle tree. Its first use may be slow, and waiting calls must not occupy the whole thread
   * pool.
   */
  readonly treeLock: Mutex
  /** Held while an index is declared or deleted, and while the existing indexes are counted for that change. */
  readonly indexLock: Mutex
}
