// The engine as everything above the log reads it: the addon of this process, or a server over RPC. What changes a store goes
// to its writer instead (src/log/writer.ts).
import type { NativeStore } from './binding.js'

/** Calls that answer by promise. */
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

/** What an engine knows at once. Over RPC, it is as new as the last answer. */
type Known =
  | 'info'
  | 'newest'
  | 'deletionEpoch'
  | 'expiries'
  | 'hasExpired'
  | 'hasLost'
  | 'catchUpNow'

/** Ways of the addon that answer at once if they can, and so spare the switch to another thread. */
type FastWay =
  | 'readNow'
  | 'begun'
  | 'countNow'
  | 'statsNow'
  | 'newestExpiredNow'
  | 'snapshotNow'
  | 'isUnusedNow'
  | 'infoState'
  | 'changeCountNow'

export interface Engine
  extends Pick<NativeStore, EngineCall | Known | 'read' | 'verify' | 'close'>,
    Partial<Pick<NativeStore, FastWay>> {
  hasExpiredBy(rule: string): boolean | Promise<boolean>
  linkStart(position: number): Uint8Array | Promise<Uint8Array>
  /** Returns the newest position as it is at this call, where `newest` may be older. */
  askNewest?(): Promise<number>
  /** True for the server of an earlier release, which cannot read a list of positions. */
  readonly lacksPositionReads?: boolean
  /** Set over RPC, where the server signs. */
  readonly server?: {
    signHead(): Promise<string>
    proveEvent(position: number, size: number | undefined): Promise<string>
  }
  /** See `Session.guardLog()`. Only a server's log can be replaced under an open store. */
  guardLog?(): () => void
}
