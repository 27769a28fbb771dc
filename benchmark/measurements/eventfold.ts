// EventfoldDB's calls against a server: appends of many callers, and catching up. The client is bare node:http2, because
// a gRPC library would take more of the machine than the server does.
import { randomUUID } from 'node:crypto'
import { once } from 'node:events'
import { type ClientHttp2Session, connect, type IncomingHttpHeaders } from 'node:http2'
import { rate } from '../measurement.js'
import { callers } from './append-callers.js'

const metadata = field(3, '{"aggregate_type":"order","instance_id":"order-1234"}')
const payload = field(4, JSON.stringify({ customer: 'ada', cents: 1250, note: 'x'.repeat(150) }))
const typeAndData = Buffer.concat([field(2, 'OrderPlaced'), metadata, payload])

/**
 * Gives the calls a second of 64 callers on one connection. Each appends to a new stream of its own, with the expected
 * version, and waits for the answer. With many `eventsPerCall` it fills a store for `catchUp`.
 */
export function appendCalls(url: string, calls: number, eventsPerCall = 1): Promise<number> {
  return connected(url, (session) =>
    rate(calls, async () => {
      let left = calls
      const caller = async (): Promise<void> => {
        const stream = field(1, randomUUID())
        for (let version = -1; left-- > 0; version += eventsPerCall) {
          const expected = version < 0 ? field(2, '') : Buffer.of(3 << 3, ...varint(version))
          const events = Array.from({ length: eventsPerCall }, () =>
            field(3, Buffer.concat([field(1, randomUUID()), typeAndData])),
          )
          await call(session, 'Append', [stream, field(2, expected), ...events], () => false)
        }
      }
      await Promise.all(Array.from({ length: callers }, caller))
    }),
  )
}

/** Gives the events a second that SubscribeAll sends until it has caught up. `events` is the number that is stored. */
export function catchUp(url: string, events: number): Promise<number> {
  return connected(url, (session) =>
    rate(events, async () => {
      let seen = 0
      let rest: Buffer = Buffer.alloc(0)
      await call(session, 'SubscribeAll', [], (chunk) => {
        const bytes = Buffer.concat([rest, chunk])
        let at = 0
        for (; at + 5 < bytes.length; seen++) {
          if (bytes[at + 5] === CAUGHT_UP) return true
          const end = at + 5 + bytes.readUInt32BE(at + 1)
          if (end > bytes.length) break
          at = end
        }
        rest = bytes.subarray(at)
        return false
      })
      if (seen !== events) throw new Error(`SubscribeAll has sent ${seen} events, not ${events}`)
    }),
  )
}

const CAUGHT_UP = (2 << 3) | 2

/** The windows of HTTP/2 that the Rust clients have. */
const STREAM_WINDOW = 2 * 1024 * 1024
const CONNECTION_WINDOW = 5 * 1024 * 1024

async function connected<T>(
  url: string,
  work: (session: ClientHttp2Session) => Promise<T>,
): Promise<T> {
  const session = connect(url, { settings: { initialWindowSize: STREAM_WINDOW } })
  try {
    await once(session, 'connect')
    // Calls that are under way get the error too.
    session.on('error', () => {})
    session.setLocalWindowSize(CONNECTION_WINDOW)
    return await work(session)
  } finally {
    session.destroy()
  }
}

/** Resolves when the call ends with OK, or when `isEnough` says so of what has come. */
function call(
  session: ClientHttp2Session,
  name: string,
  fields: readonly Buffer[],
  isEnough: (chunk: Buffer) => boolean,
): Promise<void> {
  const request = Buffer.concat([Buffer.alloc(5), ...fields])
  request.writeUInt32BE(request.length - 5, 1)
  return new Promise((resolve, reject) => {
    const stream = session.request({
      ':method': 'POST',
      ':path': `/eventfold.EventStore/${name}`,
      'content-type': 'application/grpc',
      te: 'trailers',
    })
    let last: IncomingHttpHeaders = {}
    const keep = (headers: IncomingHttpHeaders): void => {
      last = headers
    }
    stream.on('response', keep).on('trailers', keep).on('error', reject)
    stream.on('data', (chunk: Buffer) => isEnough(chunk) && resolve())
    stream.on('close', () => {
      if (last['grpc-status'] === '0') resolve()
      else
        reject(new Error(`${name} has ended with ${last['grpc-status']}: ${last['grpc-message']}`))
    })
    stream.end(request)
  })
}

function field(number: number, value: string | Buffer): Buffer {
  const bytes = typeof value === 'string' ? Buffer.from(value) : value
  return Buffer.concat([Buffer.of((number << 3) | 2, ...varint(bytes.length)), bytes])
}

function varint(value: number): number[] {
  return value < 128 ? [value] : [(value % 128) | 128, ...varint(Math.floor(value / 128))]
}
