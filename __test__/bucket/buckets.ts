// Clients of buckets for tests. Each is closed when its test ends.
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { onTestFinished } from 'vitest'
import type { BucketCredentials, BucketReason, TetralogError } from '../../index.js'
import type { Bucket } from '../../src/bucket/backends/bucket.js'
import { openBucket } from '../../src/bucket/backends/open.js'
import { checkLocation } from '../../src/bucket/location.js'
import { rejected } from '../helpers/refusals.js'
import { temporaryFolder } from '../helpers/stores.js'
import type { Seaweed } from './seaweed.js'

export async function bucketAt(
  url: string | URL,
  credentials?: BucketCredentials,
  silenceMs?: number,
): Promise<Bucket> {
  const bucket = await openBucket(checkLocation(url, credentials, 'options.bucket'), silenceMs)
  onTestFinished(() => bucket.close())
  return bucket
}

/** Writes a module into a temporary folder, and returns its path. */
export function moduleWith(source: string, name = 'backend.mjs'): string {
  const path = join(temporaryFolder(), name)
  writeFileSync(path, source)
  return path
}

/** Source that declares `backend`, which keeps its objects in memory. */
export const IN_MEMORY = `
const objects = new Map()
const backend = {
  put: async (key, body) => void objects.set(key, body),
  get: async (key, range) => range ? objects.get(key)?.subarray(range.offset, range.offset + range.length) : objects.get(key),
  list: async (prefix) => [...objects.keys()].filter((key) => key.startsWith(prefix)),
  delete: async (key) => objects.delete(key),
}
`

/** Checks that a call rejects with ERR_BUCKET, and returns the error. */
export const failsAs = (
  reason: BucketReason,
  call: () => Promise<unknown>,
): Promise<TetralogError> => rejected(call, 'ERR_BUCKET', { reason })

/** Bytes in which a shifted or repeated piece shows. */
export function patterned(length: number): Buffer {
  const bytes = Buffer.alloc(length + 4)
  for (let at = 0; at < length; at += 4) bytes.writeUInt32LE(Math.imul(at, 0x9e3779b1) >>> 0, at)
  return bytes.subarray(0, length)
}

/** One call of each method. */
export const everyCall = (bucket: Bucket, signal?: AbortSignal): (() => Promise<unknown>)[] => [
  () => bucket.put('leases/1', Buffer.from('lease'), signal),
  () => bucket.get('leases/1', Infinity, signal),
  () => bucket.list('leases/', signal),
  () => bucket.delete('leases/1', signal),
]

/** Makes the lease of a killed process old, which spares the next one 90 seconds. */
export async function expireLease(s3: Seaweed, prefix: string): Promise<void> {
  const bucket = await bucketAt(s3.url({ prefix }), s3.credentials)
  const key = (await bucket.list('leases/')).at(-1) as string
  const lease = JSON.parse(String(await bucket.get(key, Infinity)))
  await bucket.put(key, Buffer.from(JSON.stringify({ ...lease, serverAt: 0 })))
}
