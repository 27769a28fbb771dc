import { command, OUTPUT } from '../command.js'
import { withReader } from '../stores.js'
import { size } from '../terminal.js'

export const backup = command({
  summary: 'copy a store, while it is in use',
  words: 'DIR TARGET',
  needsFiles: true,
  options: OUTPUT,
  examples: ['tetralog backup data /mnt/backup/data', 'tetralog info /mnt/backup/data'],
  notes: `A later backup to the same place copies only what is new. Until it is done, the place has the backup
before. A backup opens as a store.`,
  async run(call) {
    const { words, terminal, signal } = call
    const target = words[1] as string
    await withReader({ ...call, values: {} }, async (store) => {
      const result = await store.backup(target, { signal, onProgress: terminal.progress })
      const { position, bytes, copied } = result
      const sizes = `${size(copied)} of ${size(bytes)} were new`
      await terminal.tell(`${target} has everything up to position ${position}; ${sizes}`, result)
    })
    return undefined
  },
})
