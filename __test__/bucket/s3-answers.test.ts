// The S3 client against a scripted server, for the answers that SeaweedFS does not give.

import { createHash } from 'node:crypto'
import { once } from 'node:events'
import { readFileSync } from 'node:fs'
import { createServer, type IncomingMessage, type Server, type ServerResponse } from 'node:http'
import { createServer as createTlsServer } from 'node:https'
import type { AddressInfo } from 'node:net'
import { buffer } from 'node:stream/consumers'
import { inspect } from 'node:util'
import { expect, onTestFinished, test } from 'vitest'
import { certificateFor } from '../cluster/journals/certificate.js'
import { run } from '../helpers/child.js'
import { hasOpenssl } from '../helpers/openssl.js'
import { temporaryFolder } from '../helpers/stores.js'
import { bucketAt, everyCall, failsAs, patterned } from './buckets.js'

const KEYS = { accessKeyId: 'id', secretAccessKey: 'hidden/secret', sessionToken: 'hidden+token=' }
const SHORT_MS = 500

type Script = (response: ServerResponse, request: IncomingMessage, nth: number) => unknown

async function listen(server: Server): Promise<number> {
  await once(server.listen(0, '127.0.0.1'), 'listening')
  onTestFinished(() => server.close().closeAllConnections())
  return (server.address() as AddressInfo).port
}

const urlAt = (port: number, scheme = 'http') =>
  `s3://acme/shop?endpoint=${scheme}://127.0.0.1:${port}`

/** The script answers each request after its body has arrived. */
async function scripted(script: Script, silenceMs?: number) {
  const requests: { request: IncomingMessage; body: Buffer }[] = []
  const server = createServer(async (request, response) => {
    const body = await buffer(request).catch(() => undefined)
    if (body !== undefined) script(response, request, requests.push({ request, body }) - 1)
  })
  const port = await listen(server)
  return { server, port, requests, bucket: await bucketAt(urlAt(port), KEYS, silenceMs) }
}

const fail = (response: ServerResponse, status: number, code: string, message = 'It failed.') =>
  response.writeHead(status).end(`<Error><Code>${code}</Code><Message>${message}</Message></Error>`)

const listing = (keys: string[], more = '') =>
  `<?xml version="1.0"?><ListBucketResult xmlns="s3">${more}${keys.map((key) => `<Contents><Key>${key}</Key></Contents>`).join('')}</ListBucketResult>`
const nextPage = (token: string) =>
  `<IsTruncated>true</IsTruncated><NextContinuationToken>${token}</NextContinuationToken>`

test('a put is repeated with the same bytes and their digests after transient errors', async () => {
  const errors = [
    [500, 'InternalError'],
    [503, 'SlowDown'],
    [429, 'TooManyRequests'],
    [400, 'BadDigest'],
  ] as const
  const { bucket, requests } = await scripted((response, _, nth) => {
    const [status, code] = errors[nth] ?? []
    return status && code ? fail(response, status, code) : response.end()
  })
  const body = patterned(2_500_000)
  await bucket.put('a b', body)
  expect(requests).toHaveLength(5)
  for (const sent of requests) {
    expect(sent.body.equals(body)).toBe(true)
    expect(sent.request.url).toBe('/acme/shop/a%20b')
    expect(sent.request.headers).toMatchObject({
      'content-md5': createHash('md5').update(body).digest('base64'),
      'x-amz-content-sha256': createHash('sha256').update(body).digest('hex'),
      'x-amz-security-token': KEYS.sessionToken,
    })
  }
})

test('a server that keeps failing is unreachable, although it takes every upload', async () => {
  const { bucket } = await scripted((response) => fail(response, 503, 'SlowDown'), SHORT_MS)
  const calls = [...everyCall(bucket), () => bucket.put('large', Buffer.alloc(1 << 20))]
  for (const { message } of await Promise.all(calls.map((call) => failsAs('unreachable', call))))
    expect(message).toContain('the server answered 503 SlowDown (It failed)')
})

test('a slow answer counts, although a second attempt has started beside it', {
  tags: 'slow',
}, async () => {
  const responses: ServerResponse[] = []
  const { bucket } = await scripted((response) => {
    if (responses.push(response) === 2) responses[0]?.end('first')
  }, 2000)
  expect(`${await bucket.get('key', Infinity)}`).toBe('first')
})

test('a large body is sent to a server that ignores Expect, and not to one that refuses it', {
  tags: 'slow',
}, async () => {
  const { server, bucket, requests } = await scripted((response) => response.end())
  const body = patterned(1 << 20)
  server.once('checkContinue', (request, response) => server.emit('request', request, response))
  await bucket.put('key', body)
  expect(requests[0]?.body.equals(body)).toBe(true)
  let received = 0
  server.once('checkContinue', (request: IncomingMessage, response) => {
    request.on('data', ({ length }) => (received += length))
    fail(response, 403, 'AccessDenied')
  })
  await failsAs('refused', () => bucket.put('key', body))
  await bucket.delete('key')
  expect(received).toBe(0)
})

test.each([
  [403, 'AccessDenied', 'the permission s3:'],
  [404, 'NoSuchBucket', 'create the bucket'],
  [400, 'ExpiredToken', 'use new credentials'],
  [403, 'RequestTimeTooSkewed', 'clock'],
  [403, 'QuotaExceeded', 'raise the quota'],
  [413, 'EntityTooLarge', 'lower segmentMaxBytes'],
  [507, 'XMinioStorageFull', 'free some space'],
  [501, 'NotImplemented', 'check the URL'],
  [307, 'TemporaryRedirect', 'check the region'],
])('%i %s is refused at once', async (status, code, advice) => {
  const { bucket, requests } = await scripted((response) => fail(response, status, code))
  for (const call of everyCall(bucket)) {
    const { message, retryable } = await failsAs('refused', call)
    expect(message).toContain(
      `${bucket.label}: the server answered ${status} ${code} (It failed): `,
    )
    expect(message).toContain(advice)
    expect(retryable).toBe(false)
  }
  expect(requests).toHaveLength(4)
})

test('a wrong region is refused with the right one', async () => {
  const { bucket } = await scripted((response) =>
    fail(response.setHeader('x-amz-bucket-region', 'eu-west-1'), 301, 'PermanentRedirect'),
  )
  expect((await failsAs('refused', () => bucket.list(''))).message).toContain('region=eu-west-1')
})

test('the 404 of a web server is no missing object, and its page no empty listing', async () => {
  const { bucket } = await scripted((response, { url }) =>
    response.writeHead(url?.includes('?') ? 200 : 404).end('<html></html>'),
  )
  for (const call of everyCall(bucket))
    expect((await failsAs('refused', call)).message).toContain('check that the endpoint is the S3')
})

test('no error has a secret that the server echoes', async () => {
  const signatures: string[] = []
  const { bucket } = await scripted((response, { headers }, nth) => {
    const signature = headers.authorization?.split('Signature=')[1] ?? ''
    signatures.push(signature)
    const { sessionToken, secretAccessKey } = KEYS
    const echo = `${sessionToken} ${encodeURIComponent(sessionToken)} ${secretAccessKey} ${signature}`
    const xml = `<Error><Code>Bad</Code><Message>No\n${echo}. The canonical request is hidden</Message><CanonicalRequest>hidden</CanonicalRequest></Error>`
    response.writeHead(nth < 4 ? 403 : 500).end(nth % 2 === 0 ? xml : echo)
  }, SHORT_MS)
  const errors: Error[] = []
  for (const call of everyCall(bucket)) errors.push(await failsAs('refused', call))
  errors.push(await failsAs('unreachable', () => bucket.list('')))
  const shown = inspect(errors, { depth: null, showHidden: true })
  for (const secret of ['hidden', ...signatures]) expect(shown).not.toContain(secret)
  expect(errors[0]?.message).toContain('403 Bad (No\\u000a… … … …')
})

test.each([
  ['a declared length', 'Content-Length: 10\r\n\r\n01234'],
  ['chunks', 'Transfer-Encoding: chunked\r\n\r\n5\r\n01234\r\n'],
  ['no length', 'Connection: close\r\n\r\n01234'],
])('a cut body with %s is never returned', async (_, rest) => {
  const { bucket } = await scripted((response, { socket }, nth) =>
    nth === 0 ? socket.end(`HTTP/1.1 200 OK\r\n${rest}`) : response.end('0123456789'),
  )
  expect(`${await bucket.get('key', Infinity)}`).toBe('0123456789')
})

test('a range is right although the server sends other bytes, or all', async () => {
  const { bucket, requests } = await scripted((response, _, nth) => {
    if (nth === 0) response.writeHead(206, { 'content-range': 'bytes 0-2/10' }).end('012')
    else if (nth === 1) response.writeHead(206, { 'content-range': 'bytes 4-5/10' }).end('45')
    else response.write('01234', () => response.end('56789'))
  })
  expect(`${await bucket.get('key', { offset: 4, length: 3 })}`).toBe('456')
  expect(requests[0]?.request.headers.range).toBe('bytes=4-6')
})

test('a listing follows its pages, repeats a cut one, and leaves out folders', async () => {
  const pages = [
    listing(['shop/', 'shop/a/', 'shop/b&amp;lt;&#34;&#xE4;&apos;'], nextPage('1+/=&amp;')),
    listing([], nextPage('2')),
    listing(['shop/a/1']).slice(0, -25),
    listing(['shop/a/1'], '<IsTruncated>false</IsTruncated>'),
  ]
  const { bucket, requests } = await scripted((response, _, nth) => response.end(pages[nth]))
  expect(await bucket.list('')).toEqual(['a/1', `b&lt;"ä'`])
  const tokens = requests.map(({ request }) =>
    new URLSearchParams(request.url).get('continuation-token'),
  )
  expect(tokens).toEqual([null, '1+/=&', '2', '2'])
})

test.each([
  ['is incomplete', listing(['shop/a'], '<IsTruncated>true</IsTruncated>')],
  ['repeats its pages', listing(['shop/a'], nextPage('same'))],
  ['has other keys', listing(['other/a'])],
  ['has entries without a readable key', listing(['<![CDATA[shop/a]]>'])],
])('a listing that %s is refused', async (words, xml) => {
  const { bucket } = await scripted((response) => response.end(xml))
  expect((await failsAs('refused', () => bucket.list(''))).message).toContain(words)
})

test('an https endpoint without TLS is refused', async () => {
  const { port } = await scripted((response) => response.end())
  const bucket = await bucketAt(urlAt(port, 'https'), KEYS)
  expect((await failsAs('refused', () => bucket.list(''))).message).toContain('does not use TLS')
})

test.skipIf(!hasOpenssl)(
  'a private authority is trusted only through NODE_EXTRA_CA_CERTS (needs openssl)',
  { tags: 'slow' },
  async () => {
    const { cert, key } = certificateFor('IP:127.0.0.1', temporaryFolder())
    const files = { cert: readFileSync(cert), key: readFileSync(key) }
    const server = createTlsServer(files, (_, response) => response.end('body'))
    const url = urlAt(await listen(server), 'https')
    const bucket = await bucketAt(url, KEYS)
    const { message } = await failsAs('refused', () => bucket.get('key', Infinity))
    expect(message).toMatch(/SELF_SIGNED.*NODE_EXTRA_CA_CERTS/)
    // It does not close the bucket: an idle connection must not keep a process alive.
    const program = `
      import { openBucket } from './dist/src/bucket/backends/open.js'
      import { checkLocation } from './dist/src/bucket/location.js'
      const bucket = await openBucket(checkLocation(process.argv[1], ${JSON.stringify(KEYS)}, 'bucket'))
      console.log(String(await bucket.get('key', Infinity)))`
    const ended = await run(program, [url], [], undefined, { NODE_EXTRA_CA_CERTS: cert })
    expect(ended).toMatchObject({ code: 0, stdout: 'body\n', stderr: '' })
  },
)

test("a proxy's 413 gets the advice about sizes, although it is no answer of S3", async () => {
  const { bucket } = await scripted((response) => response.writeHead(413).end('<html></html>'))
  const { message } = await failsAs('refused', () => bucket.put('key', patterned(1000)))
  expect(message).toContain('raise the size limit of the server or its proxy')
})

test('a response that never ends is read only as far as its call allows', async () => {
  const piece = Buffer.alloc(1 << 16, 'x')
  const { bucket } = await scripted((response, { url }) => {
    if (url?.endsWith('declared')) response.writeHead(200, { 'content-length': 2 ** 40 })
    if (url?.endsWith('denied')) response.writeHead(403)
    const more = (error?: Error | null): void => void (error || response.write(piece, more))
    more()
  })
  await failsAs('missing', () => bucket.get('chunked', 100))
  await failsAs('missing', () => bucket.get('declared', 100))
  await failsAs('refused', () => bucket.get('denied', 100))
  await failsAs('refused', () => bucket.list(''))
  await failsAs('refused', () => bucket.put('key', piece))
  await failsAs('refused', () => bucket.delete('key'))
  expect(`${await bucket.get('declared', { offset: 200_000, length: 3 })}`).toBe('xxx')
})
