// The writers, and the check that the log matches their receipts. Their appends have neither ids nor expected versions,
// which would hide a second copy.
import { randomUUID } from 'node:crypto'
import { Agent, request } from 'node:http'
import { json } from 'node:stream/consumers'
import { between, count, fault, importBuilt, loadEnded, pause, randomOf } from './run.mjs'

const { Store } = await importBuilt('index.js')

export const WRITERS = 64
const PAUSE_MS = 2000
/** EventfoldDB's gRPC API accepts only entities that are UUIDs. */
export const entities = Array.from({ length: 256 }, () => randomUUID())
export const facts = Array.from({ length: 16 }, (_, nth) => `fact_${nth}`)

/** The position of each acknowledged event, by its mark. */
const acknowledged = new Map()
/** Marks of events whose append failed with an unknown outcome, so that they may be stored. */
const unknown = new Set()

async function overRpc(url) {
  const store = await Store.connect(url)
  return { append: (events) => store.append(events), close: () => store.close() }
}

function overHttp(url) {
  const agent = new Agent({ keepAlive: true })
  const post = (body, key) =>
    new Promise((resolve, reject) => {
      const options = { method: 'POST', agent, headers: { 'idempotency-key': key } }
      request(new URL('/events', url), options, (answer) => resolve(json(answer)))
        .on('error', reject)
        .end(body)
    })
  return {
    async append(events) {
      for (const key = randomUUID(); ; await new Promise((go) => setTimeout(go, 500))) {
        const answer = await post(JSON.stringify(events), key).catch(() => ({ retryable: true }))
        if (answer.position !== undefined) return answer
        if (!answer.retryable && answer.status !== 408) throw answer
        count('appends over HTTP that were sent again')
      }
    },
    close: () => agent.destroy(),
  }
}

async function write(number, way, { append, close }) {
  for (let made = 0; !loadEnded.aborted; await pause(between(0, 2 * PAUSE_MS))) {
    const events = Array.from({ length: Math.random() < 0.1 ? 3 : 1 }, () => ({
      entity: randomOf(entities),
      fact: randomOf(facts),
      payload: { mark: `${number}:${made++}`, note: 'x'.repeat(200) },
    }))
    try {
      const { position } = await append(events)
      for (const [nth, { payload }] of events.entries())
        acknowledged.set(payload.mark, position + nth)
      count(`appends over ${way}`)
    } catch (error) {
      if (error.written === 'unknown') for (const { payload } of events) unknown.add(payload.mark)
      if (error.retryable) count(`appends over ${way} that were refused with ${error.code}`)
      else
        fault(`An append over ${way} has failed: ${error.code}, ${error.message ?? error.detail}`)
    }
  }
  await close()
}

/** Connects the writers, half of each kind through the relay. Returns the function that runs them. */
export async function connectWriters(direct, relayed) {
  const all = []
  for (let number = 0; number < WRITERS; number++) {
    const url = number % 4 < 2 ? direct : relayed
    const [way, open] = number % 2 === 0 ? ['RPC', overRpc] : ['HTTP', overHttp]
    all.push([number, way, await open(url)])
  }
  return () => Promise.all(all.map((writer) => write(...writer)))
}

/** Compares the writers' events in the log with their receipts. */
export function checkAppends(log) {
  const stored = new Map()
  for (const { mark, position } of log) {
    if (stored.has(mark)) fault('An event is stored twice.')
    if (!acknowledged.has(mark) && !unknown.has(mark)) fault('An event that was refused is stored.')
    stored.set(mark, position)
  }
  for (const [mark, position] of acknowledged) {
    if (stored.get(mark) !== position) fault('An acknowledged event is not where its receipt says.')
  }
  return acknowledged.size
}
