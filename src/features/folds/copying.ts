// Copies states as they are saved. A copy silently turns class instances into plain objects, so each state is scanned. That
// takes about as long as copying it.
import { isDeepStrictEqual, types } from 'node:util'
import { deserialize, serialize } from 'node:v8'

const { getOwnPropertyDescriptor, getOwnPropertySymbols, getPrototypeOf, hasOwn, keys } = Object

/** Levels of objects that are scanned without a list of those that were seen. */
const LEVELS = 100

/** Copies a state. Throws what `structuredClone()` throws, and an error that says what would come back as something else. */
export function copied(state: unknown): Buffer {
  const bytes = serialize(state)
  // Each object takes more than a byte. If there are more, some are met several times.
  const search = { left: bytes.length, seen: undefined }
  const found = flawIn(state, search, LEVELS)
  const flaw = found === AGAIN ? flawIn(state, { left: 0, seen: new Set() }, 0) : found
  if (flaw !== undefined) throw new Error(`${flaw}, which a copy would change`)
  return bytes
}

interface Search {
  /** Number of objects that may still be visited without a list. */
  left: number
  readonly seen: Set<object> | undefined
}

/** The result of a search that needs a list of what was seen: objects are in several places, or within themselves. */
const AGAIN = ' '

/** Says what a copy of an object would change; undefined if nothing. */
function flawIn(value: unknown, search: Search, levels: number): string | undefined {
  if (typeof value !== 'object' || value === null) return undefined
  if (search.seen !== undefined) {
    if (search.seen.has(value)) return undefined
    search.seen.add(value)
  } else if (levels === 0 || search.left-- === 0) return AGAIN
  const prototype: object | null = getPrototypeOf(value)
  const below = levels - 1
  if (isPlain(prototype)) return flawInFields(value as Record<string, unknown>, search, below)
  if (isBuiltIn(prototype)) {
    if (Array.isArray(value)) return flawInItems(value, search, below)
    if (types.isMap(value) && keys(value).length === 0) {
      return flawInItems(value.keys(), search, below) ?? flawInItems(value.values(), search, below)
    }
    if (types.isSet(value) && keys(value).length === 0) return flawInItems(value, search, below)
    if (types.isDate(value) && keys(value).length === 0) return undefined
  }
  // Bytes, errors and the like are few, or large as a whole.
  return isDeepStrictEqual(deserialize(serialize(value)), value) ? undefined : described(value)
}

function flawInFields(
  value: Record<string, unknown>,
  search: Search,
  levels: number,
): string | undefined {
  if (getOwnPropertySymbols(value).length > 0) return 'it has a member whose key is a symbol'
  for (const key of keys(value)) {
    if (getOwnPropertyDescriptor(value, key)?.get !== undefined) return `it has the getter '${key}'`
    const flaw = flawIn(value[key], search, levels)
    if (flaw !== undefined) return flaw
  }
  return undefined
}

function flawInItems(items: Iterable<unknown>, search: Search, levels: number): string | undefined {
  for (const item of items) {
    const flaw = flawIn(item, search, levels)
    if (flaw !== undefined) return flaw
  }
  return undefined
}

/** Whether this is the prototype of object literals, perhaps of another realm, as in some test runners. */
function isPlain(prototype: object | null): boolean {
  if (prototype === Object.prototype) return true
  return (
    prototype !== null && getPrototypeOf(prototype) === null && hasOwn(prototype, 'isPrototypeOf')
  )
}

/** Whether the objects of a prototype are of no class that extends a built-in one. */
const isBuiltIn = (prototype: object | null): boolean =>
  prototype !== null && isPlain(getPrototypeOf(prototype))

function described(value: object): string {
  const { constructor: made } = value as { readonly constructor?: unknown }
  const name = typeof made === 'function' ? made.name : ''
  return name === '' ? 'it has an object without a prototype' : `it has an instance of ${name}`
}
