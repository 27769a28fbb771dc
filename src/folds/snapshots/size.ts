// Estimates the size of a snapshot before it is serialised. V8's serialiser has no size limit, and writes a string
// again for each reference to it, so a small object could take a huge amount of memory.
import { isAnyArrayBuffer, isMap, isProxy, isSet } from 'node:util/types'

/** An array that is indexed by ids may have billions of holes, each of which `forEach()` would visit. */
const isDense = (object: object): object is unknown[] =>
  Array.isArray(object) && object.findIndex((_, nth) => !(nth in object)) < 0

/** Returns a lower bound of a value's serialised size. It stops counting beyond `limit`. */
export function leastSerialisedBytes(root: unknown, limit: number): number {
  let bytes = 0
  const objects = new Set<object>()
  const count = (value: unknown): void => {
    bytes += typeof value === 'string' ? value.length : 1
    if (typeof value === 'object' && value !== null && bytes <= limit) objects.add(value)
  }
  count(root)
  for (const object of objects) {
    if (bytes > limit) break
    if (isProxy(object)) continue
    if (ArrayBuffer.isView(object) || isAnyArrayBuffer(object)) bytes += object.byteLength
    else if (isDense(object) || isSet(object)) object.forEach(count)
    else if (isMap(object)) for (const entry of object) entry.forEach(count)
    // A getter must run only once, so it is left to the serialiser.
    else
      for (const key of Object.keys(object))
        count(Object.getOwnPropertyDescriptor(object, key)?.value)
  }
  return bytes
}
