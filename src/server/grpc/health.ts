// The service grpc.health.v1.Health.

import { describe } from '../../core/errors/describe.js'
import { pause } from '../../core/loop/platform.js'
import type { Store } from '../../store.js'
import { contextOf } from '../../store.js'
import { troubleOf } from '../core/readiness.js'
import type { GrpcExchange } from './exchange.js'
import type { GrpcMethod, MethodTable } from './methods.js'
import { plainRequest } from './plain-request.js'
import { ProtoWriter } from './protobuf.js'
import { GrpcError, stopping } from './status.js'

const POLL_MS = 1000
const SERVING = 1
const NOT_SERVING = 2

/** Returns the health service of a server that has these other services. */
export function healthOf(services: readonly string[]): MethodTable {
  const known = ['', ...services]
  const method = (run: (store: Store, exchange: GrpcExchange) => Promise<void>): GrpcMethod => ({
    needs: 'nothing',
    async run(store, request, exchange) {
      const { name } = plainRequest(request, 'name')
      if (known.includes(name)) return run(store, exchange)
      const names = known.map((one) => `'${one}'`).join(' or ')
      throw new GrpcError('NOT_FOUND', `There is no service ${describe(name)}: ask for ${names}.`)
    },
  })
  return {
    service: 'grpc.health.v1.Health',
    methods: { Check: method(check), Watch: method(watch) },
  }
}

async function check(store: Store, exchange: GrpcExchange): Promise<void> {
  await exchange.answer(response(await isServing(store, exchange)))
}

async function watch(store: Store, exchange: GrpcExchange): Promise<void> {
  const onStop = (): void => {
    // A message of one piece is written before send() returns.
    exchange.send(response(false)).catch(() => {})
    exchange.fail(stopping())
  }
  let reported = await isServing(store, exchange)
  const { isNode } = contextOf(store, 'stats').info
  if (!reported && !isNode) return onStop()
  exchange.whenStopping(onStop)
  await exchange.send(response(reported))
  // A node may get stuck and recover, so keep reporting changes.
  while (isNode && !exchange.isOver) {
    await pause(POLL_MS)
    const present = await isServing(store, exchange)
    if (present !== reported && !exchange.isOver) await exchange.send(response(present))
    reported = present
  }
}

async function isServing(store: Store, { shared }: GrpcExchange): Promise<boolean> {
  try {
    const { isStuck } = await troubleOf(store)
    return !isStuck && !shared.isStopping
  } catch {
    return false
  }
}

function response(isServing: boolean): Buffer {
  const writer = new ProtoWriter()
  const start = writer.beginMessage()
  writer.uint64(1, isServing ? SERVING : NOT_SERVING)
  writer.endMessage(start)
  return writer.take()
}
