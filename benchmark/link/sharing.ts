// Processes that write one directory: their appends beside those to one file of SQLite, and the death of the writer.
import { mkdtempSync } from 'node:fs'
import { join } from 'node:path'
import type { Peer } from '../contenders/peer.js'
import { inFreshFolder } from '../contenders/subjects.js'
import { type Contender, milliseconds, type Settings } from '../measurement.js'
import type { Measure } from '../program.js'
import { entityCount } from '../workload.js'
import type { Work } from './callers.js'
import { Member } from './processes.js'

const processes = 4
export const callersOfEach = [1, 16] as const
const nameOfSharing = (callers: number) =>
  `append, ${processes} processes with ${callers} ${callers === 1 ? 'caller' : 'callers'} each`
const nameOfTakeover = 'from a kill of the writer to the next append'

/** A round lasts for a time, because SQLite lets one process wait while another goes on. */
const eventsForOneMs = 40

function workOf(member: number, callers: number): Work {
  const entities = entityCount / processes
  return { firstEntity: member * entities, entities, callers }
}

export async function sharing(settings: Settings, peers: readonly Peer[], measure: Measure) {
  const ms = settings.events / eventsForOneMs
  const everyone: Member[] = []
  const team = async (open: (member: Member, path: string) => Promise<void>) => {
    const path = mkdtempSync(join(settings.folder, 'shared-'))
    const members = Array.from({ length: processes }, () => new Member())
    everyone.push(...members)
    for (const member of members) await open(member, path)
    return async (callers: number) => {
      const end = Date.now() + ms
      const counts = await Promise.all(
        members.map((member, nth) => member.order('appendUntil', workOf(nth, callers), end)),
      )
      return (counts.reduce((sum, count) => sum + count) / ms) * 1000
    }
  }
  try {
    const teams: (Omit<Contender, 'round'> & { run(callers: number): Promise<number> })[] = []
    const run = await team((member, path) => member.order('share', path))
    teams.push({ name: 'shared: true', kind: 'tetralog', run })
    for (const { name, version } of peers) {
      const run = await team((member, path) => member.order('sharePeer', path, name))
      teams.push({ name: `${name} ${version}`, kind: 'peer', run })
    }
    for (const callers of callersOfEach) {
      const contenders = teams.map(({ run, ...who }) => ({ ...who, round: () => run(callers) }))
      await measure({
        name: nameOfSharing(callers),
        unit: 'events/s',
        size: `${ms} ms`,
        contenders,
      })
    }
  } finally {
    await Promise.all(everyone.map((member) => member.kill()))
  }
}

export function takeover(settings: Settings, measure: Measure) {
  const round = () =>
    inFreshFolder(settings, async (path) => {
      await using writer = new Member()
      await using heir = new Member()
      await writer.order('share', path)
      await heir.order('share', path)
      await writer.order('appendSome', workOf(0, 64), settings.events)
      await heir.order('appendSome', workOf(1, 1), 1)
      return await milliseconds(async () => {
        await writer.kill()
        await heir.order('appendSome', workOf(1, 1), 1)
      })
    })
  return measure({
    name: nameOfTakeover,
    unit: 'ms',
    size: `after ${settings.events} events`,
    contenders: [{ name: 'shared: true', kind: 'tetralog', round }],
  })
}
