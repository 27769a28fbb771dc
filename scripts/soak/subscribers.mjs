// The subscribers, and the check that each received the events of its filter once and in order. After a disconnect they
// resume as the manual recommends.
import { get } from 'node:http'
import { fileURLToPath } from 'node:url'
import { crc32 } from 'node:zlib'
import grpc from '@grpc/grpc-js'
import { loadSync } from '@grpc/proto-loader'
import { between, count, fault, importBuilt, pause, randomOf, testEnded, until } from './run.mjs'
import { entities, facts } from './writers.mjs'

const { Store } = await importBuilt('index.js')
const proto = fileURLToPath(new URL('../../docs/eventfold.proto', import.meta.url))
const { EventStore } = grpc.loadPackageDefinition(loadSync(proto, { longs: Number })).eventfold

/** The number of subscribers that share a connection, if the protocol allows it. */
const GROUP_SIZE = 5
const GROUPS = 200
export const SUBSCRIBERS = GROUP_SIZE * GROUPS
const CATCH_UP_MS = 120_000

/** Summarises a sequence of events by its length, its last position and a checksum. */
class EventDigest {
  events = 0
  last = -1
  sum = 0

  add(position, mark) {
    this.events++
    this.last = position
    this.sum = crc32(`${position} ${mark}`, this.sum)
  }
}

class Subscriber extends EventDigest {
  constructor(way, filter) {
    super()
    Object.assign(this, { way, filter })
  }

  add(position, mark) {
    if (position <= this.last) fault(`An event came twice or out of order over ${this.way}.`)
    super.add(position, mark)
  }
}

const all = []

async function keepSubscribed(way, follow) {
  for (await follow(); !testEnded.aborted; await follow()) {
    count(`subscriptions over ${way} that were made again`)
    await pause(between(200, 1000), testEnded)
    if (testEnded.aborted) return
  }
}

async function overRpc(url, group) {
  const store = await Store.connect(url)
  testEnded.addEventListener('abort', () => store.close())
  const follow = async (one) => {
    for await (const event of store.subscribe(one.filter))
      one.add(event.position, event.payload.mark)
  }
  for (const one of group) {
    follow(one).then(
      () => testEnded.aborted || fault('A subscription over RPC has ended.'),
      (error) => fault(`A subscription over RPC has failed: ${error.code}, ${error.message}`),
    )
  }
}

function overEventStream(url, group) {
  for (const one of group) {
    let place = '-1'
    const take = (message) => {
      place = /^id: (.*)$/m.exec(message)?.[1] ?? place
      const data = /^data: (.*)$/m.exec(message)?.[1]
      if (data === undefined) return
      const { position, payload } = JSON.parse(data)
      if (position === undefined) fault(`A stream of events has ended with ${data}`)
      else one.add(position, payload.mark)
    }
    const follow = (resolve) => {
      const headers = { accept: 'text/event-stream', 'last-event-id': place }
      const address = new URL(`/events?${new URLSearchParams(one.filter)}`, url)
      const request = get(address, { headers, agent: false, signal: testEnded }, (answer) => {
        const { statusCode } = answer
        if (![200, 408, 503].includes(statusCode)) fault(`A stream of events got ${statusCode}.`)
        let rest = ''
        answer.setEncoding('utf8').on('data', (text) => {
          const messages = (rest + text).split('\n\n')
          rest = messages.pop()
          for (const message of messages) take(message)
        })
      })
      request.on('error', () => {}).on('close', resolve)
    }
    keepSubscribed(one.way, () => new Promise(follow))
  }
}

export function grpcClient(url) {
  const options = { 'grpc.use_local_subchannel_pool': 1, 'grpc.enable_http_proxy': 0 }
  return new EventStore(`ipv4:${url.host}`, grpc.credentials.createInsecure(), options)
}

function overGrpc(url, group) {
  const client = grpcClient(url)
  testEnded.addEventListener('abort', () => client.close())
  for (const one of group) {
    const follow = (resolve) => {
      const call = one.filter.entity
        ? client.SubscribeStream({ streamId: one.filter.entity, fromVersion: one.events })
        : client.SubscribeAll({ fromPosition: one.last + 1 })
      const cancel = () => call.cancel()
      const take = ({ event }) =>
        event && one.add(event.globalPosition, JSON.parse(event.payload).mark)
      testEnded.addEventListener('abort', cancel)
      call.on('data', take).on('error', () => {
        call.off('data', take)
        testEnded.removeEventListener('abort', cancel)
        resolve()
      })
    }
    keepSubscribed(one.way, () => new Promise(follow))
  }
}

const WAYS = [
  ['RPC', overRpc],
  ['server-sent events', overEventStream],
  ['gRPC', overGrpc],
]

/** Most follow one entity, because an event that all of them receive costs a thousand messages. */
function filterOf(number, way) {
  if (number % 83 === 0) return {}
  return number % 20 === 1 && way !== 'gRPC'
    ? { fact: randomOf(facts) }
    : { entity: randomOf(entities) }
}

/** Starts the subscribers, a quarter of each kind through the relay. */
export async function subscribe(direct, relayed) {
  for (let nth = 0; nth < GROUPS; nth++) {
    const [way, follow] = WAYS[nth % WAYS.length]
    const make = (_, index) => new Subscriber(way, filterOf(all.length + index, way))
    const group = Array.from({ length: GROUP_SIZE }, make)
    all.push(...group)
    await follow(nth % 4 === 0 ? relayed : direct, group)
  }
}

export const delivered = () => all.reduce((sum, { events }) => sum + events, 0)

export async function checkSubscribers(log) {
  const due = all.map(({ filter: { entity, fact } }) => {
    const seen = new EventDigest()
    for (const event of log) {
      const isMatch =
        (entity ?? event.entity) === event.entity && (fact ?? event.fact) === event.fact
      if (isMatch) seen.add(event.position, event.mark)
    }
    return seen
  })
  await until(CATCH_UP_MS, () => all.every(({ last }, nth) => last >= due[nth].last))
  for (const [nth, { way, filter, events, sum }] of all.entries()) {
    if (events === due[nth].events && sum === due[nth].sum) continue
    const whose = `A subscriber of ${JSON.stringify(filter)} over ${way}`
    fault(`${whose} has had ${events} events, which are not the ${due[nth].events} of the log.`)
  }
}
