// Copies the states of folds. For a small state, this is about ten times as fast as `structuredClone()`. Shared and
// cyclic references are preserved. Deeply frozen objects are constants, which the copy shares.
import { types } from 'node:util'
import { isPlainDate } from '../core/codec/plain-date.js'
import { flawOf, isBuiltIn, isPlain } from './serialising.js'

/** The estimated size of the largest state that a command copies, and so can keep. */
const MAX_BYTES = 4 << 20
/** A load's copies need a further scan, so for a larger state they are slower than decoding its snapshot. */
const MAX_BYTES_TO_FOLD = 1 << 20
const MAX_DEPTH = 200
/** The estimated sizes of an object without its members, and of one member. */
const OBJECT_BYTES = 48
const MEMBER_BYTES = 16
/** Up to this many objects, searching a list is faster than a map. */
const LISTED = 24
/** In V8, a shorter string is never a slice of another. */
export const MIN_SLICE = 13
const REFUSED = Symbol('refused')

export interface Clone<S> {
  readonly state: S
  /** The estimated memory that the original takes. */
  readonly bytes: number
  /** An upper limit on the number of other strings that the state's strings may be slices of, and so keep in memory. */
  readonly slices: number
  /**
   * Whether the state consists only of plain objects and arrays, none of which is referenced twice or deeply frozen.
   */
  readonly isTree: boolean
}

/**
 * Copies a state. Returns undefined if it is large, or has functions, class instances, or members that are not
 * enumerable. A getter is replaced by its value.
 */
export function cloneState<S>(state: S, maxBytes = MAX_BYTES): Clone<S> | undefined {
  const cloner = new Cloner(maxBytes)
  try {
    const copy = cloner.clone(state, MAX_DEPTH) as S
    return { state: copy, bytes: cloner.bytes, slices: cloner.slices, isTree: cloner.isTree }
  } catch {
    return undefined
  }
}

/** Like `cloneState()`, for a copy to which events are applied. It is slower, because it also refuses getters. */
export function cloneToFold<S>(state: S): Clone<S> | undefined {
  const clone = cloneState(state, MAX_BYTES_TO_FOLD)
  return clone && flawOf(state, clone.bytes / MEMBER_BYTES) === undefined ? clone : undefined
}

/** Copies a state that `cloneState()` has already found to be a tree. This skips the checks, and is much faster. */
export function cloneTree<S>(state: S): S {
  if (typeof state !== 'object' || state === null) return state
  if (Array.isArray(state)) return state.map(cloneTree) as S
  // The state may refer to one of the program's own objects, to which the program has since added a `Map` or a `Date`.
  if (!isPlain(Object.getPrototypeOf(state))) return cloneState(state)?.state ?? state
  const copy = { ...state }
  for (const key in copy) {
    const member = copy[key]
    if (typeof member === 'object') copy[key] = cloneTree(member)
  }
  return copy
}

/** Whether a value is frozen, with all that it contains. Freezing does not protect a `Map`, a `Set` or a `Date`. */
function isConstant(value: unknown, seen?: Set<object>): boolean {
  if (typeof value !== 'object' || value === null) return true
  if (!Object.isFrozen(value)) return false
  if (seen?.has(value)) return true
  if (!Array.isArray(value) && !isPlain(Object.getPrototypeOf(value))) return false
  const within = (seen ?? new Set()).add(value)
  return Object.values(value).every((member) => isConstant(member, within))
}

class Cloner {
  bytes = 0
  slices = 0
  isTree = true
  /** The first `LISTED` objects that were visited, each followed by its copy. Later objects go into `#mapped`. */
  readonly #listed: object[] = []
  #mapped: Map<object, object> | undefined
  #buffers: Set<ArrayBufferLike> | undefined
  #isInConstant = false
  readonly #maxBytes: number

  constructor(maxBytes: number) {
    this.#maxBytes = maxBytes
  }

  clone(value: unknown, depth: number): unknown {
    this.#count(value)
    if (this.bytes > this.#maxBytes || depth === 0 || typeof value === 'function') throw REFUSED
    if (typeof value !== 'object' || value === null) return value
    const at = this.#listed.indexOf(value)
    const known = at < 0 ? this.#mapped?.get(value) : this.#listed[at + 1]
    if (known !== undefined) {
      this.isTree = false
      return known
    }
    if (this.#isInConstant || !isConstant(value)) return this.#cloneObject(value, depth - 1)
    // A constant is scanned like any other object, for its size and for hidden members.
    this.isTree = false
    this.#isInConstant = true
    this.#cloneObject(value, depth - 1)
    this.#isInConstant = false
    return value
  }

  #count(value: unknown): void {
    if (typeof value !== 'string') this.bytes += MEMBER_BYTES
    else {
      this.bytes += 2 * (MEMBER_BYTES + value.length)
      this.slices += Math.floor(value.length / MIN_SLICE)
    }
  }

  /**
   * Records the object to use for further references to `original`: the copy, or the original itself inside a constant.
   * Returns `copy`.
   */
  #remember<T extends object>(original: object, copy: T): T {
    const result = this.#isInConstant ? original : copy
    this.bytes += OBJECT_BYTES
    if (this.#listed.length < 2 * LISTED) this.#listed.push(original, result)
    else {
      this.#mapped ??= new Map()
      this.#mapped.set(original, result)
    }
    return copy
  }

  #cloneObject(value: object, depth: number): object {
    const prototype: object | null = Object.getPrototypeOf(value)
    if (Array.isArray(value) && (prototype === Array.prototype || isBuiltIn(prototype)))
      return this.#cloneArray(value, depth)
    if (!isPlain(prototype)) return this.#cloneBuiltIn(value, prototype, depth)
    const copy: Record<string, unknown> = this.#remember(value, { ...value })
    let hidden =
      Object.getOwnPropertyNames(value).length + Object.getOwnPropertySymbols(value).length
    for (const key in copy) {
      hidden--
      this.bytes += key.length
      const member = copy[key]
      if (typeof member === 'object' || typeof member === 'function')
        copy[key] = this.clone(member, depth)
      else this.#count(member)
    }
    if (hidden !== 0 || this.bytes > this.#maxBytes) throw REFUSED
    return copy
  }

  #cloneArray(value: readonly unknown[], depth: number): unknown[] {
    // An array can have named members, as the result of `match()` does.
    let named = Object.values(value).length
    const copy = this.#remember(value, value.slice())
    for (let at = 0; at < copy.length; at++) {
      const item = this.clone(copy[at], depth)
      if (typeof item === 'object') copy[at] = item
      if (item !== undefined || at in copy) named--
    }
    if (named !== 0) throw REFUSED
    return copy
  }

  #cloneBuiltIn(value: object, prototype: object | null, depth: number): object {
    this.isTree = false
    if (prototype === Uint8Array.prototype || prototype === Buffer.prototype) {
      // A view keeps its whole buffer in memory, and small Buffers share one of 64 KiB.
      const { buffer } = value as Uint8Array
      this.#buffers ??= new Set()
      if (!this.#buffers.has(buffer)) this.bytes += buffer.byteLength
      this.#buffers.add(buffer)
      if (this.bytes > this.#maxBytes) throw REFUSED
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
