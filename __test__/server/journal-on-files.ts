// A journal with a file for each item, as a module that commands in other processes can load.
import { existsSync, mkdirSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { pathToFileURL } from 'node:url'
import type { Journal, StoreOptions } from '../../index.js'
import { openStore, temporaryFolder } from '../helpers/stores.js'

const SOURCE = `
import { createHash, randomUUID } from 'node:crypto'
import fs from 'node:fs'
const at = (name) => new URL(String(name), import.meta.url)
const numbers = () => {
  if (fs.existsSync(at('cut'))) throw new Error('the way is cut')
  return fs.readdirSync(at('.')).filter((name) => /^\\d+$/.test(name)).map(Number).sort((a, b) => a - b)
}
export default {
  label: 'on files',
  async put(n, item, hashBefore) {
    if ((numbers().at(-1) ?? 0) !== n - 1) return false
    if (n > 1 && !createHash('sha256').update(fs.readFileSync(at(n - 1))).digest().equals(hashBefore)) return false
    const draft = at('draft-' + randomUUID())
    fs.writeFileSync(draft, item)
    try {
      fs.linkSync(draft, at(n))
      return true
    } catch {
      return false
    } finally {
      fs.rmSync(draft)
    }
  },
  read: async (after) => numbers().filter((n) => n > after).slice(0, 16).map((n) => ({ n, item: fs.readFileSync(at(n)) })),
  last: async () => numbers().at(-1) ?? 0,
  async prune(below) {
    for (const n of numbers()) if (n < below) fs.rmSync(at(n))
  },
  async close() {},
}
`

/** `folder` has the directories of the nodes. */
export async function journalOnFiles(folder = temporaryFolder()) {
  const items = join(temporaryFolder(), 'journal')
  const module = join(items, 'journal.mjs')
  mkdirSync(items)
  writeFileSync(module, SOURCE)
  const journal: Journal = (await import(pathToFileURL(module).href)).default
  const fileOf = (n: number) => join(items, String(n))
  const numbers = () => readdirSync(items).map(Number).filter(Number.isInteger)
  return {
    folder,
    module,
    journal,
    words: ['--journal', module],
    path: (name: string) => join(folder, name),
    last: () => Math.max(0, ...numbers()),
    item: (n: number) => readFileSync(fileOf(n)),
    replace: (n: number, item: Uint8Array) => writeFileSync(fileOf(n), item),
    remove(isLost: (n: number) => boolean) {
      for (const n of numbers().sort((a, b) => b - a)) if (isLost(n)) rmSync(fileOf(n))
    },
    cut(isCut: boolean) {
      const flag = join(items, 'cut')
      if (isCut) writeFileSync(flag, '')
      else if (existsSync(flag)) rmSync(flag)
    },
    open: (name: string, options?: StoreOptions) =>
      openStore(join(folder, name), { journal, ...options }),
  }
}
