// Finds out what a schema would add to a payload in which it has also found issues, such as an old event that breaks a
// newer limit. Standard Schema has no output then, so this asks each library in its own way.

import { isRecord } from '../../core/errors/describe.js'
import type { StandardSchemaV1 } from '../../types/index.js'

/** The members of yup, zod 4, zod 3 and arktype that are outside the standard. */
interface Library extends StandardSchemaV1 {
  cast?(value: unknown, options: object): unknown
  readonly _zod?: { run(payload: object, context: object): { readonly value?: unknown } }
  _parseSync?(input: object): { readonly value?: unknown }
  readonly shape?: Readonly<Record<string, Library>>
  readonly element?: Library
  readonly _def?: { readonly typeName?: string; readonly innerType?: Library }
  readonly structure?: {
    readonly props: readonly { key: string; value: Library; inner: object }[]
    readonly sequence?: { readonly element: Library }
  }
}

export function partialOutput(schema: Library, value: unknown): unknown {
  try {
    if (schema['~standard'].vendor === 'yup') return schema.cast?.(value, { assert: false })
    if (schema._zod) return schema._zod.run({ value, issues: [] }, { async: false }).value
    const parent = { common: { issues: [], async: false } }
    return schema._parseSync?.({ data: value, path: [], parent }).value ?? marked(schema, value)
  } catch {
    return undefined
  }
}

type Field = readonly [name: string, schema: Library, hasDefault: boolean]

function fieldsOf({ structure, shape = {} }: Library): Field[] {
  if (structure) return structure.props.map((one) => [one.key, one.value, 'default' in one.inner])
  return Object.entries(shape).map(([name, one]) => [
    name,
    one,
    one._def?.typeName === 'ZodDefault',
  ])
}

/** Copies a value, with null for each absent field that has a default in the objects and lists of zod 3 or arktype. */
function marked(given: Library, value: unknown): unknown {
  const schema = given._def?.innerType ?? given
  const element = schema.structure?.sequence?.element ?? schema.element
  if (Array.isArray(value)) return element ? value.map((item) => marked(element, item)) : value
  if (!isRecord(value)) return value
  const copy: Record<string, unknown> = { ...value }
  for (const [name, field, hasDefault] of fieldsOf(schema))
    copy[name] = copy[name] === undefined && hasDefault ? null : marked(field, copy[name])
  return copy
}
