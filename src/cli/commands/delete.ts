import { command, OUTPUT } from '../command.js'
import { FILTERS } from '../filters.js'
import { runHiding } from '../hiding.js'
import { STORE } from '../stores.js'

export const deleteCommand = command({
  summary: 'show what a deletion would hide, or hide it',
  words: 'DIR',
  options: {
    ...FILTERS,
    archive: { type: 'string', value: 'FILE', help: 'export the events before they are hidden' },
    yes: { type: 'boolean', short: 'y', help: 'hide the events, instead of counting them' },
    list: { type: 'boolean', help: 'list the deletions that are in force' },
    undo: { type: 'string', value: 'ID', help: 'undo a deletion' },
    ...OUTPUT,
    ...STORE,
  },
  examples: [
    'tetralog delete data --entity customer:7',
    'tetralog delete data --entity customer:7 --archive customer-7.ndjson --yes',
    'tetralog delete data --id 019aa56e-8c00-7b3a-9f41-5d2c7e0a1b64 --yes',
    'tetralog delete data --list',
  ],
  notes: `Events that match are hidden from every reader. The files have them until 'tetralog compact', and a read model that
runs keeps the state derived from them until its next start.`,
  run: (call) =>
    runHiding(call, {
      hide: (store, match, options) => store.delete(match, options),
      noun: 'deletion',
      isListed: () => true,
      found: [
        "matches. Run this with '--yes' to hide it",
        "match. Run this with '--yes' to hide them",
      ],
      done: ['is hidden', 'are hidden'],
      undone: ['can be seen again', 'can be seen again'],
    }),
})
