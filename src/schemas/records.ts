// What a store records about schemas, which are code and so cannot be stored themselves. Both records are values in the
// state log, so backups and nodes have them too.

import type { Effect } from '../core/calls/writer.js'
import type { StoreContext, WriterContext } from '../core/context.js'
import { hasCode, invalidArgument, isStateLost } from '../core/errors/errors.js'
import { valueLocks } from '../core/state/locks.js'
import { decodeRecord, encodeRecord } from '../core/state/records.js'

const FACTS = 'schemaFacts'
const CHECKED = 'checkedSchemas'
/** Several programs and releases may use one store, each with schemas of its own. */
const MAX_FINGERPRINTS = 256

const listIn = (bytes: Uint8Array | undefined): string[] =>
  bytes === undefined ? [] : (decodeRecord(bytes) as string[])

/** Returns undefined for a damaged record, which must not keep a store from opening. */
const readList = ({ state }: StoreContext, name: string): Promise<string[] | undefined> =>
  state
    .get('node', name)
    .then(listIn, (error: unknown) =>
      isStateLost(error) || hasCode(error, 'ERR_CORRUPT') ? undefined : Promise.reject(error),
    )

export const readSchemaFacts = async (store: StoreContext): Promise<string[]> =>
  (await readList(store, FACTS)) ?? []

export const readCheckedSchemas = (store: StoreContext): Promise<string[] | undefined> =>
  readList(store, CHECKED)

export async function setSchemaFacts(
  _: WriterContext,
  facts: readonly string[],
  effect: Effect,
): Promise<void> {
  if (!Array.isArray(facts) || facts.some((fact) => typeof fact !== 'string'))
    throw invalidArgument('facts', 'must be a list of strings')
  const value = facts.length === 0 ? undefined : encodeRecord(facts)
  await effect.commit([{ kind: 'node', name: FACTS, value, dependsOn: -1 }])
}

export async function noteCheckedSchemas(
  context: WriterContext,
  fingerprint: string,
): Promise<void> {
  const { state } = context
  if (typeof fingerprint !== 'string' || !/^[\da-f]{32}$/.test(fingerprint))
    throw invalidArgument('fingerprint', 'is malformed')
  const add = (present: Uint8Array | undefined) => {
    const known = listIn(present)
    if (known.includes(fingerprint)) return present
    return encodeRecord([...known, fingerprint].slice(-MAX_FINGERPRINTS))
  }
  await valueLocks(context).run(`\0${CHECKED}`, () => state.change('node', CHECKED, add))
}
