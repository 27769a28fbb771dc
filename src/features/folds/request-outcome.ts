// The outcome of a request from the writer to a projection, and its conversion to and from the field `why` of the
// reply. Release 0.3.0 sends and reads that field, so its form must not change.
import type { ProjectionReply } from './calls.js'

export type RequestOutcome =
  | { readonly kind: 'done' }
  /** A timeout or a temporary obstacle, which needs no warning. */
  | { readonly kind: 'tryLater' }
  /** The reason follows "because" in a warning, so it must not quote decrypted data. */
  | { readonly kind: 'failed'; readonly reason: string }

export const DONE: RequestOutcome = { kind: 'done' }
export const TRY_LATER: RequestOutcome = { kind: 'tryLater' }

/** A failure without a reason counts as temporary, because a warning would have nothing to say. */
export const failed = (reason: string): RequestOutcome =>
  reason === '' ? TRY_LATER : { kind: 'failed', reason }

export function encodeOutcome(outcome: RequestOutcome): ProjectionReply['why'] {
  if (outcome.kind === 'done') return undefined
  return outcome.kind === 'tryLater' ? '' : outcome.reason
}

export function decodeOutcome(why: ProjectionReply['why']): RequestOutcome {
  if (why === undefined) return DONE
  return why ? failed(why) : TRY_LATER
}
