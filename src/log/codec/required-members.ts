// Compiles a JSON Schema into a function that finds missing members. It ignores every other constraint, and requires
// only the members that a value that passed the schema is certain to have after it was stored as JSON.
import { memberPath } from './json.js'

/**
 * Returns the path of a member that a value lacks, such as `.lines[].sku`. The path contains only names from the
 * schema, never data from the value.
 */
export type MemberSearch = (value: unknown) => string | undefined

export interface JsonSchema {
  readonly $ref?: string
  readonly type?: string | readonly string[]
  readonly const?: unknown
  readonly enum?: readonly unknown[]
  readonly required?: readonly string[]
  readonly properties?: Readonly<Record<string, JsonSchema>>
  readonly additionalProperties?: JsonSchema | boolean
  readonly items?: JsonSchema | readonly JsonSchema[]
  readonly allOf?: readonly JsonSchema[]
  readonly anyOf?: readonly JsonSchema[]
  readonly oneOf?: readonly JsonSchema[]
}

type Members = Readonly<Record<string | number, unknown>>

/** Returns undefined if the schema requires no member. */
export function memberSearchOf(root: JsonSchema): MemberSearch | undefined {
  const references = new Map<JsonSchema, { search?: MemberSearch | undefined }>()

  function resolved(schema: JsonSchema): JsonSchema {
    if (schema.$ref === undefined) return schema
    const steps = schema.$ref.split('/').slice(1)
    const unescaped = (step: string) => step.replaceAll('~1', '/').replaceAll('~0', '~')
    return steps.reduce((at: JsonSchema, step) => Object(at)[unescaped(step)], root) ?? {}
  }

  /**
   * Whether a schema rules out undefined. A member without a type, such as the result of a transform, may be undefined,
   * and JSON then omits it.
   */
  function isDefined(given: JsonSchema): boolean {
    const schema = resolved(given)
    if (schema.type !== undefined || 'const' in schema || schema.enum !== undefined) return true
    return Boolean(
      schema.allOf?.some(isDefined) || (schema.anyOf ?? schema.oneOf)?.every(isDefined),
    )
  }

  function searchOf(schema: JsonSchema): MemberSearch | undefined {
    if (schema.$ref !== undefined) return ofReference(resolved(schema))
    const alternatives = schema.anyOf ?? schema.oneOf
    return firstOf([
      ofRequired(schema),
      ...Object.entries(schema.properties ?? {}).map(([name, member]) =>
        inMember(name, searchOf(member)),
      ),
      ofOthers(schema),
      ...ofItems(schema),
      ...(schema.allOf ?? []).map(searchOf),
      alternatives && ofUnion(alternatives),
    ])
  }

  /** A schema may refer to itself, so its search is looked up only when it is used. */
  function ofReference(target: JsonSchema): MemberSearch {
    const known = references.get(target)
    const compiled = known ?? {}
    references.set(target, compiled)
    if (known === undefined) compiled.search = searchOf(target)
    return (value) => compiled.search?.(value)
  }

  function ofRequired({ required = [], properties, additionalProperties }: JsonSchema) {
    const names = required.filter((name) =>
      isDefined(properties?.[name] ?? Object(additionalProperties)),
    )
    if (names.length === 0) return undefined
    return (value: unknown) => {
      // JSON Schema cannot say that a whole payload is optional.
      if (value === undefined || value === null) return undefined
      for (let nth = 0; nth < names.length; nth++) {
        const name = names[nth] as string
        if ((value as Members)[name] === undefined) return memberPath('', [name])
      }
      return undefined
    }
  }

  function ofOthers({ properties = {}, additionalProperties }: JsonSchema) {
    const search =
      typeof additionalProperties === 'object' ? searchOf(additionalProperties) : undefined
    if (search === undefined) return undefined
    return (value: unknown) => {
      if (typeof value !== 'object') return undefined
      for (const name in value) {
        const path = Object.hasOwn(properties, name) ? undefined : search((value as Members)[name])
        if (path !== undefined) return `.*${path}`
      }
      return undefined
    }
  }

  function ofItems({ items }: JsonSchema): (MemberSearch | undefined)[] {
    if (Array.isArray(items)) return items.map((item, nth) => inMember(nth, searchOf(item)))
    const search = items && searchOf(items as JsonSchema)
    return [search && inItems(search)]
  }

  /**
   * A value of a union is incomplete only if it lacks a member in every alternative that its type and discriminators
   * allow.
   */
  function ofUnion(schemas: readonly JsonSchema[]): MemberSearch | undefined {
    const alternatives = schemas.map((schema) => ({
      mayApply: testOf(resolved(schema)),
      search: searchOf(schema),
    }))
    if (alternatives.every(({ search }) => search === undefined)) return undefined
    return (value) => {
      let first: string | undefined
      for (const { mayApply, search } of alternatives) {
        if (!mayApply(value)) continue
        const path = search?.(value)
        if (path === undefined) return undefined
        first ??= path
      }
      return first
    }
  }

  /** Returns a test of whether a value has the type and the discriminators of an alternative. */
  function testOf({ type, properties = {} }: JsonSchema): (value: unknown) => boolean {
    const types = type && [type].flat().map((one) => (one === 'integer' ? 'number' : one))
    const discriminators = Object.entries(properties).flatMap(([name, given]) => {
      const member = resolved(given)
      const values = 'const' in member ? [member.const] : member.enum
      return values ? [{ name, values }] : []
    })
    return (value) =>
      (!types || types.includes(typeOf(value))) &&
      discriminators.every(({ name, values }) => {
        const actual = (value as Members | undefined)?.[name]
        return actual === undefined || values.includes(actual)
      })
  }

  return searchOf(root)
}

const typeOf = (value: unknown): string =>
  value === null ? 'null' : Array.isArray(value) ? 'array' : typeof value

function firstOf(given: readonly (MemberSearch | undefined)[]): MemberSearch | undefined {
  const searches = given.filter((search) => search !== undefined)
  if (searches.length <= 1) return searches[0]
  return (value) => {
    for (const search of searches) {
      const path = search(value)
      if (path !== undefined) return path
    }
    return undefined
  }
}

function inMember(
  key: string | number,
  search: MemberSearch | undefined,
): MemberSearch | undefined {
  if (search === undefined) return undefined
  return (value) => {
    const member = (value as Members | undefined)?.[key]
    // A function can only be inherited from the prototype, as `constructor` is, so the member itself is absent.
    const path = typeof member === 'function' ? undefined : search(member)
    return path && memberPath('', [key]) + path
  }
}

const inItems =
  (search: MemberSearch): MemberSearch =>
  (value) => {
    if (!Array.isArray(value)) return undefined
    for (const item of value) {
      const path = search(item)
      if (path !== undefined) return `[]${path}`
    }
    return undefined
  }
