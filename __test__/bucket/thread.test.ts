// The bucket's thread is ended, or dies, as it does when a library leaves a rejection unhandled.
import { execFileSync } from 'node:child_process'
import {
  closeSync,
  constants,
  existsSync,
  openSync,
  readdirSync,
  readlinkSync,
  realpathSync,
  rmSync,
  writeFileSync,
} from 'node:fs'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { expect, test, vi } from 'vitest'
import { Store } from '../../index.js'
import { start } from '../helpers/child.js'
import { fillSegments, hasZstd, offloading, SMALL } from '../helpers/compression.js'
import { openStore, temporaryFolder } from '../helpers/stores.js'
import { allowWarnings, warningsOf } from '../helpers/warnings.js'
import { FolderBucket } from './backups.js'
import { failsAs, moduleWith } from './buckets.js'

vi.setConfig({ testTimeout: 90_000 })
allowWarnings('BUCKET_FAILING', 'TETRALOG_HANDLER_FAILED')

const BACKEND = new URL('../../dist/benchmark/cold/folder-objects.js', import.meta.url).href
const EVENT = { entity: 'order:1', fact: 'placed' }

const eventually = (check: () => unknown) => vi.waitFor(check, { timeout: 60_000, interval: 100 })

/** Opens a store whose thread dies at its next put or get once `fatal` exists, and cannot start while `broken` exists. */
async function fragileStore(more: { localBytes?: number } = {}) {
  const [files, folder] = [new FolderBucket(), temporaryFolder()]
  const [fatal, broken] = [join(folder, 'fatal'), join(folder, 'broken')]
  const url = moduleWith(`
    import { existsSync, rmSync } from 'node:fs'
    import { objectsIn } from ${JSON.stringify(BACKEND)}
    const [root, fatal, broken] = ${JSON.stringify([files.path, fatal, broken])}
    if (existsSync(broken)) throw new Error('no credentials')
    const objects = objectsIn(root)
    const fragile = (call) => (...given) => {
      if (existsSync(fatal)) {
        rmSync(fatal)
        void Promise.reject(new Error('a refresh timed out'))
      }
      return call(...given)
    }
    export default { ...objects, put: fragile(objects.put), get: fragile(objects.get) }`)
  const path = temporaryFolder()
  const open = () => openStore(path, { ...SMALL, bucket: { url, intervalMs: 3_600_000, ...more } })
  const store = await open()
  await store.append(EVENT)
  await store.upload()
  const problem = async () => (await store.stats()).bucket?.problem
  return { store, path, open, url, files, fatal, broken, problem }
}

test('a thread that dies causes a warning, and a new one continues the backup', async () => {
  const { store, files, fatal, problem } = await fragileStore()
  const warnings = await warningsOf('TETRALOG_HANDLER_FAILED', async () => {
    writeFileSync(fatal, '')
    await store.append(EVENT)
    await store.upload().catch(() => {})
    await store.append(EVENT)
    await eventually(() => store.upload())
  })
  expect(warnings).toEqual([expect.stringContaining('a refresh timed out')])
  expect(await problem()).toBeUndefined()
  expect(await (await files.restored()).all().count()).toBe(3)
})

test('until a new thread works, stats() has a problem and no upload resolves', {
  tags: 'slow',
}, async () => {
  const { store, fatal, broken, problem } = await fragileStore()
  for (const path of [broken, fatal]) writeFileSync(path, '')
  await store.append(EVENT)
  const uploading = store.upload().catch(() => {})
  await eventually(() => expect(existsSync(fatal)).toBe(false))
  // The thread's last report and the news of its death arrive together, as in a busy program.
  Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 300)
  await uploading
  await eventually(async () => expect(await problem()).toBeDefined())
  while (!(await problem())?.message.includes('no credentials')) {
    expect(await problem()).toBeDefined()
    await expect(store.upload()).rejects.toMatchObject({ code: 'ERR_BUCKET' })
    await sleep(10)
  }
  rmSync(broken)
  await eventually(() => store.upload())
  expect(await problem()).toBeUndefined()
})

test.runIf(hasZstd)(
  'a new thread finishes the purge of the one that died',
  { tags: 'slow' },
  async () => {
    const { store, files, fatal } = await fragileStore()
    await store.append({ entity: 'user:1', fact: 'joined', payload: 'a secret' })
    await store.upload()
    expect(files.objectsWith('a secret')).not.toEqual([])
    await store.delete('user:1')
    writeFileSync(fatal, '')
    await failsAs('unreachable', () => store.compact({ purgeBucket: true }))
    await eventually(() => expect(files.objectsWith('a secret')).toEqual([]))
  },
)

test('a store opens although its first thread dies, and the next one uploads', {
  tags: 'slow',
}, async () => {
  const { store, open, files, fatal } = await fragileStore()
  await store.close()
  writeFileSync(fatal, '')
  const reopened = await open()
  await reopened.append(EVENT)
  await eventually(() => reopened.upload())
  expect([existsSync(fatal), await (await files.restored()).all().count()]).toEqual([false, 2])
})

test('cold reads recover after the module has failed to load', { tags: 'slow' }, async () => {
  const { store, path, url, broken } = await fragileStore({ localBytes: 0 })
  await fillSegments(store)
  await store.upload()
  await offloading(path)
  await store.close()
  writeFileSync(broken, '')
  const reader = await openStore(path, { readOnly: true, bucket: { url } })
  await expect(reader.event(0)).rejects.toThrow('no credentials')
  rmSync(broken)
  await eventually(async () => expect(await reader.event(0)).toMatchObject(EVENT))
})

test("nothing is uploaded while the program's exit listeners run", { tags: 'slow' }, async () => {
  const bucket = new FolderBucket()
  const program = `
    const [folder, url] = process.argv.slice(-2)
    process.on('exit', () => {
      store.appendSync({ entity: 'order:1', fact: 'paid' })
      Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 1000)
    })
    const store = await Store.open(folder, { bucket: { url, intervalMs: 20 } })
    await store.append(${JSON.stringify(EVENT)}, { durability: 'bucket' })
    process.exit()`
  const folder = temporaryFolder()
  expect(await start(program, [folder, bucket.url]).ended).toMatchObject({ code: 0, stderr: '' })
  expect(await (await bucket.restored()).head()).toBe(0)
  await (await bucket.open({}, folder)).upload()
  expect(await (await bucket.restored()).head()).toBe(1)
})

const openFiles = () =>
  readdirSync('/proc/self/fd')
    .map((descriptor) => `/proc/self/fd/${descriptor}`)
    .flatMap((link) => unlessFailing(() => readlinkSync(link)) ?? [])

function unlessFailing<T>(call: () => T): T | undefined {
  try {
    return call()
  } catch {
    return undefined
  }
}

type Begin = (folder: string, url: string, signal: AbortSignal) => Promise<unknown>

const opening =
  (shared: boolean): Begin =>
  async (folder, url, signal) =>
    (await Store.open(folder, { shared, bucket: { url }, signal })).close()

test.runIf(process.platform === 'linux').each<[string, Begin]>([
  ['an opening', opening(false)],
  ['the opening of a shared store', opening(true)],
  ['a restore', (_, url, signal) => Store.restore({ url }, temporaryFolder(), { signal })],
])(
  '%s that is aborted while the thread opens a file leaves no file open',
  { tags: 'slow' },
  async (_, begin) => {
    const [bucket, folder] = [new FolderBucket(), temporaryFolder()]
    await (await bucket.open({}, folder)).close()
    // Opening a named pipe for reading blocks until it has a writer.
    const lease = realpathSync(join(bucket.path, ...bucket.keys('leases/')))
    rmSync(lease)
    execFileSync('mkfifo', [lease])
    for (let [ms, wasBlocked] = [400, false]; !wasBlocked; ms *= 2) {
      const signal = AbortSignal.timeout(ms)
      const ended = begin(folder, bucket.url, signal).catch((error: unknown) => error)
      await sleep(ms + 300)
      // This fails if the thread has not reached the pipe yet.
      const writer = unlessFailing(() => openSync(lease, constants.O_WRONLY | constants.O_NONBLOCK))
      wasBlocked = writer !== undefined
      const descriptor = writer ?? openSync(lease, 'r+')
      const outcome = await ended
      closeSync(descriptor)
      // An opening waits only two seconds for its bucket, so a late attempt may succeed.
      expect([signal.reason, undefined]).toContain(outcome)
    }
    expect(openFiles()).not.toContain(lease)
  },
)
