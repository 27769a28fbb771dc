// Copies the states in the cache. For a small state, this is about ten times as fast as `structuredClone()`. Shared and
// cyclic references are preserved.
import { types } from 'node:util'
import { isPlainDate } from '../../base/plain-date.js'
import { flawOf, isBuiltIn, isPlain } from './copying.js'

/** The estimated size of the largest state that is copied. */
const MAX_BYTES = 1 << 20
const MAX_DEPTH = 200
/** The estimated sizes of an object without its members, and of one member. */
const OBJECT_BYTES = 48
const MEMBER_BYTES = 16
/** Up to this many objects, searching a list is faster than a map. */
const LISTED = 24
const REFUSED = Symbol('refused')

export interface Clone<S> {
  readonly state: S
  /** The estimated memory that the original takes. */
  readonly bytes: number
}

/** Returns undefined for a state that is large, or has functions, class instances or hidden members. A getter becomes its value. */
export function cloneState<S>(state: S): Clone<S> | undefined {
  const cloner = new Cloner()
  try {
    return { state: cloner.clone(state, MAX_DEPTH) as S, bytes: cloner.bytes }
  } catch {
    return undefined
  }
}

/** Like `cloneState()`, for a copy to which events are applied. It is slower, because it also refuses getters. */
export function cloneToFold<S>(state: S): Clone<S> | undefined {
  const clone = cloneState(state)
  return clone && flawOf(state, clone.bytes / MEMBER_BYTES) === undefined ? clone : undefined
}

class Cloner {
  bytes = 0
  /** The first objects, each followed by its copy. */
  readonly #listed: object[] = []
  #mapped: Map<object, object> | undefined

  clone(value: unknown, depth: number): unknown {
    this.bytes += typeof value === 'string' ? 2 * (MEMBER_BYTES + value.length) : MEMBER_BYTES
    if (this.bytes > MAX_BYTES || depth === 0 || typeof value === 'function') throw REFUSED
    if (typeof value !== 'object' || value === null) return value
    const listed = this.#listed
    for (let at = 0; at < listed.length; at += 2) if (listed[at] === value) return listed[at + 1]
    return this.#mapped?.get(value) ?? this.#cloneObject(value, depth - 1)
  }

  #remember<T extends object>(original: object, copy: T): T {
    this.bytes += OBJECT_BYTES
    if (this.#listed.length < 2 * LISTED) this.#listed.push(original, copy)
    else {
      this.#mapped ??= new Map()
      this.#mapped.set(original, copy)
    }
    return copy
  }

  #cloneObject(value: object, depth: number): object {
    const prototype: object | null = Object.getPrototypeOf(value)
    if (Array.isArray(value) && (prototype === Array.prototype || isBuiltIn(prototype))) {
      // An array can have named members, as the result of `match()` does.
      if (Object.values(value).length > value.length) throw REFUSED
      const copy: unknown[] = this.#remember(value, value.slice())
      for (let at = 0; at < copy.length; at++) {
        const item = this.clone(copy[at], depth)
        if (typeof item === 'object') copy[at] = item
      }
      return copy
    }
    if (!isPlain(prototype)) return this.#cloneBuiltIn(value, prototype, depth)
    const copy: Record<string, unknown> = this.#remember(value, { ...value })
    let hidden =
      Object.getOwnPropertyNames(value).length + Object.getOwnPropertySymbols(value).length
    for (const key in copy) {
      hidden--
      this.bytes += key.length
      const member = this.clone(copy[key], depth)
      if (typeof member === 'object') copy[key] = member
    }
    if (hidden !== 0) throw REFUSED
    return copy
  }

  #cloneBuiltIn(value: object, prototype: object | null, depth: number): object {
    if (prototype === Uint8Array.prototype || prototype === Buffer.prototype) {
      // A view keeps its whole buffer in memory.
      this.bytes += (value as Uint8Array).buffer.byteLength
      if (this.bytes > MAX_BYTES) throw REFUSED
      return this.#remember(value, Uint8Array.prototype.slice.call(value))
    }
    if (isPlainDate(value)) return this.#remember(value, new Date(value.getTime()))
    if (!isBuiltIn(prototype) || Object.keys(value).length > 0) throw REFUSED
    if (types.isMap(value)) {
      const copy = this.#remember(value, new Map())
      for (const [key, item] of value) copy.set(this.clone(key, depth), this.clone(item, depth))
      return copy
    }
    if (!types.isSet(value)) throw REFUSED
    const copy = this.#remember(value, new Set())
    for (const item of value) copy.add(this.clone(item, depth))
    return copy
  }
}
