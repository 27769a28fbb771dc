import { command, OUTPUT } from '../command.js'
import { runDeletionCommand } from '../deletion-command.js'
import { FILTERS } from '../filters.js'
import { WRITTEN_STORE } from '../stores.js'

export const deleteCommand = command({
  summary: 'delete events, or preview a deletion',
  usage: 'DIR',
  options: {
    ...FILTERS,
    archive: {
      type: 'string',
      value: 'FILE',
      help: 'export the events to FILE before deleting them',
    },
    partial: {
      type: 'boolean',
      help: 'go ahead although states or tables then lack expired events',
    },
    yes: { type: 'boolean', short: 'y', help: 'delete the events, instead of only counting them' },
    list: { type: 'boolean', help: 'list the deletions in force, and who made them' },
    undo: { type: 'string', value: 'ID', help: 'undo a deletion that is not yet compacted' },
    ...OUTPUT,
    ...WRITTEN_STORE,
  },
  examples: [
    'tetralog delete data --entity customer:7',
    'tetralog delete data --entity customer:7 --archive customer-7.ndjson --yes',
    'tetralog delete data --id 019aa56e-8c00-7b3a-9f41-5d2c7e0a1b64 --yes',
    'tetralog delete data --list',
  ],
  notes: `At least one filter is required. Without --yes, the command only counts the matching events.

Deleted events are hidden from every reader, but stay in the files until 'tetralog compact'.`,
  manual: ['docs/concepts/deletion.md', 'docs/guides/erase-a-person.md'],
  run: (call) =>
    runDeletionCommand(call, {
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
