import { randomUUID } from 'node:crypto'
import { once } from 'node:events'
import { appendFileSync } from 'node:fs'
import { connect } from 'node:http2'
import { expect, test } from 'vitest'
import { Store } from '../../index.js'
import { warn } from '../../src/core/health/warnings.js'
import { RecordsRequest, SessionRequest } from '../../src/kurrent/messages/records.js'
import { BatchRequest } from '../../src/kurrent/messages/streams.js'
import { Logger } from '../../src/server/program/logger.js'
import { tetralog } from '../helpers/command.js'
import { temporaryFolder } from '../helpers/stores.js'
import { allowWarnings } from '../helpers/warnings.js'
import { bareClient, framed, proposed, RECORDS, STREAMS } from '../kurrent/bare.js'
import { startServe } from './serve-process.js'
import { bearer, eventually, TOKENS, tokensFile } from './servers.js'
import { fileWith, SECRET, signed } from './signing.js'

test('serve logs refusals, deletions, warnings and requests, without payloads, names or tokens', async () => {
  const [data, tokens] = [temporaryFolder(), tokensFile()]
  const { started, logs, stop } = startServe([
    data,
    '--create',
    '--port',
    '0',
    '--tokens',
    tokens,
    '--log-level',
    'debug',
  ])
  const { url, token } = await started()
  const wrong = 'hush-0123456789abcdef'
  const body = JSON.stringify({ entity: 'hush', fact: 'said', payload: 'hush' })
  for (const one of [TOKENS.append, TOKENS.read, wrong])
    await (await fetch(`${url}/events`, { method: 'POST', body, headers: bearer(one) })).text()
  await (await fetch(`${url}/events?entity=hush`, { headers: bearer(token) })).text()
  await expect(Store.connect(url, { token: wrong })).rejects.toThrow()
  const session = connect(url)
  const path = '/eventfold.EventStore/Append'
  const grpc = {
    ':method': 'POST',
    ':path': path,
    'content-type': 'application/grpc',
    ...bearer(wrong),
  }
  await once(session.request(grpc).end().resume(), 'close')
  session.close()

  const deleted = await tetralog([
    'delete',
    url,
    '--entity',
    'hush',
    '--yes',
    '--token',
    TOKENS.admin,
  ])
  const { id } = JSON.parse(deleted.stdout)
  appendFileSync(tokens, `${wrong}\n`)
  await eventually(() => expect([...logs('deletion'), ...logs('warning')]).toHaveLength(2))
  await tetralog(['delete', data, '--undo', id])
  const { code, stderr } = await stop('SIGTERM')

  expect(code).toBe(0)
  expect(logs('refused')).toMatchObject([
    {
      level: 'warn',
      route: 'POST /events',
      status: 403,
      by: 'some name',
      address: expect.any(String),
    },
    { route: 'POST /events', status: 401, message: expect.stringContaining('does not know') },
    { route: 'GET /link', status: 401 },
    { protocol: 'grpc', route: path, status: 16 },
  ])
  expect(logs('request')[0]).toMatchObject({ level: 'debug', route: 'POST /events', status: 201 })
  expect(logs('deletion')).toMatchObject([
    { kind: 'delete', id, events: 1, by: 'some name' },
    { kind: 'undelete', id },
  ])
  expect(logs('warning')).toMatchObject([
    { code: 'TETRALOG_PROBLEM', message: expect.stringMatching(/^SERVER_FILE: /) },
  ])
  for (const secret of ['hush', token, ...Object.values(TOKENS)])
    expect(stderr).not.toContain(secret)
}, 60_000)

test('serve logs refusals inside a connection or a streaming call, and sums up their flood', {
  tags: 'slow',
  timeout: 60_000,
}, async () => {
  const words = [temporaryFolder(), '--create', '--port', '0', '--jwt-secret', fileWith(SECRET)]
  const { started, logs, stop } = startServe(words)
  const { url } = await started()
  const token = signed({ tetralog: { right: 'append', entity: 'own*' } })
  const store = await Store.connect(url, { token })
  const refused = (call: Promise<unknown>) =>
    expect(call).rejects.toMatchObject({ code: 'ERR_FORBIDDEN' })
  await store.append({ entity: 'own', fact: 'f' })
  await expect(store.append({ entity: 'own', fact: 'f', expect: 'none' })).rejects.toThrow()
  await store.load({ name: 'count', initial: () => 0, apply: (n: number) => n + 1 }, 'own')
  await refused(store.append({ entity: 'hush', fact: 'f', payload: 'hush' }))
  await refused(store.delete('own-hush'))
  await refused(store.meta.get('hush'))
  await store.close()

  const client = bareClient(url, bearer(token))
  const batch = (...streams: string[]) => {
    const requests = streams.map((stream) => ({
      correlationId: { text: randomUUID() },
      options: { stream, any: true as const },
      events: [proposed()],
      isFinal: true,
    }))
    return client.call(`${STREAMS}/BatchAppend`, framed(BatchRequest, ...requests))
  }
  await batch('own', 'hush')
  const records = [{ stream: 'hush', schema: { name: 'f', format: 1 } }]
  await client.call(`${RECORDS}/AppendSession`, framed(SessionRequest, { stream: 'hush', records }))
  await client.call(`${RECORDS}/AppendRecords`, framed(RecordsRequest, { records }))
  await eventually(() => expect(logs('refused')).toHaveLength(6))
  await batch(...Array<string>(100).fill('hush'))
  const { stderr } = await stop('SIGTERM')

  expect(logs('refused').slice(0, 6)).toMatchObject([
    { level: 'warn', protocol: 'rpc', route: 'append()', status: 403, address: expect.any(String) },
    { protocol: 'rpc', route: 'delete() or redact()', status: 403 },
    { protocol: 'rpc', status: 403 },
    { protocol: 'grpc', route: `${STREAMS}/BatchAppend`, status: 7 },
    { route: `${RECORDS}/AppendSession`, status: 7 },
    { route: `${RECORDS}/AppendRecords`, status: 7 },
  ])
  const suppressed = logs('suppressed').reduce((sum, { count }) => sum + count, 0)
  expect(suppressed).toBeGreaterThan(0)
  expect(logs('refused').length + suppressed).toBe(106)
  for (const secret of ['hush', token]) expect(stderr).not.toContain(secret)
})

test('a flood is summed up, and hides no other kind of line', () => {
  const lines: object[] = []
  const logger = new Logger('warn', (line) => lines.push(JSON.parse(line)))
  for (let nth = 0; nth < 1000; nth++) logger.log('warn', 'warning', { code: 'A' })
  logger.log('warn', 'warning', { code: 'B' })
  logger.log('info', 'started')
  logger.flush()
  logger.log('warn', 'warning', { code: 'A' })
  logger.flush()
  expect(lines.slice(10)).toMatchObject([
    { code: 'B' },
    { level: 'warn', event: 'suppressed', of: 'warning', code: 'A', count: 990 },
    { event: 'warning', code: 'A' },
  ])
})

test('log lines and warnings have no character that a terminal would obey', async () => {
  const name = 'a\u001b[2J\u009b\u007f\u202e\u2028\r\u{e0041}'
  const lines: string[] = []
  new Logger('info', (line) => lines.push(line)).log('info', 'deletion', { by: name })
  expect(lines[0]).toMatch(/^[ -~]+$/)
  expect(JSON.parse(lines[0] as string).by).toBe(name)
  allowWarnings('TETRALOG_HANDLER_FAILED')
  const warning = once(process, 'warning')
  warn('TETRALOG_HANDLER_FAILED', name)
  expect((await warning)[0].message).toMatch(/^a[ -~]+$/)
})
