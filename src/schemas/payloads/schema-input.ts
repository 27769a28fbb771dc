// Keeps a schema from changing the payload that it is given, as a `z.preprocess()` or Ajv's `useDefaults` may. A fold
// would get the changed payload, and a server would take the output for its input, and store the client's text.

import { plainCopy } from '../../core/codec/plain-copy.js'
import type { StandardSchemaV1 } from '../../types/index.js'
import { forEachPart } from './schema-parts.js'

/** The members in which each library keeps a program's functions that may get the input itself. */
const TRANSFORMS = new Map<string, readonly string[]>([
  ['zod', ['transform']],
  ['valibot', ['operation', 'getter']],
  ['arktype', []],
])

/** arktype shows a transform as an arrow in the expression of its type. */
const isMorph = (part: unknown): boolean => typeof part === 'string' && part.includes(') => ')

/** Returns a function that copies a payload, unless the schema is known to leave it alone. */
export function inputGuardOf(schema: StandardSchemaV1): (payload: unknown) => unknown {
  const keys = TRANSFORMS.get(schema['~standard'].vendor)
  let mayChange = keys === undefined
  if (keys !== undefined)
    forEachPart(schema, (key, part) => {
      mayChange ||= typeof part === 'function' ? keys.includes(key) : isMorph(part)
    })
  return mayChange ? plainCopy : (payload) => payload
}
