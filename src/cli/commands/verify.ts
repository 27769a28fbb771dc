import { stringifyJson } from '../../platform.js'
import type { Damage } from '../../types.js'
import { command, DAMAGED, OUTPUT } from '../command.js'
import { SERVER } from '../servers.js'
import { withReader } from '../stores.js'
import { grouped, type Terminal } from '../terminal.js'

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
  examples: ['tetralog verify data', 'tetralog verify backup && echo whole'],
  notes: `The exit code is ${DAMAGED} if something is damaged.`,
  async run(call) {
    const { terminal, signal, values } = call
    const { entity } = values
    terminal.endWithReader()
    return withReader(call, async (store) => {
      const report = await store.verify({ entity, signal, onProgress: terminal.progress })
      if (!terminal.isTable) await terminal.line(stringifyJson(report))
      else if (report.ok) {
        const count = `${grouped(report.events)} events of ${grouped(report.entities)} entities`
        await terminal.line(`${count} are whole`)
      } else await writeDamage(terminal, report.damage)
      return report.ok ? undefined : DAMAGED
    })
  },
})

export async function writeDamage(terminal: Terminal, damage: readonly Damage[]): Promise<void> {
  for (const { file, segment, offset, reason, positions, entities } of damage) {
    const named = file ?? (segment === 0 ? 'MANIFEST' : `segment ${segment}`)
    const where = segment === 0 ? named : `${named}, byte ${offset}`
    const what = positions === undefined ? '' : `, positions ${positions.from} to ${positions.to}`
    const whose = entities.length === 0 ? '' : `, of ${entities.slice(0, 5).join(', ')}`
    await terminal.say(`damaged: ${where}: ${reason}${what}${whose}`)
  }
}
