// Declares the writer calls that nodes make.
import type { CallDeclaration } from '../core/calls/writer.js'

/**
 * Appends that one node forwards to another. The receiver is named, because its address may lead to a different node.
 */
export interface ForwardedAppends {
  readonly to: string
  readonly journal: string
  readonly submission: Uint8Array
}

export interface ForwardedOutcomes {
  readonly outcomes: Uint8Array
  /** The sender must apply the journal up to this entry before it delivers the outcomes. */
  readonly item: number
}

export const FORWARD: CallDeclaration<ForwardedAppends, ForwardedOutcomes> = {
  name: 'forward',
  action: 'Forwarding appends to another node',
  right: 'admin',
  writes: 'append',
}

/** Takes the id of a node, and returns whether that node was listed. */
export const REMOVE_NODE: CallDeclaration<string, boolean> = {
  name: 'removeNode',
  action: 'removeNode()',
  right: 'admin',
  writes: 'once',
  decides: true,
}

/** The state value that is set while the store's program uses the default vault. */
export const DEFAULT_VAULT = 'defaultVault'

/** Sets or removes that value. */
export const NOTE_DEFAULT_VAULT: CallDeclaration<boolean, void> = {
  name: 'noteDefaultVault',
  action: 'Store.open()',
  right: 'admin',
  writes: 'checkpoint',
}
