import { once } from 'node:events'
import { readFileSync } from 'node:fs'
import { connect as connect2 } from 'node:http2'
import { get } from 'node:https'
import { networkInterfaces } from 'node:os'
import { text } from 'node:stream/consumers'
import { describe, expect, test, vi } from 'vitest'
import { dateNow } from '../../src/core/loop/platform.js'
import { hasOpenssl } from '../helpers/openssl.js'
import { allowWarnings, warningsOf } from '../helpers/warnings.js'
import { certificate, eventually, PLACED, replaceFile, served } from './servers.js'

vi.mock('../../src/core/loop/platform.js', async (original) => {
  const platform = await original<typeof import('../../src/core/loop/platform.js')>()
  return { ...platform, dateNow: vi.fn(platform.dateNow) }
})

const hasIpv6 = Object.values(networkInterfaces()).some((all) =>
  all?.some(({ address }) => address === '::1'),
)

test.skipIf(!hasIpv6)('both loopbacks answer, where there is IPv6', async () => {
  const { port, url } = await served()
  expect(url).toBe(`http://localhost:${port}`)
  for (const host of ['127.0.0.1', '[::1]']) {
    expect((await fetch(`http://${host}:${port}/stats`)).status).toBe(200)
  }
})

test('a port that is taken is refused', async () => {
  await expect(served({ port: (await served()).port })).rejects.toMatchObject({
    code: 'ERR_INVALID_ARGUMENT',
    argument: 'options.port',
  })
})

test('first bytes may come one by one, and requests one behind the other', async () => {
  const { raw, metric } = await served()
  const line = JSON.stringify(PLACED)
  const { socket, got } = raw('P')
  await eventually(async () => expect(await metric('connections')).toBe(2))
  const rest = `OST /events HTTP/1.1\r\nHost: localhost\r\nContent-Length: ${line.length}\r\n\r\n${line}`
  socket.write(`${rest}P${rest}`)
  await eventually(() => expect(got().match(/HTTP\/1.1 201/g)).toHaveLength(2))
})

test('a request that offers h2c is answered with HTTP/1, each time', async () => {
  const { raw } = await served()
  const line = JSON.stringify(PLACED)
  const { socket, got } = raw('')
  for (let position = 0; position < 15; position++) {
    socket.write(
      `POST /events HTTP/1.1\r\nHost: localhost\r\nConnection: Upgrade, HTTP2-Settings\r\nUpgrade: h2c\r\nHTTP2-Settings: \r\nContent-Length: ${line.length}\r\n\r\n${line}`,
    )
    await eventually(() => expect(got()).toContain(`{"position":${position},`))
  }
})

test('the body of a request that offers h2c may come after its headers', async () => {
  const { raw, metric } = await served()
  const line = JSON.stringify(PLACED)
  const { socket, got } = raw(
    `POST /events HTTP/1.1\r\nHost: localhost\r\nConnection: Upgrade\r\nUpgrade: h2c\r\nContent-Length: ${line.length}\r\n\r\n`,
  )
  await eventually(async () => expect(await metric('requests_under_way')).toBe(1))
  socket.write(line)
  await eventually(() => expect(got()).toMatch(/^HTTP\/1.1 201/))
})

test.each([
  ['hello\r\n\r\n', 400],
  ['GET /events?entity=a b HTTP/1.1\r\n\r\n', 400],
  [`GET /${'a'.repeat(20_000)} HTTP/1.1\r\n\r\n`, 431],
])('what is no request gets problem details (%#)', async (bytes, status) => {
  const { got, closed } = (await served()).raw(bytes)
  await closed
  expect(JSON.parse(got().split('\r\n\r\n')[1] as string)).toMatchObject({ status })
})

describe.skipIf(!hasOpenssl)('TLS, with certificates that openssl makes,', () => {
  const statusOf = async (url: string, ca: Buffer) => {
    const [answer] = await once(get(`${url}/stats`, { ca, agent: false }), 'response')
    return answer.resume().statusCode
  }

  test('has both versions of HTTP, and tells callers without it', async () => {
    const tls = certificate()
    const ca = readFileSync(tls.cert)
    const { url, call, close } = await served({ tls })
    expect(await statusOf(url, ca)).toBe(200)
    const session = connect2(url, { ca })
    expect(await text(session.request({ ':path': '/session' }))).toBe('{"right":"append"}\n')
    expect((await call('/stats')).json.detail).toContain('https://')
    await Promise.all([once(session, 'close'), close()])
  })

  test('takes a new certificate, and keeps the old one while the key does not fit', async () => {
    allowWarnings('SERVER_FILE')
    const [tls, next] = [certificate(), certificate()]
    const [old, renewed] = [readFileSync(tls.cert), readFileSync(next.cert)]
    const { url, store } = await served({ tls })
    replaceFile(tls.cert, renewed)
    await eventually(async () =>
      expect(await store.problems()).toMatchObject([{ code: 'SERVER_FILE' }]),
    )
    expect(await statusOf(url, old)).toBe(200)
    replaceFile(tls.key, readFileSync(next.key))
    await eventually(async () => expect(await statusOf(url, renewed)).toBe(200))
    expect(await store.problems()).toEqual([])
  })

  test('does not take a key of another type than the certificate', async () => {
    allowWarnings('SERVER_FILE')
    const tls = certificate()
    const { url } = await served({ tls })
    const warned = once(process, 'warning')
    replaceFile(tls.key, readFileSync(certificate('ed25519').key))
    expect((await warned)[0].message).toContain('does not belong')
    expect(await statusOf(url, readFileSync(tls.cert))).toBe(200)
  })

  test('warns of a certificate that has expired, at the start or later', async () => {
    allowWarnings('SERVER_FILE')
    const tls = certificate()
    const running = await served({ tls })
    const warned = once(process, 'warning')
    vi.mocked(dateNow).mockReturnValue(Date.now() + 3 * 86_400_000)
    try {
      expect((await warned)[0].message).toContain('expired at')
      await running.close()
      expect(await warningsOf('SERVER_FILE', () => served({ tls }))).toHaveLength(1)
    } finally {
      vi.mocked(dateNow).mockReset()
    }
  })

  test('does not start with wrong files', async () => {
    const { cert, key } = certificate()
    await expect(served({ tls: { cert: key, key: cert } })).rejects.toThrow('in PEM')
    await expect(served({ tls: { cert, key: `${key}x` } })).rejects.toThrow(`${key}x`)
  })
})
