// The HTTP server that a user would write, as a process: node:http over a table in PostgreSQL, or over an embedded store.
import { once } from 'node:events'
import { createServer, type IncomingMessage, type ServerResponse } from 'node:http'
import type { AddressInfo } from 'node:net'
import pg from 'pg'
import { Store } from 'tetralog'
import { obey } from '../link/processes.js'
import { HOST } from './setting.js'
import type { ShopEvent } from './shop.js'
import { type PostgresShop, postgresShop, USE_INDEXES } from './stores/postgres.js'

type Events = Pick<PostgresShop, 'add' | 'append' | 'rows'>

/** The responses that are sending events, by entity. */
const readers = new Map<string, Set<ServerResponse>>()

function follow(entity: string, response: ServerResponse): void {
  const all = readers.getOrInsertComputed(entity, () => new Set())
  all.add(response.on('close', () => all.delete(response)))
  response.writeHead(200, { 'content-type': 'text/event-stream' }).flushHeaders()
}

function send(response: ServerResponse, status: number, result: unknown): void {
  const text = JSON.stringify(result)
  const headers = { 'content-type': 'application/json', 'content-length': Buffer.byteLength(text) }
  response.writeHead(status, headers).end(text)
}

async function answer(
  events: Events,
  { url = '', headers }: IncomingMessage,
  body: string,
  response: ServerResponse,
): Promise<void> {
  const query = new URL(url, 'http://localhost').searchParams
  const entity = query.get('entity') ?? ''
  if (headers.accept === 'text/event-stream') return follow(entity, response)
  if (body === '') return send(response, 200, await events.rows(entity))
  const given: ShopEvent | ShopEvent[] = JSON.parse(body)
  if (Array.isArray(given)) return send(response, 201, await events.append(given))
  const version = query.get('version')
  const receipt = await events.add(given, version === null ? undefined : Number(version))
  send(response, 201, receipt)
  const waiting = readers.get(given.entity)
  if (waiting === undefined) return
  const { position } = receipt
  const message = `id: ${position}\ndata: ${JSON.stringify({ position, ...given })}\n\n`
  for (const reader of waiting) reader.write(message)
}

async function listen(events: Events): Promise<string> {
  const server = createServer({ keepAliveTimeout: 600_000 }, (request, response) => {
    let body = ''
    request.setEncoding('utf8').on('data', (text) => {
      body += text
    })
    request.on('end', () =>
      answer(events, request, body, response).catch((error) => send(response, 500, `${error}`)),
    )
  })
  await once(server.listen({ port: 0, host: HOST, backlog: 2048 }), 'listening')
  return `http://${HOST}:${(server.address() as AddressInfo).port}`
}

/** Each order returns the server's URL. */
const orders = {
  async overPostgres(connectionString: string): Promise<string> {
    const pool = new pg.Pool({ connectionString, max: 16, idleTimeoutMillis: 0, ...USE_INDEXES })
    return listen(await postgresShop(pool))
  },

  async overTetralog(path: string): Promise<string> {
    const store = await Store.open(path)
    return listen({
      add: (event, version) =>
        store.append(event, version === undefined ? undefined : { expect: version - 1 }),
      append: (events) => store.append(events),
      async rows(entity) {
        const events = await store.stream(entity).toArray()
        return events.map(({ position, version, fact, recordedAt, payload }) => {
          return { position, entity, version, fact, recordedAt, payload }
        })
      },
    })
  },
}

export type RouteOrders = typeof orders

obey(orders)
