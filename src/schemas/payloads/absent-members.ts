// Finds a member that a payload lacks according to its schema: one that an issue names and that is absent, or one that
// the schema would add, such as a default. Other issues do not count, because an old event need not meet a limit that
// was tightened later. A scalar in the place of an object lacks the members that an empty object would lack, and a short
// tuple lacks its next item.

import { isDeepStrictEqual } from 'node:util'
import { isRecord } from '../../core/errors/describe.js'
import { parseJson, stringifyJson } from '../../core/loop/platform.js'
import { isUint8 } from '../../core/validate/bytes.js'
import type { StandardSchemaIssue } from '../../types/index.js'
import { CheckFailure, type Validator } from './validators.js'

/** The keys that lead from a payload to a member. It is empty if the whole payload is absent. */
export type MemberKeys = PropertyKey[]

/** An exception in a schema's own code hides which members are absent, so it does not count as a complete payload. */
export type Absence = MemberKeys | CheckFailure | undefined

type Members = Record<PropertyKey, unknown>

/** An issue, with the members in which zod 4 and arktype (`errors`), zod 3 and valibot describe a union's alternatives. */
interface Issue extends StandardSchemaIssue {
  readonly code?: string
  readonly type?: string
  /** The type that the schema wants. arktype has it in `domain` too, which a description does not replace. */
  readonly expected?: unknown
  readonly domain?: unknown
  /** The limit that a value has broken, in zod, arktype (`rule`) and valibot (`requirement`). */
  readonly minimum?: unknown
  readonly maximum?: unknown
  readonly rule?: unknown
  readonly requirement?: unknown
  readonly errors?: readonly (Issue | readonly Issue[])[]
  readonly unionErrors?: readonly { readonly issues: readonly Issue[] }[]
  readonly issues?: readonly Issue[]
}

const isObject = (value: unknown): value is Members => typeof value === 'object' && value !== null

export const keysOf = ({ path = [] }: StandardSchemaIssue): MemberKeys =>
  Array.from(path, (step) => (typeof step === 'object' ? step.key : step))

/** A function can only be inherited, as `constructor` is, so the member itself is absent. */
const isAbsent = (value: unknown): boolean => value === undefined || typeof value === 'function'

/** Throws only if the schema is unusable. */
export function absentMember(validator: Validator, payload: unknown): Absence {
  try {
    return firstAbsent(validator, payload)
  } catch (error) {
    if (error instanceof CheckFailure) return error
    throw error
  }
}

function firstAbsent(validator: Validator, payload: unknown): MemberKeys | undefined {
  const verdict = validator.validate(payload)
  if (!verdict.issues) return addedMember(payload, verdict.value)
  return (
    namedIn(verdict.issues, payload) ??
    addedMember(payload, validator.partialOutput(payload, verdict)) ??
    behindScalars(validator, verdict.issues, payload) ??
    absentItem(validator, verdict.issues, payload)
  )
}

/** Finds the next item of a list that is shorter than its fixed length. Such a length also limits a longer list. */
function absentItem(
  validator: Validator,
  issues: readonly Issue[],
  payload: unknown,
): MemberKeys | undefined {
  for (const issue of issues) {
    const [keys, length] = [keysOf(issue), limitOf(issue)]
    const list = keys.reduce((at, key) => (isObject(at) ? at[key] : undefined), payload)
    if (!Array.isArray(list) || typeof length !== 'number' || list.length >= length) continue
    const longer = Array.from({ length: length + 1 }, (_, nth) => list[nth] ?? list[0])
    const others = issuesOfProbe(
      validator,
      replaced(payload, [keys], () => longer),
    )
    if (others.some((one) => limitOf(one) === length && isDeepStrictEqual(keysOf(one), keys)))
      return [...keys, list.length]
  }
  return undefined
}

/** A check that throws for made-up items says nothing about the payload. */
function issuesOfProbe(validator: Validator, probe: unknown): readonly Issue[] {
  try {
    return validator.validate(probe).issues ?? []
  } catch (error) {
    if (error instanceof CheckFailure) return []
    throw error
  }
}

const limitOf = ({ minimum, maximum, rule, requirement }: Issue): unknown =>
  minimum ?? maximum ?? rule ?? requirement

/** A schema does not name the members of an object in whose place it has found a scalar, so this gives it objects. */
function behindScalars(
  validator: Validator,
  issues: readonly Issue[],
  payload: unknown,
): MemberKeys | undefined {
  const places = issues.filter(takesNoScalar).map(keysOf)
  const probe = replaced(payload, places, (one) => (one === null || isRecord(one) ? one : {}))
  return probe === payload ? undefined : firstAbsent(validator, probe)
}

const NO_SCALAR = /^(?:(?:an )?object(?: or null)?|record|null|undefined)$/i

/**
 * An empty object alone cannot show this, because a union may take both an object and a string that is too short for
 * a newer limit.
 */
function takesNoScalar(issue: Issue): boolean {
  const wanted = issue.domain ?? issue.expected
  if (typeof wanted === 'string') return NO_SCALAR.test(wanted)
  const alternatives = alternativesOf(issue)
  // zod 3 begins the paths of alternatives at the root.
  const depth = issue.unionErrors ? keysOf(issue).length : 0
  const isRuledOut = (one: Issue): boolean => keysOf(one).length === depth && takesNoScalar(one)
  return alternatives.length > 0 && alternatives.every((list) => list.some(isRuledOut))
}

/** Copies a value, with what `replace` returns in each of the places. Returns the same value if nothing changes. */
function replaced(
  value: unknown,
  places: readonly MemberKeys[],
  replace: (member: unknown) => unknown,
  depth = 0,
): unknown {
  const replacement = places.some(({ length }) => length === depth) ? replace(value) : value
  if (replacement !== value) return replacement
  if (!isObject(value)) return value
  const below = places.filter(({ length }) => length > depth)
  let copy: Members | undefined
  for (const [key, own] of Map.groupBy(below, (keys) => keys[depth] as PropertyKey)) {
    const member = replaced(value[key], own, replace, depth + 1)
    if (member === value[key]) continue
    copy ??= (Array.isArray(value) ? [...value] : { ...value }) as Members
    copy[key] = member
  }
  return copy ?? value
}

function namedIn(issues: readonly Issue[], value: unknown): MemberKeys | undefined {
  if (value === undefined) return []
  for (const issue of issues) {
    const keys = keysOf(issue)
    let at: unknown = value
    let depth = 0
    for (; depth < keys.length && isObject(at); depth++) {
      at = at[keys[depth] as PropertyKey]
      if (isAbsent(at)) return keys.slice(0, depth + 1)
    }
    const found = depth === keys.length ? inUnion(issue, keys, value, at) : undefined
    if (found !== undefined) return found
  }
  return undefined
}

const OTHER_TAG = new Set<unknown>(['invalid_value', 'invalid_literal', 'unit'])
const OTHER_TYPE = new Set<unknown>(['invalid_type', 'domain'])

/** Returns the issues of each alternative, if an issue is that of a union. */
function alternativesOf({ code, errors, unionErrors, type, issues }: Issue): (readonly Issue[])[] {
  const listed = Array.isArray(errors) && code?.endsWith('union') ? errors : undefined
  return (
    listed?.map((one) => [one].flat()) ??
    unionErrors?.map((one) => one.issues) ??
    (type === 'union' && issues ? [issues] : [])
  )
}

/** A value of a union is incomplete if it lacks a member in every alternative that its type and its tags allow. */
function inUnion(
  issue: Issue,
  keys: MemberKeys,
  root: unknown,
  value: unknown,
): MemberKeys | undefined {
  // The paths of zod 3 and arktype begin at the root, and the others at the union.
  const [from, prefix] = issue.unionErrors || issue.code === 'union' ? [root, []] : [value, keys]
  const isOfUnion = (one: Issue): boolean => prefix.length + keysOf(one).length === keys.length
  let first: MemberKeys | undefined
  for (const list of alternativesOf(issue)) {
    const isRuledOut = list.some((one) =>
      OTHER_TAG.has(one.code) ? !namedIn([one], from) : OTHER_TYPE.has(one.code) && isOfUnion(one),
    )
    if (isRuledOut) continue
    const found = namedIn(list, from)
    if (found === undefined) return undefined
    first ??= [...prefix, ...found]
  }
  return first
}

/** Finds a member that a schema's output has, and its input lacks. */
export function addedMember(input: unknown, given: unknown): MemberKeys | undefined {
  if (input === given || given === undefined) return undefined
  if (input === undefined) return []
  if (!isObject(input) || !isObject(given) || isUint8(given)) return undefined
  const output: unknown = typeof given.toJSON === 'function' ? given.toJSON() : given
  if (!isObject(output) || Array.isArray(output) !== Array.isArray(input)) return undefined
  if (Array.isArray(output)) {
    // If items were dropped, the others cannot be matched by their index.
    if (output.length < (input.length as number)) return undefined
    for (let nth = 0; nth < output.length; nth++) {
      const keys = addedMember(input[nth], output[nth])
      if (keys !== undefined) return [nth, ...keys]
    }
    return undefined
  }
  for (const key in output) {
    const own = input[key]
    const member = output[key]
    if (own === member || isAbsent(member)) continue
    const keys = isAbsent(own) ? [] : addedMember(own, member)
    if (keys !== undefined) return [key, ...keys]
  }
  return undefined
}

/** Finds a member that a schema would miss in its own output, once that has been stored and read back. */
export function absentInOutput(validator: Validator, input: unknown, output: unknown): Absence {
  if (isUint8(output) || isReadBackAs(output, input, 0)) return undefined
  let stored: unknown
  try {
    stored = output === undefined ? undefined : parseJson(stringifyJson(output))
  } catch {
    // The packer refuses such a payload, and says why.
    return undefined
  }
  return absentMember(validator, stored)
}

/** Ends the walk of a circular value. */
const MAX_COMPARED_DEPTH = 64

/** Whether JSON turns `output` into a value that equals `input`, which the schema has just accepted. */
function isReadBackAs(output: unknown, input: unknown, depth: number): boolean {
  if (!isObject(output)) return output === input && (output !== undefined || depth === 0)
  if (!isObject(input) || depth === MAX_COMPARED_DEPTH || 'toJSON' in output) return false
  if (Array.isArray(output)) {
    if (output.length !== input.length) return false
    for (let nth = 0; nth < output.length; nth++)
      if (!isReadBackAs(output[nth], input[nth], depth + 1)) return false
    return true
  }
  let surplus = 0
  for (const key in output) {
    if (!isReadBackAs(output[key], input[key], depth + 1)) return false
    surplus--
  }
  for (const _ in input) surplus++
  return surplus === 0
}
