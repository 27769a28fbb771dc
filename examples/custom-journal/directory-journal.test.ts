import { createHash } from 'node:crypto'
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { expect, onTestFinished, test } from 'vitest'
import { directoryJournal } from './directory-journal.js'

test('the journal in a directory takes each number once, also after pruning', async () => {
  const folder = mkdtempSync(join(tmpdir(), 'journal-'))
  onTestFinished(() => rmSync(folder, { recursive: true, force: true, maxRetries: 5 }))
  const journal = directoryJournal(folder)
  const item = (n: number) => Buffer.from(`item ${n}`)
  const hash = (n: number) =>
    n === 0 ? Buffer.of() : createHash('sha256').update(item(n)).digest()
  const put = (n: number, before = n - 1) => journal.put(n, item(n), hash(before))
  const read = async (after: number) => (await journal.read(after)).map(({ n }) => n)

  expect([await journal.last(), await read(0), await put(2)]).toEqual([0, [], false])
  for (let n = 1; n <= 9; n++) {
    expect((await Promise.all([put(n), put(n), put(n)])).filter(Boolean)).toHaveLength(1)
    expect(await journal.last()).toBe(n)
  }
  expect(await put(10, 8)).toBe(false)
  await journal.prune(7)
  expect([await read(0), await read(8), await put(1), await put(6)]).toEqual([
    [7, 8, 9],
    [9],
    false,
    false,
  ])
  await journal.prune(100)
  expect([await journal.read(0), await put(10)]).toEqual([[{ n: 9, item: item(9) }], true])
})
