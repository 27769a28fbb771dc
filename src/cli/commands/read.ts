import type { Query, RecordedEvent } from '../../types/index.js'
import { command, OUTPUT, UsageError } from '../command.js'
import { EventWriter } from '../events.js'
import { AFTER, AS_OF, asOfPointOf, countOf, FILTERS, filterOf, resumePointOf } from '../filters.js'
import { STORE, withReader } from '../stores.js'

export const read = command({
  summary: 'print stored events',
  usage: 'DIR',
  options: {
    ...FILTERS,
    after: AFTER,
    'as-of': AS_OF,
    limit: {
      type: 'string',
      short: 'n',
      value: 'COUNT',
      help: 'only the first COUNT matching events',
    },
    last: {
      type: 'string',
      short: 'l',
      value: 'COUNT',
      help: 'only the newest COUNT matching events',
    },
    ...OUTPUT,
    ...STORE,
  },
  examples: [
    'tetralog read data --last 20',
    "tetralog read data --entity 'order:*' --fact placed --since 7d",
    `tetralog read data --payload '{"customer":"ada"}' | jq .payload`,
  ],
  notes: `Times are in UTC unless they name a zone. A duration such as '90m' or '7d' means that long ago.
--since and --until are exact to the nanosecond.`,
  manual: ['docs/guides/querying.md'],
  async run(call) {
    const { values, terminal, signal } = call
    const [limit, last] = [countOf(values.limit, 'limit'), countOf(values.last, 'last')]
    if (limit !== undefined && last !== undefined)
      throw new UsageError('--limit and --last cannot be combined: remove one')
    const filter = filterOf(values)
    const asOf = asOfPointOf(values['as-of'])
    terminal.stopWhenOutputCloses()
    await withReader(call, async (store) => {
      const matching: Query = store.query(filter, { asOf, signal })
      const after = values.after === undefined ? undefined : resumePointOf(values.after)
      let events = after === undefined ? matching : matching.after(after)
      if (limit !== undefined) events = events.limit(limit)
      const writer = new EventWriter(terminal)
      if (last === undefined) for await (const event of events) await writer.add(event)
      else for (const event of await newestOf(matching, last, after)) await writer.add(event)
      await writer.flush()
    })
    return undefined
  },
})

/** Returns the newest `count` events that come after a position or checkpoint, oldest first. */
async function newestOf(
  events: Query,
  count: number,
  after: number | string | undefined,
): Promise<RecordedEvent[]> {
  // In a backward read, `after()` would select the older events, so a forward read finds the lower bound.
  const from = after === undefined ? 0 : (await events.after(after).first())?.position
  if (from === undefined) return []
  const newest = await events.backwards().limit(count).toArray()
  return newest.filter(({ position }) => position >= from).reverse()
}
