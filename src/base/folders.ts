import { open } from 'node:fs/promises'
import { platform } from './platform.js'

/** Makes the names in a folder durable. */
export async function syncFolder(path: string): Promise<void> {
  // Node.js cannot sync a directory there.
  if (platform === 'win32') return
  const folder = await open(path, 'r')
  await folder.sync().finally(() => folder.close())
}
