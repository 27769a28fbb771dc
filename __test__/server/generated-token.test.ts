// A server is closed by default. Its generated token and its sign-in link are the ways in.
import { randomUUID } from 'node:crypto'
import {
  chmodSync,
  existsSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  rmSync,
  statSync,
  writeFileSync,
} from 'node:fs'
import { join } from 'node:path'
import { pathToFileURL } from 'node:url'
import { describe, expect, test, vi } from 'vitest'
import { type ServeOptions, Store, type StoreOptions } from '../../index.js'
import { connect } from '../../src/client/index.js'
import { keepToken } from '../../src/server/core/generated-token.js'
import { ROUTES } from '../../src/server/http/routes.js'
import { tetralog } from '../helpers/command.js'
import { keys } from '../helpers/keys.js'
import { rejected } from '../helpers/refusals.js'
import { openStore, temporaryFolder } from '../helpers/stores.js'
import { bareClient } from '../kurrent/bare.js'
import { appending, clientOf, proposed, statusOf } from './grpc-clients.js'
import { startServe } from './serve-process.js'
import { basic, bearer, PLACED, served, tokensFile } from './servers.js'

vi.setConfig({ testTimeout: 60_000 })

const hasModes = process.platform !== 'win32'
const fileIn = (folder: string): string => join(folder, '.token')

async function newStore(options?: StoreOptions): Promise<string> {
  const folder = temporaryFolder()
  await (await Store.open(folder, options)).close()
  return folder
}

/** Opens and serves a store, closes it again, and returns the token, which it has tried. */
async function tokenOfRun(folder: string, ofStore?: StoreOptions, ofServer?: ServeOptions) {
  await using store = await Store.open(folder, ofStore)
  const { url, token } = await store.serve({ port: 0, ...ofServer })
  const session = await fetch(`${url}/session`, { headers: bearer(token) })
  expect(await session.json()).toMatchObject({ right: 'admin' })
  return token
}

describe('by default', () => {
  test('every route that shows or changes the store refuses a local caller without a token', async () => {
    const { call } = await served({ anonymous: undefined })
    for (const { method, path, right } of ROUTES.filter(({ right }) => right !== null)) {
      const { status, json } = await call(path.replace(/\{\w+\}/, '0'), { method })
      expect([method, path, status, json.needed]).toEqual([method, path, 401, right])
    }
    for (const path of ['/health/live', '/health/ready'])
      expect((await call(path)).status).toBe(200)
  })

  test('every kind of client needs the token, and is told where it is', async () => {
    const { url, token, store } = await served({ anonymous: undefined, host: '127.0.0.1' })
    for (const call of [() => Store.connect(url), () => connect(url).append(PLACED)])
      expect((await rejected(call, 'ERR_FORBIDDEN')).message).toContain(
        'serve() returns one as token',
      )
    expect((await tetralog(['read', url])).stderr).toContain("'tetralog token DIR'")
    const ofEventfold = (headers = {}) =>
      statusOf(clientOf(url, { headers }).call('Append', appending(randomUUID(), [proposed()])))
    expect(await ofEventfold()).toBe('UNAUTHENTICATED')
    expect(await bareClient(url).append('a')).toBe('UNAUTHENTICATED')
    expect(await bareClient(url, basic('changeit')).append('a')).toBe('UNAUTHENTICATED')
    expect(await store.head()).toBe(-1)

    await using client = await Store.connect(url, { token })
    await client.append(PLACED)
    await connect(url, { token }).append(PLACED)
    expect(await ofEventfold(bearer(token))).toBe('OK')
    await bareClient(url, basic(token)).append('a')
    expect(await store.head()).toBe(3)
  })

  test('insecure does not open a server', async () => {
    const { call } = await served({ anonymous: undefined, insecure: true })
    expect((await call('/events')).status).toBe(401)
  })
})

describe('the generated token', () => {
  test.each([false, true])('survives a restart in a private file; shared: %s', async (shared) => {
    const folder = temporaryFolder()
    const token = await tokenOfRun(folder, { shared })
    expect(readFileSync(fileIn(folder), 'utf8')).toBe(`${token}\n`)
    if (hasModes) expect(statSync(fileIn(folder)).mode & 0o777).toBe(0o600)
    expect(await tokenOfRun(folder, { shared })).toBe(token)
    expect((await tetralog(['token', folder])).stdout).toBe(`${token}\n`)
    rmSync(fileIn(folder))
    expect(await tokenOfRun(folder, { shared })).not.toBe(token)
  })

  test('is the same for servers that start at once', async () => {
    const folder = await newStore()
    const tokens = await Promise.all(Array.from({ length: 8 }, () => keepToken(folder)))
    expect(new Set(tokens)).toEqual(new Set([readFileSync(fileIn(folder), 'utf8').trim()]))
    expect(readdirSync(folder).filter((name) => name.startsWith('.token'))).toEqual(['.token'])
  })

  test.each(['', 'guessable-by-anybody\n'])('replaces a file with %j', async (content) => {
    const folder = await newStore()
    writeFileSync(fileIn(folder), content, { mode: 0o600 })
    expect(await keepToken(folder)).toMatch(/^[\da-f]{48}$/)
  })

  test.runIf(hasModes)(
    'is replaced once users who may not write the store can read it',
    async () => {
      const folder = await newStore()
      const token = await keepToken(folder)
      for (const name of ['MANIFEST', '.token']) chmodSync(join(folder, name), 0o660)
      expect(await keepToken(folder)).toBe(token)
      chmodSync(fileIn(folder), 0o664)
      expect(await keepToken(folder)).not.toBe(token)
      expect(statSync(fileIn(folder)).mode & 0o777).toBe(0o600)
    },
  )

  test('stays in memory if its file cannot be written', async () => {
    const folder = await newStore()
    mkdirSync(fileIn(folder))
    await tokenOfRun(folder)
    expect(readdirSync(folder).filter((name) => name.startsWith('.token'))).toEqual(['.token'])
  })

  test.each<[string, StoreOptions, () => ServeOptions]>([
    ['is read-only', { readOnly: true }, () => ({})],
    ['has a token file', {}, () => ({ tokens: tokensFile() })],
    ['has a protected store', { integrity: { keys } }, () => ({})],
  ])('is neither read nor written by a server that %s', async (_, ofStore, ofServer) => {
    const folder = await newStore({ integrity: ofStore.integrity })
    await tokenOfRun(folder, ofStore, ofServer())
    expect(existsSync(fileIn(folder))).toBe(false)
    expect((await tetralog(['token', folder])).stderr).toContain('keeps no token')
    const kept = await keepToken(folder)
    await using store = await Store.open(folder, ofStore)
    const { url } = await store.serve({ port: 0, ...ofServer() })
    await rejected(() => Store.connect(url, { token: kept }), 'ERR_FORBIDDEN')
  })

  test('is in no backup, bucket or export', async () => {
    const [folder, copies] = [temporaryFolder(), temporaryFolder()]
    const store = await openStore(folder, {
      bucket: { url: pathToFileURL(join(copies, 'bucket')).href },
    })
    const { token } = await store.serve({ port: 0 })
    await store.append(PLACED)
    await store.upload()
    await store.backup(join(copies, 'backup'))
    await store.export(join(copies, 'all.ndjson'))
    await store.close()
    expect(readFileSync(fileIn(folder), 'utf8')).toContain(token)
    const files = readdirSync(copies, { recursive: true, withFileTypes: true }).filter((one) =>
      one.isFile(),
    )
    expect(files.length).toBeGreaterThan(3)
    for (const { parentPath, name } of files)
      expect([name, readFileSync(join(parentPath, name)).includes(token)]).toEqual([name, false])
  })

  test('is not printed by serve, whose link is short-lived in a pipe', async () => {
    const folder = temporaryFolder()
    const { started, stop } = startServe([folder, '--create', '--port', '0'])
    const { url, token, tokenFile, signInUrl, signInExpiresAt } = await started()
    expect(Date.parse(signInExpiresAt)).toBeLessThanOrEqual(Date.now() + 120_000)
    expect(tokenFile).toBe(fileIn(folder))
    const body = JSON.stringify({ code: codeOf(signInUrl) })
    const session = await fetch(`${url}/session`, { method: 'POST', body })
    expect(await session.json()).toEqual({ right: 'admin' })
    const { stdout, stderr } = await stop('SIGTERM')
    expect(stdout).toContain(signInUrl)
    expect(stdout + stderr).not.toContain(token)
  })
})

const codeOf = (link: string) => /#\/sign-in\?code=(\w+)$/.exec(link)?.[1]

describe('the code of the sign-in link', () => {
  test('yields a cookie once, and is no token', async () => {
    const { call, signInUrl } = await served({ anonymous: undefined })
    const code = codeOf(signInUrl) as string
    expect((await call('/events', { headers: bearer(code) })).status).toBe(401)
    for (const body of [{ code: '' }, { code: `${code}0` }, { token: code }])
      expect((await call('/session', { body })).status).toBe(401)
    for (const body of [{ code: 1 }, { code, token: 'a' }])
      expect((await call('/session', { body })).status).toBe(400)
    const { headers } = await call('/session', { body: { code } })
    const cookie = headers['set-cookie']?.[0]?.split(';')[0] as string
    expect((await call('/session', { headers: { cookie } })).json).toEqual({ right: 'admin' })
    expect((await call('/session', { body: { code } })).status).toBe(401)
  })

  test('lasts an hour, and its cookie ends with the server although the token survives', async () => {
    await using store = await Store.open(temporaryFolder())
    const before = Date.now()
    const first = await store.serve({ port: 0 })
    expect(first.signInExpiresAt.getTime()).toBeGreaterThanOrEqual(before + 3_600_000)
    const cookies: string[] = []
    for (const given of [{ code: codeOf(first.signInUrl) }, { token: first.token }]) {
      const body = JSON.stringify(given)
      const { headers } = await fetch(`${first.url}/session`, { method: 'POST', body })
      cookies.push(headers.get('set-cookie')?.split(';')[0] as string)
    }
    const rightsAt = (url: string) =>
      Promise.all(
        cookies.map(async (cookie) =>
          (await fetch(`${url}/session`, { headers: { cookie } })).json(),
        ),
      )
    expect(await rightsAt(first.url)).toEqual([{ right: 'admin' }, { right: 'admin' }])
    await first.close()
    const { url } = await store.serve({ port: 0 })
    expect(await rightsAt(url)).toEqual([
      { right: null, reason: expect.stringContaining('sign-in link') },
      { right: 'admin' },
    ])
  })

  test('expires', async () => {
    const { call, signInUrl } = await served({ anonymous: undefined, limits: { signInCodeMs: 0 } })
    expect((await call('/session', { body: { code: codeOf(signInUrl) } })).status).toBe(401)
  })
})
