// Declares secondary indexes. Without one, a filter on a member of the payload or metadata has to examine every candidate
// event. This part validates a definition (definition.ts) and stores it (managing.ts), and the engine builds and uses the
// index.
//
// What must stay true: an index changes how fast a filter is, and never what it finds.

import { clusterNode } from '../cluster/interface/node.js'
import type { Part } from '../core/part.js'
import { handle, handleOnce } from '../core/part.js'
import * as calls from './calls.js'
import { awaitIndex, declareIndex, deleteIndex, listIndexes } from './managing.js'

export const INDEXES: Part = {
  handlers: [
    handleOnce(calls.DECLARE_INDEX, async (context, index, effect) => {
      await clusterNode(context)?.catchUpIfPossible()
      await declareIndex(context, index, effect)
    }),
    handle(calls.AWAIT_INDEX, awaitIndex),
    handle(calls.LIST_INDEXES, listIndexes),
    handleOnce(calls.DELETE_INDEX, deleteIndex),
  ],
}
