// A store that has a bucket is not changed without it, or with another one, unless that is asked for.
import { cpSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { pathToFileURL } from 'node:url'
import { describe, expect, onTestFinished, test, vi } from 'vitest'
import { type BucketOptions, generateKey, Store } from '../../index.js'
import { uploadsOf } from '../../src/cli/buckets.js'
import { MemoryJournal } from '../cluster/memory-journal.js'
import { EVENT, nodeOf } from '../cluster/nodes.js'
import { tetralog } from '../helpers/command.js'
import { openStore, temporaryFolder } from '../helpers/stores.js'
import { allowWarnings } from '../helpers/warnings.js'
import { FolderBucket } from './backups.js'
import { failsAs, IN_MEMORY, moduleWith } from './buckets.js'

vi.setConfig({ testTimeout: 60_000 })

/** Returns a closed store with one event, and its bucket. */
async function backedUp() {
  const [bucket, folder] = [new FolderBucket(), temporaryFolder()]
  const store = await bucket.open({}, folder)
  await store.append(EVENT).then(() => store.close())
  return { bucket, folder }
}

const headIn = async (bucket: FolderBucket) => (await bucket.restored()).head()

describe('without the bucket', () => {
  test('a writer and a repair are refused with the line to write, but a reader is not', async () => {
    const { bucket, folder } = await backedUp()
    for (const call of [
      () => Store.open(folder),
      () => Store.open(folder, { shared: true }),
      () => nodeOf(new MemoryJournal(), { folder }),
      () => Store.repair(folder),
    ])
      expect((await failsAs('unconfigured', call)).message).toContain(
        `bucket: { url: '${bucket.url}' }`,
      )
    expect(await (await openStore(folder, { readOnly: true })).head()).toBe(0)
    writeFileSync(join(folder, 'BUCKET'), 'damaged')
    await failsAs('unconfigured', () => Store.open(folder))
  })

  test('a copy is written with bucket: false, which holds for one opening', async () => {
    const [{ bucket, folder }, copy] = [await backedUp(), temporaryFolder()]
    cpSync(folder, copy, { recursive: true })
    await Store.repair(copy, { bucket: false })
    const store = await openStore(copy, { bucket: false })
    await store.append(EVENT).then(() => store.close())
    expect(await headIn(bucket)).toBe(0)
    await failsAs('unconfigured', () => Store.open(copy))
    rmSync(join(copy, 'BUCKET'))
    await openStore(copy)
  })

  test("a restored directory is listed, and is refused if it had the durability 'bucket'", async () => {
    const { bucket, folder } = await backedUp()
    const [copy, durable, other] = [temporaryFolder(), temporaryFolder(), new FolderBucket()]
    await Store.restore(bucket.quiet, copy)
    expect(await (await openStore(copy)).problems()).toEqual([
      { code: 'BUCKET_UNUSED', message: expect.stringContaining(bucket.url) },
    ])
    await (await bucket.open({ durability: 'bucket' }, folder)).close()
    await Store.restore(bucket.quiet, durable)
    await failsAs('unconfigured', () => Store.open(durable))
    await (await openStore(durable, { bucket: other.quiet })).append(EVENT)
    expect(await headIn(other)).toBe(1)
  })

  test('a command works beside the writer, and otherwise needs a flag', async () => {
    const { bucket, folder } = await backedUp()
    const append = (...flags: string[]) => tetralog(['append', folder, 'e', 'f', ...flags])
    for (const refused of [await append(), await tetralog(['serve', folder, '--port', '0'])])
      expect(refused).toMatchObject({ code: 1, stderr: expect.stringContaining('--no-bucket') })
    vi.stubEnv('TETRALOG_BUCKET', bucket.url)
    onTestFinished(() => void vi.unstubAllEnvs())
    expect((await append('--no-bucket')).code).toBe(0)
    expect(await headIn(bucket)).toBe(0)
    vi.unstubAllEnvs()
    const store = await bucket.open({}, folder)
    expect((await append()).code).toBe(0)
    await store.upload()
    expect(await headIn(bucket)).toBe(2)
  })

  test('a sharing process joins the writer, but never replaces it', { tags: 'slow' }, async () => {
    const { bucket, folder } = await backedUp()
    const first = await bucket.open({ shared: true }, folder)
    const guest = await openStore(folder, { shared: true, lockTimeoutMs: 3000 })
    await guest.append(EVENT)
    await first.close()
    await failsAs('unconfigured', () => guest.append(EVENT))
    const second = await bucket.open({ shared: true }, folder)
    await guest.append(EVENT).then(() => second.upload())
    expect(await headIn(bucket)).toBe(2)
  })
})

describe('another prefix', () => {
  test('is refused, also beside the writer, until movedFrom names the former one', async () => {
    const [{ bucket, folder }, other] = [await backedUp(), new FolderBucket()]
    const { message } = await failsAs('diverged', () => other.open({}, folder))
    expect(message).toContain(`movedFrom: '${bucket.url}'`)
    await failsAs('diverged', () => other.open({ bucket: other.after(other) }, folder))
    const writer = await bucket.open({ shared: true }, folder)
    await failsAs('diverged', () => other.open({ shared: true }, folder))
    await writer.close()
    await (await other.open({ bucket: other.after(bucket) }, folder)).close()
    expect(await headIn(other)).toBe(0)
    await failsAs('diverged', () => bucket.open({}, folder))
    await other.open({}, folder)
  })

  test('is named by takeover, and moved to by the flag of serve', async () => {
    const [{ bucket, folder }, other] = [await backedUp(), new FolderBucket()]
    const { stdout } = await tetralog(['takeover', folder, '--bucket', other.url, '--table'])
    expect(stdout).toContain('--bucket-moved-from')
    const moved = uploadsOf({ bucket: other.url, 'bucket-moved-from': bucket.url })
    await (await openStore(folder, { bucket: moved })).upload()
    expect(await headIn(other)).toBe(0)
  })

  test("keeps an erasure incomplete while the vault's options name the former one", async () => {
    const [first, second] = [new FolderBucket(), new FolderBucket()]
    const [ofVault, ofStore, keys] = [temporaryFolder(), temporaryFolder(), generateKey()]
    const run = async <T>(bucket: BucketOptions, work: (store: Store) => Promise<T>) => {
      await using vault = await openStore(ofVault, { bucket })
      const encryption = { keys, vault, personal: { joined: { subject: 'entity' } } }
      await using store = await openStore(ofStore, { encryption } as never)
      return await work(store)
    }
    await run(first.quiet, (store) => store.append({ entity: 'ada', fact: 'joined', payload: {} }))
    expect(await run(second.after(first), (store) => store.erase('ada'))).toMatchObject({
      complete: false,
      reasons: [{ code: 'bucket', message: expect.stringContaining('movedFrom') }],
    })
    expect(await run(second.quiet, (store) => store.erase('ada'))).toMatchObject({ complete: true })
  })

  test('may be taken by a restored directory', async () => {
    const [{ bucket }, other, folder] = [await backedUp(), new FolderBucket(), temporaryFolder()]
    await Store.restore(bucket.quiet, folder)
    await (await other.open({}, folder)).upload()
    expect(await headIn(other)).toBe(0)
  })

  test('may replace one that has never accepted the store', async () => {
    allowWarnings('BUCKET_FAILING')
    const [bucket, folder] = [new FolderBucket(), temporaryFolder()]
    await (await openStore(folder)).close()
    const url = pathToFileURL(join(temporaryFolder(), 'no', 'parent'))
    await (await openStore(folder, { bucket: { url } })).close()
    await (await bucket.open({}, folder)).upload()
  })

  test('is not implied by another path of a module', async () => {
    const folder = temporaryFolder()
    for (const url of [1, 2].map(() => moduleWith(`${IN_MEMORY}\nexport default backend`))) {
      const store = await openStore(folder, { bucket: { url } })
      await store.upload().then(() => store.close())
    }
  })
})
