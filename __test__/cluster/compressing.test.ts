// Compressed segments on nodes. Each node decides for itself, because the bytes of its log stay the same.
import { expect, test, vi } from 'vitest'
import {
  COMPRESSING,
  compressedFiles,
  compression,
  fillSegments,
  SMALL,
} from '../helpers/compression.js'
import { MemoryJournal } from './memory-journal.js'
import { expectEqual, nodeOf } from './nodes.js'

test('a node that compresses has the same log as one that does not, also after a compaction', async () => {
  const journal = new MemoryJournal()
  const [a, b] = [await nodeOf(journal, COMPRESSING), await nodeOf(journal, SMALL)]
  await fillSegments(b.store)
  await compression(a.folder)
  expect(compressedFiles(b.folder)).toEqual([])
  await expectEqual(a.store, b.store)
  const before = compressedFiles(a.folder)
  await b.store.delete('order:3')
  await b.store.compact()
  await vi.waitFor(
    () => expect(compressedFiles(a.folder).filter((path) => before.includes(path))).toEqual([]),
    { timeout: 20_000 },
  )
  await compression(a.folder)
  await expectEqual(a.store, b.store)
})
