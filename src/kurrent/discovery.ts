// The calls that clients make when they connect: gossip, which lists the nodes, and the list of supported methods.

import { uuidFrom } from '../core/codec/uuid.js'
import { dateNow } from '../core/loop/platform.js'
import type { MethodTable } from '../server/grpc/methods.js'
import { bool, int64, message, string, uint, type ValueOf } from '../server/grpc/schema.js'
import { contextOf } from '../store.js'
import type { KurrentCall } from './call.js'
import { invalid } from './errors.js'
import { ANY_NUMBER, Uuid, uuidOf } from './messages/shared.js'

/** The version of KurrentDB whose protocol is served. Clients choose their calls by it. */
const VERSION = '26.0.0'
const FOLLOWER = 6
const LEADER = 8
const TICKS_PER_MS = 10_000n

const Member = message({
  id: [1, Uuid],
  ticks: [2, int64],
  state: [3, uint],
  isAlive: [4, bool],
  address: [5, message({ host: [1, string], port: [2, uint] })],
})
export const GossipResponse = message({ members: [1, Member, ANY_NUMBER] })

const FeaturesResponse = message({
  methods: [
    1,
    message({ name: [1, string], service: [2, string], features: [3, string, ANY_NUMBER] }),
    ANY_NUMBER,
  ],
  version: [2, string],
})

const FEATURES: Readonly<Record<string, string[]>> = {
  Read: ['position', 'events'],
  BatchAppend: ['deadline_duration'],
}

export function supportedMethods(call: KurrentCall, tables: readonly MethodTable[]): Promise<void> {
  const methods = tables.flatMap(({ service, methods }) =>
    Object.keys(methods).map((name) => ({
      name: name.toLowerCase(),
      service: service.toLowerCase(),
      features: service.endsWith('.PersistentSubscriptions') ? ['stream', 'all'] : FEATURES[name],
    })),
  )
  return call.answer(FeaturesResponse, { methods, version: VERSION })
}

/**
 * Every node accepts writes, so the node that responds reports itself as the leader, at the address that the client used. A
 * leader that all nodes agreed on would still be reported long after it failed. The other nodes are listed only for a caller
 * who may read the whole store.
 */
export async function gossip(call: KurrentCall): Promise<void> {
  const {
    whole,
    exchange: { headers, right, restriction },
  } = call
  const scheme = headers['x-forwarded-proto'] ?? headers[':scheme']
  const own = `${scheme === 'https' ? scheme : 'http'}://${headers[':authority'] ?? headers.host}`
  if (!URL.canParse(own)) throw invalid('The request has no valid :authority.')
  const cluster = contextOf(whole, 'stats').info.isNode ? (await whole.stats()).cluster : undefined
  const members = [memberOf(cluster?.node ?? whole.id, own, LEADER)]
  const maySeeNodes = right !== undefined && restriction === undefined
  for (const { id, url, away } of (maySeeNodes && cluster?.nodes) || [])
    if (id !== cluster?.node && url !== undefined && !away)
      members.push(memberOf(id, url, FOLLOWER))
  await call.answer(GossipResponse, { members })
}

function memberOf(id: string, url: string, state: number): ValueOf<typeof Member> {
  const { hostname, port, protocol } = new URL(url)
  return {
    id: uuidOf(uuidFrom(id), true),
    ticks: BigInt(dateNow()) * TICKS_PER_MS,
    state,
    isAlive: true,
    address: {
      host: hostname,
      port: Number(port) || (/^(?:https|wss):/.test(protocol) ? 443 : 80),
    },
  }
}
