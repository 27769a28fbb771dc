// The page of examples/shop in a real browser.
// @module-tag slow
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { createInterface } from 'node:readline'
import { fileURLToPath } from 'node:url'
import type { Browser, Page } from 'playwright-core'
import { afterAll, beforeAll, describe, expect, onTestFinished, test, vi } from 'vitest'
import { hasPostgres } from '../helpers/journal-servers.js'
import { hasChromium, launchChromium } from './browser.js'

const LONG_MS = 120_000
const patiently = { timeout: LONG_MS / 2 }
vi.setConfig({ testTimeout: LONG_MS, hookTimeout: LONG_MS })
let browser: Browser

/** Starts a program of the shop, and opens the page of its first address when three processes take requests. */
async function openShop(name: string) {
  const folder = mkdtempSync(join(tmpdir(), 'shop-'))
  const program = fileURLToPath(new URL(`../../dist/examples/shop/${name}`, import.meta.url))
  const settings = {
    PORT: '0',
    SHOP_STORE: join(folder, 'store'),
    SHOP_JOURNAL: '',
    TMPDIR: folder,
  }
  const env = { ...process.env, ...settings, SHOP_PAY_WITHIN_MS: `${10 * LONG_MS}` }
  const shop = spawn(process.execPath, [program], { env, stdio: ['pipe', 'pipe', 'inherit'] })
  const closed = once(shop, 'close')
  onTestFinished(async () => {
    shop.kill('SIGKILL')
    await closed
    rmSync(folder, { recursive: true, force: true, maxRetries: 5 })
  })
  const lines: string[] = []
  createInterface(shop.stdout).on('line', (line) => lines.push(line))
  /** Resolves with the lines of the processes that have started, once there are enough. */
  const started = (count: number) =>
    vi.waitUntil(() => {
      const found = lines.filter((line) => line.includes('takes requests'))
      return found.length >= count && found
    }, patiently)
  await started(3)

  const page = await browser.newPage()
  onTestFinished(() => page.close())
  const errors: Error[] = []
  page.on('pageerror', (error) => errors.push(error))
  const first = lines.find((line) => /^(The shop is open|Node 1 )/.test(line))
  await page.goto(/http:\S+\d/.exec(first ?? '')?.[0] ?? '')
  const stop = () => shop.kill('SIGTERM') && closed
  return { page, errors, started, stop }
}

async function submit(page: Page, form: string, fields: Record<string, string>): Promise<void> {
  for (const [name, value] of Object.entries(fields))
    await page.fill(`#${form} [name=${name}]`, value)
  await page.click(`#${form} button`)
}

/** Waits until the rows that begin with a word have these texts. */
async function expectRows(page: Page, word: string, ...rows: string[]): Promise<void> {
  const shown = async () =>
    (await page.locator('tbody tr').allInnerTexts())
      .map((row) => row.replace(/\s+/g, ' ').trim())
      .filter((row) => row.startsWith(word))
  await expect.poll(shown, patiently).toEqual(rows)
}

describe.skipIf(!hasChromium)("the shop's page (needs chromium on PATH)", () => {
  beforeAll(async () => {
    browser = await launchChromium()
  })
  afterAll(() => browser.close())

  test('it follows an order and an erasure while each worker is killed', async () => {
    const { page, errors, started, stop } = await openShop('main.js')
    const pids = (await started(3)).map((line) => Number(line.split(' ')[1]))
    const kill = (nth: number) => process.kill(pids[nth] as number, 'SIGKILL')
    await submit(page, 'delivery', { item: 'pear' })
    await expectRows(page, 'pear', 'pear 10')
    await submit(page, 'order', { customer: 'bob', address: '7 Mill Road', item: 'pear' })
    await expectRows(page, 'bob', 'bob 7 Mill Road Erase 1 × pear confirmed Pay')
    await page.reload()
    await expectRows(page, 'pear', 'pear 9')

    kill(0)
    await page.getByRole('button', { name: 'Pay' }).click()
    await expectRows(page, 'bob', 'bob 7 Mill Road Erase 1 × pear paid Ship')
    await started(4)
    kill(1)
    await page.getByRole('button', { name: 'Ship' }).click()
    await expectRows(page, 'bob', 'bob 7 Mill Road Erase 1 × pear shipped')
    await started(5)
    kill(2)
    await page.getByRole('button', { name: 'Erase' }).click()
    await expectRows(page, 'bob', 'bob 1 × pear shipped')
    await submit(page, 'order', { customer: 'bob', item: 'pear' })
    await expect.poll(() => page.textContent('#message'), patiently).toContain('erased')

    await started(6)
    expect(await stop()).toEqual([0, null])
    expect(errors).toEqual([])
  })

  test.runIf(hasPostgres)(
    'it turns to the other nodes while the one that served it is away',
    async () => {
      const { page, errors, started } = await openShop('cluster.js')
      await submit(page, 'delivery', { item: 'pear' })
      await expectRows(page, 'pear', 'pear 10')

      // The node is soon started again, so the browser is kept from reaching its two ports.
      const port = Number(new URL(page.url()).port)
      await page.route(
        (url) => [port, port + 100].includes(Number(url.port)),
        (route) => route.abort(),
      )
      const line = (await started(3)).find((one) => one.startsWith('Node 1 '))
      process.kill(Number(/pid (\d+)/.exec(line ?? '')?.[1]), 'SIGKILL')
      await submit(page, 'order', { customer: 'bob', item: 'pear', quantity: '3' })
      await expectRows(page, 'bob', 'bob 3 × pear confirmed Pay')
      await expectRows(page, 'pear', 'pear 7')
      expect(errors).toEqual([])
    },
  )
})
