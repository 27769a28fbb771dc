// The cases of `npm run stress cluster`.
import { randomInt } from 'node:crypto'
import { setTimeout as sleep } from 'node:timers/promises'
import {
  isNatsRecent,
  type Nats,
  natsVersion,
  type Postgres,
  type Server,
  startNats,
  startPostgres,
} from '../../helpers/journal-servers.js'
import type { Relay } from '../../helpers/relay.js'
import type { Cluster, Linked } from './cluster.js'
import { deleteRows, deleteStream, lastRow, replaceMessage, replaceRow } from './damage.js'
import type { Damage } from './judge.js'

/** A fault lasts longer than an append waits for the journal, and than a consumer waits for a silent node. */
export const FAULT_MS = 12_000

/** Does something to a cluster under load. Resolves when it has recovered, or with the damage that stays. */
type Fault<S> = (cluster: Cluster, servers: S) => Promise<Damage | undefined> | Promise<void>

export interface Case {
  readonly name: string
  readonly linked: Linked
  /** Why it cannot run here. */
  readonly leftOut: string | undefined
  start(): Promise<{ servers: Postgres | Nats; fault(cluster: Cluster): ReturnType<Fault<never>> }>
}

function on<S extends Postgres | Nats>(journal: string, start: () => Promise<S>, leftOut?: string) {
  return (what: string, fault: Fault<S>, linked: Linked = 2): Case => ({
    name: `${journal}, ${linked} of 3 nodes linked: ${what}`,
    linked,
    leftOut,
    async start() {
      const servers = await start()
      return { servers, fault: (cluster) => fault(cluster, servers) }
    },
  })
}

const onePostgres = on('one PostgreSQL', () => startPostgres())
const twoPostgres = on('PostgreSQL with a synchronous standby', () =>
  startPostgres({ standby: true }),
)
const asyncPostgres = on('PostgreSQL with an asynchronous standby', async () => {
  const postgres = await startPostgres({ standby: true })
  await postgres.query("ALTER SYSTEM SET synchronous_standby_names = ''")
  await postgres.query('SELECT pg_reload_conf()')
  return postgres
})
const oneNats = on('one NATS server', () => startNats())
const threeNats = on(
  'three NATS servers',
  () => startNats({ count: 3 }),
  isNatsRecent
    ? undefined
    : `Clusters of old servers can lose items. Put nats-server 2.15 or newer into PATH: this is ${natsVersion}.`,
)

async function killed(one: Pick<Server, 'kill' | 'start'>, ms = FAULT_MS): Promise<void> {
  await one.kill()
  await sleep(ms)
  await one.start()
}

async function frozen(one: Pick<Server, 'freeze' | 'thaw'>, ms = FAULT_MS): Promise<void> {
  one.freeze()
  await sleep(ms)
  one.thaw()
}

async function cut(relays: readonly Relay[], ms = FAULT_MS): Promise<void> {
  for (const relay of relays) relay.partition()
  await sleep(ms)
  for (const relay of relays) relay.heal()
}

const anyOf = <T>(all: readonly T[]) => all[randomInt(all.length)] as T
const standbyOf = ({ standby }: Postgres) => standby as Server
const leaderOf = ({ address }: Cluster, nats: Nats) => nats.leaderOf(address.name)
const linksOf = ({ nodes }: Cluster) => nodes.map(({ fromNodes }) => fromNodes)

async function followerOf(cluster: Cluster, nats: Nats): Promise<Server> {
  const leader = await leaderOf(cluster, nats)
  return anyOf(nats.nodes.filter((server) => server !== leader))
}

/** For half a minute, short faults of the nodes overlap with those of one server at a time. */
async function storm(cluster: Cluster, servers: readonly Server[]): Promise<void> {
  const end = Date.now() + 30_000
  const repeat = async (faults: ((ms: number) => Promise<unknown>)[], mostPauseMs: number) => {
    while (Date.now() < end) {
      await anyOf(faults)(randomInt(3000))
      await sleep(randomInt(mostPauseMs))
    }
  }
  const node = () => anyOf(cluster.nodes)
  const reset = async () => {
    const { toJournal, fromNodes, fromClient } = node()
    for (const relay of [...toJournal, fromNodes, fromClient]) relay.reset()
  }
  await Promise.all([
    repeat([(ms) => killed(anyOf(servers), ms), (ms) => frozen(anyOf(servers), ms)], 10_000),
    repeat([(ms) => killed(node(), ms), (ms) => frozen(node().member, ms)], 2000),
    repeat([(ms) => cut(node().toJournal, ms), (ms) => cut(linksOf(cluster), ms)], 2000),
    repeat([reset], 1500),
  ])
}

const ofTheWriter: [string, Fault<unknown>][] = [
  ['the writing node is killed', async (cluster) => killed(await cluster.writer())],
  ['the writing node is frozen', async (cluster) => frozen((await cluster.writer()).member)],
  [
    'the writing node is cut off from the journal',
    async (cluster) => cut((await cluster.writer()).toJournal),
  ],
]

export const cases: readonly Case[] = [
  twoPostgres('the primary is killed, the standby promoted at once', async (_, postgres) => {
    await postgres.primary.kill()
    await postgres.promote()
  }),
  twoPostgres(
    'the primary is frozen, the standby promoted at once, the old primary thawed',
    async (cluster, postgres) => {
      postgres.primary.freeze()
      await postgres.promote()
      await cluster.progress()
      postgres.primary.thaw()
      // New connections find two primaries.
      for (const { toJournal } of cluster.nodes) for (const relay of toJournal) relay.reset()
    },
  ),
  twoPostgres('the standby is killed', (_, postgres) => killed(standbyOf(postgres))),
  twoPostgres('the standby is frozen', (_, postgres) => frozen(standbyOf(postgres))),
  asyncPostgres('the standby is behind when it is promoted', async (cluster, postgres) => {
    await standbyOf(postgres).kill()
    await cluster.progress()
    await postgres.primary.kill()
    await standbyOf(postgres).start()
    await postgres.promote()
    return { reason: 'shortened', item: (await lastRow(cluster, postgres)) + 1 } as const
  }),
  onePostgres('the server is killed and started at once', (_, { primary }) => primary.restart()),
  onePostgres('the server is frozen', (_, { primary }) => frozen(primary)),
  threeNats('the leader is killed', async (cluster, nats) => killed(await leaderOf(cluster, nats))),
  threeNats('the leader is frozen', async (cluster, nats) => frozen(await leaderOf(cluster, nats))),
  threeNats('a follower is killed', async (cluster, nats) =>
    killed(await followerOf(cluster, nats)),
  ),
  threeNats('a follower is frozen', async (cluster, nats) =>
    frozen(await followerOf(cluster, nats)),
  ),
  threeNats('all servers are killed and started at once', async (_, { nodes }) => {
    await Promise.all(nodes.map((server) => server.restart()))
  }),
  oneNats('the server is killed and started at once', (_, { nodes }) => anyOf(nodes).restart()),
  oneNats('the server is frozen', (_, { nodes }) => frozen(anyOf(nodes))),
  ...ofTheWriter.flatMap(([what, fault]) => [
    twoPostgres(what, fault, 3),
    twoPostgres(what, fault, 0),
    threeNats(what, fault),
  ]),
  twoPostgres('the nodes are cut off from each other', (cluster) => cut(linksOf(cluster)), 3),
  twoPostgres('faults of all kinds overlap', (cluster, postgres) =>
    storm(cluster, [postgres.primary, standbyOf(postgres)]),
  ),
  threeNats('faults of all kinds overlap', (cluster, { nodes }) => storm(cluster, nodes)),
  onePostgres('the last rows are deleted', deleteRows),
  onePostgres('the last item is replaced', replaceRow),
  oneNats('the stream is deleted', deleteStream),
  oneNats('the last item is replaced', replaceMessage),
]
