// The outcome of a request from the writer to a projection.

export type RequestOutcome =
  | { readonly kind: 'done' }
  /** A timeout or a temporary obstacle. */
  | { readonly kind: 'tryLater' }
  /** The reason follows "because" in a problem's message, so it must not quote decrypted data. */
  | { readonly kind: 'failed'; readonly reason: string }

export const DONE: RequestOutcome = { kind: 'done' }
export const TRY_LATER: RequestOutcome = { kind: 'tryLater' }

/** A failure without a reason counts as temporary, because a message would have nothing to say. */
export const failed = (reason: string): RequestOutcome =>
  reason === '' ? TRY_LATER : { kind: 'failed', reason }
