// Declares the calls for the Merkle tree. They go to the writer, because only it can save the tree's roots in a file.
import type { NativeEventProof, NativeTreeHead } from '../core/addon/binding.js'
import type { CallDeclaration } from '../core/calls/writer.js'

const PROVING = { right: 'read', lasts: 'long' } as const

/** The argument is the number of events that the head covers, or undefined for all events. */
export const TREE_HEAD: CallDeclaration<number | undefined, NativeTreeHead> = {
  ...PROVING,
  name: 'treeHead',
  action: 'signHead()',
}

/**
 * Only the store's own threads and processes use this call. Clients call `proveEvent` instead, so that the server can
 * limit its large responses.
 */
export const INCLUSION: CallDeclaration<
  readonly [position: number, size: number | undefined],
  NativeEventProof
> = { ...PROVING, name: 'inclusion', action: 'proveEvent()', right: 'admin' }

export const CONSISTENCY: CallDeclaration<readonly [from: number, to: number], Uint8Array> = {
  ...PROVING,
  name: 'consistency',
  action: 'proveConsistency()',
}
