import { readdirSync } from 'node:fs'
import { join } from 'node:path'
import { command, OUTPUT } from '../command.js'
import { WRITTEN_STORE, withReader, withWriter } from '../stores.js'
import { counted, size } from '../terminal.js'

export const compact = command({
  summary: 'remove deleted events from the files',
  usage: 'DIR',
  options: {
    'dry-run': { type: 'boolean', short: 'n', help: 'only show what would be removed' },
    'purge-bucket': {
      type: 'boolean',
      help: 'remove the data from the bucket now too, which ends its earlier restore points',
    },
    rekey: {
      type: 'boolean',
      help: 'complete a key rotation: also rewrite files of older keys with the first key',
    },
    ...OUTPUT,
    ...WRITTEN_STORE,
  },
  examples: ['tetralog compact data --dry-run', 'tetralog compact data'],
  notes: `Outdated snapshots and values are removed too. If anything was ever deleted, redacted or expired, so
are the files that recovery and repair kept in 'torn/' and 'damaged/'. A service that has the store
open can keep running.

The deletions can no longer be undone. The restore points in the store's bucket keep the removed data
until they expire, unless you add --purge-bucket.`,
  manual: ['docs/concepts/deletion.md', 'docs/operating/disk-space.md'],
  async run(call) {
    const { args, terminal, signal, values } = call
    const dryRun = values['dry-run'] === true
    const { rekey } = values
    if (dryRun) terminal.stopWhenOutputCloses()
    const open: typeof withReader = dryRun
      ? withReader
      : (own, work) => withWriter(own, false, work)
    await open(call, async (store) => {
      const compacted = await store.compact({
        dryRun,
        rekey,
        purgeBucket: values['purge-bucket'],
        signal,
        onProgress: terminal.progress,
      })
      const removed = `${counted(compacted.events, 'event', 'events')} and ${size(compacted.bytes)}`
      const text = `${removed} ${dryRun ? 'would be' : 'were'} removed from the files`
      const { filesLeft } = compacted
      const left =
        filesLeft === undefined
          ? ''
          : `, except for ${counted(filesLeft, 'old one that is', 'old ones that are')} in use`
      const keys = rekey && !dryRun && left === '' ? '; all files have the first key now' : ''
      const { length } = compacted.unreadableStates ?? []
      const unreadable =
        length === 0
          ? ''
          : `; ${counted(length, 'unreadable saved state', 'unreadable saved states')} of another runtime may still contain deleted data`
      const { bucketUntil, journalUntil } = compacted
      const copies = Object.entries({ bucket: bucketUntil, journal: journalUntil })
        .map(
          ([copy, until]) =>
            until && `; the ${copy} keeps purged data until ${until.toISOString()}`,
        )
        .join('')
      await terminal.result(text + left + keys + unreadable + copies, compacted)
      if (compacted.bucketKeepsVersions)
        terminal.note(
          'The bucket keeps old versions of deleted objects, which have the purged data until a lifecycle rule removes them',
        )
      for (const { kind, name } of compacted.keptFilters ?? [])
        terminal.note(
          `The filter of the ${kind === 'retention' ? 'retention rule' : kind} '${name}' keeps a name, tag or value of deleted events in the files. Stop or delete it, and compact again`,
        )
      const aside = dryRun ? foldersSetAside(args[0] as string) : []
      if (aside.length > 0)
        terminal.note(
          `A compaction may also delete the files that were set aside in ${aside.join(', ')}`,
        )
      const { deleteHidden } = await import('../kurrent/scavenge.js')
      // The compaction has succeeded, even if these cannot be counted.
      const hidden = await deleteHidden(store, true, signal).catch(() => undefined)
      if (hidden?.events) {
        terminal.note(
          `The files keep ${counted(hidden.events, 'event', 'events')} that KurrentDB clients have deleted or truncated, until you run 'tetralog scavenge'`,
        )
      }
    })
    return undefined
  },
})

/** Lists the folders in `damaged/`, of which each repair makes one. */
function foldersSetAside(directory: string): string[] {
  const all = join(directory, 'damaged')
  try {
    return readdirSync(all).map((name) => join(all, name))
  } catch {
    return []
  }
}
