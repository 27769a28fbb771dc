// Compressed exports and imports.
import { readdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { gunzipSync, gzipSync } from 'node:zlib'
import { expect, test } from 'vitest'
import { writeTo } from '../../src/features/transfer/target.js'
import { rejected, rejectedArgument } from '../helpers/refusals.js'
import { eventsOf, memoryStore, temporaryFolder } from '../helpers/stores.js'

test.each([0, 2000])(
  'an export or archive of %i events to a .gz file is compressed',
  async (count) => {
    const [store, plain] = [await memoryStore(), join(temporaryFolder(), 'events')]
    await store.append(eventsOf('e', count))
    await store.export(plain)
    await store.export(`${plain}.gz`)
    await store.delete('e', { archive: `${plain}.archive.gz` })
    for (const file of [`${plain}.gz`, `${plain}.archive.gz`])
      expect(gunzipSync(readFileSync(file)).equals(readFileSync(plain))).toBe(true)
    expect(await (await memoryStore()).import(`${plain}.gz`)).toEqual({ events: count, skipped: 0 })
  },
)

test('an export that fails midway leaves no compressed file', async () => {
  const folder = temporaryFolder()
  async function* chunks() {
    yield Buffer.from('{}\n')
    throw new Error('unreadable')
  }
  const { signal } = new AbortController()
  const place = { argument: 'target', isPrivate: false }
  await expect(writeTo(join(folder, 'a.gz'), chunks(), signal, place)).rejects.toThrow('unreadable')
  expect(readdirSync(folder)).toEqual([])
})

test('an import unpacks four layers of gzip, and no more', async () => {
  const [store, file] = [await memoryStore(), join(temporaryFolder(), 'events')]
  const packed = (times: number): Buffer =>
    times === 0 ? Buffer.from('{"entity":"e","fact":"f"}') : gzipSync(packed(times - 1))
  writeFileSync(file, packed(4))
  expect((await store.import(file)).events).toBe(1)
  writeFileSync(file, packed(5))
  expect((await rejected(() => store.import(file), 'ERR_IMPORT')).message).toContain(
    'more than 4 times',
  )
})

test.each(['events.parquet', 'events.CSV', 'events.csv.gz', 'events.ndjson.zst', 'events.tar.gz'])(
  'the name %s promises another format, so nothing is written or hidden',
  async (name) => {
    const [store, folder] = [await memoryStore(), temporaryFolder()]
    await store.append(eventsOf('e', 1))
    const archive = join(folder, name)
    await rejectedArgument(() => store.export(archive), 'target')
    await rejectedArgument(() => store.delete('e', { archive }), 'options.archive')
    await rejectedArgument(() => store.redact('e', { archive }), 'options.archive')
    expect([readdirSync(folder), await store.deletions().count()]).toEqual([[], 0])
  },
)
