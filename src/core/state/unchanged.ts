// Omits from a commit the `meta` values that are already stored. The engine would count the stored values as replaced
// data, and the next compaction would then remove a bucket's restore points.
import type { NativeStore } from '../addon/binding.js'
import type { NewValue } from '../calls/writer.js'
import type { SetValues } from './state-log.js'
import { intoEngine } from './values.js'

const MAX_HASHES = 4096

type Value = NewValue['value']

const isMeta = ({ kind }: NewValue): boolean => kind === 'meta'

const areEqual = (one: Value, other: Value): boolean =>
  one && other ? Buffer.compare(one, other) === 0 : one === other

/** FNV-1a. A collision only costs a read. */
function hashOf(value: Value): number {
  if (value === undefined) return 0
  let hash = 0x811c9dc5 | 0
  for (let at = 0; at < value.length; at++)
    hash = Math.imul(hash ^ (value[at] as number), 0x01000193)
  return hash
}

/**
 * Like `intoEngine()`, but omits unchanged values while `isWanted()` returns true. Calls of the returned function must
 * not overlap.
 */
export function changesIntoEngine(native: NativeStore, isWanted: () => boolean): SetValues {
  const set = intoEngine(native)
  /** The hashes of recently set values by name, so that a value which keeps changing needs no read. */
  const hashes = new Map<string, number>()

  function mayBeUnchanged({ name, value }: NewValue): boolean {
    const [before, after] = [hashes.get(name), hashOf(value)]
    if (before === undefined && hashes.size === MAX_HASHES) hashes.clear()
    hashes.set(name, after)
    return before === undefined || before === after
  }

  const setChanges: SetValues = async (values, fencingTokens) => {
    const names = values.filter((one) => isMeta(one) && mayBeUnchanged(one)).map(({ name }) => name)
    const present = await readableValues(native, [...new Set(names)])
    const changes = values.filter((one) => {
      if (!isMeta(one) || !present.has(one.name)) return true
      const before = present.get(one.name)
      present.set(one.name, one.value)
      return !areEqual(before, one.value)
    })
    try {
      // An empty commit is made too, so that the call fails if the store cannot be written.
      await set(changes, fencingTokens)
    } catch (error) {
      hashes.clear()
      throw error
    }
    // Setting a `meta` value syncs the log, because the value may be derived from its events. That must also happen if
    // the value was omitted.
    if (!changes.some(isMeta)) await native.sync()
  }

  return (values, fencingTokens) =>
    (isWanted() && values.some(isMeta) ? setChanges : set)(values, fencingTokens)
}

async function readableValues(
  native: NativeStore,
  names: readonly string[],
): Promise<Map<string, Value>> {
  const found = new Map<string, Value>()
  try {
    while (found.size < names.length)
      for (const value of await native.stateGetMany('meta', names.slice(found.size)))
        found.set(names[found.size] as string, value ?? undefined)
  } catch {
    // The values that could not be read count as changed, because a lost value stays lost until it is set or removed.
  }
  return found
}
