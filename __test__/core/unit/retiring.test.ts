// The release of replaced files is tried again when a follower cannot let go of them at once.
import { expect, test, vi } from 'vitest'
import type { BatchSource } from '../../../src/core/read/batch.js'
import { retire } from '../../../src/core/read/retiring.js'
import type { SharedSource } from '../../../src/core/read/source.js'
import { allSpec } from '../../../src/core/read/spec.js'
import { DeliveredBatches, packedBatchOf } from '../../../src/core/subscribe/delivered-batches.js'
import { contextOf } from '../../../src/store.js'
import { memoryStore } from '../../helpers/stores.js'

test('a batch that could not be copied is detached by a later attempt', async () => {
  const store = await memoryStore()
  await store.append({ entity: 'a', fact: 'f' })
  const { source } = contextOf(store, 'test').session
  const event = vi.fn((position: number) => source.event(position))
  event.mockImplementationOnce(() => {
    throw new Error('the bucket is unreachable')
  })
  const failingOnce: BatchSource = {
    texts: source.texts,
    upcast: undefined,
    envelopes: undefined,
    text: source.text.bind(source),
    previousLinks: source.previousLinks.bind(source),
    event,
  }
  const batches = new DeliveredBatches()
  const read = contextOf(store, 'test').session.native.read(allSpec({ follows: true }, undefined))
  const delivered = packedBatchOf((await read.next(false)) as Uint8Array, failingOnce, false)
  read.cancel()
  batches.add(delivered)
  batches.outdate()
  expect(await batches.detach()).toBe(false)
  expect(await batches.detach()).toBe(true)
  expect(delivered.source.copies?.size).toBe(1)
})

test('a follower whose read outlasts the first ten seconds is still asked to detach its events', {
  tags: 'slow',
  timeout: 60_000,
}, async () => {
  const source = { retire: vi.fn() }
  const follower = { releaseFiles() {}, detachEvents: vi.fn(async () => true) }
  for (let attempt = 0; attempt < 4; attempt++) follower.detachEvents.mockResolvedValueOnce(false)
  await retire(source as unknown as SharedSource, [new WeakRef(follower)])
  await vi.waitFor(() => expect(follower.detachEvents).toHaveBeenCalledTimes(5), 50_000)
  expect(source.retire).toHaveBeenCalledOnce()
})
