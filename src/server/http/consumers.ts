// Consumers over HTTP.

import { describe } from '../../base/describe.js'
import { invalidArgument } from '../../base/errors.js'
import type { ConsumerInfo } from '../../types/index.js'
import { HttpError } from '../core/problem.js'
import { readObject } from './bodies.js'
import type { HttpExchange } from './exchange.js'
import { withHexClocks } from './filters.js'
import { countOf } from './parameters.js'
import { sendList } from './pump.js'
import type { HttpCall } from './route.js'

export function sendInfo(
  exchange: HttpExchange,
  status: number,
  info: ConsumerInfo | ConsumerInfo[],
): void {
  exchange.send(status, `${withHexClocks(info)}\n`, { 'content-type': 'application/json' })
}

export async function listConsumers({ store, exchange }: HttpCall): Promise<void> {
  await exchange.session?.beforeStateRead()
  sendInfo(exchange, 200, await store.consumers.list().toArray())
}

/** Returns the consumer that the path names. */
export async function consumerOf({ store, exchange, parameters }: HttpCall): Promise<ConsumerInfo> {
  await exchange.session?.beforeStateRead()
  const name = parameters.get('name') as string
  const info = await store.consumers.get(name)
  if (info === undefined) throw noConsumer(name)
  return info
}

export function noConsumer(name: string, advice = 'GET /consumers lists them'): HttpError {
  const detail = `No consumer is called ${describe(name)}: ${advice}.`
  return new HttpError(404, 'ERR_NOT_FOUND', detail, { argument: 'name' })
}

const nameOf = async (call: HttpCall): Promise<string> => (await consumerOf(call)).name

export async function showConsumer(call: HttpCall): Promise<void> {
  sendInfo(call.exchange, 200, await consumerOf(call))
}

export async function deleteConsumer({ store, exchange, parameters }: HttpCall): Promise<void> {
  const name = parameters.get('name') as string
  if (!(await store.consumers.delete(name))) throw noConsumer(name)
  exchange.send(204, '', {})
}

export async function listParked(call: HttpCall): Promise<void> {
  let left = countOf(call.parameters, 'limit') ?? Number.POSITIVE_INFINITY
  const name = await nameOf(call)
  async function* first() {
    if (left === 0) return
    for await (const parked of call.store.consumers.parked(name)) {
      yield parked
      // Asking for one more could read a whole page.
      if (--left === 0) return
    }
  }
  await sendList(call.exchange, first())
}

export async function retryParked(call: HttpCall): Promise<void> {
  const { key } = await readObject(call.exchange, ['key'])
  const keys = await call.store.consumers.retry(await nameOf(call), key as string | undefined)
  call.exchange.json(200, { keys })
}

export async function skipParked(call: HttpCall): Promise<void> {
  const { key } = await readObject(call.exchange, ['key'])
  if (key === undefined) {
    throw invalidArgument('body.key', 'is missing: pass the entity or scope that is parked')
  }
  await call.store.consumers.skip(await nameOf(call), key as string)
  call.exchange.json(200, { keys: 1 })
}
