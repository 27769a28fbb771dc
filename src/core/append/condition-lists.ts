// Refuses an append whose condition searches for an item of a list that the append itself stores. A filter compares
// whole values, so such a condition would never fail.

import type { ExactNumber, JsonMatch } from '../../types/index.js'
import { isRawJson, memberPath } from '../codec/json.js'
import { isRecord } from '../errors/describe.js'
import { invalidArgument } from '../errors/errors.js'
import type { CheckedFilter } from '../read/checked-filter.js'
import { admitsFact } from '../read/patterns.js'
import { schemaInputOf } from './payload-checks.js'

const OPENING_BRACKET = 91

export function refuseSoughtLists(
  filters: readonly CheckedFilter[],
  fact: string,
  part: 'payload' | 'metadata',
  content: unknown,
  contentType: unknown,
  event: { readonly argument: string },
): void {
  // JSON text is parsed only if it can have a list.
  if (isRawJson(content) && !content.rawJSON.includes('[')) return
  if (content instanceof Uint8Array && !content.includes(OPENING_BRACKET)) return
  let value: unknown
  for (const filter of filters) {
    const match = filter[part]
    if (match === undefined) continue
    value ??= schemaInputOf(content, contentType)
    const path = pathToList(match, value, filter.fact?.length === 1)
    if (path === undefined || !admitsFact(filter, fact)) continue
    throw invalidArgument(
      memberPath(`${event.argument}.${part}`, path),
      "is a list, whose items a condition cannot find: give the event a tag for each item, as in tags: ['seat:12A'], and match { tags: { any: tags } }",
    )
  }
}

/**
 * Returns the path of a list with an item that the match looks for. In a filter for several facts, the member may be meant
 * for the other ones, so only an equal item counts. For a single fact, an item of the same type is enough.
 */
function pathToList(match: JsonMatch, given: unknown, isForOneFact: boolean): string[] | undefined {
  const value = asJson(given)
  if (typeof value !== 'object' || value === null) return undefined
  if (Array.isArray(value)) {
    for (const item of value) {
      const path = isRecord(item) ? pathToList(match, item, isForOneFact) : undefined
      if (path !== undefined) return path
    }
    return undefined
  }
  for (const name in match) {
    const [wanted, member] = [match[name], asJson(Reflect.get(value, name))]
    if (typeof member !== 'object') continue
    if (isRecord(wanted)) {
      const path = pathToList(wanted as JsonMatch, member, isForOneFact)
      if (path !== undefined) return [name, ...path]
    } else if (Array.isArray(member)) {
      const keyOf = (one: unknown) => (isForOneFact && one !== null ? typeof one : one)
      const sought = new Set([wanted].flat().map((one) => keyOf(plain(one))))
      if (member.some((item) => sought.has(keyOf(asJson(item))))) return [name]
    }
  }
  return undefined
}

const plain = (wanted: unknown): unknown =>
  isRecord(wanted) ? Number((wanted as ExactNumber).rawJSON) : wanted

function asJson(value: unknown): unknown {
  if (typeof value !== 'object' || value === null) return value
  const { toJSON } = value as { readonly toJSON?: unknown }
  return typeof toJSON === 'function' && !ArrayBuffer.isView(value) ? toJSON.call(value) : value
}
