// Keeps a schema from stripping a renamed field as unknown, or filling in its default, because the writer has used
// another of its names. Without `formerly`, nobody can tell which name the schema expects.

import { isDeepStrictEqual } from 'node:util'
import { givenNames, underAllNames } from '../../core/read/renames.js'

/** Returns what the schema has received, and its output. `fields` has all names of each renamed field. */
export function validateRenamed(
  payload: unknown,
  fields: readonly (readonly string[])[] | undefined,
  validate: (payload: unknown) => unknown,
): [input: unknown, output: unknown] {
  const withAll = fields === undefined ? payload : underAllNames(payload, fields)
  if (fields === undefined || withAll === payload) return [payload, validate(payload)]
  const namesIn = (value: unknown) =>
    [value].flat().map((item) => fields.map((names) => givenNames(item, names)))
  let refusal: unknown
  try {
    const output = validate(payload)
    if (isDeepStrictEqual(namesIn(output), namesIn(payload))) return [payload, output]
  } catch (error) {
    refusal = error
  }
  try {
    return [withAll, validate(withAll)]
  } catch (error) {
    throw refusal ?? error
  }
}
