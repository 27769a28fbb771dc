// The intervals of the backup, in milliseconds. They affect only waiting times, never safety.
import { COLLECT_MS } from './restore-points.js'

export interface Times {
  /** The time between renewals of a lease. */
  readonly renewMs: number
  /** How long after its last renewal a lease may be taken over. */
  readonly leaseMs: number
  /** The time between checks of another writer's lease. */
  readonly pollMs: number
  /** The longest backoff after a failure. */
  readonly retryMs: number
  /** The time between manifests, if segments were sealed or replaced. */
  readonly sealedMs: number
  /** The time between manifests, if anything has changed. */
  readonly manifestMs: number
  /** The time between garbage collections. */
  readonly collectMs: number
}

export const TIMES: Times = {
  renewMs: 30_000,
  leaseMs: 90_000,
  pollMs: 1000,
  retryMs: 5000,
  sealedMs: 60_000,
  manifestMs: 3_600_000,
  collectMs: COLLECT_MS,
}
