// What a StatefulSet does to nodes: each loses its disk in turn under load, and is started again with the same command.
// @module-tag slow
import { randomUUID } from 'node:crypto'
import { rmSync } from 'node:fs'
import { setTimeout } from 'node:timers/promises'
import { expect, onTestFinished, test, vi } from 'vitest'
import { type Journal, Store } from '../../index.js'
import { homeOf } from '../../src/cluster/interface/journal-home.js'
import { natsJournal } from '../../src/cluster/journals/nats.js'
import { postgresJournal } from '../../src/cluster/journals/postgres.js'
import {
  freePort,
  hasNats,
  hasPostgres,
  startNats,
  startPostgres,
} from '../helpers/journal-servers.js'
import { SCALE } from '../helpers/seeded.js'
import { temporaryFolder } from '../helpers/stores.js'
import { allowWarnings } from '../helpers/warnings.js'
import { startServe } from '../server/serve-process.js'
import { bearer, eventually, TOKENS } from '../server/servers.js'
import { expectEqual } from './nodes.js'

allowWarnings('JOURNAL_UNSAFE')

const testTimeout = 240_000 * SCALE
vi.setConfig({ testTimeout })

const name = 'shop'
const headers = bearer(TOKENS.admin)

/** Appends at all nodes, and retries at the next one with the same id. */
function startLoad(urls: readonly string[]) {
  const acknowledged = new Map<string, number>()
  let [isStopping, isOver] = [false, false]
  onTestFinished(() => {
    isOver = true
  })
  const write = async (nth: number): Promise<void> => {
    for (let id = randomUUID(), at = nth; !isOver; at++) {
      const body = JSON.stringify({ id, entity: `writer:${nth}`, fact: 'wrote' })
      const receipt = await fetch(`${urls[at % urls.length]}/events`, {
        method: 'POST',
        body,
        headers,
      })
        .then((answer) =>
          answer.ok ? (answer.json() as Promise<{ position: number }>) : undefined,
        )
        .catch(() => undefined)
      if (receipt !== undefined) {
        acknowledged.set(id, receipt.position)
        if (isStopping) return
        id = randomUUID()
      }
      await setTimeout(10)
    }
  }
  const writing = Promise.all([0, 1, 2, 3].map(write))
  return {
    acknowledged,
    progress(goal = acknowledged.size + 20) {
      return eventually(() => expect(acknowledged.size).toBeGreaterThan(goal))
    },
    stop() {
      isStopping = true
      return writing
    },
  }
}

async function loseEachDisk(address: string, journal: Journal, clones: boolean): Promise<void> {
  const ports = new Set<number>()
  while (ports.size < 3) ports.add(await freePort())
  const nodes = [...ports].map((port) => {
    const [folder, url] = [temporaryFolder(), `http://127.0.0.1:${port}`]
    const flags = `--create --host 127.0.0.1 --port ${port} --node-url ${url} --node-token ${TOKENS.admin} --journal ${address} --journal-name ${name}`
    const start = () => startServe([folder, ...flags.split(' ')], testTimeout)
    return { folder, url, start, process: start() }
  })
  for (const node of nodes) await node.process.started()
  const load = startLoad(nodes.map(({ url }) => url))
  await load.progress()
  await journal.prune(2).finally(() => journal.close())
  // On PostgreSQL, the nodes soon notice that the journal no longer has the whole store, and upload a base.
  const hasBase = async () => expect((await homeOf(journal)?.list())?.length).toBeGreaterThan(0)
  if (!clones) await vi.waitFor(hasBase, 30_000).finally(() => journal.close())

  for (const node of Array.from({ length: SCALE }, () => nodes).flat()) {
    await node.process.stop('SIGKILL')
    rmSync(node.folder, { recursive: true })
    await load.progress()
    const newest = Math.max(...load.acknowledged.values())
    node.process = node.start()
    await node.process.started()
    await eventually(async () => expect((await fetch(`${node.url}/health/ready`)).status).toBe(200))
    await using files = await Store.open(node.folder, { readOnly: true })
    expect(await files.head()).toBeGreaterThanOrEqual(newest)
    expect(node.process.logs('cloning').length > 0).toBe(clones)
    await load.progress()
  }

  await load.stop()
  const stores = await Promise.all(
    nodes.map(({ url }) => Store.connect(url, { token: TOKENS.admin })),
  )
  try {
    await expectEqual(...stores)
    const stored = await (stores[0] as Store).all().toArray()
    expect(stored.map(({ id, position }) => [id, position])).toEqual(
      [...load.acknowledged].sort(([, one], [, other]) => one - other),
    )
  } finally {
    for (const store of stores) await store.close()
  }
}

test.skipIf(!hasPostgres)(
  'no event is lost with the disks of all nodes, on PostgreSQL',
  async () => {
    const { connectionString, stop } = await startPostgres()
    onTestFinished(stop)
    await loseEachDisk(connectionString, postgresJournal({ connectionString, name }), false)
  },
)

test.skipIf(!hasNats)('no event is lost with the disks of all nodes, on NATS', async () => {
  const { servers, stop } = await startNats()
  onTestFinished(stop)
  await loseEachDisk(servers.join(), natsJournal({ servers, name }), true)
})
