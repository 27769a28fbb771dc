// Reads the format of a store before it is opened.

import { open as openFile } from 'node:fs/promises'
import { join } from 'node:path'
import { STORE_FORMAT } from '../core/addon/layouts.js'

/** Whether opening the store for writing will upgrade its format. The engine reports a manifest that is unreadable. */
export async function hasEarlierFormat(path: string): Promise<boolean> {
  const file = await openFile(join(path, 'MANIFEST')).catch(() => undefined)
  const { at, newest } = STORE_FORMAT
  const start = Buffer.alloc(at + 4)
  const read = await file?.read(start).catch(() => undefined)
  await file?.close()
  return read?.bytesRead === start.length && start.readUInt32LE(at) < newest
}
