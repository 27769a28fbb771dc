// What the writer's thread does once it holds the lock of a shared directory.

import { bucketBackup } from '../../bucket/store/interface.js'
import { attach, type NativeStore } from '../../core/addon/binding.js'
import { closeStore } from '../../core/close.js'
import { systemTime } from '../../core/loop/time.js'
import { declarationRecord } from '../../personal/declaring/declaration-record.js'
import { startChecks } from '../../problems/checks.js'
import { listenLocally } from '../../remote/shared/listener.js'
import type { WritingOptions } from '../../remote/shared/writing-options.js'
import { beginBackup } from '../bucket/backup.js'
import { becomeNode, openOwn } from '../embedded.js'
import { WRITER_CALLS } from '../parts.js'

/** The longest that the final upload may delay the next writer, which uploads whatever remains. */
const HANDOVER_MS = 2000

/**
 * Serves the calls of all processes, until `toEnd` resolves or a process asks for the lock. Returns true in the second
 * case.
 */
export async function writeForAll(
  locked: NativeStore,
  directory: string,
  options: WritingOptions,
  toEnd: Promise<void>,
  ending: AbortSignal,
): Promise<boolean> {
  const settings = { ...options, upcast: undefined, schemas: undefined }
  const progressOptions = { signal: undefined, onProgress: undefined }
  const context = await openOwn(
    settings,
    directory,
    progressOptions,
    systemTime,
    async (_, onOutcomes) => attach(locked.key(), onOutcomes) as NativeStore,
  )
  locked.detach()
  // This may wait a long time for another machine's lease, which is why it takes the abort signal.
  await beginBackup(context, options.bucket, ending)
  bucketBackup(context)?.setCloseTimeout(HANDOVER_MS)
  if (options.node !== undefined) await becomeNode(context, options.node, progressOptions)
  await declarationRecord(context).recover()
  startChecks(context)
  let resign = (): void => {}
  const resigned = new Promise<true>((resolve) => {
    resign = () => resolve(true)
  })
  let hasResigned = false
  try {
    const listening = await listenLocally({
      directory,
      open: () => context,
      calls: WRITER_CALLS,
      isShared: true,
      resign,
    })
    hasResigned = (await Promise.race([resigned, toEnd])) === true
    // Upload while still listening, so that other processes can keep writing however long it takes.
    if (!hasResigned)
      await bucketBackup(context)
        ?.upload()
        .catch(() => {})
    await listening.close()
  } finally {
    // Closing a poisoned store fails, but the process that asked this writer to resign already has that error.
    await closeStore(context).catch((error: unknown) => hasResigned || Promise.reject(error))
  }
  return hasResigned
}
