import { type ChildProcess, spawn, spawnSync } from 'node:child_process'
import { randomUUID } from 'node:crypto'
import { once } from 'node:events'
import { mkdtempSync, readdirSync, readFileSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { createInterface } from 'node:readline'
import { setTimeout } from 'node:timers/promises'
import { fileURLToPath } from 'node:url'
import { decodeJwt } from 'jose'
import { Store } from 'tetralog'
import { connect } from 'tetralog/client'
import { afterEach, beforeEach, expect, test, vi } from 'vitest'
import { personal } from './events.js'

const program = fileURLToPath(new URL('../../dist/examples/shop/main.js', import.meta.url))

const SLOTS = [0, 1, 2]
const LONG_MS = 120_000
vi.setConfig({ testTimeout: LONG_MS, hookTimeout: LONG_MS })

let folder: string
/** `workers` has the ids of all processes that have taken requests, also of those that have ended. */
let shop: { process: ChildProcess; url: string; workers: number[]; mailsByPython: number }

/** By default no order is cancelled while a test runs. */
async function open(name = 'store', payWithinMs = 10 * LONG_MS): Promise<typeof shop> {
  const env = {
    ...process.env,
    PORT: '0',
    SHOP_STORE: join(folder, name),
    SHOP_PAY_WITHIN_MS: `${payWithinMs}`,
  }
  const child = spawn(process.execPath, [program], { env, stdio: ['ignore', 'pipe', 'inherit'] })
  const own = { process: child, url: '', workers: [] as number[], mailsByPython: 0 }
  createInterface(child.stdout).on('line', (line) => {
    own.url ||= /http:\S+\d/.exec(line)?.[0] ?? ''
    if (line.startsWith('Python has sent')) own.mailsByPython++
    if (line.startsWith('Worker ')) own.workers.push(Number(line.split(' ')[1]))
  })
  await vi.waitUntil(() => own.workers.length > 0, { timeout: LONG_MS })
  return own
}

const started = (count: number) =>
  vi.waitUntil(() => shop.workers.length >= count, { timeout: LONG_MS })

/** Kills the first process. The workers end with it, without closing their stores, and then the output closes. */
async function kill(): Promise<void> {
  if (shop.process.kill('SIGKILL')) await once(shop.process, 'close')
}

beforeEach(async () => {
  folder = mkdtempSync(join(tmpdir(), 'shop-'))
  shop = await open()
})

afterEach(async () => {
  await kill()
  rmSync(folder, { recursive: true, force: true, maxRetries: 5 })
})

async function post(
  path: string,
  body: object = {},
  key: string = randomUUID(),
  signal?: AbortSignal,
) {
  const headers = { 'idempotency-key': key }
  const init = { method: 'POST', headers, body: JSON.stringify(body), signal: signal ?? null }
  const response = await fetch(`${shop.url}${path}`, init)
  return { status: response.status, body: (await response.json()) as { id: string; token: string } }
}

type Order = { id: string; status: string; address: string | null }
type Overview = { orders: Order[]; items: Record<string, number> }

const overview = async () => (await (await fetch(`${shop.url}/overview`)).json()) as Overview

/** Asks until each of the orders has an answer. */
async function answered(count: number): Promise<Overview> {
  for (;;) {
    const { orders, items } = await overview()
    if (orders.length >= count && orders.every(({ status }) => status !== 'placed'))
      return { orders, items }
    await setTimeout(20)
  }
}

const storeUrls = () =>
  SLOTS.map((slot) => `http://127.0.0.1:${Number(new URL(shop.url).port) + 100 + slot}`)
const token = async () => (await post('/tokens')).body.token

const filesWith = (path: string, text: string): string[] =>
  readdirSync(path, { recursive: true, withFileTypes: true })
    .filter((entry) => entry.isFile())
    .map((entry) => join(entry.parentPath, entry.name))
    .filter((file) => readFileSync(file).includes(text))

const listOf = (slot: number) => join(folder, `store-orders-${slot}.sqlite`)
/** Returns the slots whose SQLite file or write-ahead log has a text. */
const listsWith = (text: string) =>
  SLOTS.filter((slot) => filesWith(folder, text).some((file) => file.startsWith(listOf(slot))))

const apples = (quantity: number) => ({ customer: 'ada', item: 'apple', quantity })

test('orders are confirmed while the stock lasts, and a repeated request changes nothing', async () => {
  const delivery = randomUUID()
  for (let i = 0; i < 2; i++) await post('/items/apple/deliveries', { quantity: 5 }, delivery)
  const ids: string[] = []
  for (const key of ['req-1', 'req-2', 'req-1', 'req-2']) {
    const { status, body } = await post('/orders', apples(3), key)
    expect(status).toBe(202)
    ids.push(body.id)
  }
  expect(ids.slice(2)).toEqual(ids.slice(0, 2))
  const { orders, items } = await answered(2)
  expect(orders.map(({ status }) => status).sort()).toEqual(['confirmed', 'rejected'])
  expect(items).toEqual({ apple: 2 })
  expect(orders.map(({ id }) => id)).toEqual(ids.slice(2))

  const [confirmed, rejected] = ['confirmed', 'rejected'].map(
    (wanted) => orders.find(({ status }) => status === wanted)?.id,
  )
  const [payment, shipment] = [randomUUID(), randomUUID()]
  for (let i = 0; i < 2; i++) {
    expect((await post(`/orders/${confirmed}/payment`, {}, payment)).status).toBe(200)
    expect((await post(`/orders/${confirmed}/shipment`, {}, shipment)).status).toBe(200)
  }
  expect((await post(`/orders/${confirmed}/shipment`)).status).toBe(409)
  expect((await post(`/orders/${rejected}/payment`)).status).toBe(409)
  expect((await post(`/orders/${rejected}/shipment`)).status).toBe(409)
  expect((await post('/orders', { customer: 'ada' })).status).toBe(400)
})

test('an unpaid order is cancelled and gives its items back, although the shop is killed', {
  tags: 'slow',
}, async () => {
  await kill()
  shop = await open('impatient', 1000)
  await post('/items/apple/deliveries', { quantity: 5 })
  const { id } = (await post('/orders', apples(3))).body
  await answered(1)
  await kill()
  shop = await open('impatient', 1000)
  const cancelled = { orders: [{ id, status: 'cancelled' }], items: { apple: 5 } }
  await vi.waitFor(async () => expect(await answered(1)).toMatchObject(cancelled), LONG_MS)
  expect((await post(`/orders/${id}/payment`)).status).toBe(409)
})

test('every worker lists an order as soon as it is acknowledged', { tags: 'slow' }, async () => {
  await started(3)
  for (let round = 0; round < 5; round++) {
    const { id } = (await post('/orders', apples(1))).body
    const all = await Promise.all(Array.from({ length: 6 }, overview))
    expect(all.map(({ orders }) => orders.at(-1)?.id)).toEqual(all.map(() => id))
  }
})

test('an address is only in the order lists, and every worker forgets it when its customer is erased', {
  tags: 'slow',
}, async () => {
  await started(3)
  await post('/items/apple/deliveries', { quantity: 5 })
  await post('/orders', { ...apples(1), address: '12 Harbour Lane' })
  await post('/orders', { ...apples(1), customer: 'bob', address: '7 Mill Road' })
  const addresses = async () => (await answered(2)).orders.map(({ address }) => address)
  expect(await addresses()).toEqual(['12 Harbour Lane', '7 Mill Road'])
  await vi.waitFor(() => expect(listsWith('Harbour Lane')).toEqual(SLOTS), LONG_MS)

  for (let i = 0; i < 2; i++)
    expect((await fetch(`${shop.url}/customers/ada`, { method: 'DELETE' })).status).toBe(200)
  // Requests at the same time take connections of their own, which go to the workers in turn.
  const all = await Promise.all(Array.from({ length: 9 }, addresses))
  expect(all).toEqual(all.map(() => [null, '7 Mill Road']))
  expect((await answered(2)).items).toEqual({ apple: 3 })
  expect((await post('/orders', apples(1))).status).toBe(409)
  await vi.waitFor(() => expect(filesWith(folder, 'Harbour Lane')).toEqual([]), LONG_MS)

  shop.process.kill('SIGTERM')
  await once(shop.process, 'close')
  expect(filesWith(folder, 'Mill Road').sort()).toEqual(SLOTS.map(listOf))
  expect(filesWith(join(folder, 'store'), 'apple')).not.toEqual([])
  await using store = await Store.open(join(folder, 'store'), { readOnly: true })
  expect(await store.stream('customer:ada').toArray()).toMatchObject([{ fact: 'forgotten' }])
})

test('a worker that was down during an erasure drops the address from its file', {
  tags: 'slow',
}, async () => {
  await started(3)
  await post('/orders', { ...apples(1), address: '12 Harbour Lane' })
  await vi.waitFor(() => expect(listsWith('Harbour Lane')).toEqual(SLOTS), LONG_MS)
  await kill()
  {
    const sharing = { shared: true, lockTimeoutMs: LONG_MS }
    await using vault = await Store.open(join(folder, 'store-vault'), sharing)
    const keys = readFileSync(join(folder, 'store.key'), 'utf8')
    const encryption = { keys, vault, personal }
    await using store = await Store.open(join(folder, 'store'), { ...sharing, encryption })
    await store.erase('ada', { append: { entity: 'customer:ada', fact: 'forgotten' } })
  }
  expect(listsWith('Harbour Lane')).toEqual(SLOTS)

  shop = await open()
  await vi.waitFor(() => expect(filesWith(folder, 'Harbour Lane')).toEqual([]), LONG_MS)
  expect((await answered(1)).orders).toMatchObject([{ customer: 'ada', address: null }])
})

test("a page's token expires soon, may only read, and shows no address", {
  tags: 'slow',
}, async () => {
  const { id } = (await post('/orders', { ...apples(1), address: '12 Harbour Lane' })).body
  expect(decodeJwt(await token()).exp).toBeLessThanOrEqual(Date.now() / 1000 + 300)
  const page = connect(storeUrls(), { token })
  const placed = await page.stream(`order:${id}`).first()
  expect(placed?.fact).toBe('placed')
  expect(placed?.text()).not.toContain('Harbour Lane')
  const forbidden = { code: 'ERR_FORBIDDEN' }
  await expect(page.append({ entity: `order:${id}`, fact: 'paid' })).rejects.toMatchObject(
    forbidden,
  )
  await expect(connect(storeUrls()).latest(`order:${id}`)).rejects.toMatchObject(forbidden)
})

test('a client gets each event once while the workers are killed', { tags: 'slow' }, async () => {
  await started(3)
  const events = connect(storeUrls(), { token }).subscribe()[Symbol.asyncIterator]()
  const positions: unknown[] = []
  for (const [nth, pid] of shop.workers.slice(0, 3).entries()) {
    for (let i = 0; i < 2; i++) {
      const key = randomUUID()
      const deliver = () =>
        post('/items/pear/deliveries', { quantity: 1 }, key, AbortSignal.timeout(3000))
      await vi.waitFor(async () => expect((await deliver()).status).toBe(200), LONG_MS)
      positions.push((await events.next()).value?.position)
      if (i === 0) process.kill(pid, 'SIGKILL')
      await started(4 + nth)
    }
  }
  await events.return?.()
  expect(positions).toEqual([0, 1, 2, 3, 4, 5])
})

test('every order has one answer, however often the shop is killed', { tags: 'slow' }, async () => {
  await post('/items/apple/deliveries', { quantity: 20 })
  let placed = 0
  for (let round = 0; round < 4; round++) {
    for (let i = 0; i < 10; i++) placed += (await post('/orders', apples(1))).status === 202 ? 1 : 0
    await kill()
    shop = await open()
  }
  const { orders, items } = await answered(placed)
  const confirmed = orders.filter(({ status }) => status === 'confirmed')
  expect([placed, orders.length, confirmed.length, items.apple]).toEqual([40, 40, 20, 0])
})

test('no order is lost or answered twice while one worker after the other is killed', {
  tags: 'slow',
}, async ({ signal }) => {
  await started(3)
  await post('/items/apple/deliveries', { quantity: 20 })
  const taken: string[] = []
  let isKilling = true
  // Without a limit for each kill, the orders would starve the worker that is starting on a slow machine.
  let limit = 0
  // As a careful client does: it repeats a request without an answer, with the same key.
  const customer = async () => {
    for (; isKilling && !signal.aborted; await setTimeout(20)) {
      if (taken.length >= limit) continue
      const key = randomUUID()
      const order = async () => {
        signal.throwIfAborted()
        const { status, body } = await post('/orders', apples(1), key, AbortSignal.timeout(3000))
        expect(status).toBe(202)
        return body.id
      }
      taken.push(await vi.waitFor(order, { timeout: LONG_MS }))
    }
  }
  const customers = [customer(), customer(), customer()]
  try {
    // One of these three writes the store, and all answer orders.
    for (const [nth, pid] of shop.workers.slice(0, 3).entries()) {
      const enough = taken.length + 10
      limit = enough + 50
      await vi.waitUntil(() => taken.length >= enough, { timeout: LONG_MS })
      process.kill(pid, 'SIGKILL')
      await started(4 + nth)
    }
  } finally {
    isKilling = false
    await Promise.all(customers)
  }
  expect((await answered(taken.length)).orders.map(({ id }) => id).sort()).toEqual(taken.sort())

  await using store = await Store.open(join(folder, 'store'), { readOnly: true })
  for (const id of taken) {
    const facts = (await store.stream(`order:${id}`).toArray()).map(({ fact }) => fact)
    expect(facts.join()).toMatch(/^placed,(confirmed|rejected)$/)
  }
  expect(await store.query({ fact: 'confirmed' }).count()).toBe(20)
  expect(await store.query({ fact: 'reserved' }).count()).toBe(20)
  // Each replacement has continued the file of its slot.
  const consumers = await store.consumers.list().toArray()
  expect(consumers.filter(({ name }) => name.startsWith('orders@'))).toHaveLength(3)
})

test.skipIf(spawnSync('python3', ['--version']).status !== 0)(
  'a worker in Python sends a share of the mails',
  { tags: 'slow' },
  async () => {
    let orders = 0
    for (; shop.mailsByPython === 0; orders++)
      await post('/orders', apples(1)).then(() => setTimeout(50))
    await vi.waitFor(() => expect(readdirSync(join(folder, 'store-outbox'))).toHaveLength(orders), {
      timeout: LONG_MS,
    })
  },
)

test('the shop stops at once and in order, with a browser connected', {
  tags: 'slow',
}, async () => {
  await using events = connect(storeUrls(), { token }).subscribe()
  await post('/items/apple/deliveries', { quantity: 1 })
  expect((await events[Symbol.asyncIterator]().next()).value?.fact).toBe('delivered')
  shop.process.kill('SIGTERM')
  expect(await once(shop.process, 'close')).toEqual([0, null])
})
