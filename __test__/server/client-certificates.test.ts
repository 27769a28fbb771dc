// Mutual TLS: a server with `tls.ca` takes only clients with a certificate of that authority, over every protocol.

import { execFileSync } from 'node:child_process'
import { createPrivateKey, X509Certificate } from 'node:crypto'
import { once } from 'node:events'
import { readFileSync } from 'node:fs'
import { get } from 'node:https'
import { join } from 'node:path'
import { credentials } from '@grpc/grpc-js'
import { describe, expect, onTestFinished, test, vi } from 'vitest'
import { MemoryJournal } from '../cluster/memory-journal.js'
import { clusterOf, EVENT, nodeOf } from '../cluster/nodes.js'
import { startCommand, tetralog } from '../helpers/command.js'
import { hasOpenssl } from '../helpers/openssl.js'
import { rejected, rejectedArgument } from '../helpers/refusals.js'
import { temporaryFolder } from '../helpers/stores.js'
import { relayTo } from '../helpers/test-relay.js'
import { allowWarnings, OUTAGE_WARNINGS } from '../helpers/warnings.js'
import { connected } from '../remote/processes.js'
import { clientOf, statusOf } from './grpc-clients.js'
import { journalOnFiles } from './journal-on-files.js'
import {
  certificate,
  collected,
  eventually,
  replaceFile,
  served,
  TOKENS,
  tokensFile,
} from './servers.js'

allowWarnings(...OUTAGE_WARNINGS)
vi.setConfig({ testTimeout: 120_000 })

type Files = ReturnType<typeof certificate>

function issuedBy(authority: Files, days = 2, asAuthority = ''): Files {
  const folder = temporaryFolder()
  const [cert, key] = [join(folder, 'cert.pem'), join(folder, 'key.pem')]
  const names = replaceFile(
    join(folder, 'names'),
    asAuthority ? 'basicConstraints=CA:TRUE' : 'subjectAltName=DNS:localhost,IP:127.0.0.1',
  )
  const request = `req -newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes -subj /CN=issued${asAuthority} -keyout`
  const input = execFileSync('openssl', [...request.split(' '), key], { stdio: 'pipe' })
  const signing = `x509 -req -CAcreateserial -days ${days}`.split(' ')
  const files = ['-CA', authority.cert, '-CAkey', authority.key, '-extfile', names, '-out', cert]
  execFileSync('openssl', [...signing, ...files], { input, stdio: 'pipe' })
  return { cert, key }
}

const read = ({ cert, key }: Files) => ({ cert: readFileSync(cert), key: readFileSync(key) })
const flags = ({ cert, key }: Files) => ['--cert', cert, '--key', key]

function setUp() {
  const authority = certificate()
  const tls = { ...issuedBy(authority), ca: authority.cert }
  return {
    authority,
    tls,
    ca: readFileSync(tls.ca),
    own: issuedBy(authority),
    foreign: issuedBy(certificate()),
  }
}

describe.skipIf(!hasOpenssl)('client certificates', () => {
  test('are required by a served node with --tls-ca, and grant append where there are no tokens', async () => {
    const { tls, ca, own } = setUp()
    const { path, words } = await journalOnFiles()
    const { process: child, ended } = startCommand([
      ...['serve', path('node'), '--create', '--port', '0', ...words],
      ...['--tls-cert', tls.cert, '--tls-key', tls.key, '--tls-ca', tls.ca],
      ...['--node-url', 'https://127.0.0.1:1', '--node-token', TOKENS.admin],
    ])
    onTestFinished(async () => {
      child.kill('SIGKILL')
      await ended
    })
    const printed = collected(child.stdout as NodeJS.ReadableStream)
    const { url } = await eventually(() => JSON.parse(printed()))
    await expect(connected(url, { ca })).rejects.toThrow('client certificate')
    const store = await connected(url, { ca, ...read(own) })
    await store.append(EVENT)
    await rejected(() => store.compact(), 'ERR_FORBIDDEN', { needed: 'admin' })
  })

  test('let Store.connect() in, as text or bytes, and grant no permission', {
    tags: 'slow',
  }, async () => {
    const { tls, ca, own } = setUp()
    const { url } = await served({ tls, tokens: tokensFile() })
    const { cert, key } = read(own)
    for (const pair of [
      { cert: `${cert}`, key: `${key}` },
      { cert: new X509Certificate(cert).raw, key },
    ]) {
      const store = await connected(url, { ca, ...pair, token: TOKENS.read })
      expect(await store.head()).toBe(-1)
      await rejected(() => store.compact(), 'ERR_FORBIDDEN')
    }
  })

  test('of an intermediate authority are accepted, but no others of its root', {
    tags: 'slow',
  }, async () => {
    const { authority, tls, ca, own: ofRoot } = setUp()
    const [ours, theirs] = [issuedBy(authority, 2, 'Ours'), issuedBy(authority, 2, 'Theirs')]
    const { url } = await served({ tls: { ...tls, ca: ours.cert } })
    const chainOf = (issuer: Files) => {
      const { cert, key } = read(issuedBy(issuer))
      return { cert: `${cert}${readFileSync(issuer.cert)}`, key }
    }
    for (const pair of [chainOf(ours), read(issuedBy(ours))])
      expect(await (await connected(url, { ca, ...pair })).head()).toBe(-1)
    for (const pair of [chainOf(theirs), read(ofRoot)])
      await expect(connected(url, { ca, ...pair })).rejects.toThrow('client certificate')
  })

  test('are not checked against a revocation list, so the server refuses one', async () => {
    const { tls, ca } = setUp()
    const list = `${ca}-----BEGIN X509 CRL-----\nAAAA\n-----END X509 CRL-----\n`
    const file = replaceFile(join(temporaryFolder(), 'ca'), list)
    await rejectedArgument(() => served({ tls: { ...tls, ca: file } }), 'options.tls.ca')
  })

  test('that are missing, foreign or expired are named in the error, whatever the token', {
    tags: 'slow',
  }, async () => {
    const { authority, tls, ca, foreign } = setUp()
    const { url, token } = await served({ tls })
    const expired = read(issuedBy(authority, 0))
    const end = Date.parse(new X509Certificate(expired.cert).validTo)
    await eventually(() => expect(Date.now()).toBeGreaterThan(end + 1100))
    for (const [pair, code, problem] of [
      [{}, 'ERR_FORBIDDEN', /requires a client certificate/],
      [read(foreign), 'ERR_UNREACHABLE', /refuses the client certificate/],
      [expired, 'ERR_FORBIDDEN', /refuses the client certificate.*expired/i],
    ] as const) {
      const { message } = await rejected(() => connected(url, { ca, token, ...pair }), code)
      expect(message).toMatch(problem)
    }
  })

  test('that a server begins to require end the reconnecting', async () => {
    const { tls, ca } = setUp()
    const tokens = tokensFile()
    const { store, port } = await served({ tls: { cert: tls.cert, key: tls.key }, tokens })
    const relay = await relayTo(port)
    const client = await connected(relay.url.replace('http', 'https'), { ca, token: TOKENS.read })
    relay.target = (await served({ store, tls, tokens })).port
    relay.reset()
    await eventually(() => expect(client.connection?.state).toBe('disconnected'))
    expect(client.connection?.problem).toContain('client certificate')
  })

  test('are checked before connecting, and no message shows the key', async () => {
    const { tls, own, foreign } = setUp()
    const { url } = await served({ tls })
    const { cert, key } = read(own)
    const locked = createPrivateKey(key).export({
      type: 'pkcs8',
      format: 'pem',
      cipher: 'aes-128-cbc',
      passphrase: 'word',
    })
    const brokenChain = `${cert}-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n`
    for (const [pair, option, problem] of [
      [{ cert }, 'key', /missing/],
      [{ key }, 'cert', /missing/],
      [own, 'cert', /read its file/],
      [{ cert: key, key: cert }, 'cert', /must be a certificate/],
      [{ cert: brokenChain, key }, 'cert', /cannot be used/],
      [{ cert, key: 7 as never }, 'key', /must be a private key/],
      [{ cert, key: locked }, 'key', /without a password/],
      [{ cert, key: read(foreign).key }, 'key', /does not belong/],
      [{ cert, key: read(certificate('ed25519')).key }, 'key', /does not belong/],
    ] as const) {
      const { message } = await rejectedArgument(() => connected(url, pair), `options.${option}`)
      expect(message).toMatch(problem)
      expect(message).not.toContain('BEGIN')
      await rejectedArgument(
        () => nodeOf(new MemoryJournal(), { link: { url, ...pair } }),
        `options.link.${option}`,
      )
    }
    await rejectedArgument(
      () => connected(url.replace('https', 'http'), { cert, key }),
      'options.cert',
    )
  })

  test('are required over HTTP and gRPC', async () => {
    const { tls, ca, own, foreign } = setUp()
    const { url } = await served({ tls })
    const outcomesOf = async (pair?: ReturnType<typeof read>) => [
      await once(
        get(`${url}/stats`, { ca, ...pair, agent: false }).on('error', () => {}),
        'response',
      ).then(
        ([answer]) => answer.resume().statusCode,
        () => 'cut',
      ),
      await statusOf(
        clientOf(url, { tls: credentials.createSsl(ca, pair?.key, pair?.cert) }).call(
          'ListStreams',
        ),
      ),
    ]
    expect(await outcomesOf()).toEqual(['cut', 'UNAVAILABLE'])
    expect(await outcomesOf(read(foreign))).toEqual(['cut', 'UNAVAILABLE'])
    expect(await outcomesOf(read(own))).toEqual([200, 'OK'])
  })

  test('come from a file of authorities, without which the server does not start', async () => {
    const { tls } = setUp()
    await expect(served({ tls: { ...tls, ca: tls.key } })).rejects.toMatchObject({
      code: 'ERR_INVALID_ARGUMENT',
    })
    await expect(served({ tls: { ...tls, ca: `${tls.ca}x` } })).rejects.toThrow(`${tls.ca}x`)
  })

  test('let a node forward its appends, and one with a foreign certificate warns', {
    tags: 'slow',
  }, async () => {
    allowWarnings('NODE_LINK')
    const { tls, ca, own, foreign } = setUp()
    const journal = new MemoryJournal()
    const start = async (pair: Files) => {
      const relay = await relayTo(undefined)
      const link = {
        url: relay.url.replace('http', 'https'),
        token: TOKENS.admin,
        ca,
        ...read(pair),
      }
      const { store } = await nodeOf(journal, { link })
      return { store, relay }
    }
    const [writer, good, bad] = [await start(own), await start(own), await start(foreign)]
    // Only one serves, so appends can go in one direction only.
    writer.relay.target = (await served({ store: writer.store, tls, tokens: tokensFile() })).port
    const forwarded = vi.spyOn(clusterOf(writer.store), 'validate')
    const warnings: string[] = []
    const note = ({ message }: Error) => warnings.push(message)
    process.on('warning', note)
    onTestFinished(() => void process.off('warning', note))
    const appendsUntil = ({ store }: typeof good, check: () => void) =>
      vi.waitFor(async () => {
        await writer.store.append(EVENT)
        await store.sync()
        await store.append(EVENT)
        check()
      }, 50_000)
    await appendsUntil(bad, () =>
      expect(warnings.join()).toContain('refuses the client certificate'),
    )
    expect(forwarded).not.toHaveBeenCalled()
    await appendsUntil(good, () => expect(forwarded).toHaveBeenCalled())
  })

  test.each(['info', 'clone'])(
    'are given to the command %s by --cert and --key',
    { tags: 'slow' },
    async (name) => {
      const { tls, own, foreign } = setUp()
      const { store } = await nodeOf(new MemoryJournal())
      await store.append(EVENT)
      const { url, token } = await store.serve({ port: 0, tls })
      const words = name === 'clone' ? [url, join(temporaryFolder(), 'copy')] : [url]
      const run = (more: readonly string[]) =>
        tetralog([name, ...words, `--token=${token}`, '--ca', tls.ca, ...more])
      for (const [more, code, problem] of [
        [[], 1, /requires a client certificate.*--cert FILE and --key FILE/],
        [flags(foreign), 1, /refuses the client certificate/],
        [['--cert', own.cert], 2, /--key is missing/],
        [flags({ ...own, key: foreign.key }), 2, /--key does not belong.*--cert/],
        [flags({ ...own, key: own.cert }), 1, /--key has no private key/],
        [flags({ ...own, cert: `${own.cert}x` }), 1, /--cert cannot be read/],
      ] as const)
        expect(await run(more)).toMatchObject({ code, stderr: expect.stringMatching(problem) })
      expect(await run(flags(own))).toMatchObject({ code: 0 })
    },
  )
})
