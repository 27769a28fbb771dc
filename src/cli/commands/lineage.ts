import { command, OUTPUT, UsageError } from '../command.js'
import { EventWriter } from '../events.js'
import { STORE, withReader } from '../stores.js'

export const lineage = command({
  summary: 'show the causes and effects around an event',
  usage: 'DIR POSITION',
  options: { dot: { type: 'boolean', help: 'print a graph for Graphviz' }, ...OUTPUT, ...STORE },
  examples: [
    'tetralog lineage data 17',
    'tetralog lineage data 17 --dot | dot -Tsvg > lineage.svg',
  ],
  notes: `It prints the events that belong to the same correlation as the event at POSITION.`,
  async run(call) {
    const { args, values, terminal } = call
    const [, position = ''] = args
    if (!/^\d+$/.test(position))
      throw new UsageError(`POSITION must be a whole number from 0, not '${position}'`)
    terminal.stopWhenOutputCloses()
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
