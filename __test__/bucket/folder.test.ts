// A bucket in a folder.
import { once } from 'node:events'
import * as fs from 'node:fs'
import { join } from 'node:path'
import { pathToFileURL } from 'node:url'
import { describe, expect, test } from 'vitest'
import { FileCalls } from '../../src/bucket/backends/file-calls.js'
import { temporaryFolder } from '../helpers/stores.js'
import { bucketAt, everyCall, failsAs, patterned } from './buckets.js'
import { testContract } from './contract.js'

const inFolder = (path: string) => bucketAt(pathToFileURL(path))
const body = Buffer.from('body')

describe('a bucket in a folder', () => {
  testContract(() => inFolder(join(temporaryFolder(), 'backup')))
})

test('only a put creates the folder, and keeps it private', async () => {
  const path = join(temporaryFolder(), 'backup')
  const bucket = await inFolder(path)
  expect(await bucket.list('')).toEqual([])
  expect(await bucket.get('a', Infinity)).toBeUndefined()
  await bucket.delete('a')
  expect(fs.existsSync(path)).toBe(false)
  await bucket.put('a/b', body)
  expect(fs.readFileSync(join(path, 'a', 'b'))).toEqual(body)
  if (process.platform !== 'win32') expect(fs.statSync(path).mode & 0o777).toBe(0o700)
})

test('a folder that has gone, has no parent or is a file does not look empty', async () => {
  const parent = temporaryFolder()
  const gone = await inFolder(join(parent, 'gone'))
  await gone.put('leases/1', body)
  fs.rmSync(join(parent, 'gone'), { recursive: true })
  fs.writeFileSync(join(parent, 'file'), '')
  for (const [bucket, words] of [
    [gone, 'its folder is gone'],
    [await inFolder(join(parent, 'disk', 'backup')), `${join(parent, 'disk')} does not exist`],
    [await inFolder(join(parent, 'file')), 'it is a file'],
  ] as const) {
    for (const call of everyCall(bucket))
      expect((await failsAs('refused', call)).message).toContain(words)
  }
  expect(fs.readdirSync(parent)).toEqual(['file'])
})

test('an empty folder that takes the place of the bucket is refused', async () => {
  const path = join(temporaryFolder(), 'backup')
  const bucket = await inFolder(path)
  await bucket.put('leases/1', body)
  fs.renameSync(path, `${path}-away`)
  fs.mkdirSync(path)
  for (const call of everyCall(bucket)) await failsAs('refused', call)
  fs.rmdirSync(path)
  fs.renameSync(`${path}-away`, path)
  expect(await bucket.list('leases/')).toHaveLength(1)
})

test.skipIf(!process.getuid?.())('a folder that may not be read is refused', async () => {
  const path = temporaryFolder()
  const bucket = await inFolder(path)
  await bucket.put('leases/1', body)
  fs.chmodSync(join(path, 'leases'), 0)
  try {
    for (const call of everyCall(bucket))
      expect((await failsAs('refused', call)).message).toContain('EACCES')
  } finally {
    fs.chmodSync(join(path, 'leases'), 0o700)
  }
})

test('a reader sees the old object or the new one, and no temporary file', async () => {
  const bucket = await inFolder(temporaryFolder())
  const large = patterned(9_000_000)
  await bucket.put('object', body)
  let isDone = false
  const putting = bucket.put('object', large).finally(() => {
    isDone = true
  })
  while (!isDone) {
    expect(await bucket.list('')).toEqual(['object'])
    const bytes = await bucket.get('object', Infinity)
    expect(bytes?.equals(body) || bytes?.equals(large)).toBe(true)
  }
  await putting
})

test('a put that fails or is aborted leaves no temporary file', async () => {
  const path = temporaryFolder()
  const bucket = await inFolder(path)
  await bucket.put('file', body)
  if (process.platform !== 'win32') await failsAs('refused', () => bucket.put('file/below', body))
  const controller = new AbortController()
  const watcher = fs.watch(path, () => controller.abort())
  const putting = bucket.put('large', Buffer.alloc(64 << 20), controller.signal)
  await expect(putting.finally(() => watcher.close())).rejects.toThrow('aborted')
  await expect.poll(() => fs.readdirSync(path), { timeout: 20_000 }).toEqual(['file'])
})

test("a delete removes a crash's temporary file, but a put does not", async () => {
  const [path, left] = [temporaryFolder(), '.tetralog-0000000000000000.tmp']
  for (const name of [left, 'other.tmp']) fs.writeFileSync(join(path, name), '')
  const bucket = await inFolder(path)
  expect(await bucket.list('')).toEqual(['other.tmp'])
  await bucket.put('object', body)
  expect(fs.readdirSync(path).sort()).toEqual([left, 'object', 'other.tmp'])
  await bucket.delete('object')
  expect(fs.readdirSync(path)).toEqual(['other.tmp'])
})

test("a put succeeds although another client's delete has removed its temporary file", async () => {
  const path = temporaryFolder()
  const [writer, other, large] = [await inFolder(path), await inFolder(path), patterned(9_000_000)]
  const watcher = fs.watch(path)
  const putting = writer.put('large', large)
  await once(watcher, 'change').finally(() => watcher.close())
  await Promise.all([other.delete('absent'), putting])
  expect([fs.readdirSync(path), (await other.get('large', Infinity))?.equals(large)]).toEqual([
    ['large'],
    true,
  ])
})

test('a delete removes the folders that it empties, also beside puts into them', async () => {
  const path = temporaryFolder()
  const bucket = await inFolder(path)
  await Promise.all(
    ['one', 'two', 'three'].map(async (name) => {
      for (let round = 0; round < 15; round++) {
        await bucket.put(`files/lease/${name}`, body)
        expect(await bucket.get(`files/lease/${name}`, Infinity)).toEqual(body)
        await bucket.delete(`files/lease/${name}`)
      }
    }),
  )
  expect(fs.readdirSync(path)).toEqual([])
})

test('calls that hang take two threads of the pool at most, and an aborted one never starts', async () => {
  const calls = new FileCalls()
  const started: string[] = []
  const endings: (() => void)[] = []
  const hang = (name: string, signal?: AbortSignal) =>
    calls.run(() => {
      started.push(name)
      return new Promise<void>((resolve) => endings.push(resolve))
    }, signal)
  const controller = new AbortController()
  const [first, , aborted] = [
    hang('a'),
    hang('b'),
    hang('c', controller.signal),
    hang('d'),
    hang('e'),
  ]
  controller.abort()
  await expect(aborted).rejects.toThrow('aborted')
  expect(started).toEqual(['a', 'b'])
  endings[0]?.()
  await first
  await expect.poll(() => started).toEqual(['a', 'b', 'd'])
})
