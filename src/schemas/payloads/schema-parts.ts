// Walks the objects that make up a schema. Standard Schema cannot describe a schema, so this is the only way to learn
// something about one without a payload. What it misses still shows when a payload is validated.

/** Ends the walk of a recursive schema whose getters create new objects. */
const MAX_DEPTH = 64
const MAX_OBJECTS = 200_000
/** These members may hold a value that is computed at each start, such as a time or a host's name. */
const COMPUTED = new Set(['default', 'defaultValue', 'fallback'])

interface Library {
  readonly _zod?: { readonly def?: object }
  readonly _def?: object
  readonly expression?: unknown
  readonly '~standard'?: { readonly vendor?: string }
}

/** Receives each primitive and function with the key that holds it, and a bracket at both ends of each object. */
export type PartVisitor = (key: string, part: unknown) => void

export function forEachPart(schema: unknown, visit: PartVisitor): void {
  const seen = new Map<unknown, number>()

  function walk(key: string, value: unknown, depth: number): void {
    if (seen.has(value) || depth > MAX_DEPTH || seen.size > MAX_OBJECTS)
      visit(key, `#${seen.get(value)}`)
    else if (Object(value) !== value) visit(key, value)
    else {
      seen.set(value, seen.size)
      visit(key, '{')
      walkObject(key, value as Library, depth + 1)
      visit(key, '}')
    }
  }

  /** zod and arktype keep caches beside their definitions. */
  function walkObject(key: string, object: Library, depth: number): void {
    const definition = object._zod?.def ?? object._def
    if (object['~standard']?.vendor === 'arktype') visit(key, object.expression)
    else if (definition !== undefined) walkDefinition(definition, depth)
    else {
      if (typeof object === 'function') visit(key, object)
      walkMembers(object, depth)
    }
  }

  function walkDefinition(definition: object, depth: number): void {
    const { shape, getter } = definition as { shape?: object | (() => object); getter?: unknown }
    const fields = typeof shape === 'function' ? shape() : shape
    for (const [name, field] of Object.entries(fields ?? {})) walk(name, field, depth)
    // A lazy schema caches its inner one when it is first used.
    if (typeof getter === 'function') walk('getter', getter(), depth)
    else walkMembers(definition, depth, 'shape')
  }

  function walkMembers(object: object, depth: number, skipped?: string): void {
    for (const key of Object.keys(object)) {
      const member = Object.getOwnPropertyDescriptor(object, key) as PropertyDescriptor
      if (key !== skipped && 'value' in member)
        walk(key, COMPUTED.has(key) ? typeof member.value : member.value, depth)
    }
  }

  walk('', schema, 0)
}
