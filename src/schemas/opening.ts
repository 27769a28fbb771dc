// Applies a store's records of schemas to a process that opens it.

import type { StoreContext } from '../core/context.js'
import { perStore } from '../core/context.js'
import { describe } from '../core/errors/describe.js'
import { invalidArgument } from '../core/errors/errors.js'
import { clearInterval, setInterval, type Weak, weakRef } from '../core/loop/platform.js'
import { NOTE_CHECKED_SCHEMAS, SET_SCHEMA_FACTS } from './calls.js'
import { fingerprintOf } from './fingerprint.js'
import { programSchemas } from './payloads/payload-schemas.js'
import { readCheckedSchemas, readSchemaFacts } from './records.js'
import { checkSampledEvents } from './sampled-events.js'
import { keepTrying } from './start-record.js'

/** How often a process without schemas looks whether another one has recorded some. */
const WATCH_MS = 1000
const UNRECORDED = 'The store has not recorded that it has schemas, and will try again:'

const writesFiles = ({ path, info }: StoreContext): boolean => path !== undefined && !info.readOnly

/** Refuses a program that lacks the store's schemas, or whose schemas do not fit its oldest and newest events. */
export async function admitProgram(store: StoreContext): Promise<void> {
  const { access, session, queue, path, info, writer } = store
  const schemas = programSchemas(queue)
  if (schemas === undefined) return refuseUnvalidated(store)
  // A process that cannot record the check could not tell a restart from a deployment.
  if (!access.maySaveState || info.readOnly || (path === undefined && access.mode !== 'connected'))
    return
  const fingerprint = fingerprintOf(schemas.given, session.upcast)
  const isChecked = (await readCheckedSchemas(store))?.includes(fingerprint) ?? true
  if (!isChecked) await checkSampledEvents(session, schemas)
  await Promise.all([
    recordSchemaFacts(store),
    isChecked ||
      keepTrying(store, UNRECORDED, () => writer.call(NOTE_CHECKED_SCHEMAS, fingerprint)),
  ])
}

/** Records that the facts of this process have schemas, if it writes the store's files. */
export async function recordSchemaFacts(store: StoreContext): Promise<void> {
  if (!writesFiles(store)) return
  await keepTrying(store, UNRECORDED, async () => {
    const recorded = await readSchemaFacts(store)
    const facts = [...new Set([...recorded, ...(programSchemas(store.queue)?.facts ?? [])])]
    if (facts.length > recorded.length) await store.writer.call(SET_SCHEMA_FACTS, facts)
  })
}

/**
 * Refuses a process without schemas if the store's facts have some. If another process may record them later, its
 * appends are refused from then on.
 */
export async function refuseUnvalidated(store: StoreContext): Promise<void> {
  if (!writesFiles(store)) return
  const facts = await readSchemaFacts(store)
  if (facts.length > 0) throw unvalidated(facts)
  if (store.access.mode === 'shared' || store.info.isNode) watchFacts(weakRef(store))
}

function watchFacts(weak: Weak<StoreContext>): void {
  const look = async (): Promise<void> => {
    const store = weak.deref()
    if (store === undefined || store.session.closed) return clearInterval(timer)
    const facts = await readSchemaFacts(store)
    store.queue.unvalidated.refusal = facts.length > 0 ? () => unvalidated(facts) : undefined
  }
  const timer = setInterval(() => void look().catch(() => {}), WATCH_MS).unref()
}

function unvalidated([fact, ...others]: readonly string[]): Error {
  const facts = `${describe(fact)}${others.length > 0 ? ' and other facts have schemas' : ' has a schema'}`
  return invalidArgument(
    'options.schemas',
    `is missing, but ${facts} in another program of this store, and an invalid event would stay for good. Pass the same schemas (--schemas MODULE), or write schemas: false (--no-schemas) to append without validation. If no program has schemas any more, call store.forgetSchemas() once`,
  )
}

export const forgetSchemas = ({ order, writer }: StoreContext): Promise<void> =>
  order.run(() => writer.call(SET_SCHEMA_FACTS, []))

/** Set if the program has opened the store with `schemas: false`. */
export const skipsSchemas = perStore<boolean>()
