// A node from outside: `serve` with a journal, the other commands beside it, and what its server tells.
import { randomBytes } from 'node:crypto'
import { existsSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test, vi } from 'vitest'
import { startCommand, tetralog } from '../helpers/command.js'
import { temporaryFolder } from '../helpers/stores.js'
import { allowWarnings, OUTAGE_WARNINGS } from '../helpers/warnings.js'
import { appending, proposed, served as servedGrpc } from './grpc-clients.js'
import { journalOnFiles } from './journal-on-files.js'
import { startServe } from './serve-process.js'
import { bearer, eventually, PLACED, served, TOKENS } from './servers.js'

allowWarnings(...OUTAGE_WARNINGS)

vi.setConfig({ testTimeout: 60_000 })

const json = async (...words: string[]) => JSON.parse((await tetralog(words)).stdout)

async function serve(...words: string[]) {
  const running = startServe(['--port', '0', '--anonymous', ...words])
  return { ...running, ...(await running.started()) }
}

test('two servers with one journal are a cluster, and commands go to the one that runs', async () => {
  const { path, words } = await journalOnFiles()
  const link = ['--node-url', 'http://127.0.0.1:1', '--node-token', TOKENS.admin]
  const one = await serve(path('one'), '--create', ...words, ...link)
  const two = await serve(path('two'), '--create', ...words, '--max-payload-bytes', '10')
  expect(two.cluster).toMatchObject({ journal: 'on files' })
  const session = await fetch(`${one.url}/session`, { headers: bearer(TOKENS.admin) })
  expect(await session.json()).toEqual({ right: 'admin' })
  expect(await json('append', path('one'), 'a', 'made')).toMatchObject({ position: 0 })
  const beside = await startCommand(['info', path('one')]).ended
  expect(JSON.parse(beside.stdout).cluster).toMatchObject({
    running: true,
    node: one.cluster.node,
  })

  await eventually(() => expect(one.logs('node-up')).toMatchObject([{ node: two.cluster.node }]))
  expect((await one.stop('SIGTERM')).code).toBe(0)
  expect(one.logs()).toMatchObject(Array(4).fill({ level: 'info' }))
  await eventually(() => expect(two.logs('node-down')).toMatchObject([{ node: one.cluster.node }]))
  expect(await json('append', `${one.url},${two.url}`, 'a', 'used')).toMatchObject({ position: 1 })
  expect((await tetralog(['append', two.url, 'a', 'b', '"more than ten bytes"'])).code).toBe(1)
  const { stdout } = await tetralog(['info', two.url, '--table'])
  expect(stdout).toMatch(/^others +\w{8} http:\/\/127.0.0.1:1\/: unavailable, .*\nproblem +none$/m)
  expect((await json('info', path('one'))).cluster).toMatchObject({
    running: false,
    nodes: [{}, {}],
  })
  for (const [command, advice] of [
    [
      ['append', path('one'), 'a', 'b'],
      'does not run, and changes go through the journal: start it',
    ],
    [['serve', path('one'), '--port', '0'], 'pass its --journal'],
  ] as const) {
    expect(await startCommand(command).ended).toMatchObject({
      code: 1,
      stderr: expect.stringContaining(advice),
    })
  }
  await tetralog(['nodes', path('two'), '--remove', one.cluster.node])
  await eventually(() =>
    expect(two.logs('node-removed')).toMatchObject([{ node: one.cluster.node }]),
  )
})

test('serve tells of a problem and of its end', { tags: 'slow' }, async () => {
  const { path, words, cut } = await journalOnFiles()
  const { logs, url } = await serve(path('one'), '--create', ...words, '--journal-timeout', '200')
  // With so short a timeout, a busy machine may add outages of its own.
  const newest = () =>
    logs()
      .filter((line: { event: string }) => line.event.startsWith('replication-'))
      .at(-1)
  cut(true)
  await eventually(() =>
    expect(newest()).toMatchObject({ event: 'replication-stopped', reason: 'away' }),
  )
  const refused = await fetch(`${url}/events`, { method: 'POST', body: JSON.stringify(PLACED) })
  expect(await refused.json()).toMatchObject({
    status: 503,
    reason: 'away',
    retryable: true,
    written: false,
  })
  cut(false)
  await eventually(() => expect(newest()).toMatchObject({ event: 'replication-resumed' }))
})

const SECRET = 'postgres://me:hush@127.0.0.1:1/events'

test.each([
  [['--journal', SECRET], '--journal-name NAME'],
  [['--journal', SECRET, '--journal-name', 'a b'], '--journal-name must be'],
  [['--journal', 'nats://me:hush/x@127.0.0.1:1', '--journal-name', 'a'], '--journal must be a URL'],
  [['--journal', 'host=db password=hush'], '--journal is neither a file'],
  [['--journal-name', 'shop'], 'pass --journal URL'],
  [['--node-url', 'http://127.0.0.1:1'], 'pass --journal too'],
  [[SECRET], 'one argument too many'],
  [['--port', `--journal=${SECRET}`], 'the value of --port is missing'],
  [['--max-payload-bytes', '0'], '--max-payload-bytes must be a whole number'],
  ...[
    [['--journal-timeout', '1s'], '--journal-timeout must be a whole number'],
    [['--node-url', 'http://me:hush@127.0.0.1:1'], '--node-url must be'],
    [['--node-url', 'http://127.0.0.1:1', '--node-token', 'hush'], '--node-token must be 16'],
    [['--node-token', 'hush'], 'goes with --node-url'],
  ].map(([words, problem]) => [
    ['--journal', SECRET, '--journal-name', 'a', ...(words as string[])],
    problem,
  ]),
] as [string[], string][])(
  'serve %j is refused without showing a password',
  async (words, problem) => {
    const data = join(temporaryFolder(), 'data')
    const { code, stderr } = await tetralog(['serve', data, '--create', ...words])
    expect({ code, stderr }).toEqual({ code: 2, stderr: expect.stringContaining(problem) })
    expect(stderr).not.toContain('hush')
    expect(existsSync(data)).toBe(false)
  },
)

test('serve warns of a journal name that a module ignores', async () => {
  const { path, words } = await journalOnFiles()
  const { logs } = await serve(path('one'), '--create', ...words, '--journal-name', 'shop')
  await eventually(() =>
    expect(logs('warning')).toMatchObject([
      { message: expect.stringContaining('--journal-name has no effect') },
    ]),
  )
})

test('a module without a journal is refused', async () => {
  const module = join(temporaryFolder(), 'empty.mjs')
  writeFileSync(module, 'export default {}')
  const { stderr } = await tetralog(['journal', 'check', '--journal', module])
  expect(stderr).toMatch(/default export of .* must be a journal/)
})

test('a node is ready while its journal is away, and not when it is stuck', async () => {
  const files = await journalOnFiles()
  const store = await files.open('one')
  await store.append(PLACED)
  const { call, metric } = await served({ store })
  const grpc = await servedGrpc(undefined, store)
  expect((await call('/health/ready')).json).toEqual({ status: 'ready' })
  expect(await metric('node_item')).toBeGreaterThan(1)
  expect(await metric('node_is_writer')).toBe(1)
  expect(await metric('nodes{state="up"}')).toBe(1)
  const { Cluster } = (await call('/openapi.json')).json.components.schemas
  const { cluster } = (await call('/stats')).json
  expect([...Object.keys(cluster), 'problem']).toEqual(Object.keys(Cluster.properties))

  files.cut(true)
  await eventually(async () =>
    expect((await call('/health/ready')).json).toEqual({ status: 'ready', problem: 'away' }),
  )
  expect(await grpc.call('Check')).toEqual({ status: 'SERVING' })

  files.remove((n) => n > 1)
  files.cut(false)
  const stuck = {
    status: 503,
    code: 'ERR_JOURNAL',
    reason: 'shortened',
    retryable: false,
    written: false,
  }
  await eventually(async () => expect((await call('/health/ready')).json).toMatchObject(stuck))
  expect((await call('/events', { body: PLACED })).json).toMatchObject({ ...stuck, item: 2 })
  expect(await metric('node_problem{reason="shortened"}')).toBe(1)
  expect(await metric('node_problem{reason="away"}')).toBe(0)
  expect(await grpc.call('Check')).toEqual({ status: 'NOT_SERVING' })
  const request = appending(crypto.randomUUID(), [proposed()])
  const error = await grpc.call('Append', request).catch((error) => error)
  expect(error.metadata.getMap()).toMatchObject({
    'tetralog-reason': 'shortened',
    'tetralog-written': 'false',
  })
})

test('a node that is damaged at its opening is not ready', async () => {
  const { open, path } = await journalOnFiles()
  const first = await open('one', { segmentMaxBytes: 1 << 20 })
  for (let nth = 0; nth < 4; nth++) await first.append({ ...PLACED, payload: randomBytes(700_000) })
  await first.close()
  rmSync(join(path('one'), 'segments', '0000000001.seg'))
  const { call } = await served({ store: await open('one') })
  expect((await call('/health/ready')).json).toMatchObject({ status: 503, reason: 'local' })
})
