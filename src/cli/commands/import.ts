import { isServerUrl } from '../../remote/rpc/address.js'
import { command, FAILED, UsageError } from '../command.js'
import { FORMAT, formatOf } from '../filters.js'
import { APPENDED_STORE, isStore, withAppender } from '../stores.js'
import { counted, grouped } from '../terminal.js'

export const importCommand = command({
  summary: 'append events from files, standard input or KurrentDB',
  usage: 'DIR [FILE...]',
  options: {
    create: { type: 'boolean', short: 'c', help: 'create the store if it does not exist' },
    format: FORMAT,
    from: {
      type: 'string',
      value: 'URL',
      help: 'copy the KurrentDB server with this connection string',
    },
    follow: { type: 'boolean', help: 'with --from: keep copying new events, until ^C' },
    'skip-refused': {
      type: 'boolean',
      help: 'with --from: leave out events that cannot be stored',
    },
    'ignore-acls': {
      type: 'boolean',
      help: 'with --from: copy a source that has ACLs, although they are not enforced',
    },
    ...APPENDED_STORE,
  },
  examples: [
    'tetralog import data events.ndjson',
    'tetralog export old | tetralog import new --create',
    'tetralog import data acme.ndjson.gz',
    'curl -sN https://example.com/feed | tetralog import data',
    "tetralog import data --create --from 'kurrentdb://old.example.com:2113?tls=false'",
  ],
  notes: `Without FILE it reads standard input, and stores the events of a live feed as they arrive. The input
may have one event per line or a JSON array, in UTF-8, or in UTF-16 with a byte-order mark, and may be
compressed with zstd or gzip.

Events that are already stored are skipped, so you can run an interrupted import again. Deleted
events stay deleted.

An event without an 'id' is identified by its content. If it has no time either, its number in the
file counts too: when two files have the same event at the same number, the second is skipped. To
avoid that, give each event an 'id' or a time.

If an import with --create fails before its first event, it removes the new store again, unless
another process has joined it. With --create and --bucket, an empty DIR is first restored from the
bucket. TETRALOG_BUCKET alone never causes that.`,
  manual: ['docs/guides/import-export.md', 'docs/guides/from-kurrentdb.md'],
  async run(call) {
    const { args, values, terminal, signal } = call
    const directory = args[0] as string
    const isDirectory = !isServerUrl(directory) && call.database === undefined
    if (values.create !== true && isDirectory && !isStore(directory)) {
      throw new Error(`there is no store in ${directory}; --create makes one`)
    }
    if (values.from !== undefined) {
      if (args.length > 1 || values.format !== undefined)
        throw new UsageError('--from takes neither files nor --format')
      const { KurrentSource } = await import('../kurrent/source.js')
      const { KurrentImport } = await import('../kurrent/import.js')
      const skipsRefused = values['skip-refused'] === true
      const ignoresAcls = values['ignore-acls'] === true
      const source = new KurrentSource(values.from, signal)
      const isSame = await withAppender(call, values.create === true, async (store) => {
        const copy = new KurrentImport(store, source, terminal, {
          signal,
          skipsRefused,
          ignoresAcls,
        })
        const hasNoDifference = await copy.catchUp()
        return values.follow ? copy.follow() : hasNoDifference
      }).finally(() => source.close())
      return isSame || skipsRefused ? undefined : FAILED
    }
    for (const flag of ['follow', 'skip-refused', 'ignore-acls'] as const)
      if (values[flag]) throw new UsageError(`--${flag} goes only with --from`)
    const files = args.length > 1 ? args.slice(1) : ['-']
    const format = formatOf(values.format)
    await withAppender(call, values.create === true, async (store) => {
      for (const file of files) {
        const source = file === '-' ? terminal.streams.stdin : file
        if (file === '-' && terminal.streams.stdin.isTTY) {
          terminal.note('Reading events from the standard input: type them, and end with ^D')
        }
        const options = { format, signal, onProgress: terminal.progress }
        const { events, skipped, deleted = 0 } = await store.import(source, options)
        const before = skipped === 0 ? '' : `, ${counted(skipped, 'was', 'were')} stored already`
        const gone =
          deleted === 0
            ? ''
            : `, ${grouped(deleted)} of them deleted: 'tetralog delete ${directory} --list' shows the deletions, and '--undo ID' undoes one`
        terminal.note(`${counted(events, 'event is', 'events are')} new${before}${gone}`)
      }
    })
    return undefined
  },
})
