// A journal in a directory, with a file for each item. It is for trying nodes on one machine: it is lost with that machine's
// disk, and network file systems do not keep the promises that it depends on.
import { createHash, randomUUID } from 'node:crypto'
import { fsync, mkdirSync, watch } from 'node:fs'
import { link, open, readFile, rename, rm, stat, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { promisify } from 'node:util'
import type { Journal, JournalItem } from 'tetralog'

/** Items have at most 1,000,000 bytes, so these stay within the 16 MiB of a read. */
const ITEMS_OF_A_READ = 16

export function directoryJournal(folder: string): Journal {
  mkdirSync(folder, { recursive: true })
  const fileOf = (n: number) => join(folder, `${n}`)
  const newDraft = () => join(folder, `draft-${randomUUID()}`)
  const bytesOf = (n: number) => readFile(fileOf(n)).catch(unless('ENOENT'))
  const sizeOf = async (n: number) => (await stat(fileOf(n)).catch(unless('ENOENT')))?.size
  const last = () => countWhile(async (n) => (await sizeOf(n)) !== undefined)
  // A pruned item leaves an empty file. If its name were free again, a slow put could take it a second time.
  const lastPruned = () => countWhile(async (n) => (await sizeOf(n)) === 0)

  async function follows(n: number, hashBefore: Uint8Array): Promise<boolean> {
    if (n === 1) return hashBefore.length === 0
    const before = await bytesOf(n - 1)
    return before !== undefined && createHash('sha256').update(before).digest().equals(hashBefore)
  }

  return {
    label: `in ${folder}`,
    last,

    async put(n, item, hashBefore) {
      if (!(await follows(n, hashBefore))) return false
      const draft = newDraft()
      try {
        await writeFile(draft, item)
        await sync(draft, 'r+')
        // Of all who link to one name, one succeeds. Nobody sees half an item.
        const isMine = await link(draft, fileOf(n)).then(() => true, unless('EEXIST'))
        if (!isMine) return false
        // Windows cannot sync a directory.
        if (process.platform !== 'win32') await sync(folder, 'r')
        return true
      } finally {
        await rm(draft, { force: true })
      }
    },

    async read(after) {
      const items: JournalItem[] = []
      for (let n = after + 1; items.length < ITEMS_OF_A_READ; n++) {
        const item = await bytesOf(n)
        if (item === undefined) break
        if (item.length > 0) items.push({ n, item })
        else if (items.length > 0) break
        else n = Math.max(n, await lastPruned())
      }
      return items
    },

    async prune(below) {
      const end = Math.min(below, await last())
      for (let n = (await lastPruned()) + 1; n < end; n++) {
        const empty = newDraft()
        await writeFile(empty, '')
        await rename(empty, fileOf(n))
      }
    },

    watch(wake) {
      // A lost hint only costs time: nodes also poll every second.
      const watcher = watch(folder, wake).on('error', wake)
      return () => watcher.close()
    },

    // Nothing stays open between calls.
    async close() {},
  }
}

/** Returns a handler that throws every error again, but for one. */
function unless(code: string): (error: NodeJS.ErrnoException) => undefined {
  return (error) => {
    if (error.code !== code) throw error
  }
}

async function sync(path: string, flags: string): Promise<void> {
  const file = await open(path, flags)
  // Under Yarn's Plug'n'Play, file.sync() throws.
  await promisify(fsync)(file.fd).finally(() => file.close())
}

/** Returns the highest number from 1 up for which something holds, which then holds for all below it too; or 0. */
async function countWhile(holds: (n: number) => Promise<boolean>): Promise<number> {
  let step = 1
  while (await holds(step * 2)) step *= 2
  let count = 0
  for (; step >= 1; step /= 2) if (await holds(count + step)) count += step
  return count
}
