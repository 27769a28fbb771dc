// A string that was cut from another keeps that one alive. So the cache charges a state for the events that its strings
// could hold, as well as for itself.
import { isMapOrSet, isObject } from '../../base/contents.js'
import { parseJson, stringifyJson } from '../../base/platform.js'
import type { EventSizes } from '../../log/recent-states.js'
import { type Clone, MIN_SLICE } from './cloning.js'

/** A state is charged for this many bytes of events beyond twice its own size. Above that, copying its strings is cheaper. */
const TOLERATED_BYTES = 4096

/** Returns the memory that a state can hold. `clone` is a copy of it as it is now, and `sizes` are those of its events. */
export function retainedBy(state: unknown, clone: Clone<unknown>, sizes: EventSizes): number {
  const held = sizes.heldBy(clone.slices)
  if (held <= 2 * clone.bytes + TOLERATED_BYTES) return clone.bytes + held
  const slices = detachStrings(state, new Set())
  if (slices === 0) sizes.clear()
  return clone.bytes + sizes.heldBy(slices)
}

const maySlice = (value: unknown): value is string =>
  typeof value === 'string' && value.length >= MIN_SLICE

const detached = (value: unknown): unknown =>
  maySlice(value) ? parseJson(stringifyJson(value)) : value

/**
 * Replaces the strings in a state by equal ones that hold nothing else. Its objects keep their identity. Returns the number
 * of strings that cannot be replaced, as in frozen objects.
 */
function detachStrings(value: unknown, seen: Set<object>): number {
  if (maySlice(value)) {
    // This joins the parts of a concatenation, after which it holds one other string at most.
    Buffer.byteLength(value)
    return 1
  }
  if (!isObject(value) || ArrayBuffer.isView(value) || seen.has(value)) return 0
  seen.add(value)
  let left = 0
  if (isMapOrSet(value)) {
    const entries = [...value.entries()]
    if (entries.some((entry) => entry.some(maySlice))) refill(value, entries)
    for (const member of entries.flat()) if (isObject(member)) left += detachStrings(member, seen)
    return left
  }
  for (const [key, member] of Object.entries(value)) {
    if (maySlice(member) && Object.getOwnPropertyDescriptor(value, key)?.writable)
      Reflect.set(value, key, detached(member))
    else left += detachStrings(member, seen)
  }
  return left
}

function refill(
  collection: Map<unknown, unknown> | Set<unknown>,
  entries: readonly (readonly [unknown, unknown])[],
): void {
  collection.clear()
  for (const [key, value] of entries) {
    if ('add' in collection) collection.add(detached(key))
    else collection.set(detached(key), detached(value))
  }
}
