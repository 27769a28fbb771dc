// Declares the calls for the Merkle tree. They go to the writer, which can keep its roots in a file.
import type { NativeEventProof, NativeTreeHead } from '../../native/binding.js'
import type { CallDeclaration } from '../writer.js'

const PROVING = { right: 'read', lasts: 'long' } as const

/** Takes the size, or undefined for all events. */
export const TREE_HEAD: CallDeclaration<number | undefined, NativeTreeHead> = {
  ...PROVING,
  name: 'treeHead',
  action: 'signHead()',
}

/** Only threads and processes of the store need it. Clients use `proveEvent`, whose large answers a server limits. */
export const INCLUSION: CallDeclaration<
  readonly [position: number, size: number | undefined],
  NativeEventProof
> = { ...PROVING, name: 'inclusion', action: 'proveEvent()', right: 'admin' }

export const CONSISTENCY: CallDeclaration<readonly [from: number, to: number], Uint8Array> = {
  ...PROVING,
  name: 'consistency',
  action: 'proveConsistency()',
}
