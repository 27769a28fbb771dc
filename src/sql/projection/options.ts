// Validates the options of projectInto().

import { deliveryDurability } from '../../bucket/store/durability.js'
import { describe } from '../../core/errors/describe.js'
import { invalidArgument } from '../../core/errors/errors.js'
import { stringifyJson } from '../../core/loop/platform.js'
import type { CheckedFilter } from '../../core/read/checked-filter.js'
import { followedFilters } from '../../core/subscribe/options.js'
import {
  boolean,
  integer,
  optionalFunction,
  optionalSignal,
  readFields,
} from '../../core/validate/options.js'
import { wellFormed } from '../../core/validate/text.js'
import { checkFunction } from '../../folds/fold.js'
import { canonicalKey, keyOfFilters } from '../../folds/snapshots/saved-states.js'
import type { RecordedEvent, SqlProjectionOptions } from '../../types/index.js'
import { digestOf } from '../statements/target.js'

const KEYS = [
  'name',
  'revision',
  'match',
  'reset',
  'apply',
  'applyBatch',
  'remove',
  'partial',
  'durability',
  'rebuildAfterRestore',
  'onProgress',
  'onRetry',
  'signal',
] as const

/** The largest value of an SQL `integer`. */
const MAX_REVISION = 2 ** 31 - 1

/** With up to 32 columns, one statement for this many events stays within SQLite's limit of 32,766 parameters. */
const MAX_BATCH = 1000

/** The program's `apply` or `applyBatch`. */
export interface Applier {
  readonly name: 'apply' | 'applyBatch'
  /** The function as the program has passed it. */
  readonly given: unknown
  /** The most events that `call` takes. */
  readonly limit: number
  readonly call: (sql: unknown, events: readonly RecordedEvent[]) => unknown
}

export interface ProjectionDefinition extends Omit<SqlProjectionOptions<unknown>, 'apply'> {
  readonly applier: Applier
  readonly revision: number
  readonly filters: readonly CheckedFilter[]
}

/** Databases keep this digest, so it must not change between releases. */
export const digestOfMatch = (filters: readonly CheckedFilter[]): string =>
  digestOf(canonicalKey(keyOfFilters(stringifyJson(filters), '')))

function removalOf(remove: unknown): ProjectionDefinition['remove'] {
  if (remove === 'rebuild' || remove === 'never') return remove
  if (typeof remove === 'function') return remove as ProjectionDefinition['remove']
  const problem = remove === undefined ? 'is missing' : `cannot be ${describe(remove)}`
  throw invalidArgument(
    'options.remove',
    `${problem}: the tables need it to follow deletions and erasures. Write a function like remove: (sql, entity) => sql.query('DELETE FROM orders WHERE id = $1', [entity]). For sums over many entities, write remove: 'rebuild', or remove: 'never' to leave them as they are`,
  )
}

function applierOf(apply: unknown, applyBatch: unknown): Applier {
  if (applyBatch === undefined) {
    checkFunction(apply, 'options.apply')
    const one = apply as (sql: unknown, event: unknown) => unknown
    return { name: 'apply', given: apply, limit: 1, call: (sql, events) => one(sql, events[0]) }
  }
  checkFunction(applyBatch, 'options.applyBatch')
  if (apply !== undefined)
    throw invalidArgument(
      'options.applyBatch',
      'cannot be combined with apply: remove apply, because applyBatch also gets single events',
    )
  const call = applyBatch as Applier['call']
  return { name: 'applyBatch', given: applyBatch, limit: MAX_BATCH, call }
}

export function definitionOf(options: unknown): ProjectionDefinition {
  const given = readFields(options, 'options', KEYS)
  const name = wellFormed(given.name, 'options.name')
  if (name === '') throw invalidArgument('options.name', 'must not be empty')
  checkFunction(given.reset, 'options.reset')
  const applier = applierOf(given.apply, given.applyBatch)
  const filters = followedFilters(given.match, 'options.match')
  return {
    name,
    revision: integer(given.revision ?? 1, 'options.revision', 0, MAX_REVISION),
    filters,
    reset: given.reset as ProjectionDefinition['reset'],
    applier,
    remove: removalOf(given.remove),
    partial: boolean(given.partial ?? false, 'options.partial'),
    durability: deliveryDurability(given.durability),
    rebuildAfterRestore: boolean(given.rebuildAfterRestore ?? false, 'options.rebuildAfterRestore'),
    onProgress: optionalFunction(given.onProgress, 'options.onProgress'),
    onRetry: optionalFunction(given.onRetry, 'options.onRetry'),
    signal: optionalSignal(given.signal),
  }
}
