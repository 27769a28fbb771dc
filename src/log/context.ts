// The context of an open store: what its methods and features share.

import type { Integrity } from '../base/integrity.js'
import type { Locks } from '../base/loop/locks.js'
import type { Mutex } from '../base/loop/mutex.js'
import type { Time } from '../base/loop/time.js'
import type { Permission } from '../base/permissions.js'
import type { NativeOptions, NativeStore } from '../native/binding.js'
import type { Connection } from '../types/index.js'
import type { AppendQueue } from './append/append-queue.js'
import type { Submissions } from './append/submissions.js'
import type { CallOrder } from './call-order.js'
import type { Contention } from './contention.js'
import type { DecisionLocks } from './decision-locks.js'
import type { Deduplication } from './deduplication.js'
import type { StoreInfo } from './info.js'
import type { NodeSettings } from './node-settings.js'
import type { Session } from './read/session.js'
import type { RecentStates } from './recent-states.js'
import type { SharedLocks } from './shared-lock.js'
import type { ShutdownSteps } from './shutdown-steps.js'
import type { StateKey } from './state/saved-states.js'
import type { StateLog } from './state/state-log.js'
import type { BucketBackup } from './upload.js'
import type { Writer } from './writer.js'

/** A read model that runs through this open store. */
export interface OwnModel {
  readonly key: StateKey | undefined
  /** Identifies the functions of the fold, in this process. */
  readonly functions: string
  /** Settles when it has gone on from its saved state. */
  readonly begun: Promise<unknown>
}

/** The context that every open store has. It reads through its session, and changes the store through its queue and its writer. */
export interface StoreContext {
  readonly session: Session
  readonly queue: AppendQueue
  readonly writer: Writer
  /** Keeps the order of the program's writing calls. */
  readonly order: CallOrder
  readonly info: StoreInfo
  /** The clock and timers of everything above the log. */
  readonly time: Time
  /** The locks among this store's own callers. */
  readonly decisionLocks: DecisionLocks
  readonly contention: Contention
  readonly recentStates: RecentStates
  /** Small durable values by name. */
  readonly state: StateLog
  /** The steps that have to finish before the log closes. */
  readonly shutdown: ShutdownSteps
  readonly ownModels: Set<OwnModel>
  /** This open store's consumers by name, running or on standby. A worker is one with `distribute`. */
  readonly ownConsumers: Map<string, 'handler' | 'worker'>
  /** False if it was opened to be read, or with a token that is limited or may only read. */
  readonly maySaveState: boolean
  /** Returns the permission of its present token, if it reaches its writer over RPC. */
  readonly permission?: () => Permission
  /** Whether its token may only read. */
  readonly hasReadToken?: boolean
  /** Whether its token is limited to some events. */
  readonly isLimited?: boolean | undefined
  /** Set in a server for a limited token: what identifies its limits, and the deletion epoch that it may know. */
  readonly limits?: { readonly digest: string; readonly deletions: { readonly epoch: number } }
  /** Calls back when a client has reconnected with a token that covers other events. Returns the function that ends this. */
  readonly onLimitsChanged?: (listener: () => void) => () => void
  /** The directory; undefined for a store in memory or on a server. */
  readonly path: string | undefined
  /** Set if it was opened with the keys of a protected store. */
  readonly integrity?: Integrity | undefined
  /** Set if it uploads to a bucket itself. */
  bucket?: BucketBackup
  /** Set for a store on a server. */
  readonly connection?: () => Connection
  /** Its options, if it shares its directory with other processes. */
  readonly shared?: NativeOptions & {
    readonly directory: string
    readonly lockTimeoutMs?: number
    readonly node?: NodeSettings | undefined
  }
}

/** The context of a store that is its own writer. A feature extends it with what its handlers need. */
export interface WriterContext extends StoreContext {
  /** The engine, also for what was called before the store began to close. */
  readonly addon: NativeStore
  /** The absolute path of its directory, if it is on disk. */
  readonly directory: string | undefined
  readonly submissions: Submissions
  readonly sharedLocks: SharedLocks
  readonly deduplication: Deduplication
  /** Held from comparing a client's snapshot with the newest one until it is stored. */
  readonly snapshotLocks: Locks
  /** The first use of the Merkle tree may take long, and calls that wait for it must not take all threads of the pool. */
  readonly treeLock: Mutex
  /** Held while indexes are counted, and one is declared or deleted. */
  readonly indexLock: Mutex
}
