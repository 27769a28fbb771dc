// The commands that list names with their event counts. They differ only in what they list.
import type { Store } from '../../store.js'
import type { NameOptions } from '../../types/index.js'
import { type CliCommand, command, OUTPUT } from '../command.js'
import { countOf } from '../filters.js'
import { STORE, withReader } from '../stores.js'
import { type Cell, writeList } from '../table.js'

interface NameListing<T> {
  /** What is listed, in the plural. */
  readonly names: string
  readonly headings: readonly string[]
  readonly examples: readonly string[]
  readonly notes?: string
  read(store: Store, options: NameOptions): AsyncIterable<T>
  cells(item: T): readonly Cell[]
}

function nameCommand<T>(list: NameListing<T>): CliCommand {
  const { names, headings, examples, notes } = list
  return command({
    summary: `list the ${names} of a store, with their event counts`,
    usage: 'DIR',
    options: {
      prefix: { type: 'string', short: 'p', value: 'TEXT', help: `only ${names} with this prefix` },
      after: { type: 'string', value: 'NAME', help: `only ${names} that sort after this one` },
      limit: { type: 'string', short: 'n', value: 'COUNT', help: 'only the first COUNT of them' },
      ...OUTPUT,
      ...STORE,
    },
    examples,
    ...(notes !== undefined && { notes }),
    async run(call) {
      const { terminal, signal, values } = call
      const { prefix, after } = values
      const limit = countOf(values.limit, 'limit')
      terminal.stopWhenOutputCloses()
      await withReader(call, (store) => {
        const found = list.read(store, { prefix, after, limit, signal })
        return writeList(terminal, headings, found, list.cells)
      })
      return undefined
    },
  })
}

export const entities = nameCommand({
  names: 'entities',
  headings: ['entity', 'events', 'newest position'],
  examples: [
    'tetralog entities data --prefix order: --limit 10',
    'tetralog entities data | jq -r .entity',
  ],
  read: (store, options) => store.entities(options),
  cells: ({ entity, events, position }) => [entity, events, position],
})

export const facts = nameCommand({
  names: 'facts',
  headings: ['fact', 'events'],
  examples: ['tetralog facts data', 'tetralog facts data | jq -s "sort_by(-.events)[0]"'],
  read: (store, options) => store.facts(options),
  cells: ({ fact, events }) => [fact, events],
})

export const scopes = nameCommand({
  names: 'scopes',
  headings: ['scope', 'events'],
  examples: ['tetralog scopes data --prefix org:acme'],
  notes: 'Each count covers the events in the scope itself, not those in the scopes below it.',
  read: (store, options) => store.scopes(options),
  cells: ({ scope, events }) => [scope, events],
})

export const tags = nameCommand({
  names: 'tags',
  headings: ['tag', 'events'],
  examples: ['tetralog tags data --prefix customer:'],
  read: (store, options) => store.tags(options),
  cells: ({ tag, events }) => [tag, events],
})
