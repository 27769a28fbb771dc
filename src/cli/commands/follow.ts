import { command, OUTPUT } from '../command.js'
import { EventWriter } from '../events.js'
import { AFTER, FILTERS, filterOf, resumePointOf } from '../filters.js'
import { STORE, withReader } from '../stores.js'

export const follow = command({
  summary: 'print new events as they are stored, until ^C',
  usage: 'DIR',
  options: {
    ...FILTERS,
    after: AFTER,
    partial: { type: 'boolean', help: 'skip events that have expired, instead of failing' },
    ...OUTPUT,
    ...STORE,
  },
  examples: [
    'tetralog follow data',
    "tetralog follow data --fact placed --after start | jq '.payload.total'",
  ],
  notes: `It begins at the end of the log, unless you pass --after. If DIR is a URL, it reconnects for as long
as it takes, and misses no event.`,
  async run(call) {
    const { values, terminal, signal } = call
    const start =
      values.after === undefined ? { from: 'now' as const } : { after: resumePointOf(values.after) }
    const filter = filterOf(values)
    terminal.stopWhenOutputCloses()
    await withReader(call, async (store) => {
      const writer = new EventWriter(terminal)
      const options = { ...start, partial: values.partial, signal }
      for await (const events of store.subscribe(filter, options).batches()) {
        for (const event of events) await writer.add(event)
        await writer.flush()
      }
    })
    return undefined
  },
})
