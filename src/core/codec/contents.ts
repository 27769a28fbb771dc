// Looks into the states of folds without running their getters. 'tetralog/client' uses this file too, so it must not
// import from Node.js.

/** How many members of an object are compared, including those of its parts. */
export const MAX_CONTENTS = 10_000

export const isObject = (value: unknown): value is object =>
  typeof value === 'object' && value !== null

/** Unlike `instanceof`, this also recognises the collections of other realms. */
export function isMapOrSet(value: object): value is Map<unknown, unknown> | Set<unknown> {
  const tag = (value as { readonly [Symbol.toStringTag]?: unknown })[Symbol.toStringTag]
  return tag === 'Map' || tag === 'Set'
}

/** Returns `'Object'`, `'Array'`, `'Map'`, `'Number'` and so on. */
export const kindOf = (value: unknown): string => Object.prototype.toString.call(value).slice(8, -1)

/** Whether an object is plain data, as opposed to an instance of a class, such as a logger. */
export function isData(object: object): boolean {
  const prototype: object | null = Object.getPrototypeOf(object)
  if (prototype === null || Object.getPrototypeOf(prototype) === null) return true
  return (
    Array.isArray(object) ||
    isMapOrSet(object) ||
    ArrayBuffer.isView(object) ||
    kindOf(object) === 'Date'
  )
}

/** Lists an object's size, followed by about `limit` of its keys and values at most. */
export function membersOf(object: object, limit: number): unknown[] {
  const members: unknown[] = []
  if (Array.isArray(object) || ArrayBuffer.isView(object)) {
    const list = object as ArrayLike<unknown>
    members.push(list.length)
    for (let at = 0; at < list.length && at < limit; at++) members.push(list[at])
  } else if (isMapOrSet(object)) {
    members.push(object.size)
    for (const [key, value] of object.entries()) if (members.push(key, value) > limit) break
  } else {
    const keys = Object.keys(object)
    members.push(keys.length === 0 && kindOf(object) === 'Date' ? Number(object) : keys.length)
    for (const key of keys)
      if (members.push(key, Object.getOwnPropertyDescriptor(object, key)?.value) > limit) break
  }
  return members
}

/** Lists the members of an object and of the data in it, breadth first. Any change among them changes the list. */
export function contentsOf(root: object, limit = MAX_CONTENTS, isListed = isData): unknown[] {
  const contents = membersOf(root, limit)
  let seen: Set<object> | undefined
  for (let at = 0; at < contents.length && contents.length < limit; at++) {
    const part = contents[at]
    if (!isObject(part) || seen?.has(part) || !isListed(part)) continue
    seen = (seen ?? new Set()).add(part)
    for (const member of membersOf(part, limit - contents.length)) contents.push(member)
  }
  return contents
}

export const isSameContents = (one: readonly unknown[], other: readonly unknown[]): boolean =>
  one.length === other.length && one.every((member, at) => Object.is(member, other[at]))
