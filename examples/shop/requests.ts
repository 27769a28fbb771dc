// The answers to requests.
import type { IncomingMessage, ServerResponse } from 'node:http'
import { json } from 'node:stream/consumers'
import { type Projection, type Store, TetralogError, uuidFrom } from 'tetralog'
import type { ShopEvent } from './events.js'
import { type NewOrder, pay, place, Refused, ship } from './orders.js'
import type { Overview } from './overview.js'
import { page } from './page.js'
import { deliver } from './stock.js'

export interface Parts {
  readonly store: Store<ShopEvent>
  readonly view: Projection<Overview>
  /** Aborted when the service stops. */
  readonly stopping: AbortSignal
}

class BadRequest extends Error {}

export async function answer(
  shop: Parts,
  request: IncomingMessage,
  response: ServerResponse,
): Promise<void> {
  try {
    await route(shop, request, response)
  } catch (error) {
    if (response.headersSent) response.destroy()
    else send(response, statusOf(error), { error: error instanceof Error ? error.message : error })
  }
}

async function route(shop: Parts, request: IncomingMessage, response: ServerResponse) {
  const { store, view } = shop
  const { pathname } = new URL(request.url ?? '/', 'http://shop')
  const [, collection, name = '', action] = pathname.split('/').map(decodeURIComponent)
  switch (`${request.method} ${collection} ${action ?? ''}`.trim()) {
    case 'GET':
      response.setHeader('content-type', 'text/html; charset=utf-8')
      response.end(page)
      return
    case 'GET overview': {
      const { orders, items } = await view.upTo() // so that everybody finds their own orders in it
      return send(response, 200, {
        orders: Object.fromEntries(orders),
        items: Object.fromEntries(items),
      })
    }
    case 'GET events':
      return stream(shop, request, response)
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

/**
 * Sends events as they happen. A browser that was cut off says which one it had last, and goes on after it: no event is
 * missing, none comes twice.
 */
async function stream(
  { store, stopping }: Parts,
  request: IncomingMessage,
  response: ServerResponse,
) {
  const gone = new AbortController()
  response.on('close', () => gone.abort())
  const signal = AbortSignal.any([gone.signal, stopping])
  const last = request.headers['last-event-id']
  const start = typeof last === 'string' ? { after: last } : { from: 'now' as const }
  const events = store.subscribe(undefined, { ...start, signal })
  response.writeHead(200, {
    'content-type': 'text/event-stream',
    'cache-control': 'no-store',
    connection: 'close', // so that no idle connection holds up a service that stops
  })
  response.flushHeaders()
  try {
    for await (const event of events) {
      const ready = response.write(`id: ${event.checkpoint}\ndata: ${JSON.stringify(event)}\n\n`)
      if (!ready)
        await new Promise((resolve) => response.once('drain', resolve).once('close', resolve))
    }
  } catch (error) {
    if (!signal.aborted) throw error
  }
  response.end()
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
