// Clients that send nonsense, stop in the middle or do not read. The writer goes on for the others.
// @module-tag slow
import { readFileSync } from 'node:fs'
import { connect } from 'node:net'
import { join } from 'node:path'
import { expect, test, vi } from 'vitest'
import { PROTOCOL } from '../../src/core/addon/layouts.js'
import { allSpec, streamSpec } from '../../src/core/read/spec.js'
import { WRITER_CALLS } from '../../src/open/parts.js'
import { encode, KIND } from '../../src/remote/rpc/messages.js'
import { READING_CALLS } from '../../src/remote/rpc/reading-calls.js'
import {
  addressOf,
  type DiscoveryFile,
  identityOf,
} from '../../src/remote/shared/discovery-file.js'
import type { Program } from '../helpers/child.js'
import { eventsOf, openStore, temporaryFolder } from '../helpers/stores.js'
import { PLACED, TOKENS, tokensFile } from '../server/servers.js'
import { connected, finish, opener, server } from './processes.js'
import { randomOf } from './random.mjs'
import { rawClient } from './raw-client.js'

vi.setConfig({ testTimeout: 120_000 })

const random = randomOf(28)
const noise = (length: number): Buffer => Buffer.from(Array.from({ length }, () => random(256)))

/** Starts a server in a process of its own. `isWell` checks that it works, has said nothing, and ends. */
async function watched() {
  const serving = await server({ folder: temporaryFolder() }, tokensFile())
  const url = `http://127.0.0.1:${serving.port}`
  const store = await connected(url, { token: TOKENS.admin })
  const client = async (token = TOKENS.append) => {
    const raw = await rawClient(url, token)
    await raw.handshake()
    return raw
  }
  const isWell = async (position: number): Promise<void> => {
    expect(await store.append(PLACED)).toMatchObject({ position })
    expect(await store.verify()).toMatchObject({ ok: true })
    await store.consumers.list().toArray()
    await store.meta.list().toArray()
    await store.retention.set({ name: 'rule', match: {}, maxCount: 1000 })
    await store.compact()
    await store.close()
    expect(await finish(serving)).toMatchObject({ code: 0, stderr: '' })
  }
  return { serving, url, store, client, isWell }
}

function peakOf({ process }: Program): number {
  const status = readFileSync(`/proc/${process.pid}/status`, 'utf8')
  return 1024 * Number(/VmHWM:\s*(\d+)/.exec(status)?.[1])
}

function withLength(length: number): Buffer {
  const message = encode(KIND.call, 9, ['head', []])
  message.writeUInt32LE(length)
  return message
}

test('bytes that are no message end their connection, and half a message holds up nobody', async () => {
  const { url, client, isWell } = await watched()
  const noText = encode(KIND.call, 9, ['head', []]).fill(0x7b, 16)
  for (const bytes of [
    Buffer.alloc(100, 0xff),
    withLength(0),
    withLength(2 ** 31),
    noText,
    encode(KIND.call, 9, null),
    'some words, which are sent as text',
  ]) {
    for (const { socket, closed } of [await client(), await rawClient(url, TOKENS.read)]) {
      socket.send(bytes)
      await closed
    }
  }
  const early = await rawClient(url, TOKENS.read)
  expect(await early.call('head', [])).toBeUndefined()
  for (const cutAt of [3, 20]) (await client()).socket.send(withLength(1 << 20).subarray(0, cutAt))
  const stray = await client()
  for (const kind of [0, 99, ...Object.values(KIND).slice(2)])
    stray.socket.send(encode(kind, 77, null))
  expect(await stray.call('constructor', [])).toMatchObject({ kind: KIND.error })
  await isWell(0)
})

test('every call is answered, whatever its arguments are', async () => {
  const { store, client, isWell } = await watched()
  await store.append(PLACED)
  const spec = new Uint8Array(streamSpec(PLACED.entity, {}, undefined))
  const named = (value: unknown) =>
    Object.fromEntries(
      'name key owner holding spec position filters entity kind value id append members'
        .split(' ')
        .map((key) => [key, value]),
    )
  const plain = [
    undefined,
    -1,
    2 ** 53,
    'word',
    new Uint8Array(0),
    noise(200),
    spec.subarray(0, -1),
    {},
    [],
  ]
  const values = plain.flatMap((one) => [one, [one], [one, one, one], named(one), [named(one)]])
  for (const name of [...WRITER_CALLS.keys(), ...Object.keys(READING_CALLS)]) {
    const { call, socket } = await client(TOKENS.admin)
    const answers = Promise.all(values.map((given) => call(name, given)))
    const { lasts } = WRITER_CALLS.get(name)?.declared ?? READING_CALLS[name as 'follow']
    // These may rightly wait for ever.
    if (lasts === undefined)
      expect([name, (await answers).includes(undefined)]).toEqual([name, false])
    else expect([name, await call('head', [])]).toMatchObject([name, { kind: KIND.result }])
    socket.terminate()
  }
  await isWell(1)
})

test.runIf(process.platform === 'linux')(
  'a client that asks for gigabytes and does not read costs no memory',
  async () => {
    const { serving, store, client, isWell } = await watched()
    await store.append(
      eventsOf('e', 20).map((event) => ({
        ...event,
        payload: noise(100).toString('hex').repeat(500),
      })),
    )
    await store.meta.set('large', 'x'.repeat(60_000))
    const before = peakOf(serving)
    const { socket, call } = await client(TOKENS.read)
    socket.pause()
    const spec = new Uint8Array(streamSpec('e', {}, undefined))
    for (let n = 0; n < 5000; n++) {
      void call('read', [n, spec])
      void call('stateGet', ['meta', 'large'])
      void call('readGroup', [
        [n, n + 1].map((id) => [id, spec.length]),
        Buffer.concat([spec, spec]),
      ])
    }
    for (let n = 0; n < 30; n++) expect(await store.stream('e').toArray()).toHaveLength(20)
    expect(peakOf(serving) - before).toBeLessThan(250 << 20)
    await isWell(20)
  },
)

test.runIf(process.platform === 'linux')(
  'clients that stop in the middle of their scans do not each keep a batch',
  async () => {
    const { serving, store, client, isWell } = await watched()
    const payload = new Uint8Array(25_000)
    for (let n = 0; n < 10; n++)
      await store.append(eventsOf('e', 20).map((event) => ({ ...event, payload })))
    await store.all().toArray()
    const before = peakOf(serving)
    const spec = new Uint8Array(allSpec({}, undefined))
    // Each of these reads would have a batch of 1 MiB waiting.
    for (let n = 0; n < 150; n++) {
      const { call } = await client(TOKENS.read)
      for (const id of [1, 2])
        expect(await call('read', [id, spec])).toMatchObject({ kind: KIND.result })
    }
    expect(await store.all().toArray()).toHaveLength(200)
    expect(peakOf(serving) - before).toBeLessThan(120 << 20)
    await isWell(200)
  },
)

test('the writer of a directory takes nothing from who lacks the secret of LINK', async () => {
  const folder = temporaryFolder()
  const writer = await opener({ folder })
  const link = JSON.parse(readFileSync(join(folder, 'LINK'), 'utf8')) as DiscoveryFile
  const { address, close } = await addressOf(folder, link)
  const handshakeRequest = {
    version: PROTOCOL,
    secret: link.secret,
    directory: await identityOf(folder),
  }
  const hello = (changes: object) =>
    encode(KIND.call, 0, ['hello', { ...handshakeRequest, ...changes }])
  const isAnswered = (bytes: Buffer) =>
    new Promise((resolve) => {
      const socket = connect(address).on('error', () => {})
      socket.on('close', () => resolve(false)).write(bytes)
      socket.on('data', () => resolve(true)).on('data', () => socket.destroy())
    })
  const refused = [
    hello({ secret: 'guessed' }),
    hello({ secret: undefined }),
    hello({ directory: '1:1' }),
    encode(KIND.call, 1, ['resign', null]),
    Buffer.alloc(100, 0xff),
  ]
  expect(await Promise.all([hello({}), ...refused].map(isAnswered))).toEqual([
    true,
    ...refused.map(() => false),
  ])
  await close()
  await (await openStore(folder, { shared: true })).append(PLACED)
  expect(await finish(writer)).toMatchObject({ code: 0, stderr: '' })
})
