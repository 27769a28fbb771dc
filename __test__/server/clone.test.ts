import { randomBytes } from 'node:crypto'
import { once } from 'node:events'
import { existsSync, mkdirSync, readdirSync, readFileSync, writeFileSync } from 'node:fs'
import { createServer, type ServerResponse } from 'node:http'
import type { AddressInfo } from 'node:net'
import { join } from 'node:path'
import { expect, onTestFinished, test, vi } from 'vitest'
import { type NodeLink, Store } from '../../index.js'
import { COPY_TYPE, isCopied } from '../../src/cluster/copy-stream.js'
import { startCommand, tetralog } from '../helpers/command.js'
import { freePort } from '../helpers/journal-servers.js'
import { eventsOf, openStore, temporaryFolder } from '../helpers/stores.js'
import { journalOnFiles } from './journal-on-files.js'
import { startServe } from './serve-process.js'
import { bearer, eventually, served } from './servers.js'

vi.setConfig({ testTimeout: 60_000 })

const flip = (bytes: Buffer, at: number) => bytes.writeUInt8(bytes.readUInt8(at) ^ 1, at)
const failure = (text: string) => ({ code: 1, stderr: expect.stringContaining(text) })

/** A node whose first events are not in the journal. */
async function source(link?: NodeLink) {
  const files = await journalOnFiles()
  const before = await Store.open(files.path('one'))
  await before.append(eventsOf('old', 100))
  await before.close()
  const store = await files.open('one', { segmentMaxBytes: 1 << 20, link })
  await store.meta.set('colour', 'blue')
  return { ...(await served({ store })), ...files }
}

async function mock(answer: (response: ServerResponse) => void): Promise<string> {
  const server = createServer((_, response) =>
    answer(response.writeHead(200, { 'content-type': COPY_TYPE })),
  )
  await once(server.listen(0, '127.0.0.1'), 'listening')
  onTestFinished(() => server.close().closeAllConnections())
  return `http://127.0.0.1:${(server.address() as AddressInfo).port}`
}

const copyAt = async (url: string, token: string) =>
  Buffer.from(await (await fetch(`${url}/copy`, { headers: bearer(token) })).arrayBuffer())

test('clones of a URL, a directory and a backup become nodes, while the source appends and compacts', async () => {
  const { store, url, token, path, open } = await source()
  const spool = temporaryFolder()
  vi.stubEnv('TMPDIR', spool)
  onTestFinished(() => void vi.unstubAllEnvs())
  let isBusy = true
  const busy = (async () => {
    for (let nth = 0; isBusy; nth++) {
      await store.append({ entity: `e${nth}`, fact: 'made', payload: randomBytes(300_000) })
      if (nth % 4 === 0) continue
      await store.delete(`e${nth}`)
      await store.compact()
    }
  })()
  await eventually(async () => expect(await store.head()).toBeGreaterThan(104))
  expect((await tetralog(['backup', path('one'), path('backup')])).code).toBe(0)
  const sources = [[`http://127.0.0.1:1,${url}`, '--token', token], [path('one')], [path('backup')]]
  for (const [nth, words] of sources.entries()) {
    expect(await tetralog(['clone', ...words, path(`c${nth}`)])).toMatchObject({
      code: 0,
      stderr: '',
    })
    expect(readdirSync(path(`c${nth}`)).sort()).toEqual([
      'HEAD',
      'LOCK',
      'MANIFEST',
      'segments',
      'state',
    ])
  }
  isBusy = false
  await busy
  const ids = async (node: Store) => (await node.all().toArray()).map(({ id }) => id)
  for (const nth of sources.keys()) {
    const node = await open(`c${nth}`)
    await node.append(eventsOf(`new${nth}`, 1))
    await store.sync()
    expect(await ids(node)).toEqual(await ids(store))
    expect(await node.meta.get('colour')).toBe('blue')
  }
  expect((await store.stats()).cluster?.nodes).toHaveLength(4)
  await eventually(() => expect(readdirSync(spool)).toEqual([]))
})

test('a clone needs admin, a node, and an empty directory', async () => {
  const { url, token, path } = await source()
  expect(await tetralog(['clone', url, path('new')])).toMatchObject(
    failure("the permission 'admin'"),
  )
  const plain = await served({ store: await openStore(path('plain')) })
  for (const words of [[plain.url, '--token', plain.token], [path('plain')]]) {
    expect(await tetralog(['clone', ...words, path('new')])).toMatchObject(
      failure('not a cluster node'),
    )
  }
  expect(existsSync(path('new'))).toBe(false)
  mkdirSync(path('used'))
  writeFileSync(join(path('used'), 'notes'), '')
  for (const name of ['used', 'plain', 'one']) {
    const before = readdirSync(path(name))
    expect(await tetralog(['clone', url, path(name), '--token', token])).toMatchObject(
      failure('is not empty'),
    )
    expect(readdirSync(path(name))).toEqual(expect.arrayContaining(before))
  }
})

test('a copy that is cut, changed or damaged leaves nothing', async () => {
  const { url, token, path } = await source()
  const whole = await copyAt(url, token)
  const half = whole.subarray(0, whole.length >> 1)
  const changed = Buffer.from(whole)
  flip(changed, changed.indexOf('{"sha256"') - 1)
  for (const [answer, problem] of [
    [(out) => out.write(half, () => out.destroy()), 'the connection was cut'],
    [(out) => out.end(half), 'ended before the copy was complete'],
    [(out) => out.end(changed), 'was corrupted in transit'],
    [
      (out) => out.end('{"files":1,"total":1}\n{"file":"NODE","bytes":1}\n'),
      'not a copy of a node',
    ],
  ] as [(out: ServerResponse) => void, string][]) {
    expect(await tetralog(['clone', await mock(answer), path('new')])).toMatchObject(
      failure(problem),
    )
    expect(existsSync(path('new'))).toBe(false)
  }
  expect(['segments/../../x', '/segments', 'state/1/LOCK', 'LINK'].filter(isCopied)).toEqual([])

  await tetralog(['backup', path('one'), path('backup')])
  const segments = join(path('backup'), 'segments')
  const file = join(segments, readdirSync(segments).find((name) => name.endsWith('.seg')) as string)
  const bytes = readFileSync(file)
  flip(bytes, 4096 + 200)
  writeFileSync(file, bytes)
  expect(await tetralog(['clone', path('backup'), path('new')])).toMatchObject(failure('damaged'))
  expect(existsSync(path('new'))).toBe(false)
})

test.each(['SIGINT', 'SIGKILL'] as const)(
  '%s leaves no store, and the next clone works',
  async (signal) => {
    const { url, token, path, journal } = await source()
    const whole = await copyAt(url, token)
    const stalled = await mock((out) => out.write(whole.subarray(0, -10)))
    const { process: child, ended } = startCommand(['clone', stalled, path('new')])
    onTestFinished(() => void child.kill('SIGKILL'))
    await eventually(() => expect(existsSync(join(path('new'), '.clone', 'MANIFEST'))).toBe(true))
    const again = ['clone', url, path('new'), '--token', token]
    expect(await tetralog(again)).toMatchObject(failure('is under way'))
    child.kill(signal)
    expect((await ended).code).toBe(signal === 'SIGINT' ? 130 : null)
    expect(existsSync(path('new'))).toBe(signal === 'SIGKILL')
    if (signal === 'SIGKILL') {
      await expect(Store.open(path('new'))).rejects.toMatchObject({ code: 'ERR_FORMAT' })
      await expect(Store.open(path('new'), { journal })).rejects.toThrow()
      expect(await tetralog(['info', path('new')])).toMatchObject(
        failure("run 'tetralog clone' again"),
      )
    }
    expect(await tetralog(again)).toMatchObject({ code: 0 })
  },
)

test('a server that clones a peer is alive but not ready, and starts over after a kill', {
  tags: 'slow',
}, async () => {
  let isStalled = true
  const peer = await mock((out) => (isStalled ? out.write(whole.subarray(0, -10)) : out.end(whole)))
  const { store, url, token, path, words } = await source({ url: peer })
  const whole: Buffer = await copyAt(url, token)
  const port = String(await freePort())
  const own = `http://127.0.0.1:${port}`
  const command = [
    path('new'),
    '--create',
    '--anonymous',
    ...words,
    '--host',
    '127.0.0.1',
    '--port',
    port,
    '--node-url',
    own,
  ]
  const statuses = () =>
    Promise.all(
      ['/health/live', '/health/ready', '/events/100'].map(
        async (path) => (await fetch(own + path)).status,
      ),
    )
  const killed = startServe(command)
  await eventually(() => expect(existsSync(join(path('new'), '.clone', 'MANIFEST'))).toBe(true))
  expect(await statuses()).toEqual([200, 503, 503])
  await using client = await Store.connect([own, url])
  await client.append(eventsOf('later', 1))
  await killed.stop('SIGKILL')
  expect(killed.logs('cloning')[0]).toMatchObject({ from: (await store.stats()).cluster?.node })
  isStalled = false
  await startServe(command).started()
  await eventually(async () => expect(await statuses()).toEqual([200, 200, 200]))
})
