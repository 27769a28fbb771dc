// Waiting for several abort signals at once.
import { getEventListeners, once } from 'node:events'
import { type AddressInfo, createServer } from 'node:net'
import { setFlagsFromString } from 'node:v8'
import { runInNewContext } from 'node:vm'
import { expect, onTestFinished, test } from 'vitest'
import { Peers } from '../../../src/cluster/peers.js'
import { Conditions } from '../../../src/core/health/conditions.js'
import { aborted } from '../../../src/core/loop/abort.js'

test('aborted() resolves with any of its signals, and leaves no listener on the others', async () => {
  const [lasting, brief] = [new AbortController(), new AbortController()]
  const waiting = aborted(lasting.signal, undefined, brief.signal)
  expect(getEventListeners(lasting.signal, 'abort')).toHaveLength(1)
  brief.abort()
  await waiting
  await aborted(lasting.signal, brief.signal)
  expect(getEventListeners(lasting.signal, 'abort')).toEqual([])
})

test('the timeout for connecting to a frozen node survives a garbage collection', {
  tags: 'slow',
  timeout: 30_000,
}, async () => {
  setFlagsFromString('--expose-gc')
  const frozen = createServer((socket) => {
    socket.on('error', () => {}).resume()
    runInNewContext('gc')()
  }).listen(0, '127.0.0.1')
  onTestFinished(() => void frozen.close())
  await once(frozen, 'listening')
  const url = new URL(`http://127.0.0.1:${(frozen.address() as AddressInfo).port}`)
  const settings = { url, token: undefined, ca: undefined, cert: undefined, key: undefined }
  // The dialer's own timeout is ten times as long, and gives ERR_UNREACHABLE.
  await expect(
    new Peers(settings, new Conditions(), () => '').connect(url.href),
  ).rejects.toMatchObject({
    name: 'TimeoutError',
  })
})
