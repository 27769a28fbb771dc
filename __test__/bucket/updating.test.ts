// A deployment is rolled back to the previous machine, whose directory another one has succeeded.
// @module-tag slow
import { existsSync, mkdirSync, readdirSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test, vi } from 'vitest'
import { generateKey, Store, type StoreOptions } from '../../index.js'
import { copyOf, EVENT } from '../cluster/nodes.js'
import { tetralog } from '../helpers/command.js'
import { coldFiles, fillSegments, offloading } from '../helpers/compression.js'
import { openStore, temporaryFolder } from '../helpers/stores.js'
import { allowWarnings, warningsOf } from '../helpers/warnings.js'
import { contentsOf, FolderBucket } from './backups.js'
import { failsAs } from './buckets.js'
import { coldIn, coldStore } from './cold-stores.js'

vi.setConfig({ testTimeout: 120_000 })
allowWarnings('BUCKET_FAILING')

type Work = (store: Store) => Promise<unknown>

const append: Work = (store) => store.append(EVENT)

/** Runs the store on the machine `blue`, and then on `green`. Returns what the store holds afterwards. */
async function deployed(work: Work, options: StoreOptions = {}, first = append) {
  const [bucket, blue, green] = [new FolderBucket(), temporaryFolder(), temporaryFolder()]
  const run = async (folder: string, step: Work) => {
    await using store = await bucket.open(options, folder)
    await step(store)
    return await contentsOf(store)
  }
  await run(blue, first)
  return { bucket, blue, green, run, contents: await run(green, work) }
}

test.each<[string, Work]>([
  ['started a consumer', (store) => store.consume('mails', {}, () => {}, { from: 'start' })],
  ['appended', append],
  ['set a value', (store) => store.meta.set('value', 2)],
  [
    'purged events',
    (store) => store.delete(EVENT.entity).then(() => store.compact({ purgeBucket: true })),
  ],
])('the old directory is brought up to date after its successor has %s', async (_, work) => {
  const { bucket, blue, green, run, contents } = await deployed(work)
  const warnings = await warningsOf('BUCKET_FAILING', async () =>
    expect(await run(blue, async () => {})).toEqual(contents),
  )
  expect(warnings).toEqual([expect.stringContaining('brought up to date')])
  const later = await run(blue, append)
  expect(await run(green, async () => {})).toEqual(later)
  expect(await contentsOf(await bucket.restored())).toEqual(later)
})

test('a directory keeps its values if its successor may have started without them', async () => {
  const [bucket, blue] = [new FolderBucket(), temporaryFolder()]
  const run = async (folder: string, value: number) => {
    await using store = await bucket.open({}, folder)
    await store.meta.set('value', value)
  }
  await run(blue, 1)
  const green = copyOf(blue)
  await run(blue, 2)
  {
    // The compaction gives the outdated copy a state log that is newer than the bucket's.
    await using offline = await openStore(green, { bucket: false })
    await offline.meta.set('value', 3)
    await offline.compact()
  }
  await run(green, 4)
  await failsAs('diverged', () => bucket.open({}, blue))
  expect(await (await openStore(blue, { bucket: false })).meta.get('value')).toBe(2)
})

test('a protected store is brought up to date', async () => {
  const { blue, run, contents } = await deployed(append, { integrity: { keys: generateKey() } })
  expect(await run(blue, async (store) => expect((await store.verify()).ok).toBe(true))).toEqual(
    contents,
  )
})

test('all processes of a shared directory open while one brings it up to date', async () => {
  const { bucket, blue, contents } = await deployed(append)
  const stores = await Promise.all([1, 2, 3].map(() => bucket.open({ shared: true }, blue)))
  for (const store of stores) expect(await contentsOf(store)).toEqual(contents)
  await Promise.all(stores.map((store) => store.append(EVENT, { durability: 'bucket' })))
  expect(await (await bucket.restored()).head()).toBe(4)
})

test('an erasure on the new machine holds on the old one', async () => {
  const [ofStore, ofVault, keys] = [new FolderBucket(), new FolderBucket(), generateKey()]
  const machine = () => {
    const [data, folder] = [temporaryFolder(), temporaryFolder()]
    return async <T>(work: (store: Store) => Promise<T>): Promise<T> => {
      await using vault = await ofVault.open({}, folder)
      await using store = await ofStore.open({ encryption: { keys, vault } }, data)
      return await work(store)
    }
  }
  const [blue, green] = [machine(), machine()]
  const secretOf = (subject: string) => ({ ...EVENT, encrypt: { subject }, payload: subject })
  await blue((store) => store.append(secretOf('ada')))
  await green((store) => store.append(secretOf('bob')).then(() => store.erase('ada')))
  const events = await blue((store) => store.all().toArray())
  expect(events.map(({ payload }) => payload)).toEqual([undefined, 'bob'])
})

test('cold segments stay cold, also those that the successor has rewritten', async () => {
  const bucket = new FolderBucket()
  const { folder, open, options } = await coldStore(bucket)
  const green = await openStore(temporaryFolder(), options)
  await green.delete('order:1')
  await green.compact()
  const count = await green.all().count()
  await green.close()
  expect(await (await open()).all().toArray()).toHaveLength(count)
  expect(coldFiles(folder)).not.toEqual([])
})

test('a directory keeps segments whose only other copy is lost', async () => {
  const { bucket, blue, green } = await deployed(append, {}, fillSegments)
  await using successor = await openStore(green, coldIn(bucket))
  await offloading(green)
  await successor.close()
  for (const key of bucket.keys('files/').filter((one) => one.endsWith('01.seg.zst')))
    rmSync(join(bucket.path, key))
  await failsAs('missing', () => bucket.open({}, blue))
  expect(existsSync(join(blue, '.clone'))).toBe(false)
  expect(await (await openStore(blue, { bucket: false })).all().toArray()).toHaveLength(3500)
})

test.each<[string, Work]>([
  ['an event', append],
  ['a value', (store) => store.meta.set('value', 'only here')],
  ['a deletion', (store) => store.delete(EVENT.entity)],
  ['a pending purge', (store) => store.compact({ purgeBucket: true })],
])('a directory with %s that the bucket lacks is refused, and stays as it is', async (_, work) => {
  const { bucket, blue } = await deployed((store) => store.append([EVENT, EVENT]))
  const store = await openStore(blue, { bucket: false })
  await work(store)
  const contents = await contentsOf(store)
  await store.close()
  const keys = bucket.keys()
  await failsAs('diverged', () => bucket.open({}, blue))
  expect(bucket.keys()).toEqual(keys)
  expect(await contentsOf(await openStore(blue, { bucket: false }))).toEqual(contents)
})

test('neither a restored point nor a command is brought up to date', async () => {
  const { bucket, blue } = await deployed(append)
  const restored = temporaryFolder()
  await Store.restore(bucket.quiet, restored, { asOf: 0 })
  await failsAs('diverged', () => bucket.open({}, restored))
  expect((await tetralog(['compact', blue, '--bucket', bucket.url])).code).toBe(1)
  expect(await (await openStore(blue, { bucket: false })).head()).toBe(0)
})

test('after a takeover, the earlier directories are no ancestors', async () => {
  const { bucket, blue, run } = await deployed(append, {}, (store) => store.meta.set('value', 1))
  const fork = copyOf(blue)
  const store = await openStore(fork, { bucket: false })
  await store.append({ entity: 'other', fact: 'f' }).then(() => store.close())
  await tetralog(['takeover', fork, '--bucket', bucket.url, '--yes'])
  await run(fork, append)
  await failsAs('diverged', () => bucket.open({}, blue))
})

test.each<[string, readonly string[]]>([
  ['during the download', []],
  ['before the old files are removed', ['UNFINISHED']],
  ['while they are removed', ['UNFINISHED', 'MANIFEST', 'segments']],
])('the next start finishes an update that was killed %s', async (_, changed) => {
  const { blue, run, contents } = await deployed(append)
  mkdirSync(join(blue, '.clone', 'segments'), { recursive: true })
  writeFileSync(join(blue, '.clone', 'segments', '0000000001.seg'), 'a part')
  for (const name of changed) {
    if (name === 'UNFINISHED') writeFileSync(join(blue, name), 'clone 1\n')
    else rmSync(join(blue, name), { recursive: true })
  }
  expect(await run(blue, async () => {})).toEqual(contents)
  expect(readdirSync(blue).filter((name) => /clone|UNFINISHED/.test(name))).toEqual([])
})

test('an update that was killed makes no new store while the bucket is unmounted', async () => {
  const { bucket, blue, run, contents } = await deployed(append)
  writeFileSync(join(blue, 'UNFINISHED'), 'clone 1\n')
  rmSync(join(blue, 'MANIFEST'))
  const mount = bucket.takeAway()
  mkdirSync(bucket.path)
  for (const _ of [1, 2]) await failsAs('refused', () => bucket.open({}, blue))
  rmSync(bucket.path, { recursive: true })
  mount()
  expect(await run(blue, async () => {})).toEqual(contents)
})
