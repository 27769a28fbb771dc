// The code shared by `delete` and `redact`: count first, apply with --yes, list, and undo.
import { rm } from 'node:fs/promises'
import { TetralogError } from '../core/errors/errors.js'
import type { Store } from '../store.js'
import type { Deleted, DeleteOptions, Deletion, Filter } from '../types/index.js'
import { type Invocation, UsageError } from './command.js'
import { type FILTERS, filterOf } from './filters.js'
import { type STORE, withReader, withWriter } from './stores.js'
import { writeList } from './table.js'
import { counted, eventsOfEntities, type Terminal } from './terminal.js'

type TextOption = { readonly type: 'string'; readonly help: string }
type FlagOption = { readonly type: 'boolean'; readonly help: string }
type DeletionOptions = typeof FILTERS &
  typeof STORE & {
    archive: TextOption
    undo: TextOption
    partial: FlagOption
    yes: FlagOption
    list: FlagOption
  }

/** What differs between `delete` and `redact`. */
export interface DeletionCommand {
  hide(store: Store, match: Filter, options: DeleteOptions): Promise<Deleted>
  /** The heading of the id column in `--list`. */
  readonly noun: string
  isListed(deletion: Deletion): boolean
  /** The words that follow the number of events in the output of a preview, of `--yes`, and of `--undo`. */
  readonly found: VerbPhrase
  readonly done: VerbPhrase
  readonly undone: VerbPhrase
}

/** The end of a sentence, in its singular and its plural form. */
type VerbPhrase = readonly [one: string, several: string]

const phraseFor = ({ events }: { readonly events: number }, [one, several]: VerbPhrase): string =>
  events === 1 ? one : several

export async function runDeletionCommand(
  call: Invocation<DeletionOptions>,
  variant: DeletionCommand,
): Promise<undefined> {
  const { values, terminal, signal } = call
  const { archive, partial, list, undo, yes } = values
  const isPreview = undo === undefined && !yes
  if (list || isPreview) terminal.stopWhenOutputCloses()
  if (list) {
    await withReader(call, (store) => listDeletions(store, terminal, variant))
    return
  }
  const match = filterOf(values)
  if (undo === undefined && Object.keys(match).length === 0) {
    throw new UsageError(
      'a filter is missing: select the events with --entity, --fact or another filter',
    )
  }
  // An unset variable in a script would select the whole of a store that has no scopes.
  if (values.scope?.includes(''))
    throw new UsageError(
      "--scope is empty: to select the events without a scope, write --scope-glob ''",
    )
  if (isPreview) {
    const { id: _, ...found } = await withReader(call, (store) =>
      variant.hide(store, match, { dryRun: true, signal }),
    )
    const text = `${counted(found.events, 'event', 'events')} ${phraseFor(found, variant.found)}`
    await terminal.result(
      text + lostStates(found) + (lostStates(found) ? ". It needs '--partial'" : ''),
      found,
    )
    return
  }
  await withWriter(call, false, async (store) => {
    if (undo !== undefined) {
      const restored = await store.undelete(undo, { partial })
      const text = `${counted(restored.events, 'event', 'events')} ${phraseFor(restored, variant.undone)}`
      return terminal.result(text + lostStates(restored), restored)
    }
    const hidden = await variant
      .hide(store, match, { archive, partial, signal })
      .catch(async (error) => {
        // These refusals come only after the archive is written. Remove the archive, or it would block the next attempt.
        const isRefused =
          error instanceof TetralogError &&
          (error.code === 'ERR_HISTORY_HIDDEN' ||
            (error.code === 'ERR_FORBIDDEN' && error.needed === 'admin'))
        if (isRefused && archive !== undefined) await rm(archive, { force: true })
        throw error
      })
    const text = `${eventsOfEntities(hidden)} ${phraseFor(hidden, variant.done)}. '--undo ${hidden.id}' undoes it`
    return terminal.result(text + lostStates(hidden), hidden)
  })
}

function lostStates({
  lostStates = [],
  lostReadModels = [],
  partialTables = [],
}: Omit<Deleted, 'id'>): string {
  const lost = [
    ...lostStates,
    ...lostReadModels.map((name) => `the projection '${name}'`),
    ...partialTables.map((name) => `rows of '${name}'`),
  ]
  if (lost.length === 0) return ''
  return `. This loses states, because the events that they were built from have expired: ${lost.join(', ')}`
}

function listDeletions(store: Store, terminal: Terminal, variant: DeletionCommand): Promise<void> {
  async function* listed(): AsyncGenerator<Deletion> {
    for await (const deletion of store.deletions()) if (variant.isListed(deletion)) yield deletion
  }
  const headings = [variant.noun, 'time', 'events', 'entities', 'by']
  return writeList(terminal, headings, listed(), ({ id, at, events, entities, by = '' }) => {
    return [id, at, events, entities, by]
  })
}
