// @module-tag slow
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { existsSync, mkdtempSync, readdirSync, rmSync } from 'node:fs'
import { connect } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { createInterface } from 'node:readline'
import { fileURLToPath } from 'node:url'
import { describe, expect, onTestFinished, test, vi } from 'vitest'
import { programs } from './postgres.js'

const program = fileURLToPath(new URL('../../dist/examples/shop/cluster.js', import.meta.url))
const LONG_MS = 180_000
vi.setConfig({ testTimeout: LONG_MS, hookTimeout: LONG_MS })

function startShop() {
  const folder = mkdtempSync(join(tmpdir(), 'shop-'))
  const env = { ...process.env, PORT: '0', SHOP_JOURNAL: '', TMPDIR: folder }
  const shop = spawn(process.execPath, [program], { env, stdio: ['pipe', 'pipe', 'inherit'] })
  // The output closes when all of the shop's processes have ended.
  const closed = once(shop, 'close')
  onTestFinished(async () => {
    shop.kill('SIGKILL')
    await closed
    rmSync(folder, { recursive: true, force: true, maxRetries: 5 })
  })
  const lines: string[] = []
  createInterface(shop.stdout).on('line', (line) => lines.push(line))
  const said = (start: string) => lines.filter((line) => line.startsWith(start))
  const until = (start: string, count: number) =>
    vi.waitUntil(() => said(start).length >= count, { timeout: LONG_MS })

  async function expectNothingLeft(): Promise<void> {
    const [, port, data = ''] = /port (\d+).* in (.+)/.exec(said('PostgreSQL').join()) ?? []
    expect([readdirSync(folder), existsSync(data)]).toEqual([[], false])
    await expect(once(connect(Number(port), '127.0.0.1'), 'connect')).rejects.toThrow('REFUSED')
  }
  return { shop, closed, said, until, expectNothingLeft }
}

describe.skipIf(programs === undefined)('with PostgreSQL installed', () => {
  test('the shop goes on while nodes are killed, and loses nothing', async () => {
    const { shop, closed, said, until, expectNothingLeft } = startShop()
    /** Returns the number of orders that one more check has found. */
    const checked = async () => {
      const count = said('Nothing is lost').length
      shop.stdin.write('\n')
      await until('Nothing is lost', count + 1)
      return Number(/\d+/.exec(said('Nothing is lost').at(-1) ?? ''))
    }

    await until('Customers are ordering', 1)
    await vi.waitUntil(checked, { timeout: LONG_MS })
    shop.stdin.write('1\n')
    await until('Node 1 (pid', 2)
    const before = await checked()
    // Now only the database has the orders.
    shop.stdin.write('1\n2\n3\n')
    await Promise.all([until('Node 1 (pid', 3), until('Node 2 (pid', 2), until('Node 3 (pid', 2)])
    await vi.waitUntil(async () => (await checked()) > before, { timeout: LONG_MS })

    const urlOf = (node: number) => /http:\S+/.exec(said(`Node ${node} (pid`).join(' '))?.[0]
    const bobsAt = async (node: number) => {
      const answer = await fetch(`${urlOf(node)}/overview`)
      const { orders } = (await answer.json()) as { orders: { customer: string }[] }
      return orders.filter(({ customer }) => customer === 'bob')
    }
    const order = { customer: 'bob', item: 'pear', quantity: 2, address: '7 Mill Road' }
    const headers = { 'idempotency-key': 'once' }
    await fetch(`${urlOf(1)}/orders`, { method: 'POST', headers, body: JSON.stringify(order) })
    expect(await bobsAt(2)).toMatchObject([order])
    await fetch(`${urlOf(2)}/customers/bob`, { method: 'DELETE' })
    expect(await bobsAt(3)).toMatchObject([{ ...order, address: null }])
    shop.kill('SIGTERM')
    expect(await closed).toEqual([0, null])
    await expectNothingLeft()
  })

  test('a killed shop leaves no server and no folder behind', async () => {
    const { shop, closed, until, expectNothingLeft } = startShop()
    await until('Node ', 1)
    shop.kill('SIGKILL')
    await closed
    await expectNothingLeft()
  })
})
