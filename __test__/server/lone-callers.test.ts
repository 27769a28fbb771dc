// Callers that do not overlap, whose appends are committed by the thread that has read them.
import { randomUUID } from 'node:crypto'
import { rmSync } from 'node:fs'
import { join } from 'node:path'
import { describe, expect, test, vi } from 'vitest'
import type { RecordedEvent, ServeOptions } from '../../index.js'
import {
  add,
  assumeQuickDisk,
  commandsAcrossKills,
  oneAtATime,
  serverProcess,
  usesCommitThreads,
} from '../helpers/lone-callers.js'
import { openStore, temporaryFolder } from '../helpers/stores.js'
import { addressOf } from '../kurrent/bare.js'
import { clientAt, events } from '../kurrent/official.js'
import { connected, MAIN } from '../remote/processes.js'
import { appending, clientOf, proposed } from './grpc-clients.js'
import { bearer, openUnlessGuarded, PLACED, replaceFile, TOKENS, tokensFile } from './servers.js'
import { fileWith, grant, SECRET, signed } from './signing.js'

vi.setConfig({ testTimeout: 120_000 })

const STREAM = randomUUID()
const ROUNDING = `
const schemaOf = (validate) => ({ '~standard': { version: 1, vendor: 'own', validate } })
const any = schemaOf((value) => ({ value }))
export default { added: schemaOf((value) => ({ value: Math.round(value) })), placed: any, happened: any }`

async function serve(shared: boolean, options: ServeOptions = {}) {
  assumeQuickDisk()
  const store = await openStore(temporaryFolder(), { shared })
  return {
    store,
    ...(await store.serve({ host: '127.0.0.1', port: 0, ...openUnlessGuarded(options) })),
  }
}

const post = async (url: string, headers = {}) => {
  const body = JSON.stringify(PLACED)
  const response = await fetch(`${url}/events`, { method: 'POST', body, headers })
  expect(response.status, await response.text()).toBe(201)
}

/** Expects a series of calls in which the commit threads have no part. A busy server may take two calls for an overlap. */
const expectCommittedAtOnce = (call: () => Promise<unknown>, pid?: number) =>
  expect.poll(() => usesCommitThreads(() => oneAtATime(10, call), pid)).toBe(false)

describe.runIf(process.platform === 'linux')('the thread that commits', () => {
  test.each([
    ['a shared', true],
    ['an embedded', false],
  ])("is the server's for every protocol and token of %s store", async (_, shared) => {
    const { store, url } = await serve(shared, { jwt: { secret: fileWith(SECRET) } })
    for (const limits of [{}, { entity: ['order:*', STREAM] }]) {
      const token = signed({ tetralog: grant('append', limits) })
      const client = await connected(url, { token })
      const grpc = clientOf(url, { headers: bearer(token) })
      await expectCommittedAtOnce(() => client.append(PLACED))
      await expectCommittedAtOnce(() => add(client, 'order:2'))
      await expectCommittedAtOnce(() => post(url, bearer(token)))
      await expectCommittedAtOnce(() => grpc.call('Append', appending(STREAM, [proposed()])))
    }
    // The program's own event loop never waits for the disk.
    for (let nth = 0; nth < 20; nth++)
      expect(await usesCommitThreads(() => store.append(PLACED))).toBe(true)
  })

  test("is the server's for KurrentDB's clients, and with schemas, whose outputs the states have", async () => {
    const schemas = replaceFile(join(temporaryFolder(), 'schemas.mjs'), ROUNDING)
    const { url } = await serve(true, { schemas })
    const [client, kurrent] = [await connected(url), clientAt(addressOf(url))]
    await oneAtATime(10, async (nth) => expect(await add(client, 'a', 1.25)).toBe(nth + 1))
    await expectCommittedAtOnce(() => add(client, 'a', 1.25))
    await expectCommittedAtOnce(() => post(url))
    await expectCommittedAtOnce(() => kurrent.appendToStream('b', events()))
  })

  test("is the writer's for a guest of a shared directory", async () => {
    const { place, pid } = await serverProcess()
    const guest = await openStore(place.folder, { shared: true })
    await expectCommittedAtOnce(() => guest.append(PLACED), pid)
    await expectCommittedAtOnce(() => add(guest, 'a'), pid)
  })

  test('is a commit thread for concurrent callers, so that they share a sync', async () => {
    const client = await connected((await serve(true)).url)
    const together = () => Promise.all(Array.from({ length: 64 }, () => client.append(PLACED)))
    expect(await usesCommitThreads(together)).toBe(true)
  })
})

test('a fold gets the events as they are stored, and may keep one', async () => {
  const client = await connected((await serve(true)).url)
  const fold = {
    name: 'keeping',
    initial: (): unknown[] => [],
    apply: (list: unknown[], { id, position, recordedAt }: RecordedEvent) => [
      ...list,
      { id, position, recordedAt },
    ],
  }
  const decide = () => ({ fact: 'f' })
  await oneAtATime(4, async () => {
    const { state } = await client.execute(fold, 'a', decide)
    expect(state).toEqual((await client.stream('a').toArray()).reduce(fold.apply, []))
  })
  const last = {
    name: 'last',
    initial: (): { event?: RecordedEvent } => ({}),
    apply: (_: unknown, event: RecordedEvent) => ({ event }),
  }
  const { state } = await client.execute(last, 'b', decide)
  expect(state.event?.id).toBe((await client.latest('b'))?.id)
})

test('appends keep their order with deletions that are not awaited', async () => {
  const { url } = await serve(true, { tokens: tokensFile() })
  const client = await connected(url, { token: TOKENS.admin })
  await oneAtATime(10, async (nth) => {
    const append = (fact: string) => client.append({ entity: `e${nth}`, fact })
    await Promise.all([append('before'), client.delete(`e${nth}`), append('after')])
    expect(await client.stream(`e${nth}`).toArray()).toMatchObject([{ fact: 'after' }])
  })
})

test("a lone append wakes the followers of the server's clients and of the program", async () => {
  const { store, url } = await serve(true)
  const client = await connected(url)
  const followers = [store, client].map((one) => one.subscribe()[Symbol.asyncIterator]())
  await oneAtATime(5, async (position) => {
    const delivered = Promise.all(followers.map((follower) => follower.next()))
    await (position % 2 === 0 ? client.append(PLACED) : post(url))
    expect(await delivered).toMatchObject([{ value: { position } }, { value: { position } }])
  })
  for (const follower of followers) await follower.return?.()
})

test('each command is stored once, although the server is killed', { tags: 'slow' }, async () => {
  const { states, stored } = await commandsAcrossKills(connected, [MAIN, MAIN])
  expect(states).toEqual(Array.from({ length: stored }, (_, nth) => nth + 1))
})

test('a client notices that the server has lost its events', { tags: 'slow' }, async () => {
  const server = await serverProcess()
  const client = await connected(server.url)
  await oneAtATime(5, () => add(client, 'a'))
  await server.kill()
  rmSync(server.place.folder, { recursive: true })
  const waiting = client.latest('a').catch((error: unknown) => error)
  await serverProcess(server.place)
  const code = expect.stringMatching(/^ERR_(CHECKPOINT_DIVERGED|FORMAT|INVALID)/)
  expect(await waiting).toMatchObject({ code })
})
