// Customers who order all the time, at any node, and the check that the shop has kept what it has promised them.
import { randomUUID } from 'node:crypto'
import { readdir } from 'node:fs/promises'
import { setTimeout } from 'node:timers/promises'
import { Store } from 'tetralog'

const PAUSE_MS = 100
const ANSWER_MS = 3000
/** How long the check waits for nodes that catch up, and for consumers that change nodes. */
const TIMEOUT_MS = 60_000

export class Customers {
  /** The ids of the orders that a node has acknowledged. */
  readonly orders: string[] = []
  readonly #urls: readonly string[]
  readonly #running: Promise<void>
  #turn = 0
  #isStopped = false

  constructor(urls: readonly string[]) {
    this.#urls = urls
    this.#running = this.#run()
  }

  async #run(): Promise<void> {
    while (!this.#isStopped) {
      // Of ten orders, one finds no apple, until unpaid orders give theirs back.
      if (this.orders.length % 10 === 0)
        await this.#post('/items/apple/deliveries', { quantity: 9 })
      const id = await this.#post('/orders', { customer: 'ada', item: 'apple', quantity: 1 })
      if (id !== undefined) this.orders.push(id)
      await setTimeout(PAUSE_MS)
    }
  }

  /** Repeats a request without an answer at the next node, with the same key: the first one may have stored it. */
  async #post(path: string, body: object): Promise<string | undefined> {
    const headers = { 'idempotency-key': randomUUID() }
    for (; !this.#isStopped; await setTimeout(PAUSE_MS)) {
      const url = `${this.#urls[this.#turn++ % this.#urls.length]}${path}`
      const signal = AbortSignal.timeout(ANSWER_MS)
      try {
        const response = await fetch(url, {
          method: 'POST',
          headers,
          body: JSON.stringify(body),
          signal,
        })
        const { id } = (await response.json()) as { id?: string }
        if (response.ok) return id
      } catch {
        // That node is down.
      }
    }
    return undefined
  }

  stop(): Promise<void> {
    this.#isStopped = true
    return this.#running
  }
}

/** Returns what is wrong with some orders on the nodes and in the outbox, or nothing as soon as all is there. */
export async function check(
  orders: readonly string[],
  urls: readonly string[],
  storeUrls: readonly string[],
  outbox: string,
): Promise<string | undefined> {
  for (const until = Date.now() + TIMEOUT_MS; ; await setTimeout(2 * PAUSE_MS)) {
    const mails = new Set(await readdir(outbox))
    let fault: string | undefined
    for (const [nth, url] of urls.entries())
      fault ??= await faultAt(url, storeUrls[nth] as string, orders, mails).catch(
        ({ message }) => `${url} does not answer (${message})`,
      )
    if (fault === undefined || Date.now() > until) return fault
  }
}

/** Reads a node's events with a token like the page's. */
async function faultAt(
  url: string,
  storeUrl: string,
  orders: readonly string[],
  mails: ReadonlySet<string>,
) {
  const response = await fetch(`${url}/tokens`, { method: 'POST' })
  const { token } = (await response.json()) as { token: string }
  await using store = await Store.connect(storeUrl, { token })
  for (const id of orders) {
    const events = await store.stream(`order:${id}`).toArray()
    const facts = events.map(({ fact }) => fact).join()
    if (!/^placed,(confirmed(,cancelled|,paid(,shipped)?)?|rejected)$/.test(facts))
      return `${url} has [${facts}] for order ${id}`
    const sent = events.filter((event) => mails.has(event.id)).length
    if (sent !== 1) return `order ${id} has got ${sent} mails`
  }
  return undefined
}
