// A security setting works or is refused, and doubt never widens a permission.
import { describe, expect, test, vi } from 'vitest'
import { tetralog } from '../helpers/command.js'
import { rejected, rejectedArgument } from '../helpers/refusals.js'
import { temporaryFolder } from '../helpers/stores.js'
import { warningsOf } from '../helpers/warnings.js'
import { connected } from '../remote/processes.js'
import { bearer, eventually, PLACED, replaceFile, type Served, served, TOKENS } from './servers.js'
import { fileWith, inSeconds, PROVIDER, providerKey, SECRET, signed } from './signing.js'

vi.setConfig({ testTimeout: 90_000 })

const withSecret = (more?: object) => served({ jwt: { secret: fileWith(SECRET) }, ...more })
const rightOf = async ({ call }: Served, token: string) =>
  (await call('/session', { headers: bearer(token) })).json.right
const warningsWhile = (work: () => Promise<unknown>) => warningsOf('SERVER_FILE', work)

describe('the token file', () => {
  const ID = '0190163d-8694-739b-aea5-966c26f8ad91'

  test.each([
    `"${ID}"`,
    `'${ID}'`,
    `“${ID}”`,
    `${ID},`,
    `first ${ID} # not other`,
    `first,${ID}`,
    `["first", "${ID}"]`,
    `jti=${ID}`,
    ID.toUpperCase(),
  ])('revokes a token with the line: revoked %s', async (ids) => {
    const server = await withSecret({ tokens: fileWith(`revoked ${ids}\n`) })
    expect(await rightOf(server, signed({ jti: ID }))).toBe(null)
    expect(await rightOf(server, signed({ jti: 'other' }))).toBe('append')
  })

  test.each([
    ['revoked null', 'must have the id'],
    ['revoked ""', 'must have the id'],
    ['revoked # lost', 'must have the id'],
    [`revoked "${signed()}"`, 'must have the id'],
    [`read ${TOKENS.read} entity=acme/order`, 'seems to limit'],
    [`read ${TOKENS.read} shop acme/*`, 'seems to limit'],
    [`read ${TOKENS.read} --expires 1h`, 'seems to limit'],
  ])('is refused with the line: %s', async (line, problem) => {
    await expect(withSecret({ tokens: fileWith(line) })).rejects.toThrow(problem)
  })

  test.each([
    [`read ${TOKENS.read} shop\nrevoked ${ID}`, 'revokes nothing'],
    [`read ${TOKENS.read} shoprevoked ${ID}`, 'put a line break'],
  ])('causes a warning with %j', async (text, problem) => {
    expect(await warningsWhile(() => served({ tokens: fileWith(text) }))).toEqual([
      expect.stringContaining(problem),
    ])
  })

  test('loses a token that a later line revokes or downgrades', async () => {
    const lines = `admin ${TOKENS.admin} a\nappend ${TOKENS.append} b\n`
    const tokens = fileWith(lines)
    const server = await served({ tokens })
    const warnings = await warningsWhile(async () => {
      replaceFile(tokens, `${lines}read ${TOKENS.admin} a\nrevoked ${TOKENS.append}\n`)
      await eventually(async () => expect(await rightOf(server, TOKENS.admin)).toBe('read'))
    })
    expect([await rightOf(server, TOKENS.append), warnings.length]).toEqual([null, 1])
  })
})

test('a key that cannot verify tokens causes a warning, and a key set without another is refused', async () => {
  const [good, { jwk }] = [providerKey(), providerKey()]
  const serve = (...keys: object[]) =>
    served({ jwt: { ...PROVIDER, jwks: fileWith(JSON.stringify({ keys })) } })
  for (const wrong of [
    { kty: 'ec' },
    { kty: undefined },
    { crv: 'P256' },
    { alg: 'RS256' },
    { use: 'sign' },
    { key_ops: [] },
    { x: undefined },
    { kty: 'RSA', n: 'w'.repeat(171), e: 'AQAB' },
  ]) {
    await rejectedArgument(() => serve({ ...jwk, ...wrong }), 'options.jwt.jwks')
    const warnings = await warningsWhile(async () =>
      expect(await rightOf(await serve(good.jwk, { ...jwk, ...wrong }), good.sign())).toBe('read'),
    )
    expect(warnings).toEqual([expect.stringContaining('key number 2')])
  }
})

test('a second value of a security flag is refused', async () => {
  const flagsOf = {
    serve:
      'tokens tls-cert tls-key tls-ca jwt-secret jwks jwt-claim jwt-default-right keys signer since vault schemas node-token',
    read: 'token ca cert key keys',
    token: 'jwt-secret right expires subject',
  }
  for (const [name, flags] of Object.entries(flagsOf)) {
    for (const flag of flags.split(' ')) {
      const words = [
        name,
        ...(name === 'token' ? [] : [temporaryFolder()]),
        `--${flag}=a`,
        `--${flag}`,
        'b',
      ]
      expect(await tetralog(words)).toMatchObject({
        code: 2,
        stderr: expect.stringContaining(`--${flag} is given twice`),
      })
    }
  }
})

test('an authority for a server without TLS is refused', async () => {
  const { url } = await served()
  const error = await rejected(() => connected(url, { ca: 'any' }), 'ERR_INVALID_ARGUMENT')
  expect(error.message).toContain('options.ca is for an address that begins with https://')
})

test.each([
  'capacitor://localhost',
  'tauri://localhost',
  'safari-web-extension://0190163D',
  'https://app.example',
])('pages of %s may call with the headers that they ask for', async (origin) => {
  const { call } = await withSecret({ origins: [origin] })
  const asked = 'authorization,baggage,ce-type,sentry-trace'
  const preflight = {
    'access-control-request-method': 'POST',
    'access-control-request-headers': asked,
  }
  const ask = (from: string) =>
    call('/events', { method: 'OPTIONS', headers: { origin: from, ...preflight } })
  expect((await ask(origin)).headers).toMatchObject({
    'access-control-allow-origin': origin,
    'access-control-allow-headers': asked,
  })
  for (const other of ['null', 'ionic://localhost']) expect((await ask(other)).status).toBe(403)
  const { status, headers } = await call('/events', {
    headers: { origin, ...bearer(signed({ tetralog: { right: 'append', all: true } })) },
  })
  expect([status, headers['access-control-allow-origin']]).toEqual([200, origin])
})

describe('a function that still returns an expired token', () => {
  async function workerWith(renewedAtCall: number, timeoutMs: number) {
    const { url, store } = await withSecret()
    const first = signed({ exp: inSeconds(3) })
    const token = vi.fn((): string => (token.mock.calls.length < renewedAtCall ? first : signed()))
    const client = await connected(url, { token, timeoutMs, onConnectionChange() {} })
    const handle = vi.fn()
    return {
      store,
      token,
      handle,
      consumer: await client.consume('mails', {}, handle, { from: 'start' }),
    }
  }

  test('is asked again, and its consumer goes on', { tags: 'slow' }, async () => {
    const { store, token, handle } = await workerWith(5, 60_000)
    await eventually(() => expect(token).toHaveBeenCalledTimes(5))
    await store.append(PLACED)
    await eventually(() => expect(handle).toHaveBeenCalled())
  })

  test('ends its consumer after the timeout', { tags: 'slow' }, async () => {
    const { consumer } = await workerWith(Number.POSITIVE_INFINITY, 2000)
    expect((await rejected(() => consumer.stopped, 'ERR_FORBIDDEN')).message).toContain('expired')
  })
})
