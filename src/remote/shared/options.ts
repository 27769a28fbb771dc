// The options with which a process has opened a shared directory. A server's thread joins that directory with them.

import type { DirectoryOptions } from '../../bucket/store/cold.js'
import type { NodeSettings } from '../../cluster/interface/node-settings.js'
import { perStore } from '../../core/context.js'

export interface SharedOptions extends DirectoryOptions {
  readonly directory: string
  readonly lockTimeoutMs?: number
  readonly node?: NodeSettings | undefined
}

export const sharedOptions = perStore<SharedOptions>()
