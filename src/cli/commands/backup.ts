import { NOTE_BACKUP, SAVED_INDEX } from '../../cluster/interface/calls.js'
import { directoryOf } from '../../files/directory.js'
import { backUpWithVault } from '../../open/default-vault.js'
import { contextOf } from '../../store.js'
import { BUCKET } from '../buckets.js'
import { askWriter, savedIndexOf } from '../cluster/status.js'
import { command, OUTPUT } from '../command.js'
import { DATABASE } from '../journals.js'
import { KEYS, warnWithoutKeys } from '../keys.js'
import { withReader } from '../stores.js'
import { size } from '../terminal.js'
import { vaultNote } from '../vault-note.js'

export const backup = command({
  summary: 'copy a store, even while it is in use',
  usage: 'DIR TARGET',
  needsFiles: true,
  options: { ...OUTPUT, ...KEYS, ...BUCKET, ...DATABASE },
  examples: ['tetralog backup data /mnt/backup/data', 'tetralog info /mnt/backup/data'],
  notes: `A later backup to the same directory copies only what is new. Until it is complete, the directory
keeps the previous backup. A backup can be opened like any store.

A store with encrypted events also needs a backup of its vault, made after this one. The command
reminds you of that on stderr. The default vault of a store in PostgreSQL is copied along with it.

Without the keys of a protected store, no MAC is checked, and the backup does not allow a cluster to
prune its journal.`,
  manual: ['docs/operating/backups.md'],
  async run(call) {
    const { args, terminal, signal } = call
    const target = args[1] as string
    await withReader(call, async (store) => {
      const isNode = (await savedIndexOf(store).catch(() => undefined)) !== undefined
      const appliedIndex =
        isNode && (await askWriter(store, (node) => node.call(SAVED_INDEX, undefined)))
      const result = await backUpWithVault(
        contextOf(store, 'backup'),
        directoryOf(target, 'target'),
        {
          signal,
          onProgress: terminal.progress,
        },
      )
      // A cluster prunes its journal only as far as a backup reaches, so report this one.
      if (appliedIndex) await askWriter(store, (node) => node.call(NOTE_BACKUP, appliedIndex))
      const note = await vaultNote(store)
      const { position, bytes, copied } = result
      const sizes = `${size(copied)} of ${size(bytes)} were new`
      await terminal.result(`${target} has everything up to position ${position}; ${sizes}`, result)
      if (note !== undefined) terminal.note(note)
      await warnWithoutKeys(
        store,
        terminal,
        'No MAC was checked, so a forged event may have been copied',
      )
    })
    return undefined
  },
})
