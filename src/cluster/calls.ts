// Declares the writer calls that nodes make.
import type { CallDeclaration } from '../log/writer.js'

/** An address may lead to another node than the one that has reported it, so the call names its receiver. */
export interface Forwarded {
  readonly to: string
  readonly journal: string
  readonly submission: Uint8Array
}

export interface ForwardedOutcomes {
  readonly outcomes: Uint8Array
  /** The outcomes depend on the items up to this one. */
  readonly item: number
}

export const FORWARD: CallDeclaration<Forwarded, ForwardedOutcomes> = {
  name: 'forward',
  action: 'Forwarding appends to another node',
  right: 'admin',
  writes: 'append',
}

/** Takes the id of a node, and returns whether it was listed. */
export const REMOVE_NODE: CallDeclaration<string, boolean> = {
  name: 'removeNode',
  action: 'removeNode()',
  right: 'admin',
  writes: 'once',
  decides: true,
}
