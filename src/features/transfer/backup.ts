// Backups of a store in use.

import { invalidArgument } from '../../base/errors.js'
import { unlessAborted } from '../../base/loop/abort.js'
import { parseJson } from '../../base/platform.js'
import { channels, traced } from '../../base/telemetry.js'
import { NOTE_BACKUP, SAVED_INDEX } from '../../log/calls.js'
import type { StoreContext } from '../../log/context.js'
import { watched } from '../../native/progress.js'
import type { Backup } from '../../types/index.js'
import { SAVE_CONSUMERS } from '../consumers/calls.js'
import type { CheckedBackup } from './options.js'

export function backUp(
  open: StoreContext,
  target: string,
  options: CheckedBackup,
): Promise<Backup> {
  return traced(channels.backup, { path: open.path, target }, () => copy(open, target, options))
}

async function copy(
  { session, queue, order, writer, info }: StoreContext,
  target: string,
  { signal, onProgress }: CheckedBackup,
): Promise<Backup> {
  const { addon } = session
  if (session.isRemote) {
    throw invalidArgument(
      'backup()',
      "copies the store's files, which are the server's: run 'tetralog backup' on its machine",
    )
  }
  // An append that is on its way to another process or to the journal is not in the files yet.
  const earlier = Promise.all([order.settled(), queue.settledBefore(queue.sequence)])
  // Without the consumers' checkpoints, the copy would repeat their most recent work. One that cannot save its checkpoint
  // notifies its owner.
  await writer.call(SAVE_CONSUMERS, undefined)
  await unlessAborted(earlier, signal)
  const appliedIndex = info.isNode ? await writer.call(SAVED_INDEX, undefined) : undefined
  // Nothing is undone after an abort. The next backup uses what was copied.
  const text = await watched(
    { signal, onProgress: onProgress && (({ bytes, share }) => onProgress({ bytes, share })) },
    (opening) => addon.backup(target, opening),
    async () => {},
  )
  // A backup needs no journal. Without this note, more of that is kept.
  if (appliedIndex !== undefined) writer.call(NOTE_BACKUP, appliedIndex).catch(() => {})
  return parseJson(text) as Backup
}
