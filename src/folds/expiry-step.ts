// What a retention rule passes to the parts of the store that may keep its events from expiring.

import { hash } from 'node:crypto'
import type { NativeExpiry, NativeFound } from '../core/addon/binding.js'
import { perStore } from '../core/context.js'
import type { CheckedFilter } from '../core/read/checked-filter.js'
import type { Session } from '../core/read/session.js'

/** Something that has kept due events from expiring, as `problems()` lists it. */
export interface Hold {
  readonly name: string
  /** Continues "… keeps events that are due to expire, because", and says how to end the hold. */
  readonly reason: string
  /** Whether it would still keep those events. A rule may not run again for a day. */
  isCurrent(): Promise<boolean> | boolean
}

/** One step of a rule's run, in which it has found some events that are due. */
export interface ExpiryStep {
  readonly session: Session
  readonly expiry: NativeExpiry
  /** Set if the rule's age is a legal deadline, for which nothing is spared. */
  readonly isDeadline: boolean
  /** Set if the deadline's losses could not be noted for every consumer. The expiry itself then records that. */
  isUnannounced?: boolean
  report(hold: Hold): void
}

/** Returns a name for a record that is short enough to type. `key` tells apart the records of one fold. */
export const holdName = (title: string, key: string): string =>
  `${title}-${hash('sha256', key, 'hex').slice(0, 8)}`

/** Returns the newest event that is due to expire, and matches the filters. */
export async function newestDue(
  { session, expiry }: ExpiryStep,
  filters: readonly CheckedFilter[],
  window: { readonly after: number } | { readonly asOf: number },
): Promise<NativeFound | undefined> {
  return (await expiry.newest(session.specOf(filters, window))) ?? undefined
}

/** Keeps the matching events after a position from expiring in this run, unless the rule has a deadline. */
export async function spare(
  { session, expiry, isDeadline }: ExpiryStep,
  filters: readonly CheckedFilter[],
  after: number,
): Promise<void> {
  if (!isDeadline) await expiry.spare(session.specOf(filters, { after }))
}

/** Runs a change while no retention rule of the writer expires events. */
export const whileNothingExpires = perStore(
  () =>
    <T>(change: () => Promise<T>): Promise<T> =>
      change(),
)
