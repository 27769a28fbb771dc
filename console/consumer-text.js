// @ts-check
// A consumer's filter and timers in words.
import { counted, moment } from './format.js'

/** @import { Due } from '../src/types/consumers.js' */
/** @import { Filter, JsonMatch, Pattern } from '../src/types/filters.js' */

/** @type {[name: string, ms: number][]} */
const UNITS = [
  ['day', 86_400_000],
  ['hour', 3_600_000],
  ['minute', 60_000],
  ['second', 1000],
]

/**
 * Returns the exact rule, such as `3 days before payload.endsAt`.
 * @param {Due} due
 */
export function dueText({ at = 'occurredAt', afterMs = 0 }) {
  const path = typeof at === 'string' ? at : JSON.stringify(at)
  if (afterMs === 0) return `at ${path}`
  const [unit, size] = UNITS.find(([, size]) => afterMs % size === 0) ?? ['millisecond', 1]
  return `${counted(Math.abs(afterMs) / size, unit)} ${afterMs < 0 ? 'before' : 'after'} ${path}`
}

/**
 * Returns a rounded duration, such as `14 days`.
 * @param {number} ms
 */
export function duration(ms) {
  const [unit, size] = UNITS.find(([, size]) => ms >= 2 * size) ?? ['second', 1000]
  return counted(Math.round(ms / size), unit)
}

/**
 * Returns a line for each alternative, such as `fact = placed | paid and payload.total = 3`.
 * @param {readonly Filter[]} filters
 */
export function filterLines(filters) {
  if (filters.length === 0) return ['no events']
  const lines = filters.map((filter) => conditionsOf(filter).join(' and '))
  if (lines.includes('')) return ['all events']
  return lines.map((line, nth) => (nth === 0 ? line : `or ${line}`))
}

/** @param {Filter} filter */
function conditionsOf({ fact, entity, scope, tags, payload, metadata, id, clock }) {
  const names = Object.entries({ fact, entity, scope, id, tag: tags?.any })
  return [
    ...names.flatMap(([field, wanted]) =>
      wanted === undefined ? [] : [equation(field, [wanted].flat().map(patternText))],
    ),
    ...(tags?.all ?? []).map((tag) => equation('tag', [patternText(tag)])),
    ...membersOf('payload', payload ?? {}),
    ...membersOf('metadata', metadata ?? {}),
    ...Object.entries(clock ?? {}).map(([bound, hex]) => clockText(bound, String(hex))),
  ]
}

/**
 * @param {string} field
 * @param {string[]} values
 */
const equation = (field, values) =>
  values.length === 0 ? `${field} in an empty list` : `${field} = ${values.join(' | ')}`

/**
 * Quotes a name that could be read as part of the line around it.
 * @param {string} name
 */
const quoted = (name) => (/^[^\s|"]+$/.test(name) ? name : JSON.stringify(name))

/** @param {Pattern} pattern */
function patternText(pattern) {
  if (typeof pattern === 'string') return quoted(pattern)
  if ('exact' in pattern) return JSON.stringify(pattern.exact)
  return 'prefix' in pattern ? `${quoted(pattern.prefix)}*` : `glob ${quoted(pattern.glob)}`
}

/**
 * @param {string} path
 * @param {JsonMatch} match
 * @returns {string[]}
 */
function membersOf(path, match) {
  return Object.entries(match).flatMap(([name, wanted]) => {
    const member = /^[\w$-]+$/.test(name) ? `${path}.${name}` : `${path}[${JSON.stringify(name)}]`
    if (typeof wanted === 'object' && wanted !== null && !Array.isArray(wanted))
      return membersOf(member, /** @type {JsonMatch} */ (wanted))
    const values = [wanted].flat().map((value) => Object(value).rawJSON ?? JSON.stringify(value))
    return [equation(member, values)]
  })
}

/**
 * A clock of eight bytes is a time in nanoseconds. A time as an upper bound is padded with 0xff.
 * @param {string} bound
 * @param {string} hex
 */
function clockText(bound, hex) {
  const sign = { from: '≥', to: '≤' }[bound] ?? '<'
  const [, ns] = /^([1-7][0-9a-f]{15})(?:ff)*$/.exec(hex) ?? []
  if (ns === undefined) return `clock ${sign} 0x${hex}`
  return `time ${sign} ${moment(Number(BigInt(`0x${ns}`) / 1_000_000n))}`
}
