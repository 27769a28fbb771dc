// Keys, heads, proofs, tokens and certificates, as Windows and editors save them.

import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { describe, expect, onTestFinished, test, vi } from 'vitest'
import { generateKey, generateSigner } from '../../index.js'
import { verifyConsistency, verifyEvent, verifyHead } from '../../src/proof/index.js'
import { tetralog } from '../helpers/command.js'
import { hasOpenssl } from '../helpers/openssl.js'
import { refused } from '../helpers/refusals.js'
import { openStore, temporaryFolder } from '../helpers/stores.js'
import { connected } from '../rpc/processes.js'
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
  'big-endian UTF-16 without a mark': (text) => Buffer.from(text, 'utf16le').swap16(),
  'trailing spaces': (text) => text.replaceAll('\n', ' \t\n'),
  'blank last lines': (text) => `${text}\n \n`,
  'no last line break': (text) => text.trimEnd(),
}

const { signer, verifier } = generateSigner('example.com/ledger')
const keys = `${generateKey()}\n${generateKey()}\n`

describe.each(Object.entries(WAYS))('with %s', (_, save) => {
  const asText = (text: string): string => save(text).toString()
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
    const made = (await tetralog(['token', '--jwt-secret', secret])).stdout.trim()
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

test('a head is verified after a code page of Windows has garbled its dash', async () => {
  const head = await (
    await openStore(temporaryFolder(), { integrity: { keys, signer } })
  ).signHead()
  for (const dash of ['ΓÇö', 'â€”'])
    expect(verifyHead(head.replace('—', dash), verifier).size).toBe(0)
})
