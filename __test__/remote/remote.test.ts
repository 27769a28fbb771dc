// Rules of a store that is connected to a server.

import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { describe, expect, test, vi } from 'vitest'
import { Store } from '../../index.js'
import { run } from '../helpers/child.js'
import { hasOpenssl } from '../helpers/openssl.js'
import { refused, rejected } from '../helpers/refusals.js'
import type { Passage } from '../helpers/relay.js'
import { eventsOf, facts, positions, temporaryFolder } from '../helpers/stores.js'
import { relayTo } from '../helpers/test-relay.js'
import { allowWarnings, OUTAGE_WARNINGS } from '../helpers/warnings.js'
import { certificate, eventually, PLACED, served, TOKENS, tokensFile } from '../server/servers.js'
import { connected, finish, kill, server } from './processes.js'

allowWarnings(...OUTAGE_WARNINGS)

vi.setConfig({ testTimeout: 90_000 })

async function proxied() {
  const { port, token, store: own } = await served()
  const proxy = await relayTo(port)
  const store = await connected(proxy.url, { token })
  return { own, proxy, store, passage: proxy.passages[0] as Passage }
}

describe('connecting', () => {
  test('fails at once if nobody answers', async () => {
    const { url } = await relayTo(undefined)
    const error = await rejected(() => Store.connect(url), 'ERR_UNREACHABLE', { url: `${url}/` })
    expect(error.retryable).toBe(true)
  })

  test('ends with its signal while the server is silent', async () => {
    const stop = new AbortController()
    const { url } = await relayTo((await served()).port, (passage) => {
      passage.hold('up')
      stop.abort('enough')
    })
    await expect(Store.connect(url, { signal: stop.signal })).rejects.toBe('enough')
  })

  test.skipIf(!hasOpenssl)(
    'with TLS needs the certificate that the server’s is signed with',
    async () => {
      const tls = certificate()
      const url = `https://localhost:${(await served({ tls })).port}`
      for (const ca of [undefined, readFileSync(certificate().cert)]) {
        const { message } = await rejected(() => Store.connect(url, { ca }), 'ERR_UNREACHABLE')
        expect(message).toMatch(/certificate/)
      }
      const store = await connected(url, { ca: readFileSync(tls.cert, 'utf8') })
      expect(await store.append(PLACED)).toMatchObject({ position: 0 })
    },
  )
})

test('what needs the files is refused, and an export is written where the client runs', async () => {
  const { store } = await proxied()
  const folder = temporaryFolder()
  expect(refused(() => store.appendSync(PLACED), 'ERR_INVALID_ARGUMENT').message).toMatch(
    /await append/,
  )
  await rejected(() => store.backup(join(folder, 'copy')), 'ERR_INVALID_ARGUMENT')
  await rejected(() => store.serve({ port: 0 }), 'ERR_INVALID_ARGUMENT')
  await store.append(PLACED)
  await store.export(join(folder, 'all.ndjson'))
  expect(JSON.parse(readFileSync(join(folder, 'all.ndjson'), 'utf8'))).toMatchObject(PLACED)
})

test('a client ends by itself without close(), after its appends', async () => {
  const { url, store } = await served()
  const source = `
    const store = await Store.connect(process.argv[1])
    await store.head()
    store.append({ entity: 'e', fact: 'not waited for' })`
  expect(await run(source, [url], [], 60_000)).toMatchObject({ code: 0, stderr: '' })
  expect(await store.head()).toBe(0)
})

describe('a connection that is lost', () => {
  test('after the server has done the calls gives their answers, and does nothing twice', {
    tags: 'slow',
  }, async () => {
    const { own, store, passage } = await proxied()
    await store.append(eventsOf('gone', 2))
    passage.hold('down')
    const calls = Promise.all([
      store.delete('gone', { append: { entity: 'deletions', fact: 'deleted' } }),
      store.append(eventsOf('e', 2), { expect: 'none' }),
      store.append({ ...PLACED, id: crypto.randomUUID() }),
    ])
    await eventually(async () => expect(await own.head()).toBe(5))
    await own.append({ entity: 'gone', fact: 'again' })
    passage.cut()
    expect(await calls).toMatchObject([
      { events: 2 },
      { version: 0, duplicate: false },
      { count: 1 },
    ])
    expect([await own.head(), facts(await own.stream('gone').toArray())]).toEqual([6, ['again']])
  })

  test('repeats no deletion that was taken back meanwhile', { tags: 'slow' }, async () => {
    const { own, store, passage } = await proxied()
    await store.append(eventsOf('e', 2))
    passage.hold('down')
    const deleting = store.delete('e')
    await own.undelete(
      await eventually(async () => (await own.deletions().toArray())[0]?.id ?? expect.fail()),
    )
    passage.cut()
    expect([await deleting, await own.all().count()]).toMatchObject([{ events: 2 }, 2])
  })

  test('repeats no value that was replaced meanwhile', async () => {
    const { own, store, passage } = await proxied()
    const first = 'x'.repeat(5000)
    // The answer that tells the value before passes, and that to the long message does not.
    passage.onBytes = (direction, bytes) =>
      direction === 'up' && bytes.length > 1000 && passage.hold('down')
    const setting = store.meta.set('name', first)
    await eventually(async () => expect(await own.meta.get('name')).toBe(first))
    await own.meta.set('name', 'second')
    passage.cut()
    await setting
    expect(await own.meta.get('name')).toBe('second')
  })

  test('stores nothing twice if its last bytes reach the server after those of the next one', async () => {
    const { own, store, passage } = await proxied()
    const late = passage.hold('up')
    const appending = store.append(PLACED)
    await eventually(() => expect(late).not.toEqual([]))
    passage.abandon()
    await appending
    await passage.deliver()
    await own.append({ entity: 'e', fact: 'last' })
    expect(facts(await own.all().toArray())).toEqual(['placed', 'last'])
  })

  test.each<[string, (store: Store) => Promise<unknown>]>([
    ['deletes nothing later', (store) => store.delete('e')],
    [
      'stores nothing that was refused',
      (store) => store.append(eventsOf('e', 1), { expect: 'exists' }),
    ],
  ])('%s with such bytes', async (_, call) => {
    const { own, store, passage } = await proxied()
    const late = passage.hold('up')
    const settled = Promise.allSettled([call(store)])
    await eventually(() => expect(late).not.toEqual([]))
    passage.abandon()
    await settled
    await store.append({ entity: 'e', fact: 'later' })
    await passage.deliver()
    await store.delete('another')
    expect(facts(await own.all().toArray())).toEqual(['later'])
  })

  test('leaves a consumer with its process, although the server still has the old connection', async () => {
    const { own, store, passage } = await proxied()
    const handled: number[] = []
    const consumer = await store.consume(
      'work',
      {},
      ({ position }) => void handled.push(position),
      { from: 'start' },
    )
    await consumer.upTo((await own.append(PLACED)).position)
    passage.abandon()
    await consumer.upTo((await own.append(PLACED)).position)
    await passage.deliver()
    await consumer.upTo((await own.append(PLACED)).position)
    expect([consumer.active, handled]).toEqual([true, [0, 1, 2]])
    expect(await own.consumers.get('work')).toMatchObject({ running: true })
  })

  test.each([{}, { backwards: true }, { limit: 250 }])(
    'in the middle of a read with %o loses no event',
    { tags: 'slow' },
    async (options) => {
      const { own, proxy, store } = await proxied()
      await own.append(
        eventsOf('e', 300).map((event) => ({ ...event, payload: 'x'.repeat(10_000) })),
      )
      const due = positions(await own.all(options).toArray())
      for (const reading of [store.all(options), store.stream('e', options)]) {
        const read: number[] = []
        for await (const batch of reading.batches()) {
          read.push(...positions(batch))
          ;(proxy.passages.at(-1) as Passage).left.down = 100
        }
        expect(read).toEqual(due)
      }
      expect(proxy.cuts.down).toBeGreaterThan(1)
    },
  )

  test('ends the calls of a client if another store has taken the address', async () => {
    const { port } = await served()
    const proxy = await relayTo(port)
    const store = await connected(proxy.url)
    const other = await served()
    proxy.target = other.port
    proxy.passages[0]?.cut()
    await expect(store.append(PLACED)).rejects.toMatchObject({ code: 'ERR_FORMAT' })
    expect(await other.store.head()).toBe(-1)
  })
})

test('subscriptions, read models and consumers go on when the server is back', {
  tags: 'slow',
}, async () => {
  const [folder, tokens] = [temporaryFolder(), tokensFile()]
  let serving = await server({ folder }, tokens)
  const proxy = await relayTo(serving.port)
  const store = await connected(proxy.url, { token: TOKENS.append })
  const following = store.subscribe({})[Symbol.asyncIterator]()
  const projection = store.project({ name: 'count', initial: () => 0, apply: (n: number) => n + 1 })
  const handled: number[] = []
  const consumer = await store.consume('work', {}, ({ position }) => void handled.push(position), {
    from: 'start',
  })
  for (const [position, end] of [finish, kill].entries()) {
    proxy.target = undefined
    await end(serving)
    const appending = store.append(PLACED)
    serving = await server({ folder }, tokens)
    proxy.target = serving.port
    expect(await appending).toMatchObject({ position })
    expect((await following.next()).value).toMatchObject({ position })
    expect(await projection.upTo(position)).toBe(position + 1)
    await consumer.upTo(position)
  }
  expect(handled).toEqual([0, 1])
  await store.close()
})
