import { command } from '../command.js'
import { exportNote } from '../export-note.js'
import { FILTERS, FORMAT, filterOf, formatOf } from '../filters.js'
import { STORE, withReader } from '../stores.js'
import { counted } from '../terminal.js'

export const exportCommand = command({
  summary: 'write events to a file, or to standard output',
  usage: 'DIR [FILE]',
  options: {
    ...FILTERS,
    format: FORMAT,
    partial: { type: 'boolean', help: 'export the remaining events if others have expired' },
    ...STORE,
  },
  examples: [
    'tetralog export data events.ndjson',
    "tetralog export data acme.ndjson.zst --scope 'org:acme/*'",
    'tetralog export data events.json --format cloudevents',
  ],
  notes: `Events are written as NDJSON, so a file name such as 'events.csv' is refused. The file is compressed
if its name ends in '.zst' or '.gz'. An existing file is replaced only when the export is complete.`,
  manual: ['docs/guides/import-export.md'],
  async run(call) {
    const { args, values, terminal, signal } = call
    const [, file = '-'] = args
    const target = file === '-' ? terminal.output() : file
    const { partial } = values
    const options = { match: filterOf(values), format: formatOf(values.format), partial, signal }
    await withReader(call, async (store) => {
      const { events, skipped } = await store.export(target, {
        ...options,
        onProgress: terminal.progress,
      })
      if (file !== '-') terminal.note(`${counted(events, 'event is', 'events are')} in ${file}`)
      if (skipped > 0)
        terminal.note(
          `${counted(skipped, 'event was', 'events were')} left out, because of data that cannot be decrypted`,
        )
      const note = Object.keys(options.match).length === 0 && (await exportNote(store))
      if (note) terminal.note(note)
    })
    return undefined
  },
})
