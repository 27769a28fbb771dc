// Garbage collection among more increments than fit in memory.
import { mkdirSync, readdirSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { incrementKey } from '../../src/bucket/keys.js'
import { run } from '../helpers/child.js'
import { SCALE } from '../helpers/seeded.js'
import { FolderBucket } from './backups.js'
import { bucketAt, failsAs, IN_MEMORY, moduleWith } from './buckets.js'

const INCREMENTS = 1_000_000 * SCALE
const LEASE = '0000000001-0123456789abcdef'

test('a million increments are collected within a heap that could not hold their keys', {
  tags: 'slow',
  timeout: 240_000 * SCALE,
}, async () => {
  // Deleting them all would take minutes, so the history still needs all but the first 3,000.
  const backend = moduleWith(`
    export const counts = { listed: 0, deleted: 0, greatest: 0 }
    export default {
      async put() {},
      async get() {},
      list: async (prefix) => (prefix.startsWith('increments/') ? Promise.reject({ retryable: false }) : []),
      async listPage(_, after) {
        const keys = []
        for (let nth = Number(after.slice(-12)) + 1; nth <= ${INCREMENTS} && keys.length < 1000; nth++)
          keys.push('increments/${LEASE}-' + String(nth).padStart(12, '0'))
        counts.listed += keys.length
        return keys
      },
      async delete(key) {
        counts.deleted++
        counts.greatest = Math.max(counts.greatest, Number(key.slice(-12)))
      },
    }`)
  const program = `
    import { pathToFileURL } from 'node:url'
    import { openBucket } from './dist/src/bucket/backends/open.js'
    import { Collector, findGarbage } from './dist/src/bucket/garbage.js'
    import { BucketHistory } from './dist/src/bucket/history.js'
    import { checkLocation } from './dist/src/bucket/location.js'
    import { TIMES } from './dist/src/bucket/times.js'
    const history = new BucketHistory(await openBucket(checkLocation(process.argv[1], undefined, 'bucket')))
    const newest = { key: 'manifests/${LEASE}-000000000001.json', next: 3001, files: [], point: { at: 0 } }
    const collector = new Collector(history, TIMES, (error) => error && process.exit(2))
    await collector.delete(await findGarbage(history, newest, 0))
    collector.stop()
    console.log(JSON.stringify((await import(pathToFileURL(process.argv[1]))).counts))`
  const { code, stdout, stderr } = await run(
    program,
    [backend],
    ['--max-old-space-size=32'],
    200_000 * SCALE,
  )
  expect([code, stderr]).toEqual([0, ''])
  expect(JSON.parse(stdout)).toEqual({ listed: INCREMENTS, deleted: 3000, greatest: 3000 })
})

test('a folder lists its increments by page, while they are deleted', {
  tags: 'slow',
}, async () => {
  const { path, url } = new FolderBucket()
  mkdirSync(join(path, 'increments'), { recursive: true })
  for (let number = 1; number <= 2000; number++)
    writeFileSync(join(path, incrementKey(LEASE, number)), '')
  const [bucket, sizes] = [await bucketAt(url), [] as number[]]
  expect(await bucket.list('increments/')).toHaveLength(2000)
  await bucket.scan('increments/', (keys) => {
    sizes.push(keys.length)
    for (const key of keys) rmSync(join(path, key))
    return true
  })
  expect([sizes, readdirSync(join(path, 'increments'))]).toEqual([[1000, 1000, 0], []])
})

test('a module without pages is listed at once, and one whose pages repeat is refused', async () => {
  const plain = await bucketAt(moduleWith(`${IN_MEMORY}; export default backend`))
  await plain.put(incrementKey(LEASE, 1), Buffer.alloc(1))
  const [pages, failure] = [[] as unknown[], new Error('of the visitor')]
  await plain.scan('increments/', (keys) => pages.push(keys) > 0)
  expect(pages).toEqual([[incrementKey(LEASE, 1)]])
  await expect(plain.scan('increments/', () => Promise.reject(failure))).rejects.toBe(failure)
  const stuck = await bucketAt(
    moduleWith(
      `${IN_MEMORY}; export default { ...backend, listPage: async () => ['increments/a'] }`,
    ),
  )
  await failsAs('refused', () => stuck.list('increments/'))
})
