// Commands with the URL of a server for DIR.

import { existsSync } from 'node:fs'
import { hostname } from 'node:os'
import { join } from 'node:path'
import { beforeEach, expect, onTestFinished, test, vi } from 'vitest'
import type { ServeOptions } from '../../index.js'
import { startCommand, tetralog } from '../helpers/command.js'
import { hasOpenssl } from '../helpers/openssl.js'
import { openStore, temporaryFolder } from '../helpers/stores.js'
import {
  certificate,
  eventually,
  openUnlessGuarded,
  PLACED,
  TOKENS,
  tokensFile,
} from './servers.js'
import { limitedAccess } from './signing.js'

beforeEach(() => {
  vi.stubEnv('TETRALOG_TOKEN', '')
  return () => void vi.unstubAllEnvs()
})

async function server(options: ServeOptions = {}) {
  const data = temporaryFolder()
  const store = await openStore(data)
  await store.append({ ...PLACED, scope: 'shop', tags: ['new'], payload: { name: 'Ada' } })
  await (await store.consume('mails', {}, () => {}, { from: 'start' })).upTo()
  const serving = await store.serve({ port: 0, ...openUnlessGuarded(options) })
  return { data, store, serving, url: serving.url }
}

const failure = (code: number, problem: RegExp) => ({
  code,
  stderr: expect.stringMatching(problem),
})

test('commands that look show the same for a URL as for its directory', async () => {
  const { data, url } = await server()
  const looks = ['read', 'export', 'entities', 'facts', 'scopes', 'tags', 'verify']
  for (const words of [...looks, 'delete -f placed', 'redact -f placed']) {
    const [name = '', ...more] = words.split(' ')
    const { stdout } = await tetralog([name, data, ...more])
    expect(stdout).not.toBe('')
    const stderr = name === 'export' ? expect.stringContaining("lacks: consumers' checkpoints") : ''
    expect(await tetralog([name, url, ...more])).toEqual({ code: 0, stdout, stderr })
  }
  expect(JSON.parse((await tetralog(['info', url])).stdout)).toMatchObject({ path: url, events: 1 })
  expect(JSON.parse((await tetralog(['consumers', url])).stdout)).toMatchObject({ name: 'mails' })
})

test('consumers shows workers only if it asks the writer', { tags: 'slow' }, async () => {
  const { data, store, url } = await server()
  await (
    await store.consume('jobs', {}, () => {}, { from: 'start', distribute: true, leaseMs: 60_000 })
  ).upTo()
  const shown = async (...words: string[]) => (await tetralog(['consumers', ...words])).stdout
  const first = async (where: string) => JSON.parse((await shown(where)).split('\n')[0] as string)
  const worker = { host: hostname(), pid: process.pid, failing: false }
  expect(await first(url)).toMatchObject({ name: 'jobs', running: true, workers: [worker] })
  expect(await shown(url, '--table')).toMatch(/ workers +error\njobs .* 1\n/)
  expect(await shown(url, 'jobs', '--table')).toContain(
    `running   yes\nworkers   ${worker.host}, pid ${worker.pid}\n`,
  )
  const reader = await openStore(data, { readOnly: true })
  for (const where of [data, (await reader.serve({ port: 0, anonymous: true })).url]) {
    expect(Object.keys(await first(where)).join()).not.toMatch(/running|workers/)
    expect(await shown(where, 'jobs', '--table')).toMatch(/all events\nworkers +unknown/)
  }
})

test('consumers says that a key is not parked on a server', { tags: 'slow' }, async () => {
  const { url, serving } = await server()
  for (const change of ['--retry', '--skip']) {
    const words = ['consumers', url, 'mails', change, 'a', '--token', serving.token]
    expect(await tetralog(words)).toMatchObject(failure(2, /'a' is not parked in the consumer/))
  }
})

test('commands change a store with the right for it, and say which one is missing', {
  tags: 'slow',
}, async () => {
  const { store, url } = await server({ tokens: tokensFile() })
  expect(await tetralog(['read', url])).toMatchObject(
    failure(1, /'read'.*--token or TETRALOG_TOKEN/),
  )
  const unknown = await tetralog(['read', url, '--token', 'secret'])
  expect(unknown).toMatchObject(failure(1, /--token is not known there/))
  expect(unknown.stderr).not.toContain('secret')
  const input = '{"entity":"order:2","fact":"placed"}'
  expect(await tetralog(['import', url, '--token', TOKENS.read], input)).toMatchObject(
    failure(1, /'append'.*--token/),
  )
  vi.stubEnv('TETRALOG_TOKEN', TOKENS.append)
  expect((await tetralog(['import', url], input)).code).toBe(0)
  expect((await tetralog(['append', url, 'order:3', 'placed'])).code).toBe(0)
  const archive = join(temporaryFolder(), 'archive.ndjson')
  const deletion = ['delete', url, '-e', 'order:2', '--archive', archive, '--yes']
  const refused = await tetralog(deletion)
  expect(refused).toMatchObject(failure(1, /'admin'.*TETRALOG_TOKEN does not have it.*--token/))
  expect(refused.stderr).not.toContain(TOKENS.append)
  for (const words of [deletion, ['redact', url, '-e', 'order:1', '-y'], ['compact', url]]) {
    expect(await tetralog([...words, '--token', TOKENS.admin])).toMatchObject({ code: 0 })
  }
  expect(existsSync(archive)).toBe(true)
  expect(await store.all().toArray()).toMatchObject([{ redacted: true }, { entity: 'order:3' }])
})

test('follow shows what a server stores, and a signal ends it while that is away', {
  tags: 'slow',
}, async () => {
  const { store, serving, url } = await server()
  const { process: child, ended } = startCommand(['follow', url, '--after', 'start'])
  onTestFinished(() => void child.kill('SIGKILL'))
  let printed = ''
  child.stdout?.on('data', (chunk) => {
    printed += chunk
  })
  await eventually(() => expect(printed).toContain('"placed"'))
  await store.append({ entity: 'order:1', fact: 'paid' })
  await eventually(() => expect(printed).toContain('"paid"'))
  await serving.close()
  child.kill('SIGINT')
  expect(await ended).toMatchObject({ code: 130, stderr: '' })
})

test('a server that is not at a URL is named', { tags: 'slow' }, async () => {
  const { url } = await server()
  expect(await tetralog(['info', `${url}/other`])).toMatchObject(
    failure(1, /other cannot be reached/),
  )
  expect(await tetralog(['info', url.replace('http', 'https')])).toMatchObject(
    failure(1, /http:\/\//),
  )
})

test('an expired token is called so', { tags: 'slow' }, async () => {
  const { jwt, token } = limitedAccess('acme/*', 1)
  const { url } = await server({ jwt })
  expect(await tetralog(['read', url, '--token', token])).toMatchObject(failure(1, /has expired/))
})

test.skipIf(!hasOpenssl)('a certificate is trusted with --ca only', { tags: 'slow' }, async () => {
  const tls = certificate()
  const { url } = await server({ tls })
  expect(await tetralog(['info', url])).toMatchObject(failure(1, /not trusted.*--ca FILE/))
  expect(await tetralog(['info', url, '--ca', tls.key])).toMatchObject(failure(1, /no certificate/))
  expect(await tetralog(['info', url, '--ca', tls.cert])).toMatchObject({ code: 0 })
})

test.each([
  ['backup URL copy --token secret', /run it on the machine that has the store/],
  ['backup data URL', /takes no URL/],
  ['repair URL', /takes no URL/],
  ['serve URL --create', /takes no URL/],
  ['read URL/?token=secret', /belongs in --token/],
  ['read http://ada:secret@[', /not a URL/],
  ['read URL --token=secret\nmore', /--token must be the token alone/],
  ['read URL --limit --token=secret', /--limit is missing/],
  ['read URL --tokn=secret', /no option '--tokn'; did you mean '--token'/],
  ["read URL --tokn=a'\nsecret", /no option '--tokn'/],
  ['delete URL -yx=secret', /no option '-x'/],
  ['read URL --json=secret', /--json takes no value/],
  ['delete URL -yf --token=secret', /--fact is missing/],
  ['read URL postgres://ada:secret@db/shop', /one argument too many/],
  ['--token=secret read URL', /no command '--token'/],
  ['read URL --ca ca.pem', /https:/],
  ['read data --token secret', /--token is for a server/],
])('%j is refused without showing a token', async (words, problem) => {
  const ended = await tetralog(words.replace('URL', 'http://127.0.0.1:0').split(' '))
  expect(ended).toMatchObject(failure(2, problem))
  expect(ended.stderr).not.toContain('secret')
})
