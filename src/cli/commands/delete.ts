import type { Store } from '../../store.js'
import type { Deleted } from '../../types.js'
import { command, OUTPUT, UsageError } from '../command.js'
import { FILTERS, filterOf } from '../filters.js'
import { withReader, withWriter } from '../stores.js'
import { writeList } from '../table.js'
import { grouped, type Terminal } from '../terminal.js'

export const deleteCommand = command({
  summary: 'show what a deletion would hide, or hide it',
  words: 'DIR',
  options: {
    ...FILTERS,
    archive: { type: 'string', value: 'FILE', help: 'export the events before they are hidden' },
    yes: { type: 'boolean', short: 'y', help: 'hide the events, instead of counting them' },
    list: { type: 'boolean', help: 'list the deletions that are in force' },
    undo: { type: 'string', value: 'ID', help: 'take a deletion back' },
    ...OUTPUT,
  },
  examples: [
    'tetralog delete data --entity customer:7',
    'tetralog delete data --entity customer:7 --archive customer-7.ndjson --yes',
    'tetralog delete data --list',
  ],
  notes:
    'Events that match are hidden from every reader. A service that has the store open must delete them itself.',
  async run(call) {
    const { values, terminal, signal } = call
    const { archive, list, undo, yes } = values
    const isLook = undo === undefined && !yes
    if (list || isLook) terminal.endWithReader()
    if (list) {
      await withReader(call, (store) => listDeletions(store, terminal))
      return undefined
    }
    const match = filterOf(values)
    if (undo === undefined && Object.keys(match).length === 0) {
      throw new UsageError('a filter is missing: --entity, --fact and others say which events')
    }
    if (isLook) {
      const { id: _, ...found } = await withReader(call, (store) =>
        store.delete(match, { dryRun: true, signal }),
      )
      const text = `${grouped(found.events)} events match. Run this with '--yes' to hide them`
      await terminal.tell(text + lostStates(found), found)
      return undefined
    }
    await withWriter(call, false, async (store) => {
      if (undo !== undefined) {
        const restored = await store.undelete(undo)
        const text = `${grouped(restored.events)} events can be seen again`
        return terminal.tell(text + lostStates(restored), restored)
      }
      const deleted = await store.delete(match, { archive, signal })
      const count = `${grouped(deleted.events)} events of ${grouped(deleted.entities)} entities`
      const text = `${count} are hidden. '--undo ${deleted.id}' takes it back`
      return terminal.tell(text + lostStates(deleted), deleted)
    })
    return undefined
  },
})

function lostStates({ lostStates = [], lostReadModels = [] }: Omit<Deleted, 'id'>): string {
  const lost = [...lostStates, ...lostReadModels.map((name) => `the read model '${name}'`)]
  if (lost.length === 0) return ''
  return `. This loses states, because a retention rule has hidden what they were made from: ${lost.join(', ')}`
}

function listDeletions(store: Store, terminal: Terminal): Promise<void> {
  const headings = ['deletion', 'time', 'events', 'entities']
  return writeList(terminal, headings, store.deletions(), ({ id, at, events, entities }) => {
    return [id, at, events, entities]
  })
}
