// A minimal HTTP client, so that a row shows what the server costs.
import { once } from 'node:events'
import { connect, type Socket } from 'node:net'
import { HOST, type Setting } from './setting.js'

/** Sends a GET, or a POST if there is a body, and resolves with the length of the response. */
export type Request = (path: string, body?: unknown) => Promise<number>

const LAST_CHUNK = '\r\n0\r\n\r\n'

async function socketTo(setting: Setting, { port }: URL): Promise<Socket> {
  const socket = connect({ host: HOST, port: Number(port), noDelay: true }).setEncoding('latin1')
  setting.later(() => socket.destroy())
  await once(socket, 'connect')
  return socket
}

/** Returns the length of a response from its first part, or NaN if it comes in chunks. */
function lengthOf(first: string): number {
  const end = first.indexOf('\r\n\r\n')
  return end + 4 + Number(/content-length: (\d+)/i.exec(first.slice(0, end))?.[1])
}

/** Opens a connection for one request at a time. */
export async function httpConnection(setting: Setting, url: URL): Promise<Request> {
  const socket = await socketTo(setting, url)
  let response: PromiseWithResolvers<number> | undefined
  let [received, length, tail] = [0, 0, '']
  socket.on('close', () => response?.reject(new Error('The connection was closed.')))
  socket.on('data', (text: string) => {
    if (received === 0) {
      if (!text.startsWith('HTTP/1.1 20')) return response?.reject(new Error(text.slice(0, 600)))
      length = lengthOf(text)
    }
    received += text.length
    tail = (tail + text.slice(-LAST_CHUNK.length)).slice(-LAST_CHUNK.length)
    if (Number.isNaN(length) ? tail === LAST_CHUNK : received === length)
      response?.resolve(received)
  })
  return (path, given) => {
    response = Promise.withResolvers()
    received = 0
    const start = `${path} HTTP/1.1\r\nHost: ${url.host}\r\n`
    const body = JSON.stringify(given)
    socket.write(
      given === undefined
        ? `GET ${start}\r\n`
        : `POST ${start}Content-Type: application/json\r\nContent-Length: ${body.length}\r\n\r\n${body}`,
    )
    return response.promise
  }
}

/** Opens a stream of server-sent events, and passes on the text that arrives after the headers. */
export async function eventStream(
  setting: Setting,
  url: URL,
  path: string,
  onText: (text: string) => void,
): Promise<void> {
  const socket = await socketTo(setting, url)
  socket.write(`GET ${path} HTTP/1.1\r\nHost: ${url.host}\r\nAccept: text/event-stream\r\n\r\n`)
  const [first] = await once(socket, 'data')
  if (!first.startsWith('HTTP/1.1 200')) throw new Error(first)
  socket.on('data', onText)
}
