// A steady stream of clients that begin a request and never finish it.
import { connect as connectHttp2 } from 'node:http2'
import { connect } from 'node:net'
import { WebSocket } from 'ws'
import { between, count, fault, importBuilt, loadEnded, pause } from './run.mjs'

const { Store } = await importBuilt('index.js')
const { PROTOCOL } = await importBuilt('src/core/addon/layouts.js')
const { encode, KIND } = await importBuilt('src/remote/rpc/messages.js')

const VISIT_EVERY_MS = 2000
/** The longest stay, which is longer than the server's timeout. */
const STAY_MS = 90_000

const ignore = () => {}

export function sendText(url, text) {
  const socket = connect(url.port, url.hostname).on('error', ignore)
  socket.write(text)
  return socket
}

function overSocket(url, text) {
  const socket = sendText(url, text)
  return () => socket.destroy()
}

function overGrpc(url, name, send) {
  const session = connectHttp2(url).on('error', ignore)
  const path = `/eventfold.EventStore/${name}`
  const headers = { ':method': 'POST', ':path': path, 'content-type': 'application/grpc' }
  send(session.request(headers).on('error', ignore))
  return () => session.destroy()
}

/** Each opens a connection, and returns the function that closes it. */
const VISITORS = {
  'half a header': (url) => overSocket(url, 'GET /events HTTP/1.1\r\nHost: loc'),
  'half a body': (url) =>
    overSocket(
      url,
      `POST /events HTTP/1.1\r\nHost: localhost\r\nContent-Length: 200000\r\n\r\n${' '.repeat(100_000)}`,
    ),
  'half a message of gRPC': (url) =>
    overGrpc(url, 'Append', (call) =>
      call.write(Buffer.concat([Buffer.of(0, 0, 2, 0, 0), Buffer.alloc(1 << 16)])),
    ),
  'half a message of RPC': (url) => {
    const socket = new WebSocket(`ws://${url.host}/link`, 'tetralog.1').on('error', ignore)
    socket.once('open', () => socket.send(encode(KIND.call, 0, ['hello', { version: PROTOCOL }])))
    socket.once('message', () => {
      socket.send(encode(KIND.call, 1, ['append', new Uint8Array(200_000)]).subarray(0, 100_000))
      socket.pause()
    })
    return () => socket.terminate()
  },
  'an unread answer': (url) => overSocket(url, 'GET /events HTTP/1.1\r\nHost: localhost\r\n\r\n'),
  'an unread stream of events': (url) =>
    overSocket(url, 'GET /events HTTP/1.1\r\nHost: localhost\r\nAccept: text/event-stream\r\n\r\n'),
  'an unread subscription of gRPC': (url) =>
    overGrpc(url, 'SubscribeAll', (call) => call.end(Buffer.alloc(5))),
  'an unfinished read over RPC': async (url) => {
    const store = await Store.connect(url)
    await store.all().batches()[Symbol.asyncIterator]().next()
    return () => store.close()
  },
}

async function visit(url, what, come) {
  try {
    const leave = await come(url)
    count(`visitors with ${what}`)
    await pause(between(0, STAY_MS))
    await leave()
  } catch (error) {
    if (!error.retryable)
      fault(`A visitor with ${what} has failed: ${error.code}, ${error.message}`)
  }
}

export async function sendVisitors(url) {
  const kinds = Object.entries(VISITORS)
  for (let nth = 0; !loadEnded.aborted; await pause(VISIT_EVERY_MS))
    visit(url, ...kinds[nth++ % kinds.length])
}
