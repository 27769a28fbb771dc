// Implements `store.indexes`.

import { withProgress } from '../core/calls/progress.js'
import type { StoreContext } from '../core/context.js'
import { Listing } from '../core/read/listing.js'
import { optionalSignal, readFields } from '../core/validate/options.js'
import { progressListener } from '../core/validate/progress.js'
import type { Indexes, Progress } from '../types/index.js'
import { AWAIT_INDEX, DECLARE_INDEX, DELETE_INDEX, LIST_INDEXES } from './calls.js'
import { checkIndex, indexName } from './definition.js'

export function indexesOf({ session, writer, order }: StoreContext): Indexes {
  return {
    async create(index, options) {
      const checked = checkIndex(index)
      const given = readFields(options ?? {}, 'options', ['signal', 'onProgress'])
      const signal = optionalSignal(given.signal)
      const onProgress = progressListener<Progress>(given.onProgress)
      signal?.throwIfAborted()
      // Later calls wait for the declaration, but not for the build.
      await order.run(() => writer.call(DECLARE_INDEX, checked), { signal })
      await withProgress(signal, onProgress, (call) => writer.call(AWAIT_INDEX, checked.name, call))
    },
    list: () =>
      new Listing(session, 'indexes', async function* () {
        session.refuseIfClosed()
        yield await writer.call(LIST_INDEXES, undefined)
      }),
    async delete(name) {
      const checked = indexName(name, 'name')
      return order.run(() => writer.call(DELETE_INDEX, checked))
    },
  }
}
