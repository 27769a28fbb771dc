import type { Query } from '../../types/index.js'
import { command, OUTPUT } from '../command.js'
import { EventWriter } from '../events.js'
import { AFTER, AS_OF, countOf, endOf, FILTERS, filterOf, resumePointOf } from '../filters.js'
import { STORE, withReader } from '../stores.js'

export const read = command({
  summary: 'show events',
  words: 'DIR',
  options: {
    ...FILTERS,
    after: AFTER,
    'as-of': AS_OF,
    limit: { type: 'string', short: 'n', value: 'COUNT', help: 'the first COUNT of these events' },
    last: { type: 'string', short: 'l', value: 'COUNT', help: 'the newest COUNT of these events' },
    ...OUTPUT,
    ...STORE,
  },
  examples: [
    'tetralog read data --last 20',
    "tetralog read data --entity 'order:*' --fact placed --since 7d",
    `tetralog read data --payload '{"customer":"ada"}' | jq .payload`,
  ],
  async run(call) {
    const { values, terminal, signal } = call
    const [limit, last] = [countOf(values.limit, 'limit'), countOf(values.last, 'last')]
    const filter = filterOf(values)
    const asOf = endOf(values['as-of'])
    terminal.endWithReader()
    await withReader(call, async (store) => {
      let events: Query = store.query(filter, { asOf, signal })
      if (values.after !== undefined) events = events.after(resumePointOf(values.after))
      if (limit !== undefined) events = events.limit(limit)
      const writer = new EventWriter(terminal)
      if (last === undefined) for await (const event of events) await writer.add(event)
      else {
        const newest = await events.backwards().limit(last).toArray()
        for (const event of newest.reverse()) await writer.add(event)
      }
      await writer.flush()
    })
    return undefined
  },
})
