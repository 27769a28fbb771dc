// Tells operators what a store would lose if they moved it with an export.

import { personalData } from '../personal/hook.js'
import { readSchemaFacts } from '../schemas/records.js'
import { contextOf, type Store } from '../store.js'

/** Returns the note for the export of a whole store, unless the store has nothing but its events. */
export async function exportNote(store: Store): Promise<string | undefined> {
  const context = contextOf(store, 'export')
  const { session } = context
  // An export needs neither the permission to read these, nor an intact state log.
  const [consumers = [], rule, value, index, schemaFacts] = await Promise.all([
    unlessFailing(() => store.consumers.list().toArray()),
    unlessFailing(() => store.retention.list().first()),
    unlessFailing(() => store.meta.list().first()),
    unlessFailing(() => store.indexes.list().first()),
    unlessFailing(() => readSchemaFacts(context)),
  ])
  const lacking = [
    consumers.length > 0 && "consumers' checkpoints",
    consumers.some(({ scheduled }) => scheduled > 0) && 'pending timers',
    consumers.some(({ parked }) => parked > 0) && 'dead letters',
    session.native.hasExpired && 'states that cover expired events',
    rule && 'retention rules',
    value && 'the values of store.meta',
    index && 'declared indexes',
    schemaFacts?.length && 'the record of schemas',
    session.conversions.hasAny && 'the record of formerly and upcast',
    personalData(session)?.facts.size && 'the declaration of personal data',
  ].filter(Boolean)
  if (lacking.length === 0) return undefined
  return `To move this store, use 'tetralog backup', because an export lacks: ${lacking.join(', ')}`
}

async function unlessFailing<T>(read: () => Promise<T>): Promise<T | undefined> {
  try {
    return await read()
  } catch {
    return undefined
  }
}
