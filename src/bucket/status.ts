// What the uploader reports to the store's thread.
import type { ErrorData } from '../core/errors/error-data.js'
import { dateNow } from '../core/loop/platform.js'
import type { DeferredPurge, RecordedSettings } from './format.js'

export interface UploadStatus {
  /** The settings that the store had when the lease was last taken. */
  readonly adoptedSettings?: RecordedSettings | undefined
  /** The position of the newest event in the bucket. */
  readonly position: number
  /** What `position` was when the lease was last confirmed. Every later writer has the events up to there. */
  readonly confirmed: number
  /** Whether the prefix has accepted this store. */
  readonly hasHeld: boolean
  /** The bucket has all writes before this time. */
  readonly completeAt: number
  /** Whether the bucket is known to lack later writes. */
  readonly isBehind: boolean
  /** The number of the last completed purge. */
  readonly purged: number
  /** The removal mark as of the last complete purge: see `removalMark()`. Undefined until the lease is held. */
  readonly purgedMark?: string | undefined
  readonly deferred?: DeferredPurge | undefined
  /** The bucket has no restore point from before this time. */
  readonly keptSince?: number | undefined
  readonly problem: ErrorData | undefined
  /** Whether `problem` blocks uploads. A lost cold segment or undeleted garbage does not. */
  readonly isBlocked: boolean
}

export const firstStatus = (): UploadStatus => ({
  position: -1,
  confirmed: -1,
  hasHeld: false,
  completeAt: dateNow(),
  isBehind: true,
  purged: 0,
  problem: undefined,
  isBlocked: false,
})
