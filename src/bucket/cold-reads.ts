// Serves the engine's requests for byte ranges of cold segments.

import { answerRequest, failRequest, serveObjects } from '../core/addon/binding.js'
import { messageOf } from '../core/errors/describe.js'
import { bucketError, bucketReason } from '../core/errors/errors.js'
import type { Bucket, ByteRange } from './backends/bucket.js'

/** The limit on concurrent requests. One query may ask for over a hundred ranges, and each needs a connection. */
const REQUESTS_AT_ONCE = 128

interface Request extends ByteRange {
  readonly number: number
  readonly key: string
}

/** `id` identifies the engine's `NativeObjects`. `onUnusable` is called if a read fails because `opening` rejected. */
export function serveColdReads(id: number, opening: Promise<Bucket>, onUnusable = () => {}): void {
  const waiting = new Set<Request>()
  let running = 0

  async function answer({ number, key, offset, length }: Request): Promise<void> {
    try {
      const bucket = await opening
      const bytes = await bucket.get(key, { offset, length })
      if (bytes === undefined) throw await whyMissing(bucket, key)
      answerRequest(id, number, bytes)
    } catch (error) {
      const problem = { reason: bucketReason(error) ?? 'unreachable', message: messageOf(error) }
      failRequest(id, number, problem)
      opening.catch(onUnusable)
      if (problem.reason !== 'unreachable') return
      // Fail the queued requests too, which would otherwise time out one after another.
      for (const other of waiting) failRequest(id, other.number, problem)
      waiting.clear()
    }
  }

  async function work(): Promise<void> {
    running++
    for (const request of waiting) {
      waiting.delete(request)
      await answer(request)
    }
    running--
  }

  serveObjects(id, (number, key, offset, length) => {
    waiting.add({ number, key, offset, length })
    if (running < REQUESTS_AT_ONCE) void work()
  })
}

/** Explains a missing object. An unmounted disk or a mistyped prefix must not be reported as data loss. */
async function whyMissing(bucket: Bucket, key: string): Promise<Error> {
  if ((await bucket.list('leases/')).length > 0) return lostObject(bucket, key)
  return bucketError(
    'refused',
    `Cold events cannot be read, because nothing was found at ${bucket.label}. Check the URL, and mount the disk if it names a folder.`,
  )
}

export const lostObject = ({ label }: Bucket, key: string): Error =>
  bucketError(
    'missing',
    `The object ${key} in ${label} is missing, and is the only copy of a cold segment. Check that this is the store's own prefix. If it is, put the object back from a copy or from an old version, or else let a repair give up its events. Make sure that no lifecycle rule deletes or archives objects there.`,
  )
