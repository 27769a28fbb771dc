// Keeps a copy of a store in a bucket: continuous backup, restore points, and cold segments that are read from there.
//
// The files of this folder and backends/ run in a worker thread, and uploader.ts is the place to start reading them.
// store/ is what the store's own thread sees of them. open/bucket/ connects the two, and restores stores.
//
// What must stay true: only one store writes to a prefix, no key is used for different bytes, and the newest manifest is
// never collected. See docs/internals/bucket.md.

import { bucketError, bucketReason } from '../core/errors/errors.js'
import type { Part } from '../core/part.js'
import { allowLimited, handle } from '../core/part.js'
import { syncHere } from '../core/sync.js'
import { CONFIRM, UPLOAD } from './store/calls.js'
import { bucketDurability, withoutBucket } from './store/durability.js'
import { bucketBackup } from './store/interface.js'
import { unconfigured } from './store/upload.js'

/** The messages of a bucket name its URL, and the hosts that use it. */
function withoutDetails(error: unknown): never {
  const reason = bucketReason(error)
  throw reason ? bucketError(reason, "The server's bucket is not working. Try again later.") : error
}

export const BUCKET: Part = {
  handlers: [
    handle(UPLOAD, async (context) => {
      const backup = bucketBackup(context)
      if (backup === undefined) throw unconfigured()
      await syncHere(context)
      await backup.upload()
    }),
    handle(CONFIRM, async (context, position) => {
      const backup = bucketBackup(context)
      if (backup === undefined) throw withoutBucket()
      return backup.confirm(typeof position === 'number' ? position : context.addon.newest())
    }),
  ],
  limitedHandlers: [
    allowLimited(CONFIRM, ({ whole }, position, call) =>
      whole.writer.call(CONFIRM, position, call).catch(withoutDetails),
    ),
  ],
  attach(context) {
    context.queue.durability = bucketDurability(context)
  },
  attachLimited(context, { whole }) {
    bucketDurability(context).writerLevel = () => bucketDurability(whole).level
  },
  close: (context) => bucketBackup(context)?.close(),
}
