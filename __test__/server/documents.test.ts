// What docs/reference/http.md, docs/reference/server.md, docs/reference/proxies.md and docs/guides/other-languages.md show, with the real programs. A test is skipped where its program is not installed.
import { execFile, spawn } from 'node:child_process'
import { once } from 'node:events'
import { readFileSync } from 'node:fs'
import { connect } from 'node:http2'
import { request } from 'node:https'
import { connect as connectTo } from 'node:net'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { expect, onTestFinished, test } from 'vitest'
import { ROUTES } from '../../src/server/http/routes.js'
import { memoryStore, temporaryFolder } from '../helpers/stores.js'
import { blocks, hasNginx, page, startNginx, untilTestEnds } from './documented.js'
import {
  bearer,
  collected,
  eventually,
  FOLLOW,
  isInstalled,
  objectsIn,
  PLACED,
  positionsIn,
  served,
  TOKENS,
  tokensFile,
} from './servers.js'

const env = { ...process.env, no_proxy: '*', NO_PROXY: '*' }

test('the manual has every route with its permission, and every metric', async () => {
  const rows = page('reference/routes.md').split('\n')
  for (const { method, path, right } of ROUTES.filter(({ id }) => id !== undefined)) {
    const row = rows.find((row) => row.startsWith('|') && row.includes(`\`${method} ${path}\``))
    expect(row?.split('|')[2]?.trim(), path).toBe(right === null ? 'none' : `\`${right}\``)
  }
  const { text } = await (await served()).call('/metrics')
  for (const [, name] of text.matchAll(/^# TYPE tetralog_(\w+)/gm)) {
    expect(page('reference/server.md')).toContain(`\`${name}\``)
  }
})

test.skipIf(!isInstalled('curl')).each(['', '--http2', '--http2-prior-knowledge'])(
  'the commands work with curl %s',
  async (option) => {
    const { port, store, token } = await served({ anonymous: false })
    const commands = blocks('reference/http.md', 'bash')
      .replace('$(npx tetralog token data)', token)
      .replaceAll('localhost:2113', `localhost:${port}`)
      .replaceAll(/^curl/gm, `curl -fsS ${option}`)
    const { stdout } = await promisify(execFile)('sh', ['-ec', commands], { env })
    expect(stdout).toContain(blocks('reference/http.md', 'json').split('\n')[0])
    expect(positionsIn(stdout)).toEqual([
      0,
      0,
      1,
      3,
      4,
      4,
      0,
      1,
      4,
      4,
      0,
      4,
      0,
      4,
      undefined,
      undefined,
      5,
    ])
    expect(stdout).toContain('{"end":{"head":4}}\n{"end":{"version":-1}}\n')
    expect(await store.head()).toBe(5)
  },
)

test.skipIf(!isInstalled('python3'))(
  'the Python program appends, follows over a break, and ends at another log',
  { tags: 'slow' },
  async () => {
    const program = blocks('guides/other-languages.md', 'python')
    expect(program.trimEnd().split('\n').length).toBeLessThanOrEqual(20)
    const tokens = tokensFile()
    const { url, store, close, port } = await served({ tokens })
    const given = { ...env, TETRALOG_URL: url, TETRALOG_TOKEN: TOKENS.append }
    const python = untilTestEnds(spawn('python3', ['-c', program], { env: given }))
    const got = collected(python.stdout)
    await eventually(() => expect(got()).toBe('order:7\n'))
    await close()
    const second = await eventually(() => served({ tokens, store, port }))
    await store.append([{ entity: 'user:1', fact: 'registered' }, PLACED])
    await eventually(() => expect(got().match(/^order.*/gm)).toEqual(['order:7', 'order:1']))
    const exited = once(python, 'close')
    const complaint = collected(python.stderr)
    await second.close()
    const restored = await memoryStore()
    await eventually(() => served({ tokens, store: restored, port }))
    expect([(await exited)[0], complaint()]).toEqual([1, expect.stringContaining('"status":409')])
  },
)

test.runIf(hasNginx)(
  'nginx passes on requests, streams, WebSockets and gRPC, and they need a token',
  async () => {
    const { port, token, store } = await served()
    const socketPath = join(temporaryFolder(), 's')
    const cert = startNginx(`unix:${socketPath}`, port)
    const tls = { ca: readFileSync(cert), servername: 'localhost' }
    const ask = async (path: string, headers: object, body?: string) => {
      const method = body === undefined ? 'GET' : 'POST'
      const sent = request({
        ...tls,
        socketPath,
        path,
        method,
        headers: { ...headers },
        agent: false,
      })
      sent.on('upgrade', (answer, socket) => {
        socket.destroy()
        sent.emit('response', answer)
      })
      const [answer] = await once(sent.end(body), 'response')
      sent.on('error', () => {})
      return { status: answer.statusCode, got: collected(answer) }
    }
    await eventually(async () => expect((await ask('/health/ready', {})).status).toBe(200))

    expect((await ask('/stats', {})).status).toBe(401)
    const { got } = await ask('/events', { ...FOLLOW, ...bearer(token) })
    expect((await ask('/events', bearer(token), JSON.stringify(PLACED))).status).toBe(201)
    await eventually(() => expect(objectsIn(got())).toMatchObject([PLACED]))
    expect(await store.head()).toBe(0)

    const upgrade = {
      ...{ connection: 'Upgrade', upgrade: 'websocket', 'sec-websocket-version': '13' },
      'sec-websocket-key': Buffer.alloc(16).toString('base64'),
      'sec-websocket-protocol': 'tetralog.1',
    }
    expect((await ask('/link', upgrade)).status).toBe(401)
    // 426 is the answer to a request that has lost its upgrade on the way.
    expect([401, 426, 502]).not.toContain(
      (await ask('/link', { ...upgrade, ...bearer(token) })).status,
    )

    const session = connect('https://localhost', { ...tls, socket: connectTo(socketPath) })
    session.on('error', () => {})
    onTestFinished(() => session.destroy())
    const grpcStatus = (path: string) =>
      new Promise((resolve) => {
        const headers = { ':method': 'POST', ':path': path, 'content-type': 'application/grpc' }
        const take = (answer: Record<string, unknown>) => {
          if ('grpc-status' in answer) resolve(answer['grpc-status'])
        }
        const stream = session.request({ ...headers, te: 'trailers' })
        stream.on('response', take).on('trailers', take).on('close', resolve)
        stream.resume().end(Buffer.alloc(5))
      })
    expect(await grpcStatus('/grpc.health.v1.Health/Check')).toBe('0')
    expect(await grpcStatus('/eventfold.EventStore/Append')).toBe('16')
  },
)
