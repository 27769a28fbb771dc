// Compressed exports and imports.
import { randomBytes } from 'node:crypto'
import { readdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { Readable } from 'node:stream'
import { buffer } from 'node:stream/consumers'
import { gunzipSync } from 'node:zlib'
import { expect, test } from 'vitest'
import { writeTo } from '../../src/transfer/target.js'
import { zstdCompressed, zstdDecompressed } from '../../src/transfer/zstd.js'
import { tetralog } from '../helpers/command.js'
import { hasZstd, zstd } from '../helpers/compression.js'
import { rejected, rejectedArgument } from '../helpers/refusals.js'
import { eventsOf, memoryStore, temporaryFolder } from '../helpers/stores.js'

const toZstd = (bytes: Buffer) => buffer(zstdCompressed(Readable.from([bytes])))
const fromZstd = (bytes: Buffer) => buffer(zstdDecompressed(Readable.from([bytes])))
/** Random payloads make the compressed text longer than a piece of the stream. */
const linesOf = (count: number): Buffer =>
  Buffer.from(
    Array.from({ length: count }, (_, nth) => {
      const payload = randomBytes(200).toString('hex')
      return `${JSON.stringify({ entity: 'e', fact: `f${nth}`, payload })}\n`
    }).join(''),
  )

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

test.each(['a.gz', 'a.zst'])('an export to %s that fails midway leaves no file', async (name) => {
  const folder = temporaryFolder()
  async function* chunks() {
    yield Buffer.from('{}\n')
    throw new Error('unreadable')
  }
  const { signal } = new AbortController()
  const place = { argument: 'target', isPrivate: false }
  await expect(writeTo(join(folder, name), chunks(), signal, place)).rejects.toThrow('unreadable')
  expect(readdirSync(folder)).toEqual([])
})

test.each([
  'events.parquet',
  'events.CSV',
  'events.csv.gz',
  'events.csv.zst',
  'events.zst.gz',
  'events.tar.gz',
])('the name %s promises another format, so nothing is written or hidden', async (name) => {
  const [store, folder] = [await memoryStore(), temporaryFolder()]
  await store.append(eventsOf('e', 1))
  const archive = join(folder, name)
  await rejectedArgument(() => store.export(archive), 'target')
  await rejectedArgument(() => store.delete('e', { archive }), 'options.archive')
  await rejectedArgument(() => store.redact('e', { archive }), 'options.archive')
  expect([readdirSync(folder), await store.deletions().count()]).toEqual([[], 0])
})

test.each([0, 2000])(
  'an export or archive of %i events to a .zst file is compressed',
  async (count) => {
    const [store, plain] = [await memoryStore(), join(temporaryFolder(), 'events.ndjson')]
    await store.import([linesOf(count)])
    await store.export(plain)
    await store.export(`${plain}.zst`)
    await store.delete('e', { archive: `${plain}.archive.ZST` })
    for (const file of [`${plain}.zst`, `${plain}.archive.ZST`]) {
      const restored = hasZstd
        ? zstd(['-d'], readFileSync(file))
        : await fromZstd(readFileSync(file))
      expect(restored.equals(readFileSync(plain))).toBe(true)
    }
    expect(await (await memoryStore()).import(`${plain}.zst`)).toEqual({
      events: count,
      skipped: 0,
    })
  },
)

test.runIf(hasZstd).each([['-1'], ['-12'], ['--long=31'], ['--no-check', '--fast=9']])(
  'a file of zstd %s is imported, also if it has several frames',
  async (...words) => {
    const lines = linesOf(2000)
    const skippable = Buffer.from('502a4d1803000000616263', 'hex')
    const frames = [lines.subarray(0, 1000), lines.subarray(1000)].map((part) => zstd(words, part))
    for (const parts of [frames, [skippable, ...frames, skippable]]) {
      expect((await (await memoryStore()).import([Buffer.concat(parts)])).events).toBe(2000)
    }
  },
)

test('zstd is recognised in a stream of single bytes, and on the standard input', async () => {
  const packed = await toZstd(linesOf(3))
  const bytes = Readable.from([...packed].map((byte) => Buffer.of(byte)))
  expect((await (await memoryStore()).import(bytes)).events).toBe(3)
  const [data, file] = [join(temporaryFolder(), 'data'), join(temporaryFolder(), 'all.zst')]
  expect((await tetralog(['import', data, '--create'], packed)).code).toBe(0)
  expect((await tetralog(['export', data, file])).code).toBe(0)
  expect(String(await fromZstd(readFileSync(file))).split('\n')).toHaveLength(4)
})

test('a zstd file that is cut or damaged is refused', async () => {
  const [store, packed] = [await memoryStore(), await toZstd(linesOf(3))]
  const cut = [4, 5, 20, packed.length - 4, packed.length - 1].map((end) => packed.subarray(0, end))
  const wrongSum = Buffer.from(packed).fill(0, packed.length - 4)
  for (const bytes of [...cut, wrongSum, Buffer.concat([packed, Buffer.from('and more')])]) {
    const { message } = await rejected(() => store.import([bytes]), 'ERR_IMPORT')
    expect(message).toContain(
      'the compressed data is damaged, ends too early or has other bytes after it',
    )
  }
})

test('a few bytes of zstd that stand for many are decompressed piece by piece', async () => {
  // One of these sizes ends exactly where a piece does.
  for (const length of [8 << 20, (8 << 20) + 1]) {
    const packed = await toZstd(Buffer.alloc(length))
    const sizes: number[] = []
    for await (const piece of zstdDecompressed(Readable.from([packed]))) sizes.push(piece.length)
    expect(sizes.reduce((sum, size) => sum + size)).toBe(length)
    expect(Math.max(...sizes)).toBeLessThanOrEqual(256 << 10)
  }
})
