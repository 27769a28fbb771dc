// What the writer and a consumer's owners say to each other: requests during the call `HOLD_CONSUMER`, and notes for the
// next owner.

import type { Call } from '../../core/calls/writer.js'
import type { CheckedFilter } from '../../core/read/checked-filter.js'
import type { Checkpoint } from '../../types/index.js'
import type { ParkedSelection } from '../parked.js'
import type { OwnerProgress } from '../progress.js'

/** The methods that the writer can call on a running consumer. */
export interface RunningConsumerCalls {
  progress(): Promise<OwnerProgress>
  /** Saves all changes so far. */
  saved(): Promise<void>
  retry(key: string | undefined, only?: ParkedSelection): Promise<number>
  skip(key: string, only?: ParkedSelection): Promise<boolean>
  /** Saves a key again after its events were deleted or redacted. See `passDeleted()` in `parked.ts`. */
  passDeleted(key?: string): Promise<void>
  /** Reads whether the consumer is paused. If so, no handler starts once this has resolved. */
  readPause(): Promise<void>
  /** Decrypts the impersonal ones among saved messages. */
  reveal(errors: readonly string[]): Promise<readonly string[]>
  upTo(position: number): Promise<void>
}

/** An owner replies to `standBy` once it will save nothing more from its memory. */
export type OwnerRequest = { readonly to: 'standBy' | 'run' } | ConsumerRequest

export interface ConsumerRequest {
  /** The method to call. */
  readonly to: keyof RunningConsumerCalls
  /** Its first argument. */
  readonly given: unknown
  readonly only?: ParkedSelection | undefined
}

/**
 * An owner's reply, or undefined if it is no longer running the consumer. A reply to `progress` also says why the owner
 * cannot save or run. In the second case it has no value.
 */
export type OwnerReply<T = unknown> = { readonly value: T; readonly problem?: string } | undefined

export type OwnerCall = Call<OwnerRequest, OwnerReply>

/** The filters that a consumer had up to a position. */
export interface Period {
  readonly filters: readonly CheckedFilter[]
  readonly upTo: number
}

/** A loss mark that an operator has seen, and the count of missed events when it was acknowledged. */
export interface Acknowledgement {
  readonly mark: number
  readonly missed: number
}

/**
 * A change to the handover. `finished` lists events that succeeded. `waits` announces a standby with other filters.
 * `begins` announces that an owner has taken over with new filters. Those two hold the id of those filters.
 * `losses` raises the loss mark, and includes the damage that it names. `expiry` and `damagedAt` identify a loss, which
 * raises the mark only once.
 */
export type HandoverNote =
  | { readonly finished: readonly Checkpoint[] }
  | { readonly waits: string; readonly after: number }
  | { readonly begins: string; readonly ended: Period }
  | {
      readonly acknowledged: Acknowledgement
      readonly damagedAt: number | undefined
      readonly isOfStart?: true
    }
  | { readonly losses: number; readonly damagedAt?: number | undefined }
  | { readonly expiry: number }
  | { readonly damagedAt: number }

export interface NamedNote {
  readonly name: string
  readonly since: string
  readonly note: HandoverNote
}
