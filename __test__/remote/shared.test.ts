// Rules of a directory that several processes and threads write.
import { execFileSync } from 'node:child_process'
import { once } from 'node:events'
import { chmodSync, cpSync, readdirSync, renameSync, statSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { Worker } from 'node:worker_threads'
import { describe, expect, test, vi } from 'vitest'
import { type Delivery, type Failure, Store, uuidFrom } from '../../index.js'
import { run } from '../helpers/child.js'
import { rejected } from '../helpers/refusals.js'
import { eventsOf, facts, openStore, temporaryFolder } from '../helpers/stores.js'
import { eventually, PLACED } from '../server/servers.js'
import { finish, kill, MAIN, opener, stop, writerOf } from './processes.js'

vi.setConfig({ testTimeout: 90_000 })

const SHARED = { shared: true } as const
const onLinux = test.runIf(process.platform === 'linux')

/** Gives a store whose writer is another process. */
async function beside(own: object = {}, theirs: object = {}, source = '') {
  const folder = temporaryFolder()
  const writer = await opener({ folder, options: { ...SHARED, ...theirs } }, source)
  return { folder, writer, store: await eventually(() => openStore(folder, { ...SHARED, ...own })) }
}

describe('opening', () => {
  test('threads that make a store at the same time all write it, each in its order', async () => {
    const folder = join(temporaryFolder(), 'new')
    const source = `
      const { workerData: { main, folder, entity } } = require('node:worker_threads')
      import(main).then(async ({ Store }) => {
        const store = await Store.open(folder, { shared: true })
        await Promise.all(Array.from({ length: 20 }, (_, n) => store.append({ entity, fact: 'f' + n })))
        await store.close()
      })`
    const entities = ['a', 'b', 'c']
    const start = (entity: string) =>
      new Worker(source, { eval: true, workerData: { main: MAIN, folder, entity } })
    await Promise.all(entities.map((entity) => once(start(entity), 'exit')))
    const store = await openStore(folder)
    for (const entity of entities) {
      expect(await store.stream(entity).toArray()).toMatchObject(eventsOf(entity, 20))
    }
  })

  test('stores whose paths differ only after 107 bytes stay apart', { tags: 'slow' }, async () => {
    const long = join(temporaryFolder(), 'x'.repeat(120))
    const stores = []
    for (const name of ['a', 'b']) {
      await opener({ folder: join(long, name) })
      stores.push(await openStore(join(long, name), SHARED))
      await stores.at(-1)?.append({ entity: 'e', fact: name })
    }
    const all = await Promise.all(stores.map((store) => store.all().toArray()))
    expect(all.map(facts)).toEqual([['a'], ['b']])
  })

  test('a copy of a directory does not write to its original, although it has its LINK', {
    tags: 'slow',
  }, async () => {
    const { folder, store } = await beside()
    const copy = temporaryFolder()
    cpSync(folder, copy, { recursive: true, filter: (path) => !statSync(path).isSocket() })
    await (await openStore(copy, SHARED)).append(PLACED)
    expect(await store.append(PLACED)).toMatchObject({ position: 0 })
  })

  test('a shared opening is refused beside a plain writer, and a plain one beside a shared writer', {
    tags: 'slow',
  }, async () => {
    const [plain, shared] = [temporaryFolder(), temporaryFolder()]
    const [first, second] = await Promise.all([
      opener({ folder: plain, options: {} }),
      opener({ folder: shared }),
    ])
    await rejected(() => Store.open(plain, SHARED), 'ERR_LOCKED', { pid: first.process.pid })
    await rejected(() => Store.open(shared), 'ERR_LOCKED', { pid: second.process.pid })
  })

  test('an opening waits for a writer that has the lock and no LINK yet', {
    tags: 'slow',
  }, async () => {
    const folder = temporaryFolder()
    const writer = await opener({ folder })
    const [link, aside] = [join(folder, 'LINK'), join(temporaryFolder(), 'LINK')]
    renameSync(link, aside)
    const opening = Promise.allSettled([openStore(folder, SHARED)])
    // Longer than a plain writer is waited for.
    await sleep(3000)
    renameSync(aside, link)
    expect([await opening, writerOf(folder)]).toMatchObject([
      [{ status: 'fulfilled' }],
      writer.process.pid,
    ])
  })

  onLinux(
    'LINK and the socket are for those who may write the files, and the socket goes with the writer',
    { tags: 'slow' },
    async () => {
      const folder = temporaryFolder()
      await (await openStore(folder)).close()
      const ofLink = () => readdirSync(folder).filter((name) => /^LINK$|^\.link/.test(name))
      for (const [files, link] of [
        [0o644, 0o600],
        [0o664, 0o660],
      ] as const) {
        chmodSync(join(folder, 'MANIFEST'), files)
        const { ended } = await opener({ folder }).then(async (writer) => {
          const ofFiles = statSync(join(folder, 'MANIFEST')).mode & 0o777
          const modes = ofLink().map((name) => statSync(join(folder, name)).mode & 0o777)
          expect([ofFiles, ...modes]).toEqual([files, link, link])
          return { ended: await finish(writer) }
        })
        expect([ended.code, ofLink()]).toEqual([0, ['LINK']])
      }
    },
  )

  test('processes end by themselves without close(), after their appends', {
    tags: 'slow',
  }, async () => {
    const folder = temporaryFolder()
    const source = `
      const store = await Store.open(process.argv[1], { shared: true })
      store.appendSync({ entity: 'e', fact: 'waited for' })
      store.append({ entity: 'e', fact: 'not waited for' })`
    const ends = async () =>
      expect(await run(source, [folder], [], 60_000)).toMatchObject({ code: 0, stderr: '' })
    await ends()
    const store = await openStore(folder, SHARED)
    await ends()
    expect(await store.all().count()).toBe(4)
  })
})

describe('a process that does not write itself', () => {
  test('sees its own appends, values and deletions at once', { tags: 'slow' }, async () => {
    const { store } = await beside({ durability: 'none' }, { durability: 'none' })
    for (let n = 0; n < 40; n++) {
      const event = { entity: 'e', fact: `f${n}` }
      const { position } = n % 2 === 0 ? await store.append(event) : store.appendSync(event)
      const reads = [
        () => store.head(),
        () => store.version('e'),
        async () => (await store.latest('e'))?.position,
        async () => (await store.query({ fact: `f${n}` }).first())?.position,
        async () => (await store.all().count()) - 1,
      ]
      expect(await reads[n % reads.length]?.()).toBe(position)
      await store.meta.set('n', n)
      expect(await store.meta.get('n')).toBe(n)
    }
    const { id } = await store.delete('e')
    expect(await store.latest('e')).toBeUndefined()
    await store.undelete(id)
    expect(await store.all().count()).toBe(40)
  })

  test('keeps its order when appendSync() follows appends that are under way', {
    tags: 'slow',
  }, async () => {
    const { store } = await beside()
    const events = eventsOf('e', 6)
    const receipts = events.map((event, n) =>
      n % 3 === 2 ? store.appendSync(event) : store.append(event),
    )
    expect(await Promise.all(receipts)).toMatchObject(
      events.map((_, position) => ({ position, duplicate: false })),
    )
    expect(await store.all().toArray()).toMatchObject(events)
  })

  test('has its appends synced by a writer that does not sync its own', async () => {
    const lax = {
      durability: 'interval',
      fsyncIntervalMs: 3_600_000,
      fsyncEventCount: 1_000_000,
    } as const
    const { folder, store } = await beside({}, lax)
    const synced = async () => (await store.stats()).syncedPosition
    const other = await openStore(folder, { ...SHARED, ...lax })
    for (let n = 0; n < 3; n++) {
      const { position } = await other.append(PLACED)
      expect(await synced()).toBeLessThan(position)
      await store.append(PLACED)
      expect(await synced()).toBe(position + 1)
    }
  })

  test('has its own limit for payloads, be it larger or smaller than that of the writer', {
    tags: 'slow',
  }, async () => {
    const { folder, store } = await beside({ maxPayloadBytes: 4000 }, { maxPayloadBytes: 2000 })
    const of = (bytes: number) => ({ ...PLACED, payload: new Uint8Array(bytes) })
    await store.append(of(3000))
    await rejected(() => store.append(of(5000)), 'ERR_LIMIT_EXCEEDED', { limit: 4000 })
    const strict = await openStore(folder, { ...SHARED, maxPayloadBytes: 1000 })
    await rejected(() => strict.append(of(1500)), 'ERR_LIMIT_EXCEEDED', { limit: 1000 })
  })

  onLinux('is told of a full disk, and goes on when there is room', { tags: 'slow' }, async () => {
    const { store, writer } = await beside()
    const allow = (bytes: number | string) =>
      execFileSync('prlimit', [`--pid=${writer.process.pid}`, `--fsize=${bytes}:unlimited`])
    const large = { ...PLACED, payload: new Uint8Array(8 << 20) }
    allow(1 << 20)
    await rejected(() => store.append(large), 'ERR_DISK_FULL')
    allow('unlimited')
    expect(await store.append(large)).toMatchObject({ position: 0 })
    expect(await store.verify()).toMatchObject({ ok: true, events: 1 })
  })
})

describe('taking over', () => {
  test.each([
    ['is killed', kill],
    ['closes', finish],
  ])('an idle process takes over from a writer that %s', { tags: 'slow' }, async (_, end) => {
    const { folder, store, writer } = await beside()
    const following = store.subscribe({})[Symbol.asyncIterator]()
    await end(writer)
    await eventually(() => expect(writerOf(folder)).toBe(process.pid))
    await opener({ folder }, `await store.append({ entity: 'e', fact: 'later' })`)
    expect((await following.next()).value).toMatchObject({ fact: 'later', position: 0 })
  })

  test('a process takes over from a thread that is terminated', async () => {
    const folder = temporaryFolder()
    const source = `
      const { workerData: { main, folder }, parentPort } = require('node:worker_threads')
      import(main).then(async ({ Store }) => {
        const store = await Store.open(folder, { shared: true })
        parentPort.postMessage('ready')
        for (;;) await store.append({ entity: 'thread', fact: 'f' })
      })`
    const worker = new Worker(source, { eval: true, workerData: { main: MAIN, folder } })
    await once(worker, 'message')
    const store = await openStore(folder, SHARED)
    const events = eventsOf('e', 50)
    await Promise.all([...events.map((event) => store.append(event)), worker.terminate()])
    await store.append(PLACED)
    expect(await store.stream('e').toArray()).toMatchObject(events)
    await store.close()
    expect(await (await openStore(folder, { lockTimeoutMs: 30_000 })).verify()).toMatchObject({
      ok: true,
    })
  })
})

describe.skipIf(process.platform === 'win32')('a writer that is stopped', () => {
  async function stopped() {
    const parts = await beside({ lockTimeoutMs: 2000 })
    await eventually(() => parts.store.sync())
    await stop(parts.writer)
    return parts
  }

  test('keeps the lock: calls fail with its pid, and are stored once at most when it goes on', {
    tags: 'slow',
  }, async () => {
    const { folder, store, writer } = await stopped()
    const { pid } = writer.process
    const locked = { code: 'ERR_LOCKED', pid, retryable: true }
    const first = { entity: 'e', fact: 'first', id: uuidFrom('first') }
    const calls = [
      store.append(first),
      store.meta.set('name', 1),
      Store.open(folder, { ...SHARED, lockTimeoutMs: 500 }),
    ]
    expect(await Promise.allSettled(calls)).toMatchObject(
      ['unknown', false, false].map((written) => ({ reason: { ...locked, written } })),
    )
    expect(await store.all().count()).toBe(0)
    writer.process.kill('SIGCONT')
    await eventually(() => store.append(first))
    await eventually(() => store.append({ entity: 'e', fact: 'second', id: uuidFrom('second') }))
    expect(facts(await store.all().toArray())).toEqual(['first', 'second'])
    expect(writerOf(folder)).toBe(pid)
  })

  test('lets appendSync() fail likewise, and the others close', { tags: 'slow' }, async () => {
    const { store, writer } = await stopped()
    expect(() => store.appendSync(PLACED)).toThrow(
      expect.objectContaining({ code: 'ERR_LOCKED', pid: writer.process.pid }),
    )
    await store.close()
  })

  test('for longer than calls wait ends no subscription, read model or consumer', {
    tags: 'slow',
  }, async () => {
    const { store, writer } = await beside({ lockTimeoutMs: 2000 })
    const following = store.subscribe({ fact: 'placed' })[Symbol.asyncIterator]()
    const count = { name: 'count', initial: () => 0, apply: (n: number) => n + 1 }
    const projection = store.project(count, [{ fact: 'placed' }])
    const failures: unknown[] = []
    let stopping: Promise<void> | undefined
    const handle = async (_: unknown, { append }: Delivery): Promise<void> => {
      stopping ??= stop(writer)
      await stopping
      await append({ entity: 'effects', fact: 'done' })
    }
    const onRetry = ({ error }: Failure): void => void failures.push(error)
    const place = () => store.append({ ...PLACED, id: uuidFrom('placed') })
    await eventually(place)
    const consumer = await eventually(() =>
      store.consume('work', { fact: 'placed' }, handle, { from: 'start', onRetry }),
    )
    await eventually(() => expect(failures[0]).toMatchObject({ code: 'ERR_LOCKED' }))
    writer.process.kill('SIGCONT')
    await consumer.upTo(0)
    expect(await store.stream('effects').count()).toBe(1)
    expect([(await following.next()).value?.position, await projection.upTo(0)]).toEqual([0, 1])
  })

  test('and then killed leaves what has waited for it to the next one', {
    tags: 'slow',
  }, async () => {
    const { store, writer } = await beside()
    await stop(writer)
    const events = eventsOf('e', 3)
    const calls = Promise.all([
      ...events.map((event) => store.append(event)),
      store.meta.set('name', 1),
    ])
    await kill(writer)
    await calls
    expect([await store.all().toArray(), await store.meta.get('name')]).toMatchObject([events, 1])
  })
})
