// Serialises states for snapshots. V8's serialiser silently turns class instances into plain objects, so each state is
// also scanned for anything that would not survive. The scan takes about as long as the serialisation.
import { isDeepStrictEqual, types } from 'node:util'
import { deserialize, serialize } from 'node:v8'
import { isPlainDate } from '../core/codec/plain-date.js'

const { getOwnPropertyDescriptor, getOwnPropertyNames, getOwnPropertySymbols } = Object
const { getPrototypeOf, hasOwn, isFrozen, keys } = Object

/** How deep the fast scan goes. It does not track visited objects, so a cycle would never end without this limit. */
const MAX_FAST_DEPTH = 100

const HAS_CONSTANT =
  'it has a frozen object, whose copy would not be === to it: keep a string or an unfrozen object instead'

/**
 * Serialises a state. Throws what `structuredClone()` would throw, or an error naming a part that would not survive.
 * That includes a frozen object inside an unfrozen one, unless `allowsConstants` is set. It may be a constant of the
 * program, and its copy would not be `===` to that.
 */
export function serialiseState(state: unknown, allowsConstants = false): Buffer {
  const bytes = serialize(state)
  // Each object takes more than one byte, so a scan that visits more objects than there are bytes is revisiting some.
  const { flaw, hasConstant } = scanOf(state, bytes.length)
  if (flaw !== undefined) throw new Error(`${flaw}, which a copy would change`)
  if (hasConstant && !allowsConstants) throw new Error(HAS_CONSTANT)
  return bytes
}

/** Describes the first part of a state that a copy would change. The state has at most `objects` distinct objects. */
export function flawOf(state: unknown, objects: number): string | undefined {
  return scanOf(state, objects).flaw
}

function scanOf(
  state: unknown,
  objects: number,
): { readonly flaw: string | undefined; readonly hasConstant: boolean } {
  const scan: Scan = { left: objects, seen: undefined, hasConstant: false }
  let flaw = flawIn(state, undefined, scan, MAX_FAST_DEPTH)
  if (flaw === NEEDS_TRACKING) {
    scan.seen = new Set()
    flaw = flawIn(state, undefined, scan, 0)
  }
  return { flaw, hasConstant: scan.hasConstant }
}

interface Scan {
  /** How many more objects the fast scan may visit. */
  left: number
  seen: Set<object> | undefined
  hasConstant: boolean
}

/**
 * The result of a fast scan that has reached its limits. The state may have shared or cyclic references, so the scan is
 * repeated with a set of visited objects.
 */
const NEEDS_TRACKING = ' '

/** Describes the first part of a value that serialisation would change, or returns undefined if there is none. */
function flawIn(
  value: unknown,
  parent: object | undefined,
  scan: Scan,
  levels: number,
): string | undefined {
  if (typeof value !== 'object' || value === null) return undefined
  if (scan.seen !== undefined) {
    if (scan.seen.has(value)) return undefined
    scan.seen.add(value)
  } else if (levels === 0 || scan.left-- === 0) return NEEDS_TRACKING
  if (parent !== undefined && isFrozen(value) && !isFrozen(parent))
    scan.hasConstant ||= !mayBeTags(value)
  const prototype: object | null = getPrototypeOf(value)
  const below = levels - 1
  if (isPlain(prototype)) return flawInFields(value as Record<string, unknown>, scan, below)
  if (isBuiltIn(prototype)) {
    if (Array.isArray(value)) return flawInItems(value, value, scan, below)
    if (types.isMap(value) && keys(value).length === 0) {
      return (
        flawInItems(value.keys(), value, scan, below) ??
        flawInItems(value.values(), value, scan, below)
      )
    }
    if (types.isSet(value) && keys(value).length === 0)
      return flawInItems(value, value, scan, below)
  }
  if (types.isDate(value)) return isPlainDate(value) ? undefined : describeInstance(value)
  // Other objects, such as buffers and errors, are rare or have few members, so comparing them with a copy is cheap
  // enough.
  return isDeepStrictEqual(deserialize(serialize(value)), value)
    ? undefined
    : describeInstance(value)
}

/** An event's array of tags is frozen, but it is not a constant of the program. */
const mayBeTags = (value: object): boolean =>
  Array.isArray(value) && value.every((item) => typeof item === 'string')

function flawInFields(
  value: Record<string, unknown>,
  scan: Scan,
  levels: number,
): string | undefined {
  if (getOwnPropertySymbols(value).length > 0) return 'it has a member whose key is a symbol'
  for (const key of getOwnPropertyNames(value)) {
    const { get, enumerable } = getOwnPropertyDescriptor(value, key) as PropertyDescriptor
    if (get !== undefined) return `it has the getter '${key}'`
    if (!enumerable) return `it has the non-enumerable member '${key}'`
    const flaw = flawIn(value[key], value, scan, levels)
    if (flaw !== undefined) return flaw
  }
  return undefined
}

function flawInItems(
  items: Iterable<unknown>,
  parent: object,
  scan: Scan,
  levels: number,
): string | undefined {
  for (const item of items) {
    const flaw = flawIn(item, parent, scan, levels)
    if (flaw !== undefined) return flaw
  }
  return undefined
}

/** Whether this is `Object.prototype`, possibly that of another realm, as under some test runners. */
export function isPlain(prototype: object | null): boolean {
  if (prototype === Object.prototype) return true
  return (
    prototype !== null && getPrototypeOf(prototype) === null && hasOwn(prototype, 'isPrototypeOf')
  )
}

/** Whether a prototype extends `Object.prototype` directly, which rules out subclasses of built-in classes. */
export const isBuiltIn = (prototype: object | null): boolean =>
  prototype !== null && isPlain(getPrototypeOf(prototype))

function describeInstance(value: object): string {
  const { constructor: made } = value as { readonly constructor?: unknown }
  const name = typeof made === 'function' ? made.name : ''
  return name === '' ? 'it has an object without a prototype' : `it has an instance of ${name}`
}
