// @module-tag slow
import { spawn } from 'node:child_process'
import { createHash } from 'node:crypto'
import { once } from 'node:events'
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { createInterface } from 'node:readline'
import { fileURLToPath } from 'node:url'
import { expect, onTestFinished, test, vi } from 'vitest'
import { directoryJournal } from './directory-journal.js'

const program = fileURLToPath(new URL('../../dist/examples/shop/cluster.js', import.meta.url))
const LONG_MS = 180_000

function temporaryFolder(): string {
  const folder = mkdtempSync(join(tmpdir(), 'shop-'))
  onTestFinished(() => rmSync(folder, { recursive: true, force: true, maxRetries: 5 }))
  return folder
}

test('the shop goes on while nodes are killed, and loses nothing', {
  timeout: LONG_MS,
}, async () => {
  const env = { ...process.env, PORT: '0', SHOP_JOURNAL: '', TMPDIR: temporaryFolder() }
  const shop = spawn(process.execPath, [program], { env, stdio: ['pipe', 'pipe', 'inherit'] })
  const closed = once(shop, 'close')
  onTestFinished(async () => void (shop.kill('SIGKILL') && (await closed)))
  const lines: string[] = []
  createInterface(shop.stdout).on('line', (line) => lines.push(line))
  const said = (start: string) => lines.filter((line) => line.startsWith(start))
  const until = (start: string, count: number) =>
    vi.waitUntil(() => said(start).length >= count, { timeout: LONG_MS })
  /** Returns the number of orders that one more check has found. */
  const checked = async () => {
    const count = said('Nothing is lost').length
    shop.stdin.write('\n')
    await until('Nothing is lost', count + 1)
    return Number(/\d+/.exec(said('Nothing is lost').at(-1) ?? ''))
  }

  await until('Customers are ordering', 1)
  const before = await vi.waitUntil(checked, { timeout: LONG_MS })
  // First two, then the third: the consumers have run on one of them.
  shop.stdin.write('1\n2\n')
  await Promise.all([until('Node 1 (pid', 2), until('Node 2 (pid', 2)])
  shop.stdin.write('3\n')
  await until('Node 3 (pid', 2)
  await vi.waitUntil(async () => (await checked()) > before, { timeout: LONG_MS })
  shop.kill('SIGTERM')
  expect(await closed).toEqual([0, null])
})

test('the journal in a directory takes each number once, also after pruning', async () => {
  const journal = directoryJournal(temporaryFolder())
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
