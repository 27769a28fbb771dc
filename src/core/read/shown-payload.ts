// The JSON of a renamed or upcast event has two payloads: the one that a program reads, and the one in `stored`, which
// an import takes. This file lets the import notice that the first has been edited.

import { hash } from 'node:crypto'
import { isDeepStrictEqual } from 'node:util'
import { isRecord } from '../errors/describe.js'
import { parseJson, stringifyJson } from '../loop/platform.js'

/** Whether a payload is the stored one, with some of its fields under further names. */
export function onlyAddsNames(shown: unknown, stored: unknown): boolean {
  if (Array.isArray(shown) && Array.isArray(stored))
    return (
      shown.length === stored.length && shown.every((one, nth) => onlyAddsNames(one, stored[nth]))
    )
  if (!isRecord(shown) || !isRecord(stored)) return isDeepStrictEqual(shown, stored)
  const [added, values] = [new Map(Object.entries(shown)), Object.values(stored)]
  for (const [name, value] of Object.entries(stored))
    if (!isDeepStrictEqual(added.get(name), value) || !added.delete(name)) return false
  return added.values().every((one) => values.some((value) => isDeepStrictEqual(one, value)))
}

const inOrder = (_: string, value: unknown): unknown =>
  isRecord(value)
    ? Object.fromEntries(Object.entries(value).sort(([one], [other]) => (one < other ? -1 : 1)))
    : value

/** Hashes a payload's JSON, whatever the order of its members. Returns '' for a value that JSON cannot hold. */
export function checksumOf(shown: unknown): string {
  try {
    const json = stringifyJson(parseJson(stringifyJson([shown])), inOrder)
    return hash('sha256', json, 'base64url').slice(0, 16)
  } catch {
    return ''
  }
}
