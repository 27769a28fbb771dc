// The read interface of a store's engine, which is either the addon in this process or a server over RPC. Changes go
// through the store's writer instead (src/core/calls/writer.ts).
import type { EngineRead, NativeStore } from './binding.js'

/** The methods that return a promise. */
export type EngineCall =
  | 'head'
  | 'versionAsync'
  | 'lastVersion'
  | 'appended'
  | 'entitiesFor'
  | 'identify'
  | 'missed'
  | 'isChangedSince'
  | 'newestExpired'
  | 'mayHaveExpired'
  | 'newestLost'
  | 'recomputeRoot'
  | 'stats'
  | 'stateGet'
  | 'stateGetMany'
  | 'stateList'

/** The members that are available synchronously. Over RPC, they are as recent as the server's last reply. */
type CachedMember =
  'info' | 'newest' | 'deletionEpoch' | 'expiries' | 'hasExpired' | 'hasLost' | 'catchUpNow'

/** Synchronous shortcuts that only the addon has. They avoid a switch to another thread when the data is at hand. */
type FastPath =
  | 'readNow'
  | 'begun'
  | 'countNow'
  | 'statsNow'
  | 'newestExpiredNow'
  | 'snapshotNow'
  | 'isUnusedNow'
  | 'infoState'
  | 'changeCountNow'

export type CurrentCalls = Pick<Engine, 'read' | 'head' | 'versionAsync' | 'lastVersion'>

export interface Engine
  extends Pick<NativeStore, EngineCall | CachedMember | 'verify' | 'close'>,
    Partial<Pick<NativeStore, FastPath>> {
  read(spec: Uint8Array): EngineRead
  hasExpiredBy(rule: string): boolean | Promise<boolean>
  linkStart(position: number): Uint8Array | Promise<Uint8Array>
  /** Returns the newest position as of this call, whereas `newest()` may be out of date. */
  askNewest?(): Promise<number>
  /** Set over RPC. A node catches up with its journal before it answers these calls. */
  readonly current?: CurrentCalls
  /** Set over RPC, where the server holds the signing key. */
  readonly server?: {
    signHead(): Promise<string>
    proveEvent(position: number, size: number | undefined): Promise<string>
  }
  /** See `Session.pinLog()`. Only a server's log can be replaced under an open store. */
  pinLog?(): () => void
}

/** Counts the commits that have changed which events can be read: deletions, redactions, undeletions and expiries. */
export const removalsOf = (engine: Pick<Engine, 'deletionEpoch' | 'expiries'>): number =>
  engine.deletionEpoch + engine.expiries
