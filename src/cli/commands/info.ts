import { resolve } from 'node:path'
import { isServerUrl } from '../../arguments/address.js'
import { stringifyJson } from '../../platform.js'
import { command, OUTPUT } from '../command.js'
import { timeOf } from '../events.js'
import { SERVER } from '../servers.js'
import { withReader } from '../stores.js'
import { textOf } from '../table.js'
import { grouped, size } from '../terminal.js'

export const info = command({
  summary: 'show what a store holds, and how it is',
  words: 'DIR',
  options: { ...OUTPUT, ...SERVER },
  examples: [
    'tetralog info data',
    'tetralog info data | jq .events',
    'tetralog info http://localhost:2113',
  ],
  async run(call) {
    const { words, terminal } = call
    terminal.endWithReader()
    await withReader(call, async (store) => {
      const { events, entities, head, bytes, segments } = await store.stats()
      // The event at the head may be deleted.
      const [newest] = await store.all({ backwards: true, limit: 1 }).toArray()
      const place = words[0] as string
      const path = isServerUrl(place) ? place : resolve(place)
      const { id, damage } = store
      if (!terminal.isTable) {
        const checkpoint = newest?.checkpoint ?? ''
        const all = { path, id, events, entities, head, checkpoint, bytes, segments, damage }
        return terminal.line(stringifyJson(all))
      }
      const lines = {
        path,
        id,
        events: grouped(events),
        entities: grouped(entities),
        newest:
          newest === undefined
            ? 'none'
            : `${newest.entity} ${newest.fact}, ${textOf(timeOf(newest.clock))}`,
        size: `${size(bytes)} in ${segments} ${segments === 1 ? 'file' : 'files'}`,
        damage: damage.length === 0 ? 'none known' : damage.map(({ reason }) => reason).join('; '),
      }
      for (const [name, value] of Object.entries(lines)) {
        await terminal.say(`${name.padEnd(10)}${value}`)
      }
    })
    return undefined
  },
})
