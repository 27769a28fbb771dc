// The options that a process of a shared directory passes to its writer thread, and that thread's messages.

import type { DirectoryOptions } from '../../bucket/store/cold.js'
import type { NodeSettings } from '../../cluster/interface/node-settings.js'
import type { ProxiedSettings } from '../../cluster/journal-proxy.js'
import type { ErrorData } from '../../core/errors/error-data.js'
import type { OpenProgress } from '../../types/index.js'

/** The options with which this process opens the engine if it gets the lock. */
export interface WritingOptions extends DirectoryOptions {
  readonly node?: NodeSettings | undefined
  /** Set for the program's own `open()`, as opposed to a command, a server or a helper thread. */
  readonly isProgram?: boolean
}

export interface WriterThreadData {
  readonly directory: string
  readonly options: Omit<WritingOptions, 'node'>
  readonly node: ProxiedSettings | undefined
  /** One shared number, which the parent sets to 1 when it has found another writer or is closing. */
  readonly stopFlag: Int32Array
}

export type WriterMessage =
  | { readonly is: 'locked'; readonly error: ErrorData }
  | { readonly is: 'progress'; readonly progress: OpenProgress }
  | { readonly is: 'opening' | 'resigned' }
  | { readonly is: 'ended'; readonly error?: ErrorData }
