// Consumers, read models and rules whose parts run in different processes.
import { describe, expect, test, vi } from 'vitest'
import type { Store } from '../../index.js'
import { rejected } from '../helpers/refusals.js'
import { eventsOf, openStore, temporaryFolder } from '../helpers/stores.js'
import { eventually, PLACED, TOKENS, tokensFile } from '../server/servers.js'
import { connected, finish, kill, opener, program, server, UNTIL_FINISHED } from './processes.js'

vi.setConfig({ testTimeout: 90_000 })

/** A store that a third process writes. */
interface Place {
  open(): Promise<Store>
  /** The code by which another process gets it. */
  readonly source: string
}

async function sharedPlace(): Promise<Place> {
  const folder = temporaryFolder()
  await opener({ folder })
  const source = `await Store.open(${JSON.stringify(folder)}, { shared: true })`
  return { source, open: () => openStore(folder, { shared: true }) }
}

async function servedPlace(): Promise<Place> {
  const { port } = await server({ folder: temporaryFolder() }, tokensFile())
  const [url, token] = [`http://127.0.0.1:${port}`, TOKENS.admin]
  const source = `await Store.connect('${url}', { token: '${token}' })`
  return { source, open: () => connected(url, { token }) }
}

async function other({ source }: Place, work: string) {
  const started = program(
    `const store = ${source}\n${work}\nconsole.log('ready')\n${UNTIL_FINISHED}\nawait store.close()`,
  )
  await started.printed('ready')
  return started
}

const SUM = `{ name: 'sum', revision: 1, initial: () => 0, apply: (sum) => sum + 1 }`
const sum = { name: 'sum', revision: 1, initial: () => 0, apply: (sum: number) => sum + 1 }

describe.each([
  ['in a shared directory', sharedPlace],
  ['over the network', servedPlace],
])('%s', (_, placeOf) => {
  test('a consumer stands by, and takes over from one that closes or is killed', async () => {
    const place = await placeOf()
    const store = await place.open()
    const third = await place.open()
    const effect = (by: string) => ({ entity: 'effects', fact: by })
    const due: object[] = []
    for (const end of [finish, kill]) {
      const holder = await other(
        place,
        `
        const handle = (_, { append }) => append(${JSON.stringify(effect('other'))})
        const consumer = await store.consume('work', { fact: 'placed' }, handle, { from: 'start' })
        while (!consumer.active) await new Promise((resolve) => setTimeout(resolve, 20))`,
      )
      const own = await store.consume(
        'work',
        { fact: 'placed' },
        (_, { append }) => append(effect('own')),
        { from: 'start' },
      )
      await own.upTo((await store.append(PLACED)).position)
      expect(own.active).toBe(false)
      expect(await store.consumers.get('work')).toMatchObject({ running: true })
      await rejected(() => third.consumers.delete('work'), 'ERR_CONSUMER_RUNNING', {
        pid: holder.process.pid,
      })
      await end(holder)
      await own.upTo((await store.append(PLACED)).position)
      expect(own.active).toBe(true)
      due.push(effect('other'), effect('own'))
      expect(await store.stream('effects').toArray()).toMatchObject(due)
      await own.close()
    }
  })

  test('a rule waits for a read model of another process, which has all events after a compaction', {
    tags: 'slow',
  }, async () => {
    const place = await placeOf()
    const store = await place.open()
    const projecting = await other(place, `await store.project(${SUM}).upTo()`)
    await store.append(eventsOf('e', 30))
    await store.retention.set({ name: 'last', match: {}, maxCount: 2 })
    await eventually(async () => expect(await store.all().count()).toBe(2))
    expect(await store.compact()).toMatchObject({ events: 28 })
    await kill(projecting)
    await store.append(PLACED)
    expect(await store.project(sum).upTo()).toBe(31)
    expect(await store.verify()).toMatchObject({ ok: true })
  })

  test('a long read leaves out what another process has deleted since it began', {
    tags: 'slow',
  }, async () => {
    const place = await placeOf()
    const store = await place.open()
    const payload = 'x'.repeat(10_000)
    await store.append(
      [...eventsOf('kept', 500), ...eventsOf('gone', 5)].map((event) => ({ ...event, payload })),
    )
    const reading = store.all()[Symbol.asyncIterator]()
    await reading.next()
    await other(place, `await store.delete('gone')`)
    let read = 1
    while (!(await reading.next()).done) read++
    expect(read).toBe(500)
  })

  test('a read model loses what another process deletes and compacts, and a read under way goes on', {
    tags: 'slow',
  }, async () => {
    const place = await placeOf()
    const store = await place.open()
    const payload = 'x'.repeat(10_000)
    await store.append(
      [...eventsOf('kept', 300), ...eventsOf('gone', 5)].map((event) => ({ ...event, payload })),
    )
    const projection = store.project(sum)
    expect(await projection.upTo()).toBe(305)
    const reading = store.stream('kept')[Symbol.asyncIterator]()
    await reading.next()
    await other(place, `await store.delete('gone')\nawait store.compact()`)
    let read = 1
    while (!(await reading.next()).done) read++
    expect([read, await store.exists('gone')]).toEqual([300, false])
    await projection.close()
    expect(await store.project(sum).upTo()).toBe(300)
  })
})
