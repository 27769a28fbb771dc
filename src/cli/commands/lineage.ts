import { command, OUTPUT, UsageError } from '../command.js'
import { EventWriter } from '../events.js'
import { STORE, withReader } from '../stores.js'

export const lineage = command({
  summary: 'show the causes and effects around an event',
  words: 'DIR POSITION',
  options: { dot: { type: 'boolean', help: 'write a graph for Graphviz' }, ...OUTPUT, ...STORE },
  examples: [
    'tetralog lineage data 17',
    'tetralog lineage data 17 --dot | dot -Tsvg > lineage.svg',
  ],
  async run(call) {
    const { words, values, terminal } = call
    const [, position = ''] = words
    if (!/^\d+$/.test(position))
      throw new UsageError(`POSITION must be a whole number from 0, not '${position}'`)
    terminal.endWithReader()
    await withReader(call, async (store) => {
      const event = await store.event(Number(position))
      if (event === undefined) throw new Error(`there is no event at position ${position}`)
      const { events, toDot } = await store.lineage(event)
      if (values.dot) return terminal.line(toDot().trimEnd())
      const writer = new EventWriter(terminal)
      for (const one of events) await writer.add(one)
      await writer.flush()
    })
    return undefined
  },
})
