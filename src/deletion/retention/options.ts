// Validates retention rules.

import { matchFilters } from '../../core/append/conditions.js'
import { invalidArgument } from '../../core/errors/errors.js'
import { boolean, integer, oneOf, readFields } from '../../core/validate/options.js'
import { snapshotName, wellFormed } from '../../core/validate/text.js'
import type { CheckedRule } from '../../folds/snapshots/rule-records.js'

const KEYS = [
  'name',
  'match',
  'maxAgeMs',
  'ageOf',
  'maxCount',
  'behindSnapshot',
  'legalDeadline',
] as const
const AGES = ['recorded', 'clock'] as const
const NAME_MAX_BYTES = 1000
const MAX = Number.MAX_SAFE_INTEGER

export function ruleName(value: unknown, argument: string): string {
  const name = wellFormed(value, argument)
  const bytes = Buffer.byteLength(name)
  if (bytes > 0 && bytes <= NAME_MAX_BYTES) return name
  throw invalidArgument(argument, `must have 1 to ${NAME_MAX_BYTES} bytes, not ${bytes}`)
}

/** The writer passes `checkStoredFilters`, because the calling process has already checked the filters. */
export function retentionRule(value: unknown, checkMatch = matchFilters): CheckedRule {
  const given = readFields(value, 'rule', KEYS)
  const { match, maxAgeMs, ageOf, maxCount, behindSnapshot } = given
  const name = ruleName(given.name, 'rule.name')
  if (match === undefined) {
    throw invalidArgument('rule.match', 'is missing: {} matches every event')
  }
  if (maxAgeMs === undefined && maxCount === undefined && behindSnapshot === undefined) {
    throw invalidArgument('rule', 'keeps everything: set maxAgeMs, maxCount or behindSnapshot')
  }
  if (ageOf !== undefined && maxAgeMs === undefined) {
    throw invalidArgument('rule.ageOf', 'says how maxAgeMs is measured, which is missing')
  }
  const legalDeadline = boolean(given.legalDeadline ?? false, 'rule.legalDeadline')
  if (legalDeadline && (maxCount !== undefined || behindSnapshot !== undefined)) {
    const problem =
      'applies to maxAgeMs alone: move maxCount and behindSnapshot to a rule of their own'
    throw invalidArgument('rule.legalDeadline', problem)
  }
  const filters = checkMatch(match, 'rule.match')
  if (filters.some(({ id }) => id !== undefined)) {
    throw invalidArgument('rule.match', 'cannot name ids: delete() those events instead')
  }
  return {
    name,
    match: filters,
    ...(maxAgeMs !== undefined && { maxAgeMs: integer(maxAgeMs, 'rule.maxAgeMs', 1, MAX) }),
    ...(ageOf !== undefined && { ageOf: oneOf(ageOf, 'rule.ageOf', AGES) }),
    ...(maxCount !== undefined && { maxCount: integer(maxCount, 'rule.maxCount', 1, MAX) }),
    ...(behindSnapshot !== undefined && {
      behindSnapshot: snapshotName(behindSnapshot, 'rule.behindSnapshot'),
    }),
    ...(legalDeadline && { legalDeadline }),
  }
}
