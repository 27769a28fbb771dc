import { once } from 'node:events'
import { appendFileSync } from 'node:fs'
import { connect } from 'node:http2'
import { expect, test } from 'vitest'
import { Store } from '../../index.js'
import { Logger } from '../../src/base/logger.js'
import { tetralog } from '../helpers/command.js'
import { temporaryFolder } from '../helpers/stores.js'
import { startServe } from './serve-process.js'
import { bearer, eventually, TOKENS, tokensFile } from './servers.js'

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
  expect(logs('warning')).toMatchObject([{ code: 'TETRALOG_SERVER_FILE' }])
  for (const secret of ['hush', token, ...Object.values(TOKENS)])
    expect(stderr).not.toContain(secret)
}, 60_000)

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
