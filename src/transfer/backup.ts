// Implements `store.backup()`, which copies the files of a store while it is in use. import.ts has a map of this folder.

import { NOTE_BACKUP, SAVED_INDEX } from '../cluster/interface/calls.js'
import { SAVE_CONSUMERS } from '../consumers/calls.js'
import { runWithProgress } from '../core/addon/progress.js'
import type { StoreContext } from '../core/context.js'
import { invalidArgument } from '../core/errors/errors.js'
import { channels, traced } from '../core/health/telemetry.js'
import { unlessAborted } from '../core/loop/abort.js'
import { parseJson } from '../core/loop/platform.js'
import { refuseBuildFolder } from '../files/build-folders.js'
import type { Backup } from '../types/index.js'
import type { CheckedBackup } from './options.js'

export function backUp(
  context: StoreContext,
  target: string,
  options: CheckedBackup,
): Promise<Backup> {
  return traced(channels.backup, { path: context.path, target }, () =>
    copy(context, target, options),
  )
}

async function copy(
  { access, session, queue, order, writer, info }: StoreContext,
  target: string,
  { signal, onProgress }: CheckedBackup,
): Promise<Backup> {
  const { addon } = session
  if (access.mode === 'connected') {
    throw invalidArgument(
      'backup()',
      "copies the store's files, which are the server's: run 'tetralog backup' on its machine",
    )
  }
  refuseBuildFolder('backup', target)
  // Wait for earlier appends: one that is on its way to another process or to the journal is not in the files yet.
  const earlier = Promise.all([order.settled(), queue.settledBefore(queue.sequence)])
  // Save the consumers' checkpoints first, or a restored copy would repeat their latest work. A consumer that fails to
  // save reports that to its owner.
  await writer.call(SAVE_CONSUMERS, undefined)
  await unlessAborted(earlier, signal)
  const appliedIndex = info.isNode ? await writer.call(SAVED_INDEX, undefined) : undefined
  // An abort undoes nothing, because the next backup reuses what was copied.
  const text = await runWithProgress(
    { signal, onProgress: onProgress && (({ bytes, share }) => onProgress({ bytes, share })) },
    (opening) => addon.backup(target, opening),
    async () => {},
  )
  // A backup must succeed without the journal. If this note fails, the journal merely keeps more entries.
  if (appliedIndex !== undefined) writer.call(NOTE_BACKUP, appliedIndex).catch(() => {})
  return parseJson(text) as Backup
}
