// What a store records of the options `formerly` and `upcast`, for the processes that lack them.
//
// The record does not say which name of a field is the current one. Releases that run side by side disagree about
// that, and nobody can tell which name a process without the option means.

import { invalidArgument } from '../errors/errors.js'
import { wellFormed } from '../validate/text.js'
import type { Conversion } from './conversion.js'
import { checkStrings } from './filter.js'

/** All names of one field. */
export type FieldNames = readonly [fact: string, names: readonly string[]]

/** A field that an upcast writes. Null stands for all facts, or for all fields. */
export type WrittenField = readonly [fact: string | null, field: string | null]

export interface ConversionRecord {
  readonly renamed: readonly FieldNames[]
  readonly written: readonly WrittenField[]
}

export const NO_CONVERSIONS: ConversionRecord = { renamed: [], written: [] }

export const isEmptyRecord = ({ renamed, written }: ConversionRecord): boolean =>
  renamed.length + written.length === 0

export function recordOf(conversion: Conversion | undefined): ConversionRecord {
  if (conversion === undefined) return NO_CONVERSIONS
  const { renames, writes } = conversion
  const lists = writes === undefined ? [] : [[null, writes.always] as const, ...writes.byFact]
  return {
    renamed: [...renames].flatMap(([fact, fields]) =>
      [...fields].map(([field, former]): FieldNames => [fact, [field, ...former]]),
    ),
    written: lists.flatMap(([fact, fields]) =>
      (fields === 'all' ? [null] : [...fields]).map((field): WrittenField => [fact, field]),
    ),
  }
}

/** Checks a record that another process has sent. */
export function checkRecord(value: unknown): ConversionRecord {
  const argument = 'conversions'
  const pairs = (list: unknown): unknown[][] => {
    if (Array.isArray(list) && list.every(Array.isArray)) return list
    throw invalidArgument(argument, 'must have two lists of pairs')
  }
  const nameOrAll = (name: unknown) => (name === null ? null : wellFormed(name, argument))
  return {
    renamed: pairs(Object(value).renamed).map(([fact, names]) => [
      wellFormed(fact, argument),
      [...new Set(checkStrings(names, argument))],
    ]),
    written: pairs(Object(value).written).map(([fact, one]) => [nameOrAll(fact), nameOrAll(one)]),
  }
}

const overlap = ([fact, names]: FieldNames, [otherFact, others]: FieldNames): boolean =>
  fact === otherFact && names.some((name) => others.includes(name))

/**
 * Adds a program's options to a record. Its names of a field replace the recorded ones, unless those include them, so
 * an earlier release undoes no later rename. A field without former names is removed.
 */
export function withProgram(record: ConversionRecord, own: ConversionRecord): ConversionRecord {
  const kept = record.renamed.filter((known) => {
    const [one, ...others] = own.renamed.filter((names) => overlap(names, known))
    if (one === undefined) return true
    const [, names] = one
    return others.length === 0 && names.length > 1 && names.every((it) => known[1].includes(it))
  })
  const added = own.renamed.filter(
    (one) => one[1].length > 1 && !kept.some((known) => overlap(one, known)),
  )
  const isIn = (list: readonly WrittenField[], [fact, field]: WrittenField) =>
    list.some((one) => one[0] === fact && one[1] === field)
  // Such a rename has moved from `upcast` to `formerly`.
  const isRenamed = ([fact, field]: WrittenField) =>
    own.renamed.some((one) => (fact ?? one[0]) === one[0] && one[1].some((it) => it === field))
  const written = record.written.filter((one) => isIn(own.written, one) || !isRenamed(one))
  return {
    renamed: [...kept, ...added],
    written: [...written, ...own.written.filter((one) => !isIn(written, one))],
  }
}
