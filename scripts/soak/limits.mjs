// Clients that go beyond the limits of docs/reference/server.md, one after the other. Each must get the right error.
import { randomUUID } from 'node:crypto'
import { once } from 'node:events'
import { connect } from 'node:http2'
import { text } from 'node:stream/consumers'
import { setImmediate } from 'node:timers/promises'
import { count, fault, importBuilt, loadEnded, pause } from './run.mjs'
import { grpcClient } from './subscribers.mjs'
import { sendText } from './visitors.mjs'

const { Store } = await importBuilt('index.js')
const { LIMITS } = await importBuilt('src/server/core/limits.js')

/** Every limit is exceeded once in this time, if the machine is fast enough. */
export const CYCLE_MS = 60_000
const ANSWER_MS = 180_000
/** Connections and calls are opened in batches of this size. */
const WAVE = 100
/** The time allowed for reaching a limit. After that, the server may close the first connections as idle. */
const GATHER_MS = 50_000
const TOO_SLOW = Symbol()

const get = (path, more = '') => `GET ${path} HTTP/1.1\r\nHost: localhost\r\n${more}\r\n`
const post = (length) =>
  `POST /events HTTP/1.1\r\nHost: localhost\r\nContent-Length: ${length}\r\n\r\n`

/** Resolves with the status and the error code of an HTTP/1 response. */
function answerOf(socket) {
  return new Promise((resolve) => {
    let all = ''
    socket
      .on('close', () => resolve('no answer'))
      .on('data', (bytes) => {
        all += bytes
        const status = all.slice(9, 12)
        const code = /"code":"(\w+)"/.exec(all)?.[1]
        if (status === '200' || code) resolve(code ? `${status} ${code}` : status)
      })
  })
}

async function ask(url, request) {
  const socket = sendText(url, request)
  return await answerOf(socket).finally(() => socket.destroy())
}

async function tooManyConnections(url) {
  const sockets = []
  try {
    for (const end = Date.now() + GATHER_MS; sockets.length <= LIMITS.connections;) {
      if (Date.now() > end) return TOO_SLOW
      const wave = Array.from({ length: WAVE }, () => sendText(url, get('/session')))
      sockets.push(...wave)
      const refusal = (await Promise.all(wave.map(answerOf))).find((answer) => answer !== '200')
      if (refusal) return refusal
    }
    return 'no refusal'
  } finally {
    // A reset, unlike a close, leaves no local port in TIME_WAIT.
    for (const socket of sockets) if (!socket.destroyed) socket.resetAndDestroy()
  }
}

async function tooManyCalls(url, limit, headers) {
  const sessions = []
  let refusal
  try {
    const end = Date.now() + GATHER_MS
    while (refusal === undefined && sessions.length * WAVE <= 2 * limit) {
      if (Date.now() > end) return TOO_SLOW
      const session = connect(url).on('error', () => {})
      sessions.push(session)
      await once(session, 'connect')
      for (let nth = 0; nth < WAVE; nth++) {
        const call = session.request(headers).on('error', () => {})
        call.on('response', ({ ':status': status }) => {
          if (status !== 200)
            refusal ??= text(call).then((body) => `${status} ${JSON.parse(body).code}`)
        })
      }
      // The second ping cannot overtake the calls.
      for (const _ of [1, 2]) await new Promise((resolve) => session.ping(resolve))
    }
    return (await refusal) ?? 'no refusal'
  } finally {
    // A session is not destroyed within one of its own callbacks, where the native side still works with it.
    await setImmediate()
    for (const session of sessions) session.destroy()
  }
}

async function largeOverRpc(url) {
  const store = await Store.connect(url)
  const event = { entity: 'large', fact: 'large', payload: new Uint8Array(17 << 20) }
  return await store
    .append(event)
    .then(() => 'a receipt')
    .finally(() => store.close())
}

async function largeOverGrpc(url) {
  const client = grpcClient(url)
  const events = [{ eventId: randomUUID(), eventType: 'large', payload: Buffer.alloc(5 << 20) }]
  const request = { streamId: randomUUID(), expectedVersion: { any: {} }, events }
  const error = await new Promise((resolve) => client.Append(request, resolve))
  client.close()
  return error?.message.split(':')[0] ?? 'a receipt'
}

const FOLLOW = { ':path': '/events?entity=nobody&after=now', accept: 'text/event-stream' }

/** Each way to exceed a limit: its description, the expected response, and the function that tries it. */
const EXCESSES = [
  ['too many connections', '503 ERR_OVERLOADED', tooManyConnections],
  [
    'too large a header',
    '431 ERR_LIMIT_EXCEEDED',
    (url) => ask(url, get('/stats', `X-Note: ${'x'.repeat(LIMITS.headerBytes)}\r\n`)),
  ],
  ['too many streams', '503 ERR_OVERLOADED', (url) => tooManyCalls(url, LIMITS.streams, FOLLOW)],
  ['too large a body', '413 ERR_LIMIT_EXCEEDED', (url) => ask(url, post(LIMITS.bodyBytes + 1))],
  [
    'too many requests',
    '503 ERR_OVERLOADED',
    (url) => tooManyCalls(url, LIMITS.requests, { ':method': 'POST', ':path': '/events' }),
  ],
  ['too large an event over RPC', 'ERR_LIMIT_EXCEEDED', largeOverRpc],
  ['too large a request of gRPC', '8 RESOURCE_EXHAUSTED', largeOverGrpc],
  ['too slow a body', '408 ERR_TIMEOUT', (url) => ask(url, `${post(100)}{`)],
]

export async function exceedLimits(url) {
  while (!loadEnded.aborted) {
    const cycle = pause(CYCLE_MS)
    for (const [what, due, exceed] of EXCESSES) {
      const timer = setTimeout(fault, ANSWER_MS, `There is no answer to ${what}.`)
      const answer = await exceed(url).catch((error) => error.code ?? error.message)
      clearTimeout(timer)
      if (answer === due) count(`answers ${due} to ${what}`)
      else if (answer === TOO_SLOW) count(`tries for ${what} that this machine was too slow for`)
      else fault(`The answer to ${what} is ${answer}, and not ${due}.`)
      await pause(2000)
    }
    await cycle
  }
}
