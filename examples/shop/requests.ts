// The answers to requests.
import { readFileSync } from 'node:fs'
import type { IncomingMessage, ServerResponse } from 'node:http'
import { json } from 'node:stream/consumers'
import { type Projection, type Store, TetralogError, uuidFrom } from 'tetralog'
import type { ShopEvent } from './events.js'
import { type NewOrder, type OrderList, pay, place, Refused, ship } from './orders.js'
import { deliver } from './stock.js'

export interface Parts {
  readonly store: Store<ShopEvent>
  readonly orders: OrderList
  readonly items: Projection<Map<string, number>>
  /** The origins whose pages may call. */
  readonly origins: readonly string[]
  readonly newToken: () => Promise<string>
  readonly page: string
}

/** The client is one file without imports, so a page can load it without a bundler. */
const client = readFileSync(new URL(import.meta.resolve('tetralog/client')))

class BadRequest extends Error {}

export async function answer(
  shop: Parts,
  request: IncomingMessage,
  response: ServerResponse,
): Promise<void> {
  if (shop.origins.includes(request.headers.origin ?? '')) {
    response.setHeader('access-control-allow-origin', request.headers.origin as string)
    response.setHeader('access-control-allow-methods', 'POST, DELETE')
    response.setHeader('access-control-allow-headers', 'idempotency-key')
  }
  try {
    if (request.method === 'OPTIONS') response.end()
    else await route(shop, request, response)
  } catch (error) {
    send(response, statusOf(error), { error: error instanceof Error ? error.message : error })
  }
}

async function route(shop: Parts, request: IncomingMessage, response: ServerResponse) {
  const { store, orders, items } = shop
  const { pathname } = new URL(request.url ?? '/', 'http://shop')
  const [, collection, name = '', action] = pathname.split('/').map(decodeURIComponent)
  switch (`${request.method} ${collection} ${action ?? ''}`.trim()) {
    case 'GET':
      return response.setHeader('content-type', 'text/html; charset=utf-8').end(shop.page)
    case 'GET client.js':
      return response.setHeader('content-type', 'text/javascript').end(client)
    case 'POST tokens':
      return send(response, 200, { token: await shop.newToken() })
    case 'GET overview':
      return send(response, 200, {
        orders: await orders.read(),
        items: Object.fromEntries(await items.upTo({ signal: AbortSignal.timeout(30_000) })),
      })
    case 'POST orders': {
      const order = newOrder(await json(request))
      const id = commandOf(request)
      await place(store, id, order)
      return send(response, 202, { id })
    }
    case 'POST orders payment':
      await pay(store, name, commandOf(request))
      return send(response, 200, { id: name })
    case 'POST orders shipment':
      await ship(store, name, commandOf(request))
      return send(response, 200, { id: name })
    case 'POST items deliveries': {
      const { quantity } = (await json(request)) as { quantity?: unknown }
      await deliver(store, name, countOf(quantity), commandOf(request))
      return send(response, 200, { item: name })
    }
    case 'DELETE customers':
      // The event tells read models and browsers. A repeated request does not append it again.
      await store.erase(name, { append: { entity: `customer:${name}`, fact: 'forgotten' } })
      return send(response, 200, { customer: name })
    default:
      return send(response, 404, { error: 'There is nothing here.' })
  }
}

/** Makes the id of a command from the key that the caller has chosen. Whoever repeats a request sends the same one. */
function commandOf(request: IncomingMessage): string {
  const key = request.headers['idempotency-key']
  if (typeof key === 'string' && key !== '') return uuidFrom(key)
  throw new BadRequest('The header Idempotency-Key is missing: the same for a repeated request.')
}

function newOrder(body: unknown): NewOrder {
  const { customer, item, quantity, address = '' } = (body ?? {}) as Record<string, unknown>
  if (typeof customer !== 'string' || typeof item !== 'string' || !customer || !item) {
    throw new BadRequest('An order needs a customer and an item.')
  }
  if (typeof address !== 'string') throw new BadRequest('The address must be a text.')
  if (`${customer}${item}${address}`.includes('\0'))
    throw new BadRequest('A text must not have a null character, which PostgreSQL cannot store.')
  return { customer, item, quantity: countOf(quantity), ...(address && { address }) }
}

function countOf(value: unknown): number {
  if (Number.isSafeInteger(value) && (value as number) > 0) return value as number
  throw new BadRequest('The quantity must be a whole number above 0.')
}

function statusOf(error: unknown): number {
  if (error instanceof BadRequest || error instanceof SyntaxError || error instanceof URIError)
    return 400
  if (error instanceof Refused) return 409
  if (!(error instanceof TetralogError)) return 500
  if (error.code === 'ERR_INVALID_ARGUMENT' || error.code === 'ERR_LIMIT_EXCEEDED') return 400
  if (error.code === 'ERR_KEY' && error.reason === 'erased') return 409
  return error.retryable ? 503 : 500
}

function send(response: ServerResponse, status: number, body: unknown): void {
  response.writeHead(status, { 'content-type': 'application/json' })
  response.end(`${JSON.stringify(body)}\n`)
}
