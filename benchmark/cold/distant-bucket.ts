// A bucket in a folder, whose every read takes as long as a request to a hosted service. It counts the reads of ranges.
import { setTimeout as sleep } from 'node:timers/promises'
import { getEnvironmentData } from 'node:worker_threads'
import type { BucketBackend } from 'tetralog'
import { objectsIn } from './folder-objects.js'

const latencyMs = 30

const { folder, requests } = getEnvironmentData('distant bucket') as {
  readonly folder: string
  readonly requests: Int32Array
}
const objects = objectsIn(folder)

// biome-ignore lint/style/noDefaultExport: the module of a bucket has its back end there
export default {
  ...objects,
  async get(key, range) {
    if (range) Atomics.add(requests, 0, 1)
    await sleep(latencyMs)
    return await objects.get(key, range)
  },
} satisfies BucketBackend
