// Appends through a journal beside inserts into a table, and the way of an event from one node to another.
import { randomUUID } from 'node:crypto'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import {
  freePort,
  isNatsRecent,
  type Nats,
  natsVersion,
  type Postgres,
} from '../../__test__/helpers/journal-servers.js'
import { inFreshFolder } from '../contenders/subjects.js'
import { Member } from '../link/processes.js'
import { type Contender, median, type Settings } from '../measurement.js'
import type { Measure } from '../program.js'
import { entityCount } from '../workload.js'
import type { Orders } from './member.js'

const nameOfMany = 'append, 64 callers'
const nameOfLone = 'append, 1 caller'
const wayOfLinked = 'three linked nodes, PostgreSQL'
const nameOfNats = `NATS ${natsVersion}${isNatsRecent ? '' : ' without syncs'}`
const pools = [8, 24, 64]

/** A round lasts for a time, because nodes that take turns do not end together. */
export const eventsForOneMs = 40
const eventsForOneArrival = 200
const warmingShare = 0.2

type Team = readonly Member<Orders>[]
type Journal = { readonly connectionString: string } | { readonly servers: string[] }

/** Does the work with new nodes of a new journal. */
function asNodes<T>(
  settings: Settings,
  team: Team,
  { journal, isLinked = false }: { readonly journal: Journal; readonly isLinked?: boolean },
  work: () => Promise<T>,
): Promise<T> {
  return inFreshFolder(settings, async (folder) => {
    const [name, token, tokens] = [randomUUID(), randomUUID(), join(folder, 'tokens')]
    writeFileSync(tokens, `admin ${token}\n`, { mode: 0o600 })
    for (const [nth, member] of team.entries()) {
      const link = isLinked ? ([{ port: await freePort(), token, tokens }] as const) : ([] as const)
      await member.order('join', join(folder, `${nth}`), { ...journal, name }, ...link)
    }
    const result = await work()
    await Promise.all(team.map((member) => member.order('close')))
    return result
  })
}

export async function rateOf(team: Team, callers: number, ms: number): Promise<number> {
  const entities = Math.floor(entityCount / team.length)
  const appendFor = (ms: number) => {
    const end = Date.now() + ms
    return Promise.all(
      team.map((member, nth) => {
        const own = Math.floor((callers + nth) / team.length)
        return member.order(
          'appendUntil',
          { firstEntity: nth * entities, entities, callers: own },
          end,
        )
      }),
    )
  }
  await appendFor(ms * warmingShare)
  return ((await appendFor(ms)).reduce((sum, count) => sum + count) / ms) * 1000
}

export async function writing(
  settings: Settings,
  postgres: Postgres,
  nats: Nats,
  measure: Measure,
) {
  await using first = new Member<Orders>('cluster/member.js')
  await using second = new Member<Orders>('cluster/member.js')
  await using third = new Member<Orders>('cluster/member.js')
  const { connectionString } = postgres
  const journals = { PostgreSQL: { connectionString }, [nameOfNats]: { servers: nats.servers } }
  const ms = settings.events / eventsForOneMs

  const nodes = (
    name: string,
    team: Team,
    callers: number,
    journal: Journal,
    isLinked = false,
  ): Contender => ({
    name,
    kind: 'tetralog',
    round: () => asNodes(settings, team, { journal, isLinked }, () => rateOf(team, callers, ms)),
  })
  const oneNode = (callers: number) =>
    Object.entries(journals).map(([name, journal]) =>
      nodes(`one node, ${name}`, [first], callers, journal),
    )
  const table = (callers: number, pool: number): Contender => ({
    name: `a table, pool of ${pool}`,
    kind: 'peer',
    async round() {
      await first.order('makeTable', connectionString, pool)
      const rate = await rateOf([first], callers, ms)
      await first.order('close')
      return rate
    },
  })
  const three = [first, second, third]
  const about = { unit: 'events/s', size: `${ms} ms` } as const
  await measure({
    ...about,
    name: nameOfMany,
    contenders: [
      ...oneNode(64),
      nodes(wayOfLinked, three, 64, journals.PostgreSQL, true),
      nodes('three unlinked nodes, PostgreSQL', three, 64, journals.PostgreSQL),
      ...pools.map((pool) => table(64, pool)),
    ],
  })
  await measure({ ...about, name: nameOfLone, contenders: [...oneNode(1), table(1, 1)] })

  const count = Math.ceil(settings.events / eventsForOneArrival)
  const warming = Math.ceil(count * warmingShare)
  const arrivals = async (journal: Journal) => {
    const [times] = await asNodes(settings, [first, second], { journal }, () =>
      Promise.all([second.order('receive', warming + count), first.order('send', warming + count)]),
    )
    return times.slice(warming).sort((a, b) => a - b)
  }
  await measure({
    name: 'from an append to its arrival on another node',
    unit: 'ms',
    size: `${count} appends`,
    contenders: Object.entries(journals).flatMap(([name, journal]): Contender[] => {
      // Both figures are of one round: contenders take their turns in order.
      let times: number[]
      const round = async () => {
        times = await arrivals(journal)
        return median(times)
      }
      const p99 = () => times[Math.ceil(0.99 * count) - 1] as number
      return [
        { name: `${name}, median`, kind: 'tetralog', round },
        { name: `${name}, p99`, kind: 'tetralog', round: p99 },
      ]
    }),
  })
}
