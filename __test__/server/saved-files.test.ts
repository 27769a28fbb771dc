// Keys, heads, proofs, tokens, certificates and request bodies, as Windows and editors save them.

import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { describe, expect, onTestFinished, test, vi } from 'vitest'
import { generateKey, generateSigner } from '../../index.js'
import { verifyConsistency, verifyEvent, verifyHead } from '../../src/proof/index.js'
import { tetralog } from '../helpers/command.js'
import { hasOpenssl } from '../helpers/openssl.js'
import { refused } from '../helpers/refusals.js'
import { openStore, temporaryFolder } from '../helpers/stores.js'
import { connected } from '../remote/processes.js'
import { bearer, certificate, PLACED, served, TOKENS } from './servers.js'
import { PROVIDER, providerKey, SECRET, signed } from './signing.js'

vi.setConfig({ testTimeout: 90_000 })

const crlf = (text: string): string => text.replaceAll('\n', '\r\n')
const WAYS: Record<string, (text: string) => string | Buffer> = {
  CRLF: crlf,
  'CRLF, converted twice': (text) => crlf(crlf(text)),
  'old Mac line ends': (text) => text.replaceAll('\n', '\r'),
  'a byte-order mark': (text) => `\ufeff${text}`,
  'UTF-16': (text) => Buffer.from(`\ufeff${crlf(text)}`, 'utf16le'),
  'big-endian UTF-16': (text) => Buffer.from(`\ufeff${text}`, 'utf16le').swap16(),
  'trailing spaces': (text) => text.replaceAll('\n', ' \t\n'),
  'blank last lines': (text) => `${text}\n \n`,
  'no last line break': (text) => text.trimEnd(),
}

const { signer, verifier } = generateSigner('example.com/ledger')
const keys = `${generateKey()}\n${generateKey()}\n`

describe.each(Object.entries(WAYS))('with %s', (_, save) => {
  // A program decodes a file in UTF-16 itself.
  const asText = (text: string): string => {
    const saved = save(text)
    return typeof saved === 'string' ? saved : text
  }
  const asFile = (text: string): string => {
    const path = join(temporaryFolder(), 'file')
    writeFileSync(path, save(text), { mode: 0o600 })
    return path
  }

  test('keys, signers, heads and proofs are read', async () => {
    const folder = temporaryFolder()
    const store = await openStore(folder, {
      integrity: { keys: { file: asFile(keys) }, signer: asText(`${signer}\n`) },
    })
    await store.append(PLACED)
    const older = await store.signHead()
    await store.append([PLACED, PLACED])
    const [proof, path] = [await store.proveEvent(1), await store.proveConsistency(1, 3)]
    const known = asText(`${verifier}\n`)
    const { head } = verifyEvent(asText(proof), known)
    expect(head).toBe(await store.signHead())
    verifyConsistency(
      asText(older),
      asText(head),
      path.map((hash) => asText(`${hash}\n`)),
      known,
    )
    refused(() => verifyHead(asText(head.replace('\n3\n', '\n2\n')), known), 'ERR_PROOF')
    expect(await store.verify({ since: asText(older) })).toMatchObject({ ok: true })
    await store.close()
    await openStore(folder, { integrity: { keys: () => asText(keys), since: asText(head) } })
    for (const words of [
      ['check-proof', asFile(proof), verifier, '--since', asFile(head)],
      ['check-proof', '-', verifier],
      ['verify', folder, '--keys', asFile(keys), '--since', asFile(older)],
      ['head', folder, '--keys', asFile(keys), '--signer', asFile(`${signer}\n`)],
    ])
      expect(await tetralog(words, save(proof))).toMatchObject({ code: 0, stderr: '' })
  })

  test('token files, secrets, key sets and tokens are read', async () => {
    const key = providerKey()
    const secret = asFile(`${SECRET}\n`)
    const { call, url } = await served({
      tokens: asFile(`# A comment\nread ${TOKENS.read}\nrevoked lost\n`),
      jwt: {
        ...PROVIDER,
        secret,
        jwks: asFile(`${JSON.stringify({ keys: [key.jwk] }, null, 2)}\n`),
      },
    })
    const made = (await tetralog(['token', '--jwt-secret', secret, '--all'])).stdout.trim()
    const statuses = [TOKENS.read, signed(), made, key.sign(), signed({ jti: 'lost' })].map(
      async (token) => (await call('/events', { headers: bearer(token) })).status,
    )
    expect(await Promise.all(statuses)).toEqual([200, 200, 200, 200, 401])
    expect(await (await connected(url, { token: asText(`${TOKENS.read}\n`) })).head()).toBe(-1)
  })

  test.skipIf(!hasOpenssl)('certificates and their keys are read', async () => {
    const files = certificate()
    const [cert, key] = [readFileSync(files.cert, 'utf8'), readFileSync(files.key, 'utf8')]
    const { url } = await served({
      tls: { cert: asFile(cert), key: asFile(key), ca: asFile(cert) },
    })
    const client = await connected(url, { ca: save(cert), cert: asText(cert), key: save(key) })
    expect(await client.head()).toBe(-1)
    const flags = ['--ca', asFile(cert), '--cert', asFile(cert), '--key', asFile(key)]
    expect(await tetralog(['read', url, ...flags])).toMatchObject({ code: 0 })
  })
})

test('a token in a variable may end with a line break', async () => {
  const { url, token } = await served()
  vi.stubEnv('TETRALOG_TOKEN', `${token}\r\n`)
  onTestFinished(() => void vi.unstubAllEnvs())
  expect(await tetralog(['read', url])).toMatchObject({ code: 0 })
})

test('an issuer may count the trailing spaces of a secret', async () => {
  const secret = join(temporaryFolder(), 'secret')
  writeFileSync(secret, `${SECRET} \n`)
  const { call } = await served({ jwt: { secret } })
  expect((await call('/events', { headers: bearer(signed({}, `${SECRET} `)) })).status).toBe(200)
})

test('a head or a key that was decoded in the wrong encoding is refused with that cause', async () => {
  const store = await openStore(temporaryFolder(), { integrity: { keys, signer } })
  await store.append(PLACED)
  const [head, proof] = [await store.signHead(), await store.proveEvent(0)]
  for (const dash of ['ΓÇö', 'â€”', '?'])
    expect(() => verifyHead(head.replace('—', dash), verifier)).toThrow('A change of encoding')
  const misread = (text: string): string => Buffer.from(`\ufeff${text}`, 'utf16le').toString()
  const opened = (integrity: object) =>
    openStore(temporaryFolder(), { integrity: { keys, ...integrity } })
  for (const use of [
    async () => verifyHead(misread(head), verifier),
    async () => verifyHead(head, misread(verifier)),
    async () => verifyEvent(misread(proof), verifier),
    () => store.verify({ since: misread(head) }),
    () => opened({ keys: misread(keys) }),
    () => opened({ signer: misread(signer) }),
  ])
    await expect(use()).rejects.toThrow('was read in the wrong encoding')
})

test.each([
  ['UTF-16 without a mark', (text: string) => Buffer.from(text, 'utf16le')],
  ['Latin-1', (text: string) => Buffer.from(`# Müller\n${text}`, 'latin1')],
])('a file in %s is refused with that cause', async (_, save) => {
  const cause = 'is not text in UTF-8, or in UTF-16 with a byte-order mark'
  const file = join(temporaryFolder(), 'file')
  writeFileSync(file, save(keys), { mode: 0o600 })
  const refusal = { code: 'ERR_INVALID_ARGUMENT', message: expect.stringContaining(cause) }
  for (const use of [
    () => openStore(temporaryFolder(), { integrity: { keys: { file } } }),
    () => served({ tokens: file }),
    () => served({ jwt: { secret: file } }),
    () => connected('https://127.0.0.1:1', { ca: save('-----BEGIN CERTIFICATE-----') }),
  ])
    await expect(use()).rejects.toMatchObject(refusal)
  for (const source of [file, '-'])
    expect((await tetralog(['check-proof', source, verifier], save(keys))).stderr).toContain(cause)
})

describe('an HTTP body', () => {
  const event = JSON.stringify({ entity: 'é€', fact: 'f' })
  const filter = JSON.stringify({ match: { entity: 'é€' } })
  const western = (text: string): Buffer => Buffer.from(text.replace('€', '\x80'), 'latin1')
  const poster = async () => {
    const { call, store } = await served()
    const post = (path: string, body: Buffer, type: string) =>
      call(path, { method: 'POST', body, headers: { 'content-type': type } })
    return { post, store }
  }

  test.each([
    ['a mark of UTF-8', '', (text: string) => Buffer.from(`\ufeff${text}`)],
    [
      'a mark of UTF-16',
      '; charset=utf-8',
      (text: string) => Buffer.from(`\ufeff${text}`, 'utf16le'),
    ],
    [
      'the charset UTF-16BE',
      ';charset=UTF-16BE',
      (text: string) => Buffer.from(text, 'utf16le').swap16(),
    ],
    ['the charset Windows-1252', '; charset="windows-1252"', western],
    ['UTF-8 that is labelled ISO-8859-1', '; charset=ISO-8859-1', Buffer.from],
    ['UTF-8 with an unknown label', '; charset=utf8mb4', Buffer.from],
  ])('with %s is read', async (_, charset, save) => {
    const { post, store } = await poster()
    const cloudEvent = '{"specversion":"1.0","id":"1","source":"s","type":"f","subject":"é€"}'
    await post('/events', save(event), `application/json${charset}`)
    await post('/events', save(cloudEvent), `application/cloudevents+json${charset}`)
    expect(await store.stream('é€').count()).toBe(2)
    const found = await post('/queries', save(filter), `application/json${charset}`)
    expect(found.text.match(/"entity":"é€"/g)).toHaveLength(2)
  })

  test.each([
    ['', 400, 'must be text in UTF-8, unless Content-Type states its charset'],
    ['; charset=utf8', 400, 'is marked as UTF-8, but has bytes of another encoding'],
    ['; charset=ebcdic', 415, 'is not known: send the body in UTF-8'],
  ])('in Windows-1252 with the parameter %j is refused', async (charset, status, cause) => {
    const { post } = await poster()
    for (const [path, text] of [
      ['/events', event],
      ['/queries', filter],
    ] as const) {
      const response = await post(path, western(text), `application/json${charset}`)
      expect([response.status, response.text]).toEqual([status, expect.stringContaining(cause)])
    }
  })

  test('must be within its limit in UTF-8 too', async () => {
    const { post } = await poster()
    const body = western(JSON.stringify({ match: { entity: 'é'.repeat(200_000) } }))
    expect((await post('/queries', body, 'application/json; charset=latin1')).status).toBe(413)
  })
})
