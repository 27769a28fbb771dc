import { expect, test } from 'vitest'
import { BatchSize } from '../../../src/cluster/batch-size.js'

/** Returns the size after some calls over a line. */
function sizeAfter(size: BatchSize, bytesPerMs: number, latencyMs: number): number {
  for (const _ of [1, 2]) size.record(200, latencyMs)
  for (const _ of [1, 2, 3]) size.record(size.bytes, latencyMs + size.bytes / bytesPerMs)
  return size.bytes
}

test('batches follow the speed of the line, within their bounds', () => {
  const size = new BatchSize(65_536, 1_000_000)
  expect(sizeAfter(size, 100_000, 1)).toBe(1_000_000)
  expect(sizeAfter(size, 100, 1)).toBeCloseTo(60_000, -1)
  expect(sizeAfter(size, 1, 1)).toBe(16_384)
  expect(sizeAfter(size, 100_000, 1)).toBe(1_000_000)
})

test('a server that is slow for every call does not shrink them', () => {
  expect(sizeAfter(new BatchSize(65_536, 1_000_000), 100_000, 5000)).toBe(1_000_000)
})
