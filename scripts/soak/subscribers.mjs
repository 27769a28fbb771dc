// The subscribers, and the check that each has had the events of its filter, once and in order. They go on after a break
// as the documents tell their users to.
import { get } from 'node:http'
import { fileURLToPath } from 'node:url'
import { crc32 } from 'node:zlib'
import grpc from '@grpc/grpc-js'
import { loadSync } from '@grpc/proto-loader'
import { anyOf, between, built, count, fault, over, pause, until } from './run.mjs'
import { entities, facts } from './writers.mjs'

const { Store } = await built('index.js')
const proto = fileURLToPath(new URL('../../docs/eventfold.proto', import.meta.url))
const { EventStore } = grpc.loadPackageDefinition(loadSync(proto, { longs: Number })).eventfold

/** Subscribers that share a connection, where the protocol lets them. */
const TOGETHER = 5
const GROUPS = 200
export const SUBSCRIBERS = TOGETHER * GROUPS
const CATCH_UP_MS = 120_000

/** A sequence of events, in three numbers. */
class Seen {
  events = 0
  last = -1
  sum = 0

  add(position, mark) {
    this.events++
    this.last = position
    this.sum = crc32(`${position} ${mark}`, this.sum)
  }
}

class Subscriber extends Seen {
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

async function again(way, follow) {
  for (await follow(); !over.aborted; await follow()) {
    count(`subscriptions over ${way} that were made again`)
    await pause(between(200, 1000), over)
    if (over.aborted) return
  }
}

async function overRpc(url, group) {
  const store = await Store.connect(url)
  over.addEventListener('abort', () => store.close())
  const follow = async (one) => {
    for await (const event of store.subscribe(one.filter))
      one.add(event.position, event.payload.mark)
  }
  for (const one of group) {
    follow(one).then(
      () => over.aborted || fault('A subscription over the link has ended.'),
      (error) => fault(`A subscription over the link has failed: ${error.code}, ${error.message}`),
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
      const request = get(address, { headers, agent: false, signal: over }, (answer) => {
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
    again(one.way, () => new Promise(follow))
  }
}

export function grpcClient(url) {
  const options = { 'grpc.use_local_subchannel_pool': 1, 'grpc.enable_http_proxy': 0 }
  return new EventStore(`ipv4:${url.host}`, grpc.credentials.createInsecure(), options)
}

function overGrpc(url, group) {
  const client = grpcClient(url)
  over.addEventListener('abort', () => client.close())
  for (const one of group) {
    const follow = (resolve) => {
      const call = one.filter.entity
        ? client.SubscribeStream({ streamId: one.filter.entity, fromVersion: one.events })
        : client.SubscribeAll({ fromPosition: one.last + 1 })
      const cancel = () => call.cancel()
      const take = ({ event }) =>
        event && one.add(event.globalPosition, JSON.parse(event.payload).mark)
      over.addEventListener('abort', cancel)
      call.on('data', take).on('error', () => {
        call.off('data', take)
        over.removeEventListener('abort', cancel)
        resolve()
      })
    }
    again(one.way, () => new Promise(follow))
  }
}

const WAYS = [
  ['RPC', overRpc],
  ['server-sent events', overEventStream],
  ['gRPC', overGrpc],
]

/** Most follow one entity, because an event for everybody is a thousand messages. */
function filterOf(number, way) {
  if (number % 83 === 0) return {}
  return number % 20 === 1 && way !== 'gRPC' ? { fact: anyOf(facts) } : { entity: anyOf(entities) }
}

/** Starts the subscribers, a quarter of each kind through the relay. */
export async function subscribe(direct, relayed) {
  for (let nth = 0; nth < GROUPS; nth++) {
    const [way, follow] = WAYS[nth % WAYS.length]
    const make = (_, index) => new Subscriber(way, filterOf(all.length + index, way))
    const group = Array.from({ length: TOGETHER }, make)
    all.push(...group)
    await follow(nth % 4 === 0 ? relayed : direct, group)
  }
}

export const delivered = () => all.reduce((sum, { events }) => sum + events, 0)

export async function checkSubscribers(log) {
  const due = all.map(({ filter: { entity, fact } }) => {
    const seen = new Seen()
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
