// Events in Redis Streams. Each entity has a stream, and one more lists all events in order, as consumers need it.

import type { EventType } from 'tetralog'
import { batchSize } from '../contenders/subjects.js'
import { groupsOf } from '../workload.js'
import type { RedisClient, RedisServer, StreamEntry } from './redis.js'
import type { RemoteStreams, Row, Side } from './stores.js'

const log = 'log'

/** The version is part of the entry's id, and XADD refuses an id that is not above the last one. */
const lua = `
  redis.call('XADD', KEYS[1], '1-' .. ARGV[1], 'fact', ARGV[2], 'payload', ARGV[3])
  return redis.call('XADD', KEYS[2], '*', 'entity', KEYS[1], 'version', ARGV[1])`

interface Scripts {
  appendEvent(...keysAndValues: (string | number)[]): Promise<string>
}

function eventOf<E extends EventType>([, [, fact, , payload = '']]: StreamEntry): E {
  return { fact, payload: JSON.parse(payload) } as E
}

function streamsIn<E extends EventType>(client: RedisClient): RemoteStreams<E> {
  client.defineCommand('appendEvent', { numberOfKeys: 2, lua })
  const scripts = client as RedisClient & Scripts
  const append = ({ entity, version, event }: Row<E>) =>
    scripts.appendEvent(entity, log, version, event.fact, JSON.stringify(event.payload))
  return {
    stream: async (entity) => (await client.xrange(entity, '-', '+')).map(eventOf<E>),
    latest: async (entity) =>
      (await client.xrevrange(entity, '+', '-', 'COUNT', 1)).map(eventOf<E>)[0],
    append,
    async fill(rows) {
      for (const batch of groupsOf(rows, batchSize)) await Promise.all(batch.map(append))
    },
    count: () => client.xlen(log),
  }
}

/** All sides share one database. */
export async function streamsInRedis<E extends EventType>(
  server: RedisServer,
  cleanup: AsyncDisposableStack,
): Promise<Side<RemoteStreams<E>>[]> {
  const sides: Side<RemoteStreams<E>>[] = []
  for (const isPipelined of [false, true]) {
    const client = await server.connect(isPipelined)
    cleanup.defer(() => client.disconnect())
    await client.flushall()
    const name = isPipelined ? `${server.name}, auto-pipelining` : server.name
    sides.push({ name, kind: 'peer', store: streamsIn<E>(client), isForManyCallers: isPipelined })
  }
  return sides
}
