// The service grpc.health.v1.Health.
import { describe } from '../../base/describe.js'
import { partsOf } from '../../event-log.js'
import { pause } from '../../base/platform.js'
import type { Store } from '../../store.js'
import { troubleOf } from '../core/readiness.js'
import type { Exchange } from './exchange.js'
import { Writer } from './protobuf.js'
import { plainRequest } from '../eventfold/requests.js'
import { Refusal, stopping } from './status.js'

const SERVICES = ['', 'eventfold.EventStore']
const LOOK_MS = 1000
const SERVING = 1
const NOT_SERVING = 2

export async function check(store: Store, request: Buffer, exchange: Exchange): Promise<void> {
  await exchange.answer(response(await isServing(store, request, exchange)))
}

export async function watch(store: Store, request: Buffer, exchange: Exchange): Promise<void> {
  const goodbye = (): void => {
    // A message of one piece is written before send() returns.
    exchange.send(response(false)).catch(() => {})
    exchange.fail(stopping())
  }
  let told = await isServing(store, request, exchange)
  const { isNode } = partsOf(store, 'stats').info
  if (!told && !isNode) return goodbye()
  exchange.whenStopping(goodbye)
  await exchange.send(response(told))
  // A node may get stuck, and come free again.
  while (isNode && !exchange.isOver) {
    await pause(LOOK_MS)
    const present = await isServing(store, request, exchange)
    if (present !== told && !exchange.isOver) await exchange.send(response(present))
    told = present
  }
}

async function isServing(store: Store, request: Buffer, { shared }: Exchange): Promise<boolean> {
  const { name } = plainRequest(request, 'name')
  if (!SERVICES.includes(name)) {
    const message = `There is no service ${describe(name)}: ask for '' or 'eventfold.EventStore'.`
    throw new Refusal('NOT_FOUND', message)
  }
  try {
    const { isStuck } = await troubleOf(store)
    return !isStuck && !shared.isStopping
  } catch {
    return false
  }
}

function response(isServing: boolean): Buffer {
  const writer = new Writer()
  const start = writer.beginMessage()
  writer.uint64(1, isServing ? SERVING : NOT_SERVING)
  writer.endMessage(start)
  return writer.take()
}
