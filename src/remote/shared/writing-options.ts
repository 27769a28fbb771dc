// The options that a process of a shared directory passes to its writer thread.

import type { DirectoryOptions } from '../../bucket/store/cold.js'
import type { NodeSettings } from '../../cluster/interface/node-settings.js'

/** The options with which this process opens the engine if it gets the lock. */
export interface WritingOptions extends DirectoryOptions {
  readonly node?: NodeSettings | undefined
  /** Set for the program's own `open()`, as opposed to a command, a server or a helper thread. */
  readonly isProgram?: boolean
}
