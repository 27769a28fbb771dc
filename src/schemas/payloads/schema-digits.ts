// Preserves long numbers in payloads that a schema transforms. A schema sees a payload as JSON.parse() returns it, with
// long numbers rounded. If it changes the payload, its output is stored instead of the original text, so the digits
// must be restored.

import { hasLongNumber, isAmbiguous, parseExact } from '../../core/codec/exact-numbers.js'
import { JsonText, memberPath } from '../../core/codec/json.js'
import { isRecord } from '../../core/errors/describe.js'
import { invalidArgument } from '../../core/errors/errors.js'

const isContainer = (value: unknown): value is object =>
  Array.isArray(value) || (isRecord(value) && !('toJSON' in value))

/**
 * Collects the long numbers that the schema may have moved to another path, keyed by the double that each rounds to. A
 * fraction that stayed in place is omitted, because a default such as 1 could equal its double by chance.
 */
function movableNumbers(value: unknown, output: unknown, found = new Map<number, Set<string>>()) {
  if (value instanceof JsonText) {
    const rounded = Number(value.rawJSON)
    if (output !== rounded || isAmbiguous(rounded))
      found.getOrInsertComputed(rounded, () => new Set()).add(value.rawJSON)
  } else if (isContainer(value)) {
    for (const [key, member] of Object.entries(value))
      movableNumbers(member, isContainer(output) ? Reflect.get(output, key) : undefined, found)
  }
  return found
}

/** Returns a string `path=value` for each primitive value within a list item. */
function leavesOf(value: unknown, path = ''): string[] {
  if (value instanceof JsonText) return [`${path}=${Number(value.rawJSON)}`]
  if (!isContainer(value)) return [`${path}=${String(value)}`]
  return Object.entries(value).flatMap(([key, member]) => leavesOf(member, `${path}.${key}`))
}

/** Whether the schema filtered or sorted a list, so that items can no longer be matched to the original by index. */
function isRearranged(list: readonly unknown[], before: unknown): boolean {
  if (!Array.isArray(before) || list.length !== before.length) return true
  const earlier = before.map((item) => new Set(leavesOf(item)))
  const ofAll = new Set(earlier.flatMap((leaves) => [...leaves]))
  return list.some((item, nth) =>
    leavesOf(item).some((leaf) => !earlier[nth]?.has(leaf) && ofAll.has(leaf)),
  )
}

/**
 * Returns a schema's output with the digits that its numbers had in `json`. Throws if a value was computed from a
 * rounded integer, because that could store the wrong id.
 */
export function withOriginalDigits(output: unknown, json: string, argument: string): unknown {
  if (!hasLongNumber(json)) return output
  const original = parseExact(json)
  const spellings = movableNumbers(original, output)
  const hasLookalikes = [...spellings.values()].some(({ size }) => size > 1)
  const path: PropertyKey[] = []
  const refused = (): Error =>
    invalidArgument(
      memberPath(argument, path),
      'comes from a number with more digits than JavaScript can hold, so the schema saw it rounded: let the schema leave that number as it is, or send it as a string',
    )

  /**
   * `before` is the original value at the same path. If `mayHaveMoved` is set, it may belong to a different list item.
   */
  function restored(value: unknown, before: unknown, mayHaveMoved: boolean): unknown {
    if (value === before) return value
    const digits = before instanceof JsonText ? before.rawJSON : undefined
    const [moved, other] = (typeof value === 'number' && spellings.get(value)) || []
    if (mayHaveMoved && other !== undefined) throw refused()
    if (digits !== undefined && value === Number(digits)) return before
    // The schema may have moved or renamed the member.
    if (moved !== undefined && other === undefined) return new JsonText(moved)
    if (isContainer(value)) {
      const hasMoved = hasLookalikes && Array.isArray(value) && isRearranged(value, before)
      return restoredMembers(value, isContainer(before) ? before : {}, mayHaveMoved || hasMoved)
    }
    // A long fraction that is turned into text would lose its last digits.
    if (digits !== undefined && value === String(Number(digits))) throw refused()
    const isScalar = ['number', 'string', 'bigint'].includes(typeof value)
    const source = spellings.has(Number(isScalar && value)) ? value : digits
    if (other !== undefined || (isScalar && isAmbiguous(Number(source)))) throw refused()
    return value
  }

  function restoredMembers(value: object, before: object, mayHaveMoved: boolean): object {
    const entries = Object.entries(value).map(([key, member]) => {
      path.push(Array.isArray(value) ? Number(key) : key)
      const entry = [key, restored(member, Reflect.get(before, key), mayHaveMoved)] as const
      path.pop()
      return entry
    })
    return Array.isArray(value) ? entries.map(([, one]) => one) : Object.fromEntries(entries)
  }

  return restored(output, original, false)
}
