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
import type { SqlProjectionOptions } from '../../types/index.js'
import { digestOf } from '../statements/target.js'

const KEYS = [
  'name',
  'revision',
  'match',
  'reset',
  'apply',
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

export interface ProjectionDefinition extends SqlProjectionOptions<unknown> {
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

export function definitionOf(options: unknown): ProjectionDefinition {
  const given = readFields(options, 'options', KEYS)
  const name = wellFormed(given.name, 'options.name')
  if (name === '') throw invalidArgument('options.name', 'must not be empty')
  checkFunction(given.reset, 'options.reset')
  checkFunction(given.apply, 'options.apply')
  const filters = followedFilters(given.match, 'options.match')
  return {
    name,
    revision: integer(given.revision ?? 1, 'options.revision', 0, MAX_REVISION),
    filters,
    reset: given.reset as ProjectionDefinition['reset'],
    apply: given.apply as ProjectionDefinition['apply'],
    remove: removalOf(given.remove),
    partial: boolean(given.partial ?? false, 'options.partial'),
    durability: deliveryDurability(given.durability),
    rebuildAfterRestore: boolean(given.rebuildAfterRestore ?? false, 'options.rebuildAfterRestore'),
    onProgress: optionalFunction(given.onProgress, 'options.onProgress'),
    onRetry: optionalFunction(given.onRetry, 'options.onRetry'),
    signal: optionalSignal(given.signal),
  }
}
