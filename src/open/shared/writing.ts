// The work of the thread that has the lock of a shared directory.

import { systemTime } from '../../base/loop/time.js'
import { closeStore } from '../../log/close.js'
import { attach, type NativeStore } from '../../native/binding.js'
import { beginBackup } from '../bucket/backup.js'
import { becomeNode, openOwn } from '../embedded.js'
import type { WritingOptions } from './dialer.js'
import { listenLocally } from './listener.js'

/** The most time for which the last upload keeps the next writer waiting. That one sends the rest. */
const HANDOVER_MS = 2000

/** Takes the calls of all processes, until `toEnd` resolves or one of them asks for the lock. Returns whether one has. */
export async function writeForAll(
  locked: NativeStore,
  directory: string,
  options: WritingOptions,
  toEnd: Promise<void>,
  ending: AbortSignal,
): Promise<boolean> {
  const settings = { ...options, upcast: undefined, schemas: undefined }
  const progressOptions = { signal: undefined, onProgress: undefined }
  const open = await openOwn(
    settings,
    directory,
    progressOptions,
    systemTime,
    async (_, onOutcomes) => attach(locked.key(), onOutcomes) as NativeStore,
  )
  locked.detach()
  // It may wait for the lease of another machine.
  await beginBackup(open, options.bucket, ending)
  open.bucket?.limitClosing(HANDOVER_MS)
  if (options.node !== undefined) await becomeNode(open, options.node, progressOptions)
  let resign = (): void => {}
  const resigned = new Promise<true>((resolve) => {
    resign = () => resolve(true)
  })
  let hasResigned = false
  try {
    const listening = await listenLocally({ directory, open: () => open, isShared: true, resign })
    hasResigned = (await Promise.race([resigned, toEnd])) === true
    // The other processes go on writing meanwhile, however long this takes.
    if (!hasResigned) await open.bucket?.upload().catch(() => {})
    await listening.close()
  } finally {
    // Whoever has asked a poisoned writer for the lock knows its error.
    await closeStore(open).catch((error: unknown) => hasResigned || Promise.reject(error))
  }
  return hasResigned
}
