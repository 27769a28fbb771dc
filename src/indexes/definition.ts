// Validates the definition of an index, and packs it as crates/core/src/index/declared/definition.rs reads it.

import { Packer } from '../core/codec/packer.js'
import { invalidArgument, limitExceeded } from '../core/errors/errors.js'
import { checkFacts } from '../core/read/filter.js'
import { writeStrings } from '../core/read/filter-packer.js'
import type { KnownConversions } from '../core/read/known-conversions.js'
import { checkMemberPath } from '../core/read/member-path.js'
import { readFields } from '../core/validate/options.js'
import { wellFormed } from '../core/validate/text.js'
import { CLOUD_EVENT_ID, CORRELATION_MEMBERS } from '../lineage/members.js'

const NAME_MAX_BYTES = 256
const PATHS = {
  field: 'id',
  examples: "'payload.customer.id' or 'metadata.user'",
  aboutArrays: "needs no brackets or stars: 'payload.items.sku' has each item of an array",
}
/** Limited because the fact of every event is compared with each of them. */
const MAX_FACTS = 256

export interface CheckedIndex {
  readonly name: string
  readonly on: readonly string[]
  readonly fact: readonly string[] | undefined
}

export function indexName(value: unknown, argument: string): string {
  const name = wellFormed(value, argument)
  const bytes = Buffer.byteLength(name)
  if (bytes > 0 && bytes <= NAME_MAX_BYTES) return name
  throw invalidArgument(argument, `must have 1 to ${NAME_MAX_BYTES} bytes, not ${bytes}`)
}

export function checkIndex(value: unknown): CheckedIndex {
  const { name, on, fact } = readFields(value, 'index', ['name', 'on', 'fact'])
  return {
    name: indexName(name, 'index.name'),
    on: checkMemberPath(on, 'index.on', PATHS),
    fact: fact === undefined ? undefined : indexedFacts(fact),
  }
}

/** Returns the other names of the field with which an index's path begins. Their values are indexed too. */
export function otherNamesOf({ on, fact }: CheckedIndex, conversions: KnownConversions): string[] {
  const [part, field = ''] = on
  if (part !== 'payload') return []
  const facts = conversions.renamedFacts.filter((one) => fact?.includes(one) ?? true)
  return [...new Set(facts.flatMap((one) => conversions.namesOf(one, field).slice(1)))].sort()
}

/** Sorts the facts, so that their order does not change the definition. */
function indexedFacts(value: unknown): readonly string[] {
  const facts = [...new Set(checkFacts(value, 'index.fact'))].sort()
  if (facts.length > MAX_FACTS) throw limitExceeded('index.fact', 'facts', MAX_FACTS, facts.length)
  if (facts.length > 0) return facts
  throw invalidArgument('index.fact', 'is empty: leave it out to index all events')
}

export function encodeIndex(
  { on, fact = [] }: CheckedIndex,
  otherNames: readonly string[] = [],
): Uint8Array {
  const [field, member = ''] = on
  // `lineage()` queries every spelling of the correlation id, and the ids of CloudEvents, so one index covers them all.
  const isCorrelation =
    field === 'metadata' && on.length === 2 && CORRELATION_MEMBERS.includes(member)
  const aliases = isCorrelation
    ? [...CORRELATION_MEMBERS, CLOUD_EVENT_ID].filter((other) => other !== member)
    : []
  const packer = new Packer()
  for (const texts of [on, fact, aliases]) writeStrings(packer, texts)
  if (otherNames.length > 0) writeStrings(packer, otherNames)
  return new Uint8Array(packer.written())
}
