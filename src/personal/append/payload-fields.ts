// Splits a JSON payload into clear and encrypted fields, and checks the field names that select them. A misspelled name
// does no visible harm until an erasure destroys the field, so it must be caught when the event is appended.

import { hasLongNumber } from '../../core/codec/exact-numbers.js'
import { memberPath } from '../../core/codec/json.js'
import { eachMember, MAX_DEPTH } from '../../core/codec/json-members.js'
import { isRecord } from '../../core/errors/describe.js'
import { invalidArgument } from '../../core/errors/errors.js'
import { parseJson } from '../../core/loop/platform.js'
import { editDistance } from '../../core/validate/suggestion.js'
import type { Scalar } from '../../types/index.js'
import { TOO_MANY_DIGITS } from '../read/personal-data.js'

export interface PayloadField {
  readonly name: string
  /** The member's JSON text, including its name. */
  readonly text: string
  /** The offset of the value in `text`. */
  readonly valueAt: number
}

/** Provides an event's name for error messages. It is an object so that the string is built only when needed. */
export interface NamedEvent {
  readonly argument: string
}

/** Returns the top-level fields of a valid JSON object. */
export function fieldsOf(json: string, event: NamedEvent): PayloadField[] {
  const fields: PayloadField[] = []
  const tooDeep = () =>
    invalidArgument(`${event.argument}.payload`, `is nested more than ${MAX_DEPTH} levels deep`)
  eachMember(json, tooDeep, (name, at, start, end) => {
    fields.push({ name, text: json.slice(at, end), valueAt: start - at })
  })
  return fields
}

export const parsedValue = ({ text, valueAt }: PayloadField): unknown =>
  parseJson(text.slice(valueAt))

/** Returns the values under which a field is indexed: its value, or the items if it is a list. */
export function searchableValuesOf(field: PayloadField, event: NamedEvent): Scalar[] {
  const refusal = (problem: string) =>
    invalidArgument(memberPath(`${event.argument}.payload`, [field.name]), problem)
  const value = parsedValue(field)
  const values: unknown[] = Array.isArray(value) ? value : [value]
  if (values.some((one) => isRecord(one) || Array.isArray(one)))
    throw refusal(
      'is searchable, so it must be a string, a number, a boolean, null or a list of these',
    )
  if (typeof value !== 'string' && hasLongNumber(field.text.slice(field.valueAt)))
    throw refusal(TOO_MANY_DIGITS)
  return values as Scalar[]
}

const lettersOf = (name: string): string => name.toLowerCase().replace(/[\s_-]/g, '')
const withoutDigits = (name: string): string => name.replace(/\d/g, '')

/**
 * Whether two names differ by one typo. Short or numbered names often differ that little on purpose, and are excluded.
 */
const isOneEditApart = (one: string, other: string): boolean =>
  Math.max(one.length, other.length) >= 4 &&
  Math.abs(one.length - other.length) <= 1 &&
  withoutDigits(one) !== withoutDigits(other) &&
  editDistance(one, other) === 1

/**
 * Checks a field name that the caller has listed, but that the payload lacks. Throws if the name is a path into an
 * encrypted field, or differs from such a field only in case or separators. A name that is one letter off may be an
 * optional field, so it is refused only if `isStrict` is set. Any other name is assumed to be an optional
 * field.
 */
export function refuseMistypedName(
  name: string,
  unlisted: readonly string[],
  argument: string,
  isStrict: boolean,
): void {
  const parent = unlisted.find(
    (field) => /^[.[]/.test(name.slice(field.length)) && name.startsWith(field),
  )
  const child = name.startsWith('payload.') && unlisted.includes(name.slice('payload.'.length))
  if (parent !== undefined || child) {
    const meant = parent ?? name.slice('payload.'.length)
    const problem = `has the path '${name}', but takes only the names of top-level fields, like '${meant}'`
    throw invalidArgument(argument, problem)
  }
  const letters = lettersOf(name)
  const same = unlisted.find((field) => lettersOf(field) === letters)
  const meant =
    same ?? unlisted.find((field) => isStrict && isOneEditApart(lettersOf(field), letters))
  if (meant === undefined) return
  const problem = `has '${name}', but the payload has '${meant}', which an erasure would destroy: correct the name, or set '${name}' to null if it is another field`
  throw invalidArgument(argument, problem)
}
