// Tells a deployment with other schemas from a restart. If it misses a change, the reader of an incomplete event still
// rejects.

import { createHash } from 'node:crypto'
import { forEachPart } from './payloads/schema-parts.js'

/** Numbers are left out. They are limits, which decide nothing about members, and may depend on the time. */
function textOf(part: unknown): string {
  if (typeof part === 'function') return Function.prototype.toString.call(part)
  return typeof part === 'number' ? '0' : String(part)
}

export function fingerprintOf(schemas: object, upcast: unknown): string {
  const hash = createHash('sha256').update(String(upcast))
  for (const [fact, schema] of Object.entries(schemas).sort(([a], [b]) => (a < b ? -1 : 1))) {
    hash.update(`${fact}=`)
    forEachPart(schema, (key, part) => hash.update(`${key}:${textOf(part)},`))
  }
  return hash.digest('hex').slice(0, 32)
}
