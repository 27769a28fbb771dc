// Compressed segments, as programs see them.
import { spawnSync } from 'node:child_process'
import { readdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { Readable } from 'node:stream'
import { text } from 'node:stream/consumers'
import { expect, test, vi } from 'vitest'
import { generateKey, Store, verifyLinks } from '../../index.js'
import { isZstd, zstdDecompressed } from '../../src/transfer/zstd.js'
import { tetralog } from '../helpers/command.js'
import {
  COMPRESSING,
  compressedFiles,
  compression,
  fillSegments,
  hasZstd,
  SMALL,
  zstd,
} from '../helpers/compression.js'
import { overwrite } from '../helpers/damage.js'
import { storeOfFixture } from '../helpers/fixtures.js'
import { rejected, rejectedArgument } from '../helpers/refusals.js'
import { openStore, temporaryFolder, testOfWriter, testWithFiles } from '../helpers/stores.js'
import { warningsOf } from '../helpers/warnings.js'

async function compressedStore(options = {}) {
  const folder = temporaryFolder()
  const store = await openStore(folder, { ...COMPRESSING, ...options })
  await fillSegments(store)
  await compression(folder)
  return { folder, store }
}

const numbersOf = async (events: AsyncIterable<{ payload: unknown }>): Promise<number[]> => {
  const numbers: number[] = []
  for await (const { payload } of events) numbers.push((payload as { number: number }).number)
  return numbers
}

const counting = (length: number, step = 1, first = 0): number[] =>
  Array.from({ length }, (_, nth) => first + nth * step)

/** Whether a file of the log has a text, before or after decompressing it. */
async function logHas(folder: string, wanted: string): Promise<boolean> {
  for (const name of readdirSync(join(folder, 'segments'))) {
    // Maintenance may replace an index meanwhile.
    if (!name.includes('.seg')) continue
    const bytes = readFileSync(join(folder, 'segments', name))
    const content = isZstd(bytes) ? await text(zstdDecompressed(Readable.from([bytes]))) : bytes
    if (content.includes(wanted)) return true
  }
  return false
}

test('old segments are compressed in the background, and every kind of read still works', async () => {
  const { store } = await compressedStore({ cacheBytes: 1 << 20 })
  await vi.waitFor(async () => {
    const { bytes, diskBytes } = await store.stats()
    expect(diskBytes).toBeLessThan(bytes / 3)
  }, 20_000)
  expect(await numbersOf(store.all())).toEqual(counting(3500))
  expect(await numbersOf(store.all({ backwards: true }))).toEqual(counting(3500, -1, 3499))
  expect(await numbersOf(store.stream('order:3'))).toEqual(counting(350, 10, 3))
  expect(await numbersOf(store.query({ payload: { number: 1234 } }))).toEqual([1234])
  expect((await verifyLinks(await store.stream('order:3').toArray())).ok).toBe(true)
  await store.indexes.create({ name: 'number', on: 'payload.number' })
  expect(await numbersOf(store.query({ payload: { number: 77 } }))).toEqual([77])
  const unless = { match: { payload: { number: 5 } } }
  await expect(store.append({ entity: 'e', fact: 'f' }, { unless })).rejects.toMatchObject({
    code: 'ERR_CONDITION_FAILED',
  })
  expect(await store.verify()).toMatchObject({ ok: true, events: 3500 })
})

test('a store without the option reads compressed segments, and purges them', {
  tags: 'slow',
}, async () => {
  const { folder, store: first } = await compressedStore()
  await first.close()
  const store = await openStore(folder, SMALL)
  const [early] = await store.stream('order:3').toArray()
  await store.delete('order:3')
  await store.redact('order:4')
  await store.retention.set({ name: 'none', match: { entity: 'order:5' }, maxCount: 1 })
  expect(await logHas(folder, 'note of order:3')).toBe(true)
  await store.compact()
  for (const gone of ['note of order:3', 'note of order:4', '"number":5,'])
    expect(await logHas(folder, gone), gone).toBe(false)
  expect(compressedFiles(folder).length).toBeGreaterThanOrEqual(3)
  expect(await numbersOf(store.stream('order:6'))).toEqual(counting(350, 10, 6))
  expect(early?.entity).toBe('order:3')
  expect((await store.verify()).ok).toBe(true)
})

test('encrypted events of a protected store are compressed, read and erased', {
  tags: 'slow',
}, async () => {
  const [folder, vault] = [temporaryFolder(), await Store.memory()]
  const options = { integrity: { keys: generateKey() }, encryption: { keys: generateKey(), vault } }
  const store = await openStore(folder, { ...COMPRESSING, ...options })
  await store.append({ entity: 'u', fact: 'f', payload: 'Ada', encrypt: { subject: 'ada' } })
  await fillSegments(store)
  await compression(folder)
  expect((await store.latest('u'))?.payload).toBe('Ada')
  await store.erase('ada')
  expect((await store.latest('u'))?.payload).toBeUndefined()
  expect(await store.verify()).toMatchObject({ ok: true, authenticated: 3501 })
  await store.close()
  await vault.close()
})

testOfWriter('a store without the option stays plain', { tags: 'slow' }, async () => {
  const [plain, other] = [temporaryFolder(), temporaryFolder()]
  const store = await openStore(plain, SMALL)
  const distant = await openStore(other, { ...SMALL, compressAfterBytes: 1e9 })
  await Promise.all([fillSegments(store), fillSegments(distant)])
  await compressedStore()
  expect([...compressedFiles(plain), ...compressedFiles(other)]).toEqual([])
  const { bytes, diskBytes } = await store.stats()
  expect(diskBytes).toBe(bytes)
})

testWithFiles('a reader follows the writer, and a backup is plain', { tags: 'slow' }, async () => {
  const [folder, backup] = [temporaryFolder(), temporaryFolder()]
  const store = await openStore(folder, COMPRESSING)
  const reader = await openStore(folder, { readOnly: true, cacheBytes: 1 << 20 })
  await fillSegments(store)
  await compression(folder)
  expect(await numbersOf(reader.all())).toEqual(counting(3500))
  await reader.backup(backup)
  expect(compressedFiles(backup)).toEqual([])
  expect(await numbersOf((await openStore(backup)).all())).toEqual(counting(3500))
})

testWithFiles(
  'a damaged segment is reported once, and the others are compressed',
  { tags: 'slow' },
  async () => {
    const folder = temporaryFolder()
    const first = await openStore(folder, SMALL)
    await fillSegments(first)
    await first.close()
    overwrite(folder, '"number":17,')
    const warnings = await warningsOf('TASK_FAILING', async () => {
      await openStore(folder, COMPRESSING)
      await compression(folder, 2)
    })
    expect(warnings).toEqual([expect.stringContaining('could not be compressed')])
  },
)

testOfWriter(
  'a repair replaces the events of a damaged block by stubs',
  { tags: 'slow' },
  async () => {
    const { folder, store } = await compressedStore()
    await store.close()
    const path = compressedFiles(folder).sort()[1] as string
    const bytes = readFileSync(path)
    const frame = bytes.indexOf(Buffer.from('28b52ffd', 'hex'), bytes.length / 2)
    writeFileSync(path, bytes.fill(0, frame, frame + 1))
    const damaged = await openStore(folder)
    const error = await rejected(() => damaged.all().toArray(), 'ERR_CORRUPT')
    expect(error.message).toContain('compressed block')
    await damaged.close()
    const { lost } = await Store.repair(folder)
    expect(lost.events).toBeGreaterThan(10)
    expect(lost.events).toBeLessThan(20)
    const repaired = await openStore(folder, COMPRESSING)
    await compression(folder)
    expect(await repaired.all().count()).toBe(3500 - lost.events)
  },
)

testOfWriter('info shows the size on disk', { tags: 'slow' }, async () => {
  const { folder, store } = await compressedStore()
  await store.close()
  const { bytes, diskBytes } = JSON.parse((await tetralog(['info', folder])).stdout)
  expect(diskBytes).toBeLessThan(bytes / 3)
  expect((await tetralog(['info', folder, '--table'])).stdout).toMatch(/files, compressed to \d/)
})

testOfWriter('the options are refused where they have no meaning', async () => {
  const folder = temporaryFolder()
  const refuses = (options: object, name: string) =>
    rejectedArgument(() => Store.open(folder, options), `options.${name}`)
  await refuses({ compressAfterBytes: 0, readOnly: true }, 'compressAfterBytes')
  for (const compressAfterBytes of [-1, 0.5, true, '1GB'])
    await refuses({ compressAfterBytes }, 'compressAfterBytes')
  await refuses({ cacheBytes: 64 }, 'cacheBytes')
  expect((await refuses({ compression: true }, 'compression')).message).toContain(
    'compressAfterBytes',
  )
  for (const name of ['compressAfterBytes', 'cacheBytes']) {
    const options = { [name]: 1 << 20 }
    await rejectedArgument(() => Store.memory(options), `options.${name}`)
    await rejectedArgument(() => Store.connect('http://127.0.0.1:1', options), `options.${name}`)
  }
})

testOfWriter(
  'the command zstd restores a segment that the store can use',
  { tags: 'slow' },
  async ({ skip }) => {
    skip(!hasZstd)
    const { folder, store } = await compressedStore()
    await store.close()
    for (const path of compressedFiles(folder)) writeFileSync(path.slice(0, -4), zstd(['-d', path]))
    const plain = await openStore(folder)
    expect(compressedFiles(folder)).toEqual([])
    expect(await plain.verify()).toMatchObject({ ok: true, events: 3500 })
  },
)

testOfWriter('the reader in Python reads compressed segments', ({ skip }) => {
  const python = process.env.TETRALOG_PYTHON
  if (python === undefined) return skip()
  const words = ['scripts/check-format.py', '--events', storeOfFixture('compressed-1')]
  expect(spawnSync(python, words, { encoding: 'utf8' })).toMatchObject({
    status: 0,
    stdout: readFileSync('__test__/fixtures/compressed-1/events.json', 'utf8'),
  })
})
