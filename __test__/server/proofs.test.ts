// Protected stores, heads and proofs through commands and HTTP.
import { afterEach, expect, test, vi } from 'vitest'
import { generateKey, Store } from '../../index.js'
import { verifyConsistency, verifyEvent, verifyHead } from '../../src/proof/index.js'
import { tetralog } from '../helpers/command.js'
import { forge, keys, SIGNING, secretFile, signer, verifier } from '../helpers/keys.js'
import { eventsOf, openStore, temporaryFolder } from '../helpers/stores.js'
import { journalOnFiles } from './journal-on-files.js'
import { served } from './servers.js'

vi.setConfig({ testTimeout: 60_000 })
afterEach(() => void vi.unstubAllEnvs())

async function printed(...words: string[]): Promise<string> {
  const { code, stdout, stderr } = await tetralog(words)
  expect({ code, stderr }).toEqual({ code: 0, stderr: '' })
  return stdout
}

const failed = (code: number, said: string) => ({ code, stderr: expect.stringContaining(said) })

test('commands protect a store, sign it, prove an event, and notice a rollback and a forgery', async () => {
  const [data, backup] = [temporaryFolder(), temporaryFolder()]
  await (await openStore(data, { segmentMaxBytes: 1 << 20 })).close()
  await printed('append', data, 'account:1', 'opened')
  const key = ['--keys', secretFile(await printed('keygen'))]
  const [own = '', known = ''] = (await printed('keygen', 'example.com/own')).split('\n')
  const signing = [...key, '--signer', secretFile(own)]
  expect(JSON.parse(await printed('protect', data, ...key))).toEqual({ from: 0 })
  expect(await tetralog(['protect', data, ...key])).toMatchObject(failed(1, `${data} has a store`))
  expect(await tetralog(['backup', data, backup])).toMatchObject(failed(0, 'No MAC was checked'))
  expect(await tetralog(['append', data, 'a', 'f'])).toMatchObject(failed(1, 'TETRALOG_KEYS'))
  await printed('append', data, 'account:1', 'credited', '"three hundred cents"', ...key)
  expect(await printed('info', data, '--table', ...key)).toMatch(/^protected from position 0/m)
  const unchecked = await printed('info', data, '--table')
  expect(unchecked).toMatch(/^MACs +not checked without the keys/m)
  expect(unchecked).not.toMatch(/protected/)

  const [head, proof] = [
    await printed('head', data, ...signing),
    await printed('prove', data, '1', ...signing),
  ]
  expect(verifyEvent(proof, known).head).toBe(head)
  const checked = await tetralog(['check-proof', '-', known], proof)
  expect(JSON.parse(checked.stdout)).toMatchObject({
    ok: true,
    size: 2,
    event: { fact: 'credited' },
  })
  expect(await tetralog(['check-proof', '-', verifier], proof)).toMatchObject({ code: 3 })

  const since = ['--since', secretFile(head)]
  expect(JSON.parse(await printed('verify', data, ...key, ...since))).toMatchObject({
    authenticated: 2,
  })
  expect(await tetralog(['verify', data, ...since])).toMatchObject(failed(0, 'No MAC was checked'))
  expect(await tetralog(['verify', backup, ...since])).toMatchObject({ code: 3 })
  forge(data, 'three hundred cents')
  expect(await tetralog(['verify', data, '--table', ...key])).toMatchObject({
    code: 3,
    stdout: expect.stringMatching(/^tampered: segment/),
  })
  expect(await tetralog(['repair', data, ...key])).toMatchObject({ code: 3 })
})

test('check-proof shows JSON with all its digits, and compares two heads', async () => {
  const [data, fork] = [temporaryFolder(), temporaryFolder()]
  const key = ['--keys', secretFile(await printed('keygen'))]
  const [own = '', known = ''] = (await printed('keygen', 'example.com/own')).split('\n')
  const signing = [...key, '--signer', secretFile(own)]
  const headOf = async (of: string) => secretFile(await printed('head', of, ...signing))
  const check = (file: string, ...more: string[]) => tetralog(['check-proof', file, known, ...more])
  for (const folder of [data, fork]) {
    const store = await openStore(folder)
    const payload = Buffer.from('{"id":12345678901234567891}')
    await store.append({ entity: 'a', fact: 'f', payload, contentType: 'application/json' })
    await store.close()
    await printed('protect', folder, ...key)
  }
  const [monday, forked] = [await headOf(data), await headOf(fork)]
  const { stdout } = await check(secretFile(await printed('prove', data, '0', ...signing)))
  expect(stdout).toContain('"payload":{"id":12345678901234567891}')
  expect(atob(JSON.parse(stdout).event.payloadBase64)).toBe('{"id":12345678901234567891}')
  expect(await check(monday, '--since', monday)).toMatchObject({ code: 0 })
  expect(await check(monday, '--since', forked)).toMatchObject({ code: 3 })

  for (const json of ['1', '2']) await printed('append', data, 'a', 'f', json, ...key)
  const friday = await headOf(data)
  const proof = secretFile(await printed('prove', data, '--since', monday, ...signing))
  expect(JSON.parse((await check(proof, '--since', monday)).stdout)).toMatchObject({
    ok: true,
    since: 1,
    size: 3,
  })
  expect(await check(proof, '--since', forked)).toMatchObject({ code: 3 })
  expect(await check(monday, '--since', friday)).toMatchObject({ code: 3 })
  expect(await check(friday, '--since', monday)).toMatchObject(failed(2, 'only with a proof'))
  expect(await check(proof)).toMatchObject(failed(2, '--since is missing'))
  expect(await tetralog(['prove', fork, '--since', friday, ...signing])).toMatchObject(
    failed(1, 'fewer than'),
  )

  const serve = (...more: string[]) =>
    tetralog(['serve', fork, '--port', '0', '--since', monday, ...more])
  expect(await serve(...key)).toMatchObject(failed(1, 'does not begin with the 1 events'))
  expect(await serve()).toMatchObject(failed(2, '--since is for a protected store'))
})

test('a command does not ask for keys that cannot encrypt an imported event', async () => {
  const event = { entity: 'e', fact: 'f', id: crypto.randomUUID(), encrypt: { subject: 'ada' } }
  const ended = await tetralog([
    'import',
    '--create',
    temporaryFolder(),
    secretFile(JSON.stringify(event)),
  ])
  expect(ended).toMatchObject(failed(1, 'Commands cannot encrypt'))
  expect(ended.stderr).not.toContain('--keys')
})

test('commands take keys from variables, and prove them to a service', async () => {
  const [data, fresh] = [temporaryFolder(), generateKey()]
  await (await openStore(data, SIGNING)).close()
  const service = await openStore(data, { integrity: { keys: `${fresh} ${keys}` } })
  expect(await tetralog(['append', data, 'a', 'f'])).toMatchObject(failed(1, 'is protected'))
  vi.stubEnv('TETRALOG_KEYS', `${keys} ${fresh}`)
  await printed('append', data, 'a', 'f')
  expect(await tetralog(['compact', data, '--rekey'])).toMatchObject(failed(1, 'another first key'))
  vi.stubEnv('TETRALOG_KEYS', `${fresh} ${keys}`)
  await printed('compact', data, '--rekey')
  expect((await service.stats()).integrity?.keyIds).toHaveLength(1)
  expect(await tetralog(['head', data])).toMatchObject(failed(1, 'TETRALOG_SIGNER'))
  vi.stubEnv('TETRALOG_SIGNER', signer)
  expect(verifyHead(await printed('head', data), verifier).size).toBe(1)
  vi.stubEnv('TETRALOG_KEYS', keys.slice(1))
  expect(await tetralog(['info', data])).toMatchObject(
    failed(1, '--keys or TETRALOG_KEYS is not a key'),
  )
})

test('a protected cluster is checked, cloned, restored and left with its keys', async () => {
  const [files, next] = [await journalOnFiles(), await journalOnFiles()]
  const [one, two, key] = [files.path('one'), files.path('two'), ['--keys', secretFile(keys)]]
  const node = await files.open('one', SIGNING)
  await node.append(eventsOf('a', 2))
  const { url, token = '' } = await served({ store: node })
  await printed('clone', url, two, '--token', token, ...key)
  await node.close()
  const check = (...words: string[]) =>
    tetralog(['journal', 'check', one, two, ...files.words, ...words])
  expect(await check(...key)).toMatchObject({ code: 0 })
  expect(await check()).toMatchObject(failed(1, 'TETRALOG_KEYS'))
  const last = files.item(files.last())
  files.replace(files.last(), last.fill(0, last.length - 16))
  expect(await check(...key)).toMatchObject({ code: 3, stdout: expect.stringContaining('its MAC') })
  await printed('journal', 'restore', two, '--yes', ...next.words, ...key)
  const restored = await openStore(two, { ...SIGNING, journal: next.journal })
  expect((await restored.append(eventsOf('a', 1))).position).toBe(2)
  await printed('journal', 'leave', one, '--yes', ...key)
  await printed('append', one, 'a', 'f', ...key)
})

test('HTTP has heads and proofs as text, and says what is lacking', async () => {
  await using store = await Store.memory(SIGNING)
  const { call, url } = await served({ store })
  await store.append(eventsOf('a', 3))
  const { text: older, headers } = await call('/signed-head')
  expect(headers['content-type']).toBe('text/plain; charset=utf-8')
  await store.append(eventsOf('a', 4))
  const { head } = verifyEvent((await call('/proofs/event?position=5&size=6')).text, verifier)
  const hashes = (await call('/proofs/consistency?from=3&to=6')).text.split('\n').slice(0, -1)
  verifyConsistency(older, head, hashes, verifier)
  expect(await call('/proofs/consistency?from=0&to=6')).toMatchObject({ status: 200, text: '' })
  expect(await printed('head', url)).toBe(await store.signHead())
  expect(await tetralog(['head', url, '--legacy'])).toMatchObject(failed(2, 'is for a directory'))
  const problems = {
    '/proofs/event': [400, 'ERR_INVALID_ARGUMENT'],
    '/proofs/event?position=7': [409, 'ERR_POSITION_AHEAD'],
    '/proofs/consistency?from=2&to=1': [400, 'ERR_INVALID_ARGUMENT'],
  }
  for (const [path, [status, code]] of Object.entries(problems))
    expect((await call(path)).json).toMatchObject({ status, code })
  const { json } = await (await served()).call('/signed-head')
  expect(json).toMatchObject({ status: 409, code: 'ERR_KEY', reason: 'missing' })
})
