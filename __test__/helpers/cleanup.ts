// What a test has opened or created. It is released when the test ends.
import { rmSync } from 'node:fs'
import { rm } from 'node:fs/promises'

export const stores = new Set<{ close(): Promise<void> }>()
export const folders = new Set<string>()
const endings: (() => Promise<unknown>)[] = []

/** Runs `end` after the test, before its stores are closed. The last one added runs first. */
export const atEnd = (end: () => Promise<unknown>): void => void endings.push(end)

export async function runEndings(): Promise<void> {
  for (const end of endings.splice(0).reverse()) await end()
}

export async function closeStores(): Promise<void> {
  // A client goes before its server.
  if (process.env.TETRALOG_WAY === 'connected')
    for (const store of [...stores].reverse()) await store.close().catch(() => {})
  await Promise.allSettled([...stores].map((store) => store.close()))
  stores.clear()
}

export async function removeFolders(): Promise<void> {
  const options = { recursive: true, force: true }
  for (const folder of folders) {
    // Windows keeps a folder while a file in it is open, so a read that is under way must be able to end.
    if (process.platform === 'win32') await rm(folder, { ...options, maxRetries: 5 })
    else rmSync(folder, options)
  }
  folders.clear()
}
