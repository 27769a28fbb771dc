// Finds the dates and instances that JSON accepts, but that would not be read back as they were given. 'tetralog/client'
// uses this file too, so it must not import from Node.js.

export const DATE_REFUSED =
  'is a Date, which would be read back as a string: pass date.toISOString(), and declare it as a string, in zod with z.iso.datetime()'

export const TEMPORAL_REFUSED =
  'is a Temporal value, which would be read back as a string: pass its toString(), and declare it as a string'

/** Recognises the values of any realm, and needs no `Temporal` in the runtime. */
export const isTemporal = (value: unknown): value is { toJSON(): string } =>
  typeof value === 'object' &&
  String((value as { [Symbol.toStringTag]?: unknown } | null)?.[Symbol.toStringTag]).startsWith(
    'Temporal.',
  )

const sourceOf = (code: unknown): string =>
  typeof code === 'function' ? Function.prototype.toString.call(code) : ''

/** Whether a date or a Temporal value has a `toJSON()` of the program's own, rather than the built-in one of any realm. */
export function hasOwnToJson({ toJSON }: { toJSON?: unknown }): boolean {
  if (typeof toJSON !== 'function') return false
  return toJSON.name !== 'toJSON' || !/\[native code\]\s*\}$/.test(sourceOf(toJSON))
}

/** Matches the use of a private member, also as TypeScript, esbuild, Babel and SWC compile it for older runtimes. */
const PRIVATE_MEMBER = /[\w$)\]?]\.#[\w$]|_(?:class_?private_?field|private(?:Add|Get))/i

/** What the instances of a class inherit. */
export interface Inherited {
  /** The names of getters and other values. */
  readonly values: readonly string[]
  readonly hasMethods: boolean
  readonly hasPrivateMembers: boolean
}

const examined = new WeakMap<object, Inherited | undefined>()

/** Whether this is `Object.prototype` or `Array.prototype` of any realm. */
const isBuiltIn = (prototype: object): boolean =>
  Array.isArray(prototype) || Object.hasOwn(prototype, 'isPrototypeOf')

/** Returns undefined for the prototype of a plain object or array. */
function inheritedFrom(prototype: object): Inherited | undefined {
  if (isBuiltIn(prototype)) return undefined
  const inherited = { values: [] as string[], hasMethods: false, hasPrivateMembers: false }
  for (let at = prototype; at !== null && !isBuiltIn(at); at = Object.getPrototypeOf(at)) {
    for (const [name, { value, get }] of Object.entries(Object.getOwnPropertyDescriptors(at))) {
      if (typeof value === 'function') {
        inherited.hasMethods ||= name !== 'constructor'
        inherited.hasPrivateMembers ||= PRIVATE_MEMBER.test(sourceOf(value))
      } else if (get !== undefined || value !== undefined) inherited.values.push(name)
    }
  }
  return inherited
}

/** Returns undefined for a plain object or array. */
export function inheritedBy(instance: object): Inherited | undefined {
  const prototype: object | null = Object.getPrototypeOf(instance)
  if (prototype === null || prototype === Object.prototype) return undefined
  if (!examined.has(prototype)) examined.set(prototype, inheritedFrom(prototype))
  return examined.get(prototype)
}

const inheritedValue = (instance: object, inherited: Inherited | undefined): string | undefined =>
  inherited?.values.find((name) => !Object.hasOwn(instance, name))

/** Says why the fields that a filter tests are refused, if it would ignore one of them, and so match too much. */
export function matchProblem(fields: object): string | undefined {
  const name = inheritedValue(fields, inheritedBy(fields))
  return name && `inherits '${name}', but a filter tests only own members: pass a plain object`
}

function lostMembers(instance: object, inherited: Inherited): string | undefined {
  const value = inheritedValue(instance, inherited)
  if (value !== undefined) return `its inherited member '${value}'`
  if (inherited.hasPrivateMembers) return 'its private members'
  if (Array.isArray(instance)) return undefined
  const stored = Object.keys(instance)
  const own = Reflect.ownKeys(instance)
  if (own.length > stored.length)
    return `its hidden member '${String(own.find((key) => !stored.includes(key as string)))}'`
  return stored.length === 0 && inherited.hasMethods ? 'all of its content' : undefined
}

/** Says why an array is refused, if it has named members. Counting its values is much faster than listing its keys. */
export function arrayProblem(array: readonly unknown[]): string | undefined {
  if (Object.values(array).length <= array.length) return undefined
  return `is an array, and JSON would lose its member '${Object.keys(array).at(-1)}': pass an object`
}

/** Says why an instance without a `toJSON()` is refused, if it has data that JSON omits. */
export function instanceProblem(instance: object): string | undefined {
  const inherited = inheritedBy(instance)
  const lost = inherited && lostMembers(instance, inherited)
  return (
    lost &&
    `is an instance of ${instance.constructor?.name || 'a class'}, and JSON would lose ${lost}: pass a plain object, or give the class a toJSON() that returns one`
  )
}
