// Consumers over HTTP.
import { describe } from '../../base/describe.js'
import { invalidArgument } from '../../base/errors.js'
import { stringifyJson } from '../../base/platform.js'
import { HttpError } from '../core/problem.js'
import { readObject } from './bodies.js'
import type { Call } from './route.js'

export async function listConsumers({ store, exchange }: Call): Promise<void> {
  await exchange.session?.beforeStateRead()
  const consumers = await store.consumers.list().toArray()
  const body = stringifyJson(consumers, (_, value: unknown) =>
    value instanceof Uint8Array ? Buffer.from(value).toString('hex') : value,
  )
  exchange.send(200, `${body}\n`, { 'content-type': 'application/json' })
}

async function nameOf({ store, exchange, parameters }: Call): Promise<string> {
  await exchange.session?.beforeStateRead()
  const name = parameters.get('name') as string
  if ((await store.consumers.get(name)) !== undefined) return name
  const detail = `No consumer is called ${describe(name)}: GET /consumers lists them.`
  throw new HttpError(404, 'ERR_NOT_FOUND', detail)
}

export async function listParked(call: Call): Promise<void> {
  const { store, exchange } = call
  const name = await nameOf(call)
  const begin = (): void => exchange.begin(200, { 'content-type': 'application/json' })
  let before = '['
  for await (const parked of store.consumers.parked(name)) {
    if (exchange.isAbandoned) return
    if (!exchange.hasBegun) begin()
    if (exchange.method === 'HEAD') return exchange.end()
    await exchange.write(before + stringifyJson(parked))
    before = ','
  }
  if (exchange.hasBegun) exchange.end(']\n')
  else exchange.json(200, [])
}

export async function retryParked(call: Call): Promise<void> {
  const { key } = await readObject(call.exchange, ['key'])
  const keys = await call.store.consumers.retry(await nameOf(call), key as string | undefined)
  call.exchange.json(200, { keys })
}

export async function skipParked(call: Call): Promise<void> {
  const { key } = await readObject(call.exchange, ['key'])
  if (key === undefined) {
    throw invalidArgument('body.key', 'is missing: give the entity or scope that is parked')
  }
  await call.store.consumers.skip(await nameOf(call), key as string)
  call.exchange.json(200, { keys: 1 })
}
