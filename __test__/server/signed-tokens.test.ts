import { randomUUID } from 'node:crypto'
import type { ServerResponse } from 'node:http'
import { describe, expect, onTestFinished, test, vi } from 'vitest'
import { startCommand, tetralog } from '../helpers/command.js'
import { rejected } from '../helpers/refusals.js'
import { temporaryFolder } from '../helpers/stores.js'
import { allowWarnings, warningsOf } from '../helpers/warnings.js'
import { connected } from '../remote/processes.js'
import { rawClient } from '../remote/raw-client.js'
import { appending, clientOf, proposed, statusOf } from './grpc-clients.js'
import {
  bearer,
  collected,
  eventually,
  FOLLOW,
  PLACED,
  replaceFile,
  type Served,
  served,
  TOKENS,
} from './servers.js'
import {
  fileWith,
  inSeconds,
  jwt,
  PROVIDER,
  providerKey,
  SECRET,
  signed,
  testIssuer,
} from './signing.js'

vi.setConfig({ testTimeout: 90_000 })

/** The clock of the server, which tests move forward. */
const clock = vi.hoisted(() => ({ frozenAt: undefined as number | undefined }))
vi.mock('../../src/core/loop/platform.js', async (original) => ({
  ...(await original<object>()),
  dateNow: () => clock.frozenAt ?? Date.now(),
}))

const read = (server: Served, token: string) => server.call('/events', { headers: bearer(token) })
const statusFor = async (server: Served, token: string) => (await read(server, token)).status
const withSecret = (more?: object) =>
  served({ jwt: { secret: fileWith(`${SECRET}\r\n`) }, ...more })

const claimless = (claims?: object) => signed({ tetralog: undefined, ...claims })

/** Opens a stream in each protocol. */
async function streamsOf(server: Served, token: string) {
  const http = await server.open('/events', { headers: { ...FOLLOW, ...bearer(token) } })
  expect(http.status).toBe(200)
  collected(http.body)
  const closed = new Promise((resolve) => http.body.on('close', resolve))
  const rpc = await rawClient(server.url, token)
  await rpc.handshake()
  const grpc = clientOf(`http://127.0.0.1:${server.port}`, { headers: bearer(token) }).follow(
    'SubscribeAll',
  )
  await eventually(() => expect(grpc.seen).toContain('caught up'))
  return { rpc, ended: Promise.all([closed, rpc.closed, grpc.ended]) }
}

describe('with a secret', () => {
  test('with defaultRight, a token with only exp and sub may append in every protocol', async () => {
    const server = await served({ jwt: { secret: fileWith(SECRET), defaultRight: 'append' } })
    const token = claimless()
    expect((await server.call('/events', { headers: bearer(token), body: PLACED })).status).toBe(
      201,
    )
    const store = await connected(server.url, { token: claimless({ sub: 'rpc' }) })
    await store.append(PLACED)
    await rejected(() => store.delete(PLACED.entity), 'ERR_FORBIDDEN', { needed: 'admin' })
    const append = (token: string) =>
      statusOf(
        clientOf(`http://127.0.0.1:${server.port}`, { headers: bearer(token) }).call(
          'Append',
          appending(randomUUID(), [proposed()]),
        ),
      )
    expect(await append(claimless({ sub: 'grpc' }))).toBe('OK')
    expect(await append(signed({}, `${SECRET}!`))).toBe('UNAUTHENTICATED')
    expect((await server.call('/events')).status).toBe(401)
    expect(await server.store.head()).toBe(2)
  })

  test("defaultRight admits neither a claim without a pattern, nor a misplaced one, nor a provider's token", async () => {
    const key = providerKey()
    const jwks = fileWith(JSON.stringify({ keys: [key.jwk] }))
    const secret = fileWith(SECRET)
    const server = await served({ jwt: { ...PROVIDER, jwks, secret, defaultRight: 'read' } })
    const session = await server.call('/session', { headers: bearer(claimless()) })
    expect(session.json).toEqual({ right: 'read' })
    for (const token of [
      signed({ tetralog: { right: 'read', entity: undefined } }),
      claimless({ right: 'read', entity: 'a' }),
      claimless({ iss: PROVIDER.issuer, aud: PROVIDER.audience }),
      key.sign({ tetralog: undefined }),
    ])
      expect(await statusFor(server, token)).toBe(401)
  })

  test('an empty list of patterns covers no event', async () => {
    const server = await withSecret()
    await server.store.append(PLACED)
    for (const limits of [{ entity: [] }, { scope: [] }]) {
      const answer = await read(server, signed({ tetralog: { right: 'read', ...limits } }))
      expect(answer.text).not.toContain(PLACED.entity)
    }
  })

  test('each wrong token is refused with its reason', async () => {
    const server = await withSecret()
    const claiming = (tetralog: unknown) => signed({ tetralog })
    for (const [token, reason] of [
      [signed({}, `${SECRET}!`), 'signature'],
      [signed({ exp: undefined }), '"exp"'],
      [signed({ exp: 'never' }), '"exp"'],
      [signed({ sub: undefined }), '"sub"'],
      [signed({ exp: inSeconds(-1) }), 'expired'],
      [signed({ exp: inSeconds(-3600) }), 'expired'],
      [signed({ nbf: inSeconds(3000) }), '"nbf"'],
      [jwt({ alg: 'none' }, { sub: 'a' }, () => Buffer.alloc(0)), 'algorithm'],
      [providerKey().sign(), 'algorithm'],
      ['eyJhbGciOiJIUzI1NiJ.e30.AAAA', 'refused'],
      [signed({ exp: Date.now() }), 'milliseconds'],
      [claimless(), 'lacks the claim'],
      [claiming({ right: 'read', entity: undefined }), "{ right: 'read', all: true }"],
      [claiming({ right: 'admin' }), "{ right: 'admin', all: true }"],
      [claiming({ right: 'read', all: false }), 'has no pattern'],
      [claiming({ right: 'read', all: 'false' }), 'tetralog.all must'],
      [claiming({ right: 'read', all: true, entity: 'a' }), 'cannot be combined'],
      [claiming({ right: 'read', entity: { prefix: undefined } }), 'tetralog.entity'],
      [claiming({ right: 'read', entity: { prefix: '' } }), 'empty prefix'],
      [claiming({ right: 'read', scope: ['a', { prefix: '' }] }), 'empty prefix'],
      [signed({ tetralog: { right: 'read' }, entity: 'a' }), 'has no pattern'],
      [claimless({ right: 'read', entity: 'a' }), 'not a known claim'],
      [claimless({ Tetralog: { right: 'read' } }), 'not a known claim'],
      [
        claimless({ app_metadata: { tetralog: { right: 'read' } } }),
        'app_metadata.tetralog is not',
      ],
      [claimless({ custom: ['{"tetralog":{}}'] }), 'custom.tetralog is not'],
      [claimless({ access: '{"right":"read"}' }), 'access.right is not'],
      [claiming(['{"right":"read"}', '{"right":"admin"}']), 'tetralog must'],
      [claiming('{"right":"read",'), 'tetralog must'],
      [claiming(null), 'tetralog must'],
      [claiming('admin'), 'tetralog must'],
      [claiming({ entity: 'a' }), 'tetralog.right'],
      [claiming({ right: 'read', entities: 'a' }), 'entities'],
      [claiming({ right: 'read', entity: null }), 'tetralog.entity is null: its issuer must'],
      [claiming({ right: 'read', entity: { glob: 'a\\' } }), 'tetralog.entity'],
      [claiming({ right: 'read', scope: 'acme*' }), "'acme/*'"],
      [claiming({ right: 'append', scope: 'acme/*' }), 'tetralog.entity is needed'],
      [claiming({ right: 'admin', entity: 'a' }), 'limited token'],
    ] as const) {
      expect((await read(server, token)).json).toMatchObject({
        status: 401,
        code: 'ERR_FORBIDDEN',
        detail: expect.stringContaining(reason),
      })
      await expect(connected(server.url, { token })).rejects.toThrow(reason)
    }
  })

  test('expiry ends streams and cookies, and a client goes on with its next token', async () => {
    const start = Date.now()
    clock.frozenAt = start
    onTestFinished(() => {
      clock.frozenAt = undefined
    })
    const server = await withSecret()
    const token = signed({ exp: start / 1000 + 0.1 })
    const session = await server.call('/session', { body: { token } })
    const headers = { cookie: session.headers['set-cookie']?.[0]?.split(';')[0] ?? '' }
    expect((await server.call('/events', { headers })).status).toBe(200)
    const { ended } = await streamsOf(server, token)
    const next = vi.fn(() => (clock.frozenAt === start ? token : signed()))
    const store = await connected(server.url, { token: next })
    clock.frozenAt = start + 101
    await ended
    expect((await server.call('/events', { headers })).status).toBe(401)
    expect(await statusFor(server, token)).toBe(401)
    await eventually(async () => {
      await store.append(PLACED)
      expect(next.mock.calls.length).toBeGreaterThan(1)
    })
  })

  test('a line in the token file revokes one token, and a new secret all', async () => {
    const [tokens, secret] = [fileWith(''), fileWith(SECRET)]
    const server = await served({ tokens, jwt: { secret } })
    const [one, other] = [signed({ jti: 'one' }), signed({ jti: 'other', exp: inSeconds(1e9) })]
    const [ofOne, ofOther] = [await streamsOf(server, one), await streamsOf(server, other)]
    replaceFile(tokens, `revoked one lost laptop\nread ${TOKENS.read} name\n`)
    await ofOne.ended
    expect((await read(server, one)).json.detail).toContain('revoked')
    expect(await ofOther.rpc.call('head', [])).toMatchObject({ value: -1 })
    replaceFile(secret, `${SECRET}2`)
    await ofOther.ended
    expect(await statusFor(server, other)).toBe(401)
    expect(await statusFor(server, signed({}, `${SECRET}2`))).toBe(200)
    expect(await statusFor(server, TOKENS.read)).toBe(200)
  })

  test('the command makes a token that the served command accepts', { tags: 'slow' }, async () => {
    const secret = ['--jwt-secret', fileWith(`${SECRET}\n`)]
    const key = providerKey()
    const { jwks, issuer, audience } = (await testIssuer(key)).jwt
    const flags = `--create --port 0 --name staging --allow-origin https://app.example --jwks ${jwks} --jwt-issuer ${issuer} --jwt-audience ${audience}`
    const { process: child } = startCommand([
      'serve',
      temporaryFolder(),
      ...flags.split(' '),
      ...secret,
    ])
    onTestFinished(() => void child.kill('SIGKILL'))
    const printed = collected(child.stdout as NodeJS.ReadableStream)
    const { url } = await eventually(() => JSON.parse(printed()))
    const sessionOf = async (token: string) =>
      (await fetch(`${url}/session`, { headers: bearer(token) })).json()
    const token = (await tetralog(['token', ...secret, '--entity', 'acme/*'])).stdout.trim()
    expect(await sessionOf(token)).toEqual({ right: 'read', isLimited: true, name: 'staging' })
    expect(await sessionOf(key.sign())).toEqual({ right: 'read', name: 'staging' })
    expect(await tetralog(['read', url, '--token', token])).toMatchObject({ code: 0 })
    expect((await tetralog(['info', url, '--token', token])).stderr).toContain('limited')
    const made = JSON.parse(
      (await tetralog(['token', ...secret, '--all', '--json', '--expires', '2d'])).stdout,
    )
    const claims = JSON.parse(Buffer.from(made.token.split('.')[1], 'base64url').toString())
    expect(claims).toMatchObject({ jti: made.jti, exp: Date.parse(made.expiresAt) / 1000 })
    expect(Math.round((claims.exp - claims.iat) / 3600)).toBe(48)
    for (const [words, problem] of [
      [[], '--jwt-secret is missing'],
      [secret, '--all for the whole store'],
      [[...secret, '--all', '--entity', 'a'], '--all cannot be combined'],
      [[temporaryFolder(), ...secret], 'leave out DIR'],
      [['--all', '--jwt-secret', SECRET], '--jwt-secret must be the path'],
      [[...secret, '--expires', '1y'], '--expires'],
      [[...secret, '--all', '--right', 'write'], '--right'],
      [[...secret, '--right', 'append', '--scope', 'a/*'], '--entity is needed'],
    ] as const) {
      expect(await tetralog(['token', ...words])).toMatchObject({
        code: 2,
        stdout: '',
        stderr: expect.stringContaining(problem),
      })
    }
  })
})

describe('with an identity provider', () => {
  const limits = { keySetCooldownMs: 10 }

  test('only its own tokens for this audience are let in', async () => {
    const [key, stranger] = [providerKey(), providerKey()]
    const keys = [providerKey(), key, providerKey('RS256'), providerKey('EdDSA')]
    const jwks = fileWith(JSON.stringify({ keys: keys.map(({ jwk }) => jwk) }))
    const server = await served({ jwt: { ...PROVIDER, jwks } })
    for (const { sign } of keys) {
      expect(await statusFor(server, sign())).toBe(200)
      expect(await statusFor(server, sign({}, { kid: undefined }))).toBe(200)
    }
    const usual = {
      iss: PROVIDER.issuer,
      aud: PROVIDER.audience,
      tetralog: { right: 'read', all: true },
    }
    for (const token of [
      ...['iss', 'aud', 'exp', 'tetralog'].flatMap((claim) => [
        key.sign({ [claim]: undefined }),
        key.sign({ [claim]: 'other' }, { kid: undefined }),
      ]),
      stranger.sign(),
      stranger.sign({}, { kid: key.jwk.kid }),
      stranger.sign({}, { kid: undefined, jwk: stranger.jwk }),
      signed(usual, JSON.stringify(key.jwk)),
    ])
      expect(await statusFor(server, token)).toBe(401)
  })

  test('a new key works at once, and a withdrawn one loses its streams', async () => {
    const [old, next] = [providerKey(), providerKey()]
    const issuer = await testIssuer(old)
    const server = await served({ jwt: issuer.jwt, limits })
    const token = old.sign()
    const { rpc, ended } = await streamsOf(server, token)
    issuer.keys = [old, next]
    expect(await statusFor(server, next.sign())).toBe(200)
    expect(await rpc.call('head', [])).toMatchObject({ value: -1 })
    issuer.keys = [next]
    expect(await statusFor(server, providerKey().sign())).toBe(401)
    await ended
    expect(await statusFor(server, token)).toBe(401)
  })

  test('keys are fetched again without being asked for', async () => {
    const key = providerKey()
    const issuer = await testIssuer(key)
    const server = await served({ jwt: issuer.jwt, limits: { ...limits, keySetMaxAgeMs: 50 } })
    const { ended } = await streamsOf(server, key.sign())
    issuer.keys = []
    await ended
    expect(await statusFor(server, key.sign())).toBe(401)
  })

  test.each<[string, (response: ServerResponse) => void]>([
    ['fails', (response) => response.writeHead(500).end()],
    ['hangs up', (response) => response.destroy()],
    ['stalls', () => {}],
    ['stalls in its answer', (response) => response.write('{"keys":')],
    ['sends a page', (response) => response.end('<html>')],
    ['sends other JSON', (response) => response.end('{}')],
    ['sends too much', (response) => response.end(' '.repeat(2 << 20))],
    ['redirects', (response) => response.writeHead(302, { location: '/keys' }).end()],
  ])('while it %s, known keys go on working, and others are not let in', async (_, fault) => {
    allowWarnings('SERVER_FILE')
    const [known, next] = [providerKey(), providerKey()]
    const issuer = await testIssuer(known)
    const server = await served({ jwt: issuer.jwt, limits: { ...limits, keySetTimeoutMs: 500 } })
    await eventually(async () => expect(await statusFor(server, known.sign())).toBe(200))
    issuer.fault = fault
    const warnings = await warningsOf('SERVER_FILE', async () => {
      const answers = [next, known].map(({ sign }) => statusFor(server, sign()))
      expect(await Promise.all(answers)).toEqual([503, 200])
      expect(await statusFor(server, known.sign())).toBe(200)
    })
    expect(warnings).toEqual([expect.stringContaining('cannot be fetched')])
    Object.assign(issuer, { fault: undefined, keys: [known, next] })
    await eventually(async () => expect(await statusFor(server, next.sign())).toBe(200))
  })

  test('the server starts while it stalls, and waiting tokens share one request', async () => {
    const key = providerKey()
    const issuer = await testIssuer(key)
    const held: ServerResponse[] = []
    issuer.fault = (response) => held.push(response)
    const server = await served({
      jwt: { ...issuer.jwt, secret: fileWith(SECRET) },
      limits: { keySetTimeoutMs: 80_000, anonymous: 42 },
    })
    const answers = Array.from({ length: 21 }, () => statusFor(server, key.sign()))
    expect(await Promise.race(answers)).toBe(503)
    expect(await statusFor(server, signed())).toBe(200)
    await eventually(() => expect(held).toHaveLength(1))
    held[0]?.end(JSON.stringify({ keys: [key.jwk] }))
    expect((await Promise.all(answers)).filter((status) => status === 200)).toHaveLength(20)
    expect(issuer.requests).toBe(1)
  })
})

test('bad options are refused at the start, without quoting a secret', async () => {
  const provider = (jwks: string) => ({ jwt: { ...PROVIDER, jwks } })
  for (const [options, argument] of [
    [{ jwt: SECRET }, 'jwt'],
    [{ jwt: {} }, 'jwt'],
    [{ jwt: { secret: SECRET } }, 'jwt.secret'],
    [{ jwt: { secret: fileWith('short\n') } }, 'jwt.secret'],
    [{ jwt: { secret: fileWith(`${SECRET.slice(0, 31)}\n`) } }, 'jwt.secret'],
    [{ jwt: { secret: fileWith(SECRET), defaultRight: 'admin' } }, 'jwt.defaultRight'],
    [{ jwt: { ...PROVIDER, jwks: 'keys', defaultRight: 'read' } }, 'jwt.defaultRight'],
    [{ jwt: { ...PROVIDER, secret: fileWith(SECRET), defaultRight: 'read' } }, 'jwt.defaultRight'],
    [{ jwt: { secret: fileWith(SECRET) }, anonymous: true }, 'anonymous'],
    [{ jwt: { secret: fileWith(Buffer.alloc(32, 0xf0)) } }, 'jwt.secret'],
    [{ jwt: { secret: fileWith(`-----BEGIN PUBLIC KEY-----\n${SECRET}`) } }, 'jwt.secret'],
    [{ jwt: { jwks: 'keys', issuer: 'a' } }, 'jwt.audience'],
    [{ jwt: PROVIDER }, 'jwt.jwks'],
    [{ jwt: { claim: 'a' } }, 'jwt.jwks'],
    [{ jwt: { ...PROVIDER, jwks: 'keys', issuer: [] } }, 'jwt.issuer'],
    [{ jwt: { secret: fileWith(SECRET), audience: ['a', ''] } }, 'jwt.audience'],
    [{ jwt: { secret: fileWith(SECRET), claim: 'user_metadata.tetralog' } }, 'jwt.claim'],
    [{ jwt: { secret: fileWith(SECRET), claim: 'user_metadata' } }, 'jwt.claim'],
    [provider('http://issuer.invalid/keys'), 'jwt.jwks'],
    [provider(fileWith(SECRET)), 'jwt.jwks'],
    [provider(fileWith(JSON.stringify({ keys: [{ kty: 'EC', d: SECRET }] }))), 'jwt.jwks'],
    [{ tokens: fileWith('revoked\n') }, 'tokens'],
    [{ tokens: fileWith(`revoked ${signed()}\n`) }, 'tokens'],
    ...[
      '*',
      'null',
      'app.example',
      'https://*.example',
      'https://app.example/page',
      'file://',
      'app://a/page',
      'https://a.example,b.example',
    ].map((origin) => [{ origins: [origin] }, 'origins']),
    [{ name: ' ' }, 'name'],
  ]) {
    const error = await rejected(() => served(options as object), 'ERR_INVALID_ARGUMENT', {
      argument: `options.${argument}`,
    })
    expect(error.message).not.toContain(SECRET)
  }
})

test.each([1, 2] as const)(
  'CORS lets in a bearer token of an allowed origin, never a cookie (HTTP/%i)',
  async (http) => {
    const origin = 'https://app.example'
    const server = await withSecret({ http, origins: ['https://APP.example:443/'] })
    const ask = async (headers: object, method = 'GET') => {
      const answer = await server.call('/events', {
        method,
        headers: { origin, 'sec-fetch-site': 'same-site', ...headers },
      })
      expect(answer.headers).not.toHaveProperty('access-control-allow-credentials')
      return [answer.status, answer.headers['access-control-allow-origin']]
    }
    const preflight = { 'access-control-request-method': 'POST' }
    const other = { origin: `${origin}.example` }
    const token = signed()
    const session = await server.call('/session', { body: { token } })
    const cookie = session.headers['set-cookie']?.[0]?.split(';')[0]
    expect(await ask(preflight, 'OPTIONS')).toEqual([204, origin])
    expect(await ask({ ...preflight, ...other }, 'OPTIONS')).toEqual([403, undefined])
    expect(await ask(bearer(token))).toEqual([200, origin])
    expect(await ask({ ...bearer(token), ...other })).toEqual([200, undefined])
    expect(await ask(bearer(signed({ exp: 1 })))).toEqual([401, origin])
    expect(await ask({ cookie })).toEqual([403, origin])
  },
)
