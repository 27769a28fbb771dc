// The objects of a bucket: those of an earlier release, and damaged ones.
import { createHash } from 'node:crypto'
import { readdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import * as fc from 'fast-check'
import { expect, test } from 'vitest'
import { Store, TetralogError } from '../../index.js'
import {
  decodeIncrement,
  decodeManifest,
  encodeManifest,
  type Manifest,
} from '../../src/bucket/format.js'
import { cases, SCALE } from '../helpers/seeded.js'
import { temporaryFolder } from '../helpers/stores.js'
import { allowWarnings } from '../helpers/warnings.js'
import { FolderBucket, objectsOfFixture } from './backups.js'

const OBJECTS = objectsOfFixture('bucket-1')
const POINTS: { value: number; checkpoints: string[] }[] = JSON.parse(
  readFileSync('__test__/fixtures/bucket-1/points.json', 'utf8'),
)
const DESCRIBING = Object.keys(OBJECTS).filter((key) => !key.startsWith('files/'))

const bucketWith = (changed: Record<string, Buffer> = {}) =>
  new FolderBucket({ ...OBJECTS, ...changed })

const pointOf = async (store: Store) => ({
  value: await store.meta.get('value'),
  checkpoints: (await store.all().toArray()).map(({ checkpoint }) => checkpoint),
})

/** Replaces the nth value of an object's JSON. The checksum is made to fit, so that the parser looks further. */
function withValue(key: string, nth: number, replacement: unknown): Buffer {
  const bytes = OBJECTS[key] as Buffer
  const [start, end] = key.startsWith('manifests/')
    ? [0, bytes.length]
    : [8, 8 + bytes.readUInt32LE(4)]
  const { sha256: _, ...header } = JSON.parse(bytes.toString('utf8', start, end))
  let values = 0
  JSON.stringify(header, (_, value) => {
    values++
    return value
  })
  let left = 1 + (nth % (values - 1))
  const text = JSON.stringify(header, (_, value) => (left-- === 0 ? replacement : value)).slice(
    0,
    -1,
  )
  const json = Buffer.from(`${text},"sha256":"${createHash('sha256').update(text).digest('hex')}"}`)
  const changed = Buffer.concat([bytes.subarray(0, start), json, bytes.subarray(end)])
  if (start > 0) changed.writeUInt32LE(json.length, 4)
  return changed
}

function withByte(key: string, at: number, flip: number): Buffer {
  const bytes = Buffer.from(OBJECTS[key] as Buffer)
  bytes.writeUInt8(bytes.readUInt8(at % bytes.length) ^ flip, at % bytes.length)
  return bytes
}

const values = fc.oneof(
  fc.jsonValue({ maxDepth: 1 }),
  fc.constantFrom(undefined, 0, 1, -1, 4096, 2 ** 32, 2 ** 53, true, false, '00', []),
  fc.constantFrom('../outside', 'segments/../../0000000001.seg', 'segments/0000000002.seg'),
  fc.constantFrom(...Object.keys(OBJECTS)),
)
const damage = fc.oneof(
  fc
    .tuple(fc.constantFrom(...DESCRIBING), fc.nat(), values)
    .map(([key, nth, value]) => ({ key, bytes: withValue(key, nth, value) })),
  fc
    .tuple(fc.constantFrom(...Object.keys(OBJECTS)), fc.nat(), fc.integer({ min: 1, max: 255 }))
    .map(([key, at, flip]) => ({ key, bytes: withByte(key, at, flip) })),
)

function expectRefusal(error: unknown): void {
  expect(error).toBeInstanceOf(TetralogError)
  expect(['ERR_BUCKET', 'ERR_FORMAT', 'ERR_CORRUPT']).toContain((error as TetralogError).code)
}

test('each point of a bucket of format 1 is restored, and a store goes on from it', async () => {
  // The fixture's last restore point is older than the time for which points are kept.
  allowWarnings('CLOCK_OFF')
  const bucket = bucketWith()
  for (const [asOf, point] of POINTS.entries())
    expect(await pointOf(await bucket.restored({ asOf }))).toEqual(point)
  const store = await bucket.open()
  await store.append({ entity: 'order:1', fact: 'paid' })
  await store.upload()
  expect(await pointOf(await bucket.restored())).toEqual(await pointOf(store))
})

test('the parsers refuse a damaged object with a coded error, or accept it', async () => {
  const parse = ({ key, bytes }: { key: string; bytes: Buffer }, length: number | null) => {
    const decode = key.startsWith('manifests/') ? decodeManifest : decodeIncrement
    try {
      decode(bytes.subarray(0, length ?? undefined), key)
    } catch (error) {
      expectRefusal(error)
    }
  }
  await fc.assert(fc.property(damage, fc.option(fc.nat(2000), { freq: 2 }), parse), cases(2000))
})

test('a manifest keeps the members that this release does not know, and is refused for a wrong one that it knows', () => {
  const key = DESCRIBING.findLast((one) => one.startsWith('manifests/')) as string
  const decoded: Manifest & { sha256?: string } = decodeManifest(OBJECTS[key] as Buffer, key)
  const { sha256: _, ...manifest } = decoded
  const later = {
    ...manifest,
    later: 1,
    point: { ...manifest.point, later: [2] },
    files: manifest.files.map((file) => ({ ...file, later: { nested: 3 } })),
    settings: { historyMs: 5, later: 4 },
  }
  expect(decodeManifest(encodeManifest(later), key)).toMatchObject(later)
  for (const wrong of [
    { settings: [] },
    { settings: { historyMs: 0.5 } },
    { next: undefined },
    { parent: null },
  ])
    expect(() => decodeManifest(encodeManifest({ ...later, ...wrong } as never), key)).toThrow(
      `The object ${key} is damaged`,
    )
})

test('a restore from damaged objects gives a beginning of the log, or nothing', {
  tags: 'slow',
  timeout: 120_000 * SCALE,
}, async () => {
  const restore = async ({ key, bytes }: { key: string; bytes: Buffer }) => {
    const parent = temporaryFolder()
    const target = join(parent, 'copy')
    const point = await Store.restore(bucketWith({ [key]: bytes }).quiet, target).catch(
      expectRefusal,
    )
    expect(readdirSync(parent)).toEqual(point ? ['copy'] : [])
    if (!point) return
    await using copy = await Store.open(target, { readOnly: true })
    const { checkpoints } = await pointOf(copy)
    expect(checkpoints).toEqual(POINTS.at(-1)?.checkpoints.slice(0, point.position + 1))
  }
  await fc.assert(fc.property(damage, restore), cases(15))
})
