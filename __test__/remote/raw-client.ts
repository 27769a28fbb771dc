// A client of the link without manners: it sends what a test says.
import { once } from 'node:events'
import { onTestFinished } from 'vitest'
import { WebSocket } from 'ws'
import { PROTOCOL } from '../../src/core/addon/layouts.js'
import type { HandshakeResponse } from '../../src/remote/rpc/handshake.js'
import { decode, encode, KIND, type Message, Splitter } from '../../src/remote/rpc/messages.js'

export interface RawClient {
  readonly socket: WebSocket
  readonly closed: Promise<unknown>
  /** Gives the first message about a call, which may be a question; undefined if the connection ends before. */
  call(name: string, given: unknown, header?: object): Promise<Message | undefined>
  handshake(): Promise<HandshakeResponse>
}

export async function rawClient(url: string, token: string): Promise<RawClient> {
  const socket = new WebSocket(`${url.replace('http', 'ws')}/link`, 'tetralog.1', {
    headers: { authorization: `Bearer ${token}` },
  })
  onTestFinished(() => socket.terminate())
  const closed = new Promise<undefined>((resolve) => socket.on('close', () => resolve(undefined)))
  await once(socket, 'open')
  const waiting = new Map<number, (message: Message) => void>()
  let lastId = 0
  const splitter = new Splitter(Number.POSITIVE_INFINITY)
  socket.on('error', () => {})
  socket.on('message', (bytes: Buffer) =>
    splitter.add(bytes, (one) => {
      const message = decode(one)
      const id = message.kind === KIND.callback ? (message.value as [number])[0] : message.id
      waiting.get(id)?.(message)
      waiting.delete(id)
    }),
  )
  const call: RawClient['call'] = (name, given, header) => {
    const id = ++lastId
    const answer = new Promise<Message>((resolve) => waiting.set(id, resolve))
    socket.send(encode(KIND.call, id, [name, given, header]))
    return Promise.race([answer, closed])
  }
  const handshake: RawClient['handshake'] = async () =>
    (await call('hello', { version: PROTOCOL }))?.value as HandshakeResponse
  return { socket, closed, call, handshake }
}
