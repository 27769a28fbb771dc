// erase() and rewrap() in a process that is killed at each of their steps.
// @module-tag slow
import { cpSync } from 'node:fs'
import { join } from 'node:path'
import { beforeEach, expect, test } from 'vitest'
import { generateKey, Store } from '../../index.js'
import { filesWith } from '../cluster/nodes.js'
import { run } from '../helpers/child.js'
import { keys, payloads, secretOf } from '../helpers/encryption.js'
import { temporaryFolder } from '../helpers/stores.js'

const SUBJECTS = ['a', 'b', 'c']
const next = generateKey()

/** Kills itself at the nth beginning or end of an append, a deletion or a compaction. */
const PROGRAM = `
  import { subscribe } from 'node:diagnostics_channel'
  const [folder, keys, call, nth] = process.argv.slice(1)
  const vault = await Store.open(folder + '/vault')
  const store = await Store.open(folder + '/store', { encryption: { keys, vault } })
  let left = Number(nth)
  for (const work of ['append', 'deletion', 'compaction']) {
    for (const moment of ['end', 'asyncEnd']) {
      subscribe('tracing:tetralog:' + work + ':' + moment, () => left-- === 0 && process.kill(process.pid, 'SIGKILL'))
    }
  }
  await (call === 'erase' ? store.erase(['a', 'b']) : store.rewrap())`

async function withStore<T>(
  folder: string,
  ring: string,
  work: (store: Store, vault: Store) => Promise<T>,
) {
  await using vault = await Store.open(join(folder, 'vault'))
  await using store = await Store.open(join(folder, 'store'), { encryption: { keys: ring, vault } })
  return await work(store, vault)
}

let original: string
let wrapped: Buffer[]
beforeEach(async () => {
  original = temporaryFolder()
  wrapped = await withStore(original, keys, async (store, vault) => {
    await store.append(SUBJECTS.map((subject) => secretOf(subject, subject)))
    return (await vault.latest(SUBJECTS)).map((event) => Buffer.from(event?.bytes() as Uint8Array))
  })
})

/** Gives a copy of the stores after each kill. */
async function* killed(ring: string, call: string): AsyncGenerator<string> {
  for (let nth = 0; ; nth++) {
    const folder = temporaryFolder()
    cpSync(original, folder, { recursive: true })
    const { code, signal, stderr } = await run(PROGRAM, [folder, ring, call, `${nth}`])
    expect(stderr).toBe('')
    if (code === 0 && signal === null) return expect(nth).toBeGreaterThanOrEqual(6)
    yield folder
  }
}

const readAll = async (store: Store) => payloads(await store.all().toArray())
const keysLeft = (folder: string) =>
  wrapped.map((bytes) => filesWith(folder, bytes as never).length > 0)

test('a killed erase() erases all or none, no rewrap() brings a key back, and a second call purges it', async () => {
  for await (const folder of killed(keys, 'erase')) {
    await withStore(folder, keys, async (store) => {
      const found = await readAll(store)
      expect([SUBJECTS, [undefined, undefined, 'c']]).toContainEqual(found)
      if (found[0] === undefined) await store.rewrap()
      expect(await readAll(store)).toEqual(found)
      await store.erase(['a', 'b'])
    })
    expect(await withStore(folder, keys, readAll)).toEqual([undefined, undefined, 'c'])
    expect(keysLeft(folder).slice(0, 2)).toEqual([false, false])
  }
}, 120_000)

test('a killed rewrap() loses no key, and a second call completes it', async () => {
  const ring = `${next} ${keys}`
  for await (const folder of killed(ring, 'rewrap')) {
    await withStore(folder, ring, async (store) => {
      expect(await readAll(store)).toEqual(SUBJECTS)
      await store.rewrap()
    })
    expect(await withStore(folder, next, readAll)).toEqual(SUBJECTS)
    expect(keysLeft(folder)).toEqual([false, false, false])
  }
}, 120_000)
