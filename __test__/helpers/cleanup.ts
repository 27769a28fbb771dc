// What a test has opened or created. It is released when the test ends.
import { rmSync } from 'node:fs'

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

export function removeFolders(): void {
  for (const folder of folders) rmSync(folder, { recursive: true, force: true })
  folders.clear()
}
