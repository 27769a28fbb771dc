// The settings and resources of an HTTP server, which its handlers share.
import type { MessagePort } from 'node:worker_threads'
import type { MemoryBudget } from '../../remote/rpc/memory-budget.js'
import type { Store } from '../../store.js'
import type { Access } from '../core/access.js'
import type { Limits } from '../core/limits.js'
import type { ServeSettings } from '../program/options.js'
import type { Followers } from './followers.js'
import type { Metrics } from './metrics.js'

/** What all calls of a server have in common. */
export interface HttpContext extends Pick<ServeSettings, 'name' | 'origins'> {
  /** The store without the limits of any token. */
  readonly whole: Store
  readonly access: Access
  readonly limits: Limits
  readonly memory: MemoryBudget
  readonly metrics: Metrics
  readonly stopping: AbortSignal
  readonly followers: Followers
  /** Set if the server has a vault to ask. */
  readonly vaultPort: MessagePort | undefined
}
