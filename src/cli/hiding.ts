// The code shared by `delete` and `redact`: count first, apply with --yes, list, and undo.
import { rm } from 'node:fs/promises'
import { TetralogError } from '../base/errors.js'
import type { Store } from '../store.js'
import type { Deleted, DeleteOptions, Deletion, Filter } from '../types/index.js'
import { type Call, UsageError } from './command.js'
import { type FILTERS, filterOf } from './filters.js'
import { type STORE, withReader, withWriter } from './stores.js'
import { writeList } from './table.js'
import { counted, eventsOfEntities, type Terminal } from './terminal.js'

type Text = { readonly type: 'string'; readonly help: string }
type Flag = { readonly type: 'boolean'; readonly help: string }
type HidingOptions = typeof FILTERS &
  typeof STORE & { archive: Text; undo: Text; yes: Flag; list: Flag }

export interface DeletionCommand {
  hide(store: Store, match: Filter, options: DeleteOptions): Promise<Deleted>
  /** The heading of the ids in the list. */
  readonly noun: string
  isListed(deletion: Deletion): boolean
  /** What is said after the number of events: of a dry run, of the real one, and when it is taken back. */
  readonly found: Predicate
  readonly done: Predicate
  readonly undone: Predicate
}

/** The rest of a sentence about one event, and about any other number of them. */
type Predicate = readonly [one: string, several: string]

const about = ({ events }: { readonly events: number }, [one, several]: Predicate): string =>
  events === 1 ? one : several

export async function runHiding(
  call: Call<HidingOptions>,
  hiding: DeletionCommand,
): Promise<undefined> {
  const { values, terminal, signal } = call
  const { archive, list, undo, yes } = values
  const isLook = undo === undefined && !yes
  if (list || isLook) terminal.endWithReader()
  if (list) {
    await withReader(call, (store) => listDeletions(store, terminal, hiding))
    return
  }
  const match = filterOf(values)
  if (undo === undefined && Object.keys(match).length === 0) {
    throw new UsageError('a filter is missing: --entity, --fact and others say which events')
  }
  if (isLook) {
    const { id: _, ...found } = await withReader(call, (store) =>
      hiding.hide(store, match, { dryRun: true, signal }),
    )
    const text = `${counted(found.events, 'event', 'events')} ${about(found, hiding.found)}`
    await terminal.tell(text + lostStates(found), found)
    return
  }
  await withWriter(call, false, async (store) => {
    if (undo !== undefined) {
      const restored = await store.undelete(undo)
      const text = `${counted(restored.events, 'event', 'events')} ${about(restored, hiding.undone)}`
      return terminal.tell(text + lostStates(restored), restored)
    }
    const hidden = await hiding.hide(store, match, { archive, signal }).catch(async (error) => {
      // A server asks for 'admin' when the archive is written, which would be in the way of the next try.
      const isRefused =
        error instanceof TetralogError && error.code === 'ERR_FORBIDDEN' && error.needed === 'admin'
      if (isRefused && archive !== undefined) await rm(archive, { force: true })
      throw error
    })
    const text = `${eventsOfEntities(hidden)} ${about(hidden, hiding.done)}. '--undo ${hidden.id}' undoes it`
    return terminal.tell(text + lostStates(hidden), hidden)
  })
}

function lostStates({ lostStates = [], lostReadModels = [] }: Omit<Deleted, 'id'>): string {
  const lost = [...lostStates, ...lostReadModels.map((name) => `the read model '${name}'`)]
  if (lost.length === 0) return ''
  return `. This loses states, because a retention rule has hidden what they were made from: ${lost.join(', ')}`
}

function listDeletions(store: Store, terminal: Terminal, hiding: DeletionCommand): Promise<void> {
  async function* listed(): AsyncGenerator<Deletion> {
    for await (const deletion of store.deletions()) if (hiding.isListed(deletion)) yield deletion
  }
  const headings = [hiding.noun, 'time', 'events', 'entities', 'by']
  return writeList(terminal, headings, listed(), ({ id, at, events, entities, by = '' }) => {
    return [id, at, events, entities, by]
  })
}
