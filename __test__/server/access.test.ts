import { once } from 'node:events'
import { rmSync } from 'node:fs'
import { join } from 'node:path'
import { describe, expect, onTestFinished, test, vi } from 'vitest'
import { PERMISSIONS } from '../../src/core/permissions.js'
import { ROUTES } from '../../src/server/http/routes.js'
import { serveOptions } from '../../src/server/program/options.js'
import { temporaryFolder } from '../helpers/stores.js'
import { allowWarnings, warningsOf } from '../helpers/warnings.js'
import {
  bearer,
  collected,
  eventually,
  FOLLOW,
  PLACED,
  positionsIn,
  replaceFile,
  served,
  TOKENS,
  tokensFile,
} from './servers.js'

test('only these routes are open, and only these take another method than GET', () => {
  const named = (is: (route: (typeof ROUTES)[number]) => boolean) =>
    ROUTES.filter(is).map(({ method, path, right }) => `${method} ${path} ${right ?? ''}`.trim())
  expect(named(({ right }) => right === null)).toEqual([
    ...['GET /session', 'POST /session', 'DELETE /session'],
    ...['GET /health/live', 'GET /health/ready', 'GET /openapi.json', 'GET /', 'GET /console/*'],
  ])
  expect(named(({ right, method }) => right !== null && method !== 'GET')).toEqual([
    'POST /events append',
    ...['POST /queries read', 'POST /queries/count read', 'POST /queries/plan read'],
    ...['POST /queries/latest read', 'POST /subscriptions read', 'POST /folds read'],
    'POST /commands/{id} append',
    'DELETE /events/{position} admin',
    'POST /deletions admin',
    'POST /redactions admin',
    'DELETE /deletions/{id} admin',
    'POST /compactions admin',
    'PUT /indexes/{name} admin',
    'DELETE /indexes/{name} admin',
    'POST /consumers/{name}/retry admin',
    'POST /consumers/{name}/skip admin',
    'POST /consumers/{name}/pause admin',
    'POST /consumers/{name}/resume admin',
    'POST /consumers/{name}/acknowledge-missed admin',
    'PUT /consumers/{name} append',
    'DELETE /consumers/{name} admin',
    'POST /consumers/{name}/receive append',
    'POST /consumers/{name}/settle append',
    'POST /consumers/{name}/append append',
  ])
  expect(named(({ right, method }) => right === 'admin' && method === 'GET')).toEqual([
    'GET /copy admin',
  ])
})

test.each([1, 2] as const)(
  'each route needs the right of its row, over HTTP/%i',
  { tags: 'slow' },
  async (http) => {
    const { open } = await served({ http, tokens: tokensFile() })
    const callers = [{}, bearer('unknown'), ...PERMISSIONS.map((right) => bearer(TOKENS[right]))]
    for (const { method, path, right } of ROUTES) {
      const statuses: (number | 'in')[] = []
      for (const headers of callers) {
        const { status, body } = await open(path.replace(/\{\w+\}/, '0'), { method, headers })
        body.resume()
        statuses.push(status === 401 || status === 403 ? status : 'in')
      }
      const expected = {
        null: ['in', 'in', 'in', 'in', 'in'],
        read: [401, 401, 'in', 'in', 'in'],
        append: [401, 401, 403, 'in', 'in'],
        admin: [401, 401, 403, 403, 'in'],
      }[`${right}` as const]
      expect(statuses, `${method} ${path}`).toEqual(expected)
    }
  },
)

describe('an anonymous server', () => {
  const rightsOf = async (insecure: boolean, all: Record<string, string>[]) => {
    const { call } = await served({ insecure })
    const answers = await Promise.all(all.map((headers) => call('/session', { headers })))
    return answers.map(({ json }) => json.right)
  }

  test('lets loopback read and append, and the generated token do more', async () => {
    const { call, token } = await served()
    expect((await call('/session')).json).toEqual({ right: 'append' })
    expect((await call('/session', { headers: bearer(token) })).json).toEqual({ right: 'admin' })
    expect(await call('/stats', { headers: bearer('wrong') })).toMatchObject({
      status: 401,
      headers: { 'www-authenticate': 'Bearer realm="tetralog"' },
      json: { code: 'ERR_FORBIDDEN', needed: 'read' },
    })
    const hosts = ['localhost:1', '[::1]:1', '127.0.0.1', 'a.localhost'].map((host) => ({ host }))
    expect(await rightsOf(false, hosts)).toEqual(Array(4).fill('append'))
  })

  test.each([false, true])('other hosts, sites and proxies may not; insecure: %s', async (open) => {
    const all = [
      { host: 'other.example' },
      { host: 'localhost.other.example' },
      { origin: 'https://other.example' },
      { origin: 'http://127.0.0.1:1' },
      { origin: 'null' },
      { 'sec-fetch-site': 'same-site' },
      { 'sec-fetch-site': 'cross-site', 'sec-fetch-dest': 'iframe' },
      { forwarded: 'for=_a' },
      { 'x-forwarded-proto': 'https' },
      { via: '1.1 proxy' },
    ]
    expect(await rightsOf(open, all)).toEqual(all.map(() => null))
  })

  test('insecure lets in who calls by an address or a private name', async () => {
    const all = ['192.0.2.1:2113', 'store', 'store.shop.svc.cluster.local'].map((host) => ({
      host,
    }))
    expect(await rightsOf(true, all)).toEqual(['append', 'append', 'append'])
    expect(await rightsOf(false, all)).toEqual([null, null, null])
  })
})

test('the cookie stands for its token, but not for pages of other sites', async () => {
  const { call, port, store } = await served({ tokens: tokensFile() })
  expect((await call('/session', { body: { token: 'wrong' } })).status).toBe(401)
  const body = { token: TOKENS.append }
  const [set = ''] = (await call('/session', { body })).headers['set-cookie'] ?? []
  expect(set).toMatch(/; Path=\/; HttpOnly; SameSite=Strict$/)
  expect(set).not.toContain(TOKENS.append)
  const cookie = `other=1; ${set.split(';')[0]}`
  const post = async (headers: object) =>
    (await call('/events', { headers: { cookie, ...headers }, body: PLACED })).status
  expect(await post({ origin: 'http://127.0.0.1:1' })).toBe(403)
  expect(await post({ 'sec-fetch-site': 'same-site', 'sec-fetch-dest': 'document' })).toBe(403)
  expect(await store.head()).toBe(-1)
  expect(await post({ origin: `http://127.0.0.1:${port}` })).toBe(201)
  expect(await post({ origin: 'https://a.example', 'x-forwarded-host': 'a.example' })).toBe(201)
  const foreign = await call('/session', { body, headers: { origin: 'https://other.example' } })
  expect([foreign.status, foreign.headers['set-cookie']]).toEqual([403, undefined])
  const proxied = await call('/session', { body, headers: { 'x-forwarded-proto': 'https' } })
  expect(proxied.headers['set-cookie']?.[0]).toMatch(/; Secure$/)
  const ended = await call('/session', { method: 'DELETE' })
  expect(ended.headers['set-cookie']?.[0]).toMatch(/=; Max-Age=0/)
})

test('WebSockets and gRPC are judged like requests', async () => {
  const { raw, session } = await served({ tokens: tokensFile() })
  const { got, closed } = raw(
    'GET /link HTTP/1.1\r\nHost: localhost\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n',
  )
  await closed
  expect(got()).toMatch(/^HTTP\/1.1 401 [\s\S]*"code":"ERR_FORBIDDEN"/)
  const statusOf = async (headers: object) => {
    const stream = session().request({
      ...{ ':method': 'POST', ':path': '/eventfold.EventStore/Append', te: 'trailers' },
      ...{ 'content-type': 'application/grpc', ...headers },
    })
    return (await once(stream.end(Buffer.alloc(5)), 'response'))[0]['grpc-status']
  }
  expect([await statusOf({}), await statusOf(bearer(TOKENS.read))]).toEqual(['16', '7'])
})

describe('the file of tokens', () => {
  const fileOf = (content: string | Buffer) => replaceFile(tokensFile(), content)

  test.each(['utf8', 'utf16le'] as const)('may be in %s with a byte-order mark', async (kind) => {
    const tokens = fileOf(Buffer.from(`\ufeffread   ${TOKENS.read}\r\n`, kind))
    const { call } = await served({ tokens })
    expect((await call('/stats', { headers: bearer(TOKENS.read) })).status).toBe(200)
  })

  test('does not turn a name into a token after an empty variable', async () => {
    for (const name of ['deployment-pipeline', 'billing_k8s_prod_eu1', 'NightlyBackupRunner']) {
      for (const line of [`admin  ${name}`, `admin ${name}`, `admin  ${name} in Berlin`])
        await expect(served({ tokens: fileOf(`${line}\n`) })).rejects.toThrow('no token')
    }
  })

  test.each(['', '# nobody\n'])('warns of %j', async (content) => {
    const warnings = await warningsOf('SERVER_FILE', () => served({ tokens: fileOf(content) }))
    expect(warnings).toEqual([expect.stringContaining('no token')])
  })

  test('is read again, and a token that is taken out loses its streams', async () => {
    allowWarnings('SERVER_FILE')
    const warnings = vi.fn()
    process.on('warning', warnings)
    onTestFinished(() => void process.off('warning', warnings))
    const tokens = tokensFile()
    const { call, open, store } = await served({ tokens })
    const rightOf = async (token: string) =>
      (await call('/session', { headers: bearer(token) })).json.right
    const follow = (token: string) => open('/events', { headers: { ...FOLLOW, ...bearer(token) } })
    const [revoked, kept] = [await follow(TOKENS.read), await follow(TOKENS.admin)]
    const [gotRevoked, gotKept] = [collected(revoked.body), collected(kept.body)]
    const added = 'new-0123456789abcdef'
    replaceFile(tokens, `admin ${TOKENS.admin}\nwrite ${TOKENS.append}\nread ${added}`)
    await eventually(async () => expect(await rightOf(added)).toBe('read'))
    expect([await rightOf(TOKENS.read), await rightOf(TOKENS.append)]).toEqual([null, null])
    await store.append(PLACED)
    await eventually(() => expect(positionsIn(gotKept())).toEqual([0]))
    await eventually(() => expect(revoked.body.destroyed).toBe(true))
    expect(positionsIn(gotRevoked())).toEqual([])

    rmSync(tokens)
    await eventually(() => expect(warnings).toHaveBeenCalledTimes(2))
    expect(warnings.mock.calls[0]?.[0].message).toContain('line 2')
    expect(warnings.mock.calls[1]?.[0].message).toBe(
      `SERVER_FILE: The token file ${tokens} is missing. Put it back. The server keeps using what it read before.`,
    )
    expect(await rightOf(added)).toBe('read')
    expect(await store.problems()).toMatchObject([{ code: 'SERVER_FILE' }, { code: 'SERVER_FILE' }])
    replaceFile(tokens, `read ${added}`)
    await eventually(async () => expect(await store.problems()).toEqual([]))
  })

  test.each([
    [`${TOKENS.read} read`, 'line 1 must begin with'],
    ['\nread s3cr3t', 'line 2 must have a token'],
    [`read ${TOKENS.read}\nadmin ${TOKENS.read}`, 'line 2 has the token of an earlier line'],
  ])('with a mistake stops the start, and shows no secret: %j', async (content, problem) => {
    const tokens = replaceFile(join(temporaryFolder(), 'tokens'), content)
    const { message } = await served({ tokens }).catch((error) => error)
    expect(message).toContain(problem)
    expect(message).not.toMatch(/s3cr3t|0123456789/)
  })
})

test('beyond loopback, options need TLS and no anonymous, or insecure', () => {
  const tls = { cert: 'c', key: 'k' }
  for (const host of ['0.0.0.0', '::', '192.0.2.1', 'store.example', '127.example']) {
    expect(() => serveOptions({ host })).toThrow('set tls')
    expect(() => serveOptions({ host, tokens: 't' })).toThrow('set tls')
    expect(() => serveOptions({ host, tls, anonymous: true })).toThrow('leave out anonymous')
    expect(serveOptions({ host, tls }).host).toBe(host)
    expect(serveOptions({ host, anonymous: true, insecure: true }).host).toBe(host)
    expect(serveOptions({ host, tls, tokens: 't' }).host).toBe(host)
    expect(serveOptions({ host, insecure: true }).host).toBe(host)
  }
  for (const host of ['localhost', '127.0.0.2', '[::1]']) serveOptions({ host })
  expect(serveOptions(undefined)).toMatchObject({ host: undefined, port: 2113 })
  for (const wrong of [{ host: '' }, { host: 'a:1' }, { port: 1e6 }, { tls: {} }, { token: 'x' }]) {
    expect(() => serveOptions(wrong)).toThrow(
      expect.objectContaining({ code: 'ERR_INVALID_ARGUMENT' }),
    )
  }
})
