// Declares the calls for the Merkle tree. They go to the writer, because only it can save the tree's roots in a file.
import type { NativeEventProof, NativeTreeHead } from '../../native/binding.js'
import type { CallDeclaration } from '../writer.js'

const PROVING = { right: 'read', lasts: 'long' } as const

/** Takes the size, or undefined for all events. */
export const TREE_HEAD: CallDeclaration<number | undefined, NativeTreeHead> = {
  ...PROVING,
  name: 'treeHead',
  action: 'signHead()',
}

/**
 * Only the store's own threads and processes use this. Clients call `proveEvent`, whose large responses a server
 * limits.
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
