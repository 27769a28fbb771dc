import { stringifyJson } from '../../base/platform.js'
import type { Damage, LostEvents } from '../../types/index.js'
import { command, DAMAGED, OUTPUT } from '../command.js'
import { SERVER } from '../servers.js'
import { withReader } from '../stores.js'
import { counted, eventsOfEntities, grouped, type Terminal } from '../terminal.js'

export const verify = command({
  summary: 'read every byte, and look for damage',
  words: 'DIR',
  options: {
    entity: {
      type: 'string',
      short: 'e',
      value: 'NAME',
      help: 'verify the events of this entity only',
    },
    ...OUTPUT,
    ...SERVER,
  },
  examples: ['tetralog verify data', 'tetralog verify backup && echo intact'],
  notes: `The exit code is ${DAMAGED} if something is damaged.`,
  async run(call) {
    const { terminal, signal, values } = call
    const { entity } = values
    terminal.endWithReader()
    return withReader(call, async (store) => {
      const report = await store.verify({ entity, signal, onProgress: terminal.progress })
      if (!terminal.isTable) await terminal.line(stringifyJson(report))
      else if (report.ok) {
        await terminal.line(
          `${eventsOfEntities(report)} ${report.events === 1 ? 'is' : 'are'} whole`,
        )
      } else await writeDamage(terminal, report.damage)
      if (terminal.isTable && report.lost !== undefined)
        await writeLostEvents(terminal, report.lost)
      return report.ok ? undefined : DAMAGED
    })
  },
})

/** Most damaged stretches, ranges or names that a table lists. The JSON has all. */
const LISTED_MAX = 50

function listed(items: readonly string[]): string {
  const more = items.length - LISTED_MAX
  return items.slice(0, LISTED_MAX).join(', ') + (more > 0 ? ` and ${grouped(more)} more` : '')
}

export function positionsOf(ranges: LostEvents['ranges']): string {
  const texts = ranges.map(({ from, to }) => (from === to ? `${from}` : `${from} to ${to}`))
  const isOne = ranges.length === 1 && ranges[0]?.from === ranges[0]?.to
  return `${isOne ? 'position' : 'positions'} ${listed(texts)}`
}

export async function writeLostEvents(terminal: Terminal, lost: LostEvents): Promise<void> {
  const { events, ranges, entities, unattributed } = lost
  await terminal.say(`lost: ${counted(events, 'event', 'events')} at ${positionsOf(ranges)}`)
  if (entities.length > 0) await terminal.say(`lost: events of ${listed(entities)}`)
  if (unattributed > 0) {
    await terminal.say(
      `lost: ${counted(unattributed, 'event whose entity is', 'events whose entities are')} unknown`,
    )
  }
}

export async function writeDamage(terminal: Terminal, damage: readonly Damage[]): Promise<void> {
  for (const { file, segment, offset, reason, positions, entities } of damage.slice(
    0,
    LISTED_MAX,
  )) {
    const named = file ?? (segment === 0 ? 'MANIFEST' : `segment ${segment}`)
    const where = segment === 0 ? named : `${named}, byte ${offset}`
    const what = positions === undefined ? '' : `, ${positionsOf([positions])}`
    const whose = entities.length === 0 ? '' : `, of ${entities.slice(0, 5).join(', ')}`
    await terminal.say(`damaged: ${where}: ${reason}${what}${whose}`)
  }
  const more = damage.length - LISTED_MAX
  if (more > 0) await terminal.say(`damaged: ${counted(more, 'more place', 'more places')}`)
}
