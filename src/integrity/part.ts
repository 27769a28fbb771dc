// Lets others check that a store's history is unchanged: `verify()`, hash chains, signed heads and proofs, and the keys
// of a protected store. The engine computes the hashes, and 'tetralog/proof' verifies what this part signs.
//
// What must stay true: the signing key never leaves the process that it was passed to, and no message quotes a key.
// See docs/internals/protection.md.

import type { Part } from '../core/part.js'
import { handle } from '../core/part.js'
import { CONSISTENCY, INCLUSION, TREE_HEAD } from './calls.js'
import { beforeSigning, withTree } from './tree.js'

export const INTEGRITY: Part = {
  handlers: [
    handle(TREE_HEAD, async (context, size) => {
      if (size === undefined && !context.info.isNode) await beforeSigning(context)?.()
      return withTree(context, (addon) => addon.treeHead(size))
    }),
    handle(INCLUSION, (context, [position, size]) =>
      withTree(context, (addon) => addon.proveEvent(position, size)),
    ),
    handle(CONSISTENCY, (context, [from, to]) =>
      withTree(context, (addon) => addon.proveConsistency(from, to)),
    ),
  ],
}
