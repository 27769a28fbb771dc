// What is left when a writer comes back, and when another log comes in its place.
import { cpSync, statSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test, vi } from 'vitest'
import type { Fold } from '../../index.js'
import { run } from '../helpers/child.js'
import { rejected } from '../helpers/refusals.js'
import { openStore, temporaryFolder } from '../helpers/stores.js'
import { relayTo } from '../helpers/test-relay.js'
import { allowWarnings, OUTAGE_WARNINGS } from '../helpers/warnings.js'
import { PLACED, TOKENS, tokensFile } from '../server/servers.js'
import { connected, finish, server } from './processes.js'

allowWarnings(...OUTAGE_WARNINGS)

vi.setConfig({ testTimeout: 90_000 })

const facts: Fold<string[]> = {
  name: 'facts',
  snapshotEvery: 1,
  initial: () => [],
  apply: (state, { fact }) => [...state, fact],
}
const eventsOf = (...names: string[]) => names.map((fact) => ({ entity: 'a', fact }))

test.each([
  ['is shorter', []],
  ['has grown again', ['new', 'new', 'new']],
])('a client keeps nothing of a lost log, if the restored one %s', async (_, added) => {
  const [folder, backup, tokens] = [temporaryFolder(), temporaryFolder(), tokensFile()]
  let serving = await server({ folder }, tokens)
  const proxy = await relayTo(serving.port)
  const store = await connected(proxy.url, { token: TOKENS.append })
  const serve = async (folder: string): Promise<void> => {
    serving = await server({ folder }, tokens)
    proxy.target = serving.port
  }
  await store.append(eventsOf('old'))
  const first = await store.consume('work', {}, () => {}, { from: 'start' })
  await first.upTo()
  await first.close()
  proxy.target = undefined
  await finish(serving)
  cpSync(folder, backup, { recursive: true, filter: (path) => !statSync(path).isSocket() })
  const restored = await openStore(backup)
  await restored.append(eventsOf(...added))
  await restored.close()

  await serve(folder)
  const consumer = await store.consume('work', {}, () => {}, { from: 'start' })
  const stopped = rejected(() => consumer.stopped, 'ERR_CHECKPOINT_DIVERGED', { position: 2 })
  await store.append(eventsOf('lost', 'lost'))
  await consumer.upTo()
  expect((await store.load(facts, 'a')).state).toEqual(['old', 'lost', 'lost'])
  proxy.target = undefined
  await finish(serving)

  // All but the first travel in one call.
  const reads = [0, 1, 2].map((after) =>
    rejected(() => store.stream('a', { after }).toArray(), 'ERR_CHECKPOINT_DIVERGED', {
      position: 2,
    }),
  )
  await serve(backup)
  await Promise.all([stopped, ...reads])
  expect([consumer.active, consumer.live]).toEqual([false, false])
  await store.append(eventsOf('last', 'last'))
  expect((await store.load(facts, 'a')).state).toEqual(['old', ...added, 'last', 'last'])
  const handled: string[] = []
  await (
    await store.consume('work', {}, ({ fact }) => void handled.push(fact), { from: 'start' })
  ).upTo()
  expect(handled).toEqual([...added, 'last', 'last'])
  await store.close()
})

test('work that a restore interrupts fails, and does not go on in the other log', {
  tags: 'slow',
}, async () => {
  const [folder, restored, tokens] = [temporaryFolder(), temporaryFolder(), tokensFile()]
  const many = (fact: string) =>
    Array.from({ length: 8000 }, () => ({ entity: 'a', fact, payload: new Uint8Array(1000) }))
  const own = await openStore(folder)
  await own.backup(restored)
  await own.append([...many('lost'), ...eventsOf('lost').map((one) => ({ ...one, entity: 'b' }))])
  await Promise.all(Array.from({ length: 600 }, (_, n) => own.meta.set(`v${n}`, n)))
  await own.close()
  const other = await openStore(restored)
  await other.append([...many('new'), ...eventsOf('new').map((one) => ({ ...one, entity: 'b' }))])
  await other.close()

  const serving = await server({ folder }, tokens)
  const proxy = await relayTo(serving.port)
  const store = await connected(proxy.url, { token: TOKENS.append })
  const scan = store.all().batches()[Symbol.asyncIterator]()
  await scan.next()
  const values = store.meta.list()[Symbol.asyncIterator]()
  await values.next()
  let endDecision: (() => void) | undefined
  const decide = () =>
    new Promise<{ fact: string }>((resolve) => {
      endDecision = () => resolve({ fact: 'decided' })
    })
  const executed = store.execute({ initial: () => 0, apply: (n: number) => n + 1 }, 'b', decide)
  await vi.waitFor(() => expect(endDecision).toBeDefined(), 30_000)
  // The batch that was asked for ahead has come by then, so the scan has no call under way.
  await store.all({ limit: 4000 }).toArray()
  proxy.target = undefined
  await finish(serving)
  proxy.target = (await server({ folder: restored }, tokens)).port
  await vi.waitFor(async () => expect((await store.latest('a'))?.fact).toBe('new'), 30_000)
  const seen = new Set<string>()
  const readOn = async () => {
    for await (const events of { [Symbol.asyncIterator]: () => scan })
      for (const { fact } of events) seen.add(fact)
  }
  const listOn = async () => {
    while (!(await values.next()).done);
  }
  const decideOn = () => {
    endDecision?.()
    return executed
  }
  for (const goOn of [readOn, listOn, decideOn])
    await rejected(goOn, 'ERR_CHECKPOINT_DIVERGED', { position: 8000 })
  expect([...seen]).toEqual(['lost'])
  expect((await store.latest('b'))?.fact).toBe('new')
})

test('a shared store says what its writer has synced', async () => {
  const store = await openStore(temporaryFolder(), { shared: true, durability: 'none' })
  await store.append([PLACED, PLACED])
  expect(await store.stats()).toMatchObject({ head: 1, syncedPosition: -1 })
  await store.sync()
  expect(await store.stats()).toMatchObject({ head: 1, syncedPosition: 1 })
})

test('the threads do not run what NODE_OPTIONS preloads', { tags: 'slow' }, async () => {
  const preload = join(temporaryFolder(), 'preload.cjs')
  writeFileSync(preload, 'process.chdir(process.cwd())')
  const source = `
    const store = await Store.open(process.argv[1], { shared: true })
    await store.serve({ port: 0 })
    await store.close()`
  const env = { NODE_OPTIONS: `--require ${JSON.stringify(preload)}` }
  expect(await run(source, [temporaryFolder()], [], 60_000, env)).toMatchObject({ code: 0 })
})
