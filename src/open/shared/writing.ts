// What the writer's thread does once it holds the lock of a shared directory.

import { attach, type NativeStore } from '../../core/addon/binding.js'
import { closeStore } from '../../core/close.js'
import { systemTime } from '../../core/loop/time.js'
import { startChecks } from '../../problems/checks.js'
import { listenLocally } from '../../remote/shared/listener.js'
import type { WritingOptions } from '../../remote/shared/writing-options.js'
import { beginBackup } from '../bucket/backup.js'
import { becomeNode, openOwn } from '../embedded.js'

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
  context.bucket?.setCloseTimeout(HANDOVER_MS)
  if (options.node !== undefined) await becomeNode(context, options.node, progressOptions)
  await context.declaration.recover()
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
      isShared: true,
      resign,
    })
    hasResigned = (await Promise.race([resigned, toEnd])) === true
    // Upload while still listening, so that other processes can keep writing however long it takes.
    if (!hasResigned) await context.bucket?.upload().catch(() => {})
    await listening.close()
  } finally {
    // Closing a poisoned store fails, but the process that asked this writer to resign already has that error.
    await closeStore(context).catch((error: unknown) => hasResigned || Promise.reject(error))
  }
  return hasResigned
}
