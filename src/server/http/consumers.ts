// Consumers over HTTP.

import { parkedEvent } from '../../consumers/parked-arguments.js'
import { describe } from '../../core/errors/describe.js'
import { invalidArgument } from '../../core/errors/errors.js'
import { wellFormed } from '../../core/validate/text.js'
import type { ConsumerInfo } from '../../types/index.js'
import { HttpError } from '../core/problem-details.js'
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
  const { store, exchange, parameters } = call
  const options = {
    after: parameters.get('after') ?? undefined,
    position: countOf(parameters, 'position'),
    limit: countOf(parameters, 'limit'),
  }
  await sendList(exchange, store.consumers.parked(await nameOf(call), options))
}

const keyMissing = () =>
  invalidArgument('body.key', 'is missing: pass the entity or scope that is parked')

export async function retryParked(call: HttpCall): Promise<void> {
  const { store, exchange } = call
  const { key, position } = await readObject(exchange, ['key', 'position'])
  if (key === undefined && position !== undefined) throw keyMissing()
  const { name, running } = await consumerOf(call)
  const result =
    position === undefined
      ? { keys: await store.consumers.retry(name, optionalKey(key)), running }
      : { keys: 1, ...(await store.consumers.retry(name, parkedEvent({ key, position }))) }
  exchange.json(200, result)
}

const optionalKey = (key: unknown) => (key === undefined ? undefined : wellFormed(key, 'key'))

export async function skipParked(call: HttpCall): Promise<void> {
  const { store, exchange } = call
  const { key, position } = await readObject(exchange, ['key', 'position'])
  if (key === undefined) throw keyMissing()
  const { name, running } = await consumerOf(call)
  const result =
    position === undefined
      ? await store.consumers.skip(name, wellFormed(key, 'key')).then(() => ({ running }))
      : await store.consumers.skip(name, parkedEvent({ key, position }))
  exchange.json(200, { keys: 1, ...result })
}

export const pauseOrResume = (action: 'pause' | 'resume') => async (call: HttpCall) => {
  await readObject(call.exchange, [])
  await call.store.consumers[action](await nameOf(call))
  await showConsumer(call)
}

export async function acknowledgeMissed(call: HttpCall): Promise<void> {
  const { lossMark } = await readObject(call.exchange, ['lossMark'])
  await call.store.consumers.acknowledgeMissed(await nameOf(call), lossMark as number)
  await showConsumer(call)
}
