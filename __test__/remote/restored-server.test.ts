// @module-tag slow
// After a restore of their server, consumers and projections stop only if they have had an event that was lost.
import { expect, onTestFinished, test, vi } from 'vitest'
import type { RecordedEvent, Store } from '../../index.js'
import { NewestDelivery } from '../../src/consumers/newest-delivery.js'
import { fromData, unreachable } from '../../src/core/errors/error-data.js'
import { Cursor } from '../../src/core/read/cursor.js'
import { rejected } from '../helpers/refusals.js'
import { openStore, temporaryFolder } from '../helpers/stores.js'
import { relayTo } from '../helpers/test-relay.js'
import { allowWarnings, OUTAGE_WARNINGS } from '../helpers/warnings.js'
import { TOKENS, tokensFile } from '../server/servers.js'
import { counting, countsIn, memoryDatabase } from '../sql/databases.js'
import { connected, kill, server } from './processes.js'

allowWarnings(...OUTAGE_WARNINGS)

vi.setConfig({ testTimeout: 90_000 })

const JOBS = { fact: 'job' }
const job = (entity: string) => ({ ...JOBS, entity })
const entities = {
  initial: (): string[] => [],
  apply: (list: string[], { entity }: RecordedEvent) => [...list, entity],
}

/** Connects to a server whose log has one job. `backUp()` is called once the test's readers have started. */
async function restorable(right: keyof typeof TOKENS = 'append') {
  const [folder, backup, tokens] = [temporaryFolder(), temporaryFolder(), tokensFile()]
  const serving = await server({ folder }, tokens)
  const proxy = await relayTo(serving.port)
  const store = await connected(proxy.url, { token: TOKENS[right] })
  await store.append(job('kept'))
  async function backUp(): Promise<void> {
    const reader = await openStore(folder, { readOnly: true })
    await reader.backup(backup)
    await reader.close()
  }
  /** Restores the backup, which gets the `newer` jobs before the client reconnects. */
  async function restore(...newer: string[]): Promise<void> {
    proxy.target = undefined
    await kill(serving)
    if (newer.length > 0) {
      const restored = await openStore(backup)
      await restored.append(newer.map(job))
      await restored.close()
    }
    proxy.target = (await server({ folder: backup }, tokens)).port
    await vi.waitFor(() => store.head(), 30_000)
  }
  return { store, backUp, restore }
}

async function readersOf(store: Store) {
  const [ofHandler, ofWorker] = [new Set(), new Set()]
  const consume = (name: string, seen: Set<unknown>, distribute: boolean) =>
    store.consume(name, JOBS, ({ entity }) => void seen.add(entity), { from: 'start', distribute })
  const readers = [
    await consume('handler', ofHandler, false),
    await consume('worker', ofWorker, true),
    store.project(entities, JOBS),
  ] as const
  const seen = () => [[...ofHandler], [...ofWorker], readers[2].state]
  return { readers, seen }
}

test('those that have only passed lost events continue', async () => {
  const { store, backUp, restore } = await restorable()
  const { readers, seen } = await readersOf(store)
  await Promise.all(readers.map((reader) => reader.upTo()))
  await backUp()
  await store.append({ entity: 'lost', fact: 'other' })
  await Promise.all(readers.map((reader) => reader.upTo()))
  await restore()
  const receipt = await store.append(job('new'))
  expect(receipt.position).toBe(1)
  await Promise.all(readers.map((reader) => reader.upTo(receipt)))
  expect(seen()).toEqual(Array(3).fill(['kept', 'new']))
})

test('tables whose checkpoint is in the log continue, and others stop', async () => {
  const { store, backUp, restore } = await restorable()
  const [behind, ahead] = [memoryDatabase(), memoryDatabase()]
  const before = ({ entity }: RecordedEvent) => {
    if (entity === 'lost') throw new Error('not yet')
  }
  const failed = vi.fn()
  const slow = await counting(store, behind, { name: 'slow', before, onRetry: failed })
  const fast = await counting(store, ahead)
  await Promise.all([slow.upTo(), fast.upTo()])
  await backUp()
  await fast.upTo(await store.append(job('lost')))
  await vi.waitFor(() => expect(failed).toHaveBeenCalled(), 30_000)
  await restore()
  await slow.upTo(await store.append(job('new')))
  expect(countsIn(behind)).toEqual({ kept: 1, new: 1 })
  await expect(fast.stopped).rejects.toThrow('that the log does not have')
})

test('those that have had a lost event stop', async () => {
  const { store, backUp, restore } = await restorable()
  const { readers } = await readersOf(store)
  await backUp()
  await store.append(job('lost'))
  await Promise.all(readers.map((reader) => reader.upTo()))
  const stops = readers.map((one) => rejected(() => one.stopped, 'ERR_CHECKPOINT_DIVERGED'))
  await restore()
  await Promise.all(stops)
})

test('consumers whose start was lost stop, although the log has passed its position again', async () => {
  const { store, backUp, restore } = await restorable()
  await backUp()
  await store.append(job('lost'))
  const stops: Promise<unknown>[] = []
  for (const start of [{ from: 'now' }, { from: 2 }] as const)
    for (const distribute of [false, true]) {
      const options = { ...start, distribute }
      const consumer = await store.consume(`c${stops.length}`, JOBS, () => {}, options)
      stops.push(rejected(() => consumer.stopped, 'ERR_CHECKPOINT_DIVERGED'))
    }
  await restore('skipped', 'new')
  await Promise.all(stops)
})

test('consumers that the backup lacks begin again at their start', async () => {
  const { store, backUp, restore } = await restorable()
  await backUp()
  const seen: string[] = []
  for (const name of ['handler', 'worker']) {
    const options = { from: 'now', distribute: name === 'worker' } as const
    await store.consume(name, JOBS, ({ entity }) => void seen.push(`${name} ${entity}`), options)
  }
  await store.append({ entity: 'lost', fact: 'other' })
  await restore('new')
  await expect.poll(() => seen.sort(), { timeout: 30_000 }).toEqual(['handler new', 'worker new'])
})

test('a worker that is busy with a lost event during the restore stops', async () => {
  const { store, backUp, restore } = await restorable()
  let finish: (() => void) | undefined
  const handler = ({ entity }: RecordedEvent) =>
    entity === 'lost' && new Promise<void>((resolve) => (finish = resolve))
  const worker = await store.consume('c', JOBS, handler, {
    from: 'start',
    distribute: true,
    concurrency: 1,
  })
  await worker.upTo()
  await backUp()
  await store.append(job('lost'))
  await expect.poll(() => finish, { timeout: 30_000 }).toBeDefined()
  await restore()
  finish?.()
  await rejected(() => worker.stopped, 'ERR_CHECKPOINT_DIVERGED')
})

test.each([false, true])(
  'the check for lost events is repeated after a temporary error, with distribute: %s',
  async (distribute) => {
    const { store, backUp, restore } = await restorable()
    const consumer = await store.consume('c', JOBS, () => {}, { from: 'start', distribute })
    await backUp()
    await consumer.upTo(await store.append(job('lost')))
    const check = vi.spyOn(NewestDelivery.prototype, 'refuseIfLost')
    onTestFinished(() => check.mockRestore())
    check.mockRejectedValueOnce(fromData(unreachable('http://127.0.0.1', 'it is restarting')))
    await Promise.all([rejected(() => consumer.stopped, 'ERR_CHECKPOINT_DIVERGED'), restore()])
  },
)

test('a start beyond the log is refused, unless the consumer exists', async () => {
  const { store } = await restorable()
  const consume = (from: number) => store.consume('c', JOBS, () => {}, { from })
  await rejected(() => consume(100), 'ERR_POSITION_AHEAD')
  await (await consume(1)).close()
  expect((await consume(100)).active).toBe(true)
})

test('an earlier owner in the restored record is not taken for a second Store', async () => {
  const { store, backUp, restore } = await restorable()
  const first = await store.consume('c', JOBS, () => {}, { from: 'start' })
  await backUp()
  await first.close()
  await restore()
  const second = await store.consume('c', JOBS, () => {}, { from: 'start' })
  await second.upTo()
  expect(second.active).toBe(true)
})

test('latest() finds a replaced event when the restored log has as many deletions again', async () => {
  const { store, backUp, restore } = await restorable('admin')
  await backUp()
  await store.delete('kept')
  await store.latest(['kept', 'none'])
  await restore()
  const names = Array.from({ length: 50 }, (_, n) => `person:${n}`)
  // Large events make the read take several batches.
  const events = names.map((entity) => ({ entity, fact: 'key', payload: 'x'.repeat(200_000) }))
  const { lastPosition } = await store.append(events)
  const { pull } = Cursor.prototype
  const pulling = vi.spyOn(Cursor.prototype, 'pull')
  onTestFinished(() => pulling.mockRestore())
  pulling.mockImplementationOnce(async function (this: Cursor<unknown>) {
    const items = await pull.call(this)
    await store.append(events)
    await store.delete({ fact: 'key' }, { upTo: lastPosition })
    return items
  })
  expect((await store.latest(names)).map((event) => event?.entity)).toEqual(names)
})
