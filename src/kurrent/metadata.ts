// Reads stream metadata by KurrentDB's rules. If one known member has the wrong type, KurrentDB ignores all of the metadata, so
// obeying the rest would hide events that it shows. Numbers are judged by their text: 3600.0 is not an integer there.

import { JsonScanner } from '../core/codec/json-scanner.js'
import { parseJson, stringifyJson } from '../core/loop/platform.js'
import { asBuffer } from './events.js'
import { END, INT64_MAX } from './messages/shared.js'

/** Metadata is parsed for every read of its stream. */
export const MAX_METADATA_BYTES = 256 * 1024
/** The longest duration in .NET. */
const MAX_SECONDS = 922_337_203_685n
const ACL_MEMBERS = ['$r', '$w', '$d', '$mr', '$mw']

/** The members that hide events. */
export interface StreamLimits {
  /** `END` marks a soft delete. */
  readonly truncateBefore: number
  readonly maxCount: number
  readonly maxAgeSeconds: number | undefined
}

export const NO_LIMITS: StreamLimits = {
  truncateBefore: 0,
  maxCount: END,
  maxAgeSeconds: undefined,
}

/** A member of a JSON object, with the text of its value. */
type Member = readonly [name: string, value: string]

const isIntegerUpTo = (max: bigint) => (value: string) =>
  /^-?\d{1,19}$/.test(value) && BigInt(value) <= max && BigInt(value) >= -max - 1n

function isAcl(value: string): boolean {
  if (!value.startsWith('{')) return false
  return Object.entries(parseJson(value)).every(
    ([name, roles]) =>
      ACL_MEMBERS.includes(name) && [roles].flat().every((role) => typeof role === 'string'),
  )
}

const KNOWN = new Map<string, (value: string) => boolean>([
  ['$tb', isIntegerUpTo(INT64_MAX)],
  ['$maxCount', isIntegerUpTo(INT64_MAX)],
  ['$maxAge', isIntegerUpTo(MAX_SECONDS)],
  ['$cacheControl', isIntegerUpTo(MAX_SECONDS)],
  ['$tmp', (value) => value === 'true' || value === 'false'],
  ['$acl', isAcl],
])

const isValid = ([name, value]: Member): boolean => KNOWN.get(name)?.(value) ?? true

/** Returns undefined unless the data is a JSON object. */
function membersOf(data: Uint8Array): Member[] | undefined {
  if (data.length > MAX_METADATA_BYTES) return undefined
  const bytes = asBuffer(data)
  const members: Member[] = []
  const scanner = new JsonScanner(bytes, {
    onMember({ nameStart, nameEnd, start, end }) {
      const name = parseJson(bytes.toString('utf8', nameStart, nameEnd))
      members.push([name, bytes.toString('utf8', start, end)])
    },
  })
  const isObject = scanner.scan() && (members.length > 0 || /^\s*\{/.test(bytes.toString()))
  return isObject ? members : undefined
}

/** Returns undefined for metadata that KurrentDB ignores. */
export function limitsIn(data: Uint8Array): StreamLimits | undefined {
  const members = membersOf(data)
  if (!members?.every(isValid)) return undefined
  const textOf = (wanted: string) => members.findLast(([name]) => name === wanted)?.[1]
  const positive = (name: string): number | undefined => {
    const value = Number(textOf(name))
    return value > 0 ? Math.min(value, END - 1) : undefined
  }
  return {
    truncateBefore: textOf('$tb') === String(INT64_MAX) ? END : (positive('$tb') ?? 0),
    maxCount: positive('$maxCount') ?? END,
    maxAgeSeconds: positive('$maxAge'),
  }
}

/**
 * Sets `$tb`, and keeps the text of the other members. Metadata that is ignored loses its known members, so that `$tb` takes
 * effect and they do not.
 */
export function withTruncation(data: Uint8Array, revision: number): Buffer {
  const members = membersOf(data) ?? []
  const isObeyed = members.every(isValid)
  const kept = members
    .filter(([name]) => (isObeyed ? name !== '$tb' : !KNOWN.has(name)))
    .map(([name, value]) => `${stringifyJson(name)}:${value},`)
  return Buffer.from(`{${kept.join('')}"$tb":${revision}}`)
}

/** Parses a JSON object. Anything else counts as an empty one. */
export function objectIn(data: Uint8Array): Record<string, unknown> {
  try {
    const value = data.length <= MAX_METADATA_BYTES && parseJson(asBuffer(data).toString())
    return typeof value === 'object' && value !== null && !Array.isArray(value) ? value : {}
  } catch {
    return {}
  }
}
