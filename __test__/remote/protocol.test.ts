// Processes of different releases refuse each other. The stand-ins answer a handshake as 0.4.0 does.
import { once } from 'node:events'
import { readFileSync, writeFileSync } from 'node:fs'
import { type AddressInfo, connect, createServer } from 'node:net'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { WebSocketServer } from 'ws'
import { Store } from '../../index.js'
import { PROTOCOL } from '../../src/core/addon/layouts.js'
import { decode, encode, KIND } from '../../src/remote/rpc/messages.js'
import { addressOf, identityOf } from '../../src/remote/shared/discovery-file.js'
import { atEnd } from '../helpers/cleanup.js'
import { rejected } from '../helpers/refusals.js'
import { openStore, temporaryFolder } from '../helpers/stores.js'
import { PLACED, served } from '../server/servers.js'
import { connected } from './processes.js'
import { rawClient } from './raw-client.js'

const ADVICE = /Stop every process of the store, and start them all with the newer release/
const OTHERS = [
  [PROTOCOL - 1, 'an older'],
  [PROTOCOL + 1, 'a newer'],
] as const

const linkOf = (folder: string) => JSON.parse(readFileSync(join(folder, 'LINK'), 'utf8'))

/** Starts a server of the previous protocol. `received` has the names of the calls that it gets. */
async function olderServer(port = 0) {
  const received: string[] = []
  const server = new WebSocketServer({ host: '127.0.0.1', port })
  server.on('connection', (socket) =>
    socket.on('message', (bytes: Buffer) => {
      received.push((decode(bytes).value as [string])[0])
      socket.send(encode(KIND.result, 0, { version: PROTOCOL - 1 }))
    }),
  )
  atEnd(async () => server.close())
  await once(server, 'listening')
  return { received, url: `http://127.0.0.1:${(server.address() as AddressInfo).port}` }
}

test.each(OTHERS)('a server refuses a client of the protocol %i', async (version, age) => {
  const { url, token } = await served()
  const client = await rawClient(url, token)
  const answer = await client.call('hello', { version })
  expect(answer).toMatchObject({ kind: KIND.error, value: { code: 'ERR_FORMAT' } })
  const { message } = Object(answer).value
  expect(message).toContain(`This process runs ${age} release`)
  expect(message).toMatch(ADVICE)
  await client.closed
})

test('a client refuses an older server, and makes no call', async () => {
  const { url, received } = await olderServer()
  const { message, retryable } = await rejected(() => Store.connect(url), 'ERR_FORMAT')
  expect(retryable).toBe(false)
  expect(message).toContain(`${url}/: This process runs a newer release`)
  expect(message).toMatch(ADVICE)
  expect(received).toEqual(['hello'])
})

test('the calls of a running client fail at once if its server comes back with another release', async () => {
  const own = await openStore(temporaryFolder())
  const server = await own.serve({ host: '127.0.0.1', port: 0, anonymous: true })
  const client = await connected(server.url, { timeoutMs: 3_600_000 })
  await client.append(PLACED)
  await server.close()
  await expect.poll(() => client.connection).not.toBe('connected')
  const { received } = await olderServer(Number(new URL(server.url).port))
  expect(await rejected(() => client.append(PLACED), 'ERR_FORMAT')).toMatchObject({
    written: false,
  })
  expect(new Set(received)).toEqual(new Set(['hello']))
})

test.each(OTHERS)(
  'the writer of a directory refuses a process of the protocol %i',
  async (version, age) => {
    const folder = temporaryFolder()
    const store = await openStore(folder, { shared: true })
    const link = linkOf(folder)
    const { address, close } = await addressOf(folder, link)
    const hello = { version, secret: link.secret, directory: await identityOf(folder) }
    const socket = connect(address)
    socket.write(encode(KIND.call, 0, ['hello', hello]))
    const answer = decode(Buffer.concat(await socket.toArray()))
    await close()
    expect(answer).toMatchObject({ kind: KIND.error, value: { code: 'ERR_FORMAT' } })
    expect((answer.value as Error).message).toContain(`This process runs ${age} release`)
    expect(await store.append(PLACED)).toMatchObject({ position: 0 })
  },
)

test.runIf(process.platform !== 'win32')('a sharing process refuses an older writer', async () => {
  const folder = temporaryFolder()
  await openStore(folder, { shared: true })
  const link = { ...linkOf(folder), socket: join(temporaryFolder(), 'older'), isOutside: true }
  const writer = createServer((socket) => {
    socket.on('error', () => {})
    socket.write(encode(KIND.result, 0, { version: PROTOCOL - 1, proof: link.proof }))
    socket.resume()
  }).listen(link.socket)
  atEnd(async () => writer.close())
  await once(writer, 'listening')
  writeFileSync(join(folder, 'LINK'), JSON.stringify(link))
  const { message } = await rejected(() => Store.open(folder, { shared: true }), 'ERR_FORMAT')
  expect(message).toMatch(ADVICE)
})
