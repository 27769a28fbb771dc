// Nodes as processes on real servers, under load. `npm run stress cluster` is the long form.
// @module-tag slow
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from 'vitest'
import {
  hasNats,
  hasPostgres,
  type Nats,
  type Postgres,
  type Server,
  startNats,
  startPostgres,
} from '../helpers/journal-servers.js'
import { allowWarnings, OUTAGE_WARNINGS } from '../helpers/warnings.js'
import { Cluster } from './real/cluster.js'
import { deleteRows, deleteStream, replaceRow } from './real/damage.js'
import { judgeEnd, judgeStop } from './real/judge.js'
import type { Address } from './real/program.js'

allowWarnings(...OUTAGE_WARNINGS)

const timeout = 240_000
const SOUND = { lost: 0, doubled: 0, violations: [] }

async function underLoad(address: Address): Promise<Cluster> {
  const cluster = new Cluster(address)
  onTestFinished(() => cluster.stop())
  await cluster.start(2, 4)
  return cluster
}

async function outlastsKills(address: Address, server: Server): Promise<void> {
  const cluster = await underLoad(address)
  const writer = await cluster.writer()
  await writer.kill()
  await cluster.progress(cluster.callers.filter((caller) => caller !== writer))
  await writer.start()
  await server.restart()
  await cluster.progress()
  expect(await judgeEnd(cluster)).toMatchObject(SOUND)
}

describe.skipIf(!hasPostgres)('three nodes on PostgreSQL', { timeout }, () => {
  let postgres: Postgres
  const at = (name: string) => ({ name, connectionString: postgres.connectionString })
  beforeAll(async () => {
    postgres = await startPostgres()
  }, timeout)
  afterAll(() => postgres?.stop(), timeout)

  test('end equal, with every append and effect once, after a node and the server were killed', () =>
    outlastsKills(at('kills'), postgres.primary))

  test('stop and name the item when the last rows are deleted', async () => {
    const cluster = await underLoad(at('deleted'))
    expect(await judgeStop(cluster, await deleteRows(cluster, postgres))).toMatchObject(SOUND)
  })

  test('stop and name the item when it is replaced', async () => {
    const cluster = await underLoad(at('replaced'))
    expect(await judgeStop(cluster, await replaceRow(cluster, postgres))).toMatchObject(SOUND)
  })
})

describe.skipIf(!hasNats)('three nodes on NATS', { timeout }, () => {
  let nats: Nats
  const at = (name: string) => ({ name, servers: nats.servers })
  beforeAll(async () => {
    nats = await startNats()
  }, timeout)
  afterAll(() => nats?.stop(), timeout)

  test('end equal, with every append and effect once, after a node and the server were killed', () =>
    outlastsKills(at('kills'), nats.nodes[0] as Server))

  test('stop and name the item when the stream is made anew', async () => {
    const cluster = await underLoad(at('deleted'))
    expect(await judgeStop(cluster, await deleteStream(cluster, nats))).toMatchObject(SOUND)
  })
})
