// Workers in processes that are killed, frozen and partitioned: every effect is stored once, and each entity stays in order.
// @module-tag slow
import { setTimeout as sleep } from 'node:timers/promises'
import * as fc from 'fast-check'
import { expect, test, vi } from 'vitest'
import type { Store } from '../../index.js'
import { MemoryJournal } from '../cluster/memory-journal.js'
import { servedNode } from '../cluster/nodes.js'
import { cases, SCALE } from '../helpers/seeded.js'
import { openStore, temporaryFolder } from '../helpers/stores.js'
import { relayTo } from '../helpers/test-relay.js'
import { served, TOKENS, tokensFile } from '../server/servers.js'
import { kill, program } from './processes.js'

vi.setConfig({ testTimeout: 180_000 * SCALE })

const LEASE_MS = 300
const ENTITIES = [...'abcdefghijkl']
const FAULTS = ['kill', 'freeze', 'partition', 'cut'] as const

const WORKER = `
  const store = await (given.folder ? Store.open(given.folder, { shared: true }) : Store.connect(given.url, { token: given.token }))
  const pause = (ms) => new Promise((resolve) => setTimeout(resolve, ms))
  const handle = async ({ entity, version, position }, { append, attempt }) => {
    await pause(position % 40)
    await append({ entity: 'effects:' + entity, fact: 'done', payload: { version, pid: process.pid } })
    await pause(position % 30)
    if (attempt === 1 && position % 11 === 0) throw new Error('once')
  }
  const options = { distribute: true, concurrency: 3, leaseMs: ${LEASE_MS}, attempts: 1000, retryDelayMs: [5, 50], onRetry() {} }
  await store.consume('work', { fact: 'job' }, handle, { from: 'start', ...options })
  console.log('ready')`

interface Setup {
  readonly ports?: readonly (number | undefined)[]
  readonly folder?: string
  /** Is called after the workers have started, so that one of them writes a shared store. */
  open(): Store | Promise<Store>
}

const SETUPS: Record<string, () => Promise<Setup>> = {
  shared: async (folder = temporaryFolder()) => ({
    folder,
    open: () => openStore(folder, { shared: true }),
  }),
  async connected() {
    const { store, port } = await served({ host: '127.0.0.1', tokens: tokensFile() })
    return { ports: [port], open: () => store }
  },
  async 'on nodes'(journal = new MemoryJournal()) {
    const [a, b] = [await servedNode(journal), await servedNode(journal)]
    return { ports: [a.proxy.target, b.proxy.target], open: () => a.store }
  },
}

async function workerOf({ folder, ports = [] }: Setup, index: number) {
  const relay = await relayTo(ports[index % ports.length])
  const start = () => program(WORKER, { folder, url: relay.url, token: TOKENS.append })
  let child = start()
  await child.printed('ready')
  return {
    async kill() {
      expect(child.process.exitCode, 'a worker has ended by itself').toBeNull()
      await kill(child)
      child = start()
      await child.printed('ready')
    },
    async freeze() {
      child.process.kill('SIGSTOP')
      await sleep(2 * LEASE_MS)
      child.process.kill('SIGCONT')
    },
    async partition() {
      if (folder !== undefined) return this.kill()
      relay.partition()
      await sleep(2 * LEASE_MS)
      relay.heal()
    },
    cut: () => relay.reset(),
  }
}

test.skipIf(process.platform === 'win32').each(Object.entries(SETUPS))('%s', async (_, setUp) => {
  const setup = await setUp()
  const workers = [await workerOf(setup, 0), await workerOf(setup, 1), await workerOf(setup, 2)]
  const store = await setup.open()
  const steps = await fc.sample(fc.record({ worker: fc.nat(2), afterMs: fc.nat(60) }), cases(8))
  for (const [index, { worker, afterMs }] of steps.entries()) {
    await store.append([...ENTITIES, ...ENTITIES].map((entity) => ({ entity, fact: 'job' })))
    await sleep(afterMs)
    await workers[index === 0 ? 0 : worker]?.[FAULTS[index % FAULTS.length] ?? 'kill']()
  }
  await vi.waitFor(
    async () => {
      expect(await store.query({ fact: 'done' }).count()).toBeGreaterThanOrEqual(
        2 * steps.length * ENTITIES.length,
      )
      expect(await store.consumers.get('work')).toMatchObject({ unfinished: 0, parked: 0 })
    },
    { timeout: 90_000, interval: 100 },
  )
  await store.sync()
  const pids = new Set()
  for (const entity of ENTITIES) {
    const events = await store.stream(`effects:${entity}`).toArray()
    const effects = events.map(({ payload }) => payload as { version: number; pid: number })
    expect(effects.map(({ version }) => version)).toEqual([...Array(2 * steps.length).keys()])
    for (const { pid } of effects) pids.add(pid)
  }
  expect(pids.size).toBeGreaterThan(1)
})
