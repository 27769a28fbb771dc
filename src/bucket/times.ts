/** The pace of the backup, in milliseconds. Clocks affect only how long somebody waits, never what is safe. */
export interface Times {
  /** Between two renewals of a lease. */
  readonly renewMs: number
  /** After which a lease that was not renewed may be taken over. */
  readonly leaseMs: number
  /** Between two looks at the lease of another writer. */
  readonly pollMs: number
  /** The longest pause after a failure. */
  readonly retryMs: number
  /** Between two manifests, if segments were sealed or replaced. */
  readonly sealedMs: number
  /** Between two manifests, if anything has changed. */
  readonly manifestMs: number
  /** Between two garbage collections. */
  readonly collectMs: number
}

export const TIMES: Times = {
  renewMs: 30_000,
  leaseMs: 90_000,
  pollMs: 1000,
  retryMs: 5000,
  sealedMs: 60_000,
  manifestMs: 3_600_000,
  collectMs: 86_400_000,
}
