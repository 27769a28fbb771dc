// Replaces the S3 back end with one bucket in memory. A request or its reply can be lost, and a request can arrive late.
import { createHash, webcrypto } from 'node:crypto'
import type { Backend, BackendCall } from '../../../src/bucket/backends/backend.js'
import type { ServerTraits } from '../../../src/bucket/backends/bucket.js'
import { ObjectTooLarge } from '../../../src/bucket/backends/retries.js'
import type { S3Location } from '../../../src/bucket/location.js'
import { chance, pick, spread } from '../random.js'
import { EPOCH_MS, latency, note, schedule, sim, sleep } from '../scheduler.js'

export const bucket = {
  objects: new Map<string, Buffer>(),
  /** The keys that have not reached the clients' region yet. */
  hidden: new Set<string>(),
  /** The share of requests that fail. */
  losses: 0,
  server: {} as ServerTraits,
}

export function createBucket(): void {
  const server = { keepsVersions: chance(0.3), ...(chance(0.5) && { clockOffset: EPOCH_MS }) }
  Object.assign(bucket, { objects: new Map(), hidden: new Set(), losses: pick([0, 0.03]), server })
}

export const keysBelow = (prefix: string): string[] =>
  [...bucket.objects.keys()].filter((key) => key.startsWith(prefix) && !bucket.hidden.has(key))

function request<T>({ retry }: BackendCall, method: string, key: string, run: () => T): Promise<T> {
  return retry(async () => {
    const fate = chance(bucket.losses) ? pick(['lost', 'late', 'unanswered']) : 'answered'
    await sleep(latency(method))
    note(`${method} ${key} is ${fate}`)
    if (fate === 'late') schedule(sim.world, spread(10, 3000), `late ${method} ${key}`, run)
    if (fate === 'unanswered') run()
    if (fate !== 'answered') throw new Error('the connection was reset')
    const result = run()
    await sleep(latency('reply'))
    return result
  })
}

export async function openS3({ prefix }: S3Location): Promise<Backend> {
  const { objects, hidden, server } = bucket
  return {
    hedges: false,
    server,
    put: (key, body, call) =>
      request(call, 'PUT', prefix + key, () => void objects.set(prefix + key, Buffer.from(body))),
    get: (key, extent, call) =>
      request(call, 'GET', prefix + key, () => {
        const bytes = hidden.has(prefix + key) ? undefined : objects.get(prefix + key)
        if (typeof extent !== 'number')
          return bytes?.subarray(extent.offset, extent.offset + extent.length)
        if (bytes && bytes.length > extent) throw new ObjectTooLarge(extent)
        return bytes
      }),
    async list(start, call, visit) {
      const keys = await request(call, 'LIST', prefix + start, () => keysBelow(prefix + start))
      await visit(keys.map((key) => key.slice(prefix.length)))
    },
    delete: (key, call) =>
      request(call, 'DELETE', prefix + key, () => void objects.delete(prefix + key)),
  }
}

// The real one runs on Node's pool, and would end between any two steps.
webcrypto.subtle.digest = async (_, bytes) =>
  new Uint8Array(
    createHash('sha256')
      .update(bytes as Uint8Array)
      .digest(),
  ).buffer
