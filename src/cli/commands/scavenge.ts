import type { Store } from '../../store.js'
import { command, OUTPUT } from '../command.js'
import { WRITTEN_STORE, withReader, withWriter } from '../stores.js'
import { counted, size } from '../terminal.js'

export const scavenge = command({
  summary: 'remove what KurrentDB clients have deleted or truncated',
  usage: 'DIR',
  options: {
    yes: { type: 'boolean', short: 'y', help: 'remove the events, instead of only counting them' },
    ...OUTPUT,
    ...WRITTEN_STORE,
  },
  examples: ['tetralog scavenge data', 'tetralog scavenge data --yes'],
  notes: `It deletes the events of deleted streams, and those that '$tb', '$maxCount' or '$maxAge' hide. Then
it compacts the store, after which no earlier deletion can be undone. A server can keep running.`,
  manual: ['docs/guides/from-kurrentdb.md'],
  async run(call) {
    const { terminal, signal, values } = call
    const dryRun = values.yes !== true
    const { DIFFERING, deleteHidden } = await import('../kurrent/scavenge.js')
    const work = async (store: Store): Promise<void> => {
      // A node must not act on metadata that has been replaced.
      if (!dryRun) await store.sync()
      // A limited token can count its hidden events, but cannot read this.
      const differing = await store.meta.get<number>(DIFFERING).catch(() => undefined)
      if (differing !== undefined) {
        terminal.note(
          `After the last import, ${counted(differing, 'stream', 'streams')} differed from the source, so a scavenge may remove events that the source shows. Keep the source until you have checked the import's report.`,
        )
      }
      const found = await deleteHidden(store, dryRun, signal)
      const what = `${counted(found.events, 'event', 'events')} of ${counted(found.streams, 'stream', 'streams')}`
      if (dryRun)
        return terminal.result(`${what} would be removed: add --yes`, { ...found, dryRun })
      if (differing !== undefined) await store.meta.set(DIFFERING, undefined)
      const { bytes } = await store.compact({ signal, onProgress: terminal.progress })
      await terminal.result(`${what} and ${size(bytes)} were removed`, { ...found, bytes })
    }
    await (dryRun ? withReader(call, work) : withWriter(call, false, work))
    return undefined
  },
})
