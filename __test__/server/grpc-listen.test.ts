// EventfoldDB's clients on the one port of a whole server.

import { spawnSync } from 'node:child_process'
import { randomUUID } from 'node:crypto'
import { readFileSync, writeFileSync } from 'node:fs'
import { networkInterfaces } from 'node:os'
import { join } from 'node:path'
import { credentials } from '@grpc/grpc-js'
import { expect, onTestFinished, test } from 'vitest'
import { listen } from '../../src/server/listen.js'
import { serveOptions } from '../../src/server/program/options.js'
import { hasOpenssl } from '../helpers/openssl.js'
import { memoryStore, temporaryFolder } from '../helpers/stores.js'
import { appending, clientOf, proposed, statusOf } from './grpc-clients.js'
import { openUnlessGuarded } from './servers.js'

const soon = (read: () => unknown) => expect.poll(read, { timeout: 20_000, interval: 10 })
const anAppend = () => appending(randomUUID(), [proposed({ payload: Buffer.from('{"a":1}') })])

async function serve(options?: object) {
  const serving = await listen(
    await memoryStore(),
    serveOptions({ port: 0, ...openUnlessGuarded(options) }),
  )
  onTestFinished(() => serving.close())
  const { port } = new URL(serving.url)
  return { ...serving, port, url: `http://127.0.0.1:${port}` }
}

test('without a token, both loopbacks take appends, which HTTP shows', async () => {
  const { url, port } = await serve()
  const hasIpv6 = Object.values(networkInterfaces())
    .flat()
    .some((one) => one?.address === '::1')
  await clientOf(url).call('Append', anAppend())
  const second = clientOf(hasIpv6 ? `http://[::1]:${port}` : url)
  expect((await second.call('ReadAll', { max_count: 9 })).events).toHaveLength(1)
  expect(await (await fetch(`${url}/events/0`)).json()).toMatchObject({ payload: { a: 1 } })
})

test('another event with the nil UUID is refused, not dropped', async () => {
  const { call } = clientOf((await serve()).url)
  const [stream, event_id] = [randomUUID(), '00000000-0000-0000-0000-000000000000']
  const append = (event_type: string) =>
    statusOf(call('Append', appending(stream, [{ event_id, event_type }])))
  expect([await append('a'), await append('a'), await append('b')]).toEqual([
    'OK',
    'OK',
    'INVALID_ARGUMENT',
  ])
})

test('tokens give their rights', async () => {
  const tokens = join(temporaryFolder(), 'tokens')
  const [reader, writer] = [randomUUID(), randomUUID()]
  writeFileSync(tokens, `read ${reader} console\nappend ${writer} shop\n`, { mode: 0o600 })
  const { url } = await serve({ tokens })
  const as = (authorization: string) =>
    statusOf(clientOf(url, { headers: { authorization } }).call('Append', anAppend()))
  expect(await statusOf(clientOf(url).call('ListStreams'))).toBe('UNAUTHENTICATED')
  expect(await as(`Bearer ${randomUUID()}`)).toBe('UNAUTHENTICATED')
  expect(await as(writer)).toBe('UNAUTHENTICATED')
  expect(await as(`Bearer ${reader}`)).toBe('PERMISSION_DENIED')
  expect(await as(`Bearer ${writer}`)).toBe('OK')
  expect(await clientOf(url).call('Check')).toEqual({ status: 'SERVING' })
})

test.skipIf(!hasOpenssl)('calls go over TLS', async () => {
  const folder = temporaryFolder()
  const tls = { cert: join(folder, 'cert.pem'), key: join(folder, 'key.pem') }
  const words = 'req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=localhost'
  spawnSync('openssl', [...words.split(' '), '-out', tls.cert, '-keyout', tls.key])
  const { url } = await serve({ tls })
  const { call } = clientOf(url, {
    tls: credentials.createSsl(readFileSync(tls.cert)),
    options: { 'grpc.ssl_target_name_override': 'localhost' },
  })
  expect(await statusOf(call('Append', anAppend()))).toBe('OK')
})

test('a server that stops ends subscriptions with UNAVAILABLE, and tells who watches its health', async () => {
  const { url, close } = await serve()
  const { follow } = clientOf(url)
  const [subscription, watch] = [follow('SubscribeAll'), follow('Watch')]
  await soon(() => [subscription.seen, watch.seen]).toEqual([['caught up'], ['SERVING']])
  await close()
  expect([await subscription.ended, await watch.ended]).toEqual(['UNAVAILABLE', 'UNAVAILABLE'])
  await soon(() => watch.seen).toEqual(['SERVING', 'NOT_SERVING'])
})
