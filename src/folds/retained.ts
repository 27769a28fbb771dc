// Estimates the memory that a cached state keeps alive. In V8, a substring can keep its whole source string in memory,
// so the cache counts the events that a state's strings may have been cut from, as well as the state itself.
import { isMapOrSet, isObject } from '../core/codec/contents.js'
import { parseJson, stringifyJson } from '../core/loop/platform.js'
import { type Clone, MIN_SLICE } from './cloning.js'
import type { EventSizes } from './recent-states.js'

/**
 * A state may retain this many bytes of events in addition to twice its own size. Above that, its strings are copied,
 * so that the events can be freed.
 */
const TOLERATED_BYTES = 4096

/**
 * Returns the bytes of memory that a state may retain. `clone` is an up-to-date copy of the state, and `sizes`
 * describes the events that were applied to it.
 */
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
 * Replaces the strings in a state by copies that retain no other string. The state's objects keep their identity.
 * Returns the number of strings that cannot be replaced, as in frozen objects.
 */
function detachStrings(value: unknown, seen: Set<object>): number {
  if (maySlice(value)) {
    // Measuring a concatenated string makes V8 flatten it, after which it retains at most one other string.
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
