// Gives callers a deep read-only view of a projection's state. `apply` and the saving use the state itself, and pay
// nothing. Freezing would break `apply`, and a copy for each caller would take too long for a large state.

import { inspect } from 'node:util'
import { isArrayBuffer, isDataView, isDate, isMap, isSet } from 'node:util/types'
import { isObject, kindOf } from '../../core/codec/contents.js'
import { CodedError, invalidArgument } from '../../core/errors/coded-error.js'
import type { ReadonlyState, WritableState } from '../../types/index.js'
import { isBuiltIn, isPlain } from '../serialising.js'

type Members = Record<PropertyKey, unknown>
type Collection = Map<unknown, unknown> | Set<unknown>

/** The handler of each proxy. */
const handlers = new WeakMap<object, View>()
/** Whether each frozen object is frozen throughout. */
const constants = new WeakMap<object, boolean>()

const sourceOf = (value: unknown): unknown => handlers.get(value as object)?.source ?? value

function refuse(): never {
  throw invalidArgument(
    'state',
    "of a projection can be changed only by apply: change a copy, as in state.toSorted(…), [...state.values()] or copyState(state) from 'tetralog'",
  )
}

function isRecord(value: object): boolean {
  const prototype: object | null = Object.getPrototypeOf(value)
  return prototype === null || isPlain(prototype)
}

/** Whether an object has built-in contents, which freezing does not protect. */
const hasContents = (value: object): boolean =>
  isMap(value) ||
  isSet(value) ||
  isDate(value) ||
  isArrayBuffer(value) ||
  ArrayBuffer.isView(value) ||
  value instanceof URL

/** A constant needs no view, and so keeps its identity. */
function isConstant(value: unknown): boolean {
  if (!isObject(value)) return true
  if (!Object.isFrozen(value) || hasContents(value)) return false
  if (!constants.has(value)) {
    // An object that contains itself gets a view.
    constants.set(value, false)
    constants.set(value, Object.values(value).every(isConstant))
  }
  return constants.get(value) as boolean
}

/** Copies a date, a URL or binary data, whose methods do not work through a proxy. Returns undefined for anything else. */
function copyOfLeaf(value: object): object | undefined {
  if (isDate(value)) return new Date(value.getTime())
  if (value instanceof URL) return new URL(value)
  if (Buffer.isBuffer(value)) return Buffer.from(value)
  if (isArrayBuffer(value)) return value.slice(0)
  if (isDataView(value))
    return new DataView(value.buffer.slice(value.byteOffset, value.byteOffset + value.byteLength))
  if (ArrayBuffer.isView(value)) return (value as Uint8Array).slice()
  return undefined
}

/** The views of one state. */
export class StateViews {
  readonly #views = new WeakMap<object, View>()

  /** Returns the view of the state, or of a part of it. */
  of<T>(value: T): ReadonlyState<T>
  of(value: unknown): unknown {
    if (!isObject(value)) return value
    const view = this.#views.get(value)
    if (view !== undefined) return view.proxy
    return this.#create(value)?.proxy ?? copyOfLeaf(value) ?? value
  }

  #create(value: object): View | undefined {
    if (handlers.has(value) || isConstant(value)) return undefined
    let view: View
    if (Array.isArray(value) || isRecord(value)) view = new View(this, value)
    else if (isDate(value) || ArrayBuffer.isView(value)) return undefined
    else if (isMap(value) || isSet(value)) view = new CollectionView(this, value)
    else if (value instanceof URL) return undefined
    else if (Object.keys(value).length > 0 || !isNative(value.constructor))
      view = new InstanceView(this, value)
    else return undefined
    this.#views.set(value, view)
    handlers.set(view.proxy, view)
    return view
  }

  /**
   * Makes the views of a state that has been replaced show its successor, so that a program may keep them. A part is
   * found again by its key. The items of an array have none, because a rebuild may have moved them.
   */
  handOver(former: unknown, views: StateViews, next: unknown): void {
    const pairs: (readonly [unknown, unknown])[] = [[former, next]]
    for (const [before, after] of pairs) {
      const view = this.#views.get(before as object)
      if (view === undefined || view.successor !== undefined) continue
      if (!isObject(after) || kindOf(before) !== kindOf(after)) continue
      view.successor = views.#views.get(after) ?? views.#create(after)
      if (view.successor !== undefined) view.target.value = view.successor.proxy
      const follow = (part: unknown, other: () => unknown): void => {
        if (this.#views.has(part as object)) pairs.push([part, other()])
      }
      if (isMap(before) && isMap(after))
        for (const [key, part] of before) follow(part, () => after.get(key))
      else if (!Array.isArray(before))
        for (const key of Object.keys(before as object))
          follow(ownValue(before as object, key), () => ownValue(after, key))
    }
  }
}

const ownValue = (object: object, key: string): unknown =>
  Object.getOwnPropertyDescriptor(object, key)?.value

/** Lets `JSON.stringify()`, which passes a key, run on the state itself at its full speed. Other callers get a copy. */
function toJSON(this: object, key?: string): unknown {
  return key === undefined ? copyState(this) : sourceOf(this)
}

/**
 * The target of a view's proxy, which only printing looks at. `console.log()` bypasses the traps, and would show the state
 * itself as `Proxy({ … })`, with data that may have been deleted since. A frozen target would also restrict the traps.
 */
class Target {
  /** What is shown where custom inspection is off, as in `console.dir()`. */
  value: object

  constructor(value: object) {
    this.value = value
  }

  [inspect.custom](): object {
    return handlers.get(this)?.source ?? this.value
  }
}

/** `Array.isArray()` looks at the target too. */
class ArrayTarget extends Array {
  value: object

  constructor(value: object) {
    super()
    this.value = value
  }

  [inspect.custom](): object {
    return handlers.get(this)?.source ?? this.value
  }
}

/** The handler for a plain object or an array. */
class View implements ProxyHandler<object> {
  readonly proxy: object
  readonly target: Target
  successor: View | undefined
  readonly #views: StateViews
  readonly #source: object

  constructor(views: StateViews, source: object) {
    this.#views = views
    this.#source = source
    this.target = Array.isArray(source) ? new ArrayTarget(source) : new Target(source)
    this.proxy = new Proxy(this.target, this)
  }

  get #latest(): View {
    let view: View = this
    while (view.successor !== undefined) view = view.successor
    return view
  }

  get source(): object {
    return this.#latest.#source
  }

  /** Returns the view of one of the object's parts. */
  part(value: unknown): unknown {
    return this.#latest.#views.of(value)
  }

  get(_: object, key: PropertyKey): unknown {
    const { source } = this
    // An object without a prototype is a dictionary, in which a user's text must find only what is there.
    if (key === 'toJSON' && !(key in source) && Object.getPrototypeOf(source) !== null)
      return toJSON
    return this.part((source as Members)[key])
  }

  has(_: object, key: PropertyKey): boolean {
    return key in this.source
  }

  getPrototypeOf(): object | null {
    return Object.getPrototypeOf(this.source)
  }

  ownKeys(): (string | symbol)[] {
    return Reflect.ownKeys(this.source)
  }

  getOwnPropertyDescriptor(target: object, key: PropertyKey): PropertyDescriptor | undefined {
    const { source } = this
    const own = Object.getOwnPropertyDescriptor(source, key)
    if (own === undefined) return undefined
    const configurable = Object.getOwnPropertyDescriptor(target, key)?.configurable ?? true
    const value = this.part((source as Members)[key])
    return { value, writable: true, enumerable: own.enumerable === true, configurable }
  }

  set = refuse
  deleteProperty = refuse
  defineProperty = refuse
  setPrototypeOf = refuse
  preventExtensions = refuse
}

function shallowCopyOf(source: object): object {
  if (Array.isArray(source)) return [...source]
  return Object.setPrototypeOf({ ...source }, Object.getPrototypeOf(source))
}

const textOf = (code: unknown): string =>
  typeof code === 'function' ? Function.prototype.toString.call(code) : ''

const isNative = (code: unknown): boolean => textOf(code).endsWith('{ [native code] }')

/** The methods that the language itself calls to read an object. */
const READERS = new Set<PropertyKey>(['toJSON', 'toString', 'valueOf', Symbol.toPrimitive])

/** Whether a function in a field has its own `this`, as an arrow function does. */
const isBound = (method: Method): boolean =>
  method.name.startsWith('bound ') || (!('prototype' in method) && /\bthis\b/.test(textOf(method)))

/** Whether the methods of an instance use data that a proxy cannot reach: private fields, or those of a built-in class. */
function hasHiddenData(instance: object): boolean {
  for (let one = Object.getPrototypeOf(instance); one !== null; one = Object.getPrototypeOf(one)) {
    const made: unknown = one.constructor
    if (isNative(made) ? !isPlain(one) : /\.#|private(Field|Get|Set)/i.test(textOf(made)))
      return true
  }
  return false
}

function refuseUnseen(key: PropertyKey): never {
  throw invalidArgument(
    'state',
    `has a method ${String(key)}() that uses private fields or is bound to its instance, so it could change the projection's state unseen: make it a getter, or an ordinary method that uses ordinary fields. If the instance never changes, call Object.freeze(this) in its constructor`,
  )
}

type Method = (...given: unknown[]) => unknown

/**
 * The handler for an instance of a class. Its methods run on the view, which refuses their changes. Its getters and
 * conversions run on the instance itself, because they may use private fields or fill a cache.
 */
class InstanceView extends View {
  override get(_: object, key: PropertyKey): unknown {
    const member = (this.source as Members)[key]
    if (typeof member !== 'function' || key === 'constructor') return this.part(member)
    return (...given: unknown[]) => this.#call(key, member as Method, given)
  }

  #call(key: PropertyKey, method: Method, given: unknown[]): unknown {
    const { source } = this
    const onSource = () => method.apply(source, given.map(sourceOf))
    if (key === Symbol.iterator) return parts(this, Iterator.from(onSource() as Iterator<unknown>))
    const isField = Object.hasOwn(source, key)
    if (READERS.has(key) || (!isField && isNative(method))) return this.part(onSource())
    if (!isField || !isBound(method))
      try {
        return method.apply(this.proxy, given)
      } catch (error) {
        const isUnreachable = error instanceof TypeError && !(error instanceof CodedError)
        if (!isUnreachable || !(Object.isFrozen(source) || hasHiddenData(source))) throw error
      }
    return Object.isFrozen(source) ? this.part(onSource()) : refuseUnseen(key)
  }
}

class CollectionView extends InstanceView {
  override get(target: object, key: PropertyKey): unknown {
    const { source } = this
    if (!(key in source)) return undefined
    return (
      COLLECTION_METHODS[key] ??
      SET_OPERATIONS.get((source as Members)[key]) ??
      super.get(target, key)
    )
  }
}

const viewOf = (proxy: object) => handlers.get(proxy) as View & { readonly source: Collection }

function* parts(view: View, items: Iterable<unknown>): Generator<unknown> {
  for (const item of items) yield view.part(item)
}

function* entriesOf(view: View, entries: Iterable<[unknown, unknown]>): Generator<unknown[]> {
  for (const [key, item] of entries) yield [view.part(key), view.part(item)]
}

/** The methods of `Map` and `Set` that change it, or hand out its contents. */
const COLLECTION_METHODS: Members & ThisType<Collection> = {
  __proto__: null,
  set: refuse,
  add: refuse,
  delete: refuse,
  clear: refuse,
  getOrInsert: refuse,
  getOrInsertComputed: refuse,
  get(key: unknown) {
    const view = viewOf(this)
    return view.part((view.source as Map<unknown, unknown>).get(sourceOf(key)))
  },
  has(key: unknown) {
    return viewOf(this).source.has(sourceOf(key))
  },
  keys() {
    return parts(viewOf(this), viewOf(this).source.keys())
  },
  values() {
    return parts(viewOf(this), viewOf(this).source.values())
  },
  entries() {
    return entriesOf(viewOf(this), viewOf(this).source.entries())
  },
  forEach(call: (item: unknown, key: unknown, all: unknown) => void, self: unknown) {
    for (const [key, item] of this.entries()) call.call(self, item, key, this)
  },
  [Symbol.iterator]() {
    return isMap(viewOf(this).source) ? this.entries() : this.values()
  },
}

/** Runs a method such as `union()`, for which an item and its view are the same. A resulting set is the caller's own. */
function combine(view: View, method: Operation, other: ReadonlySetLike<unknown>): unknown {
  const source = view.source as Set<unknown>
  const result = method.call(source, {
    size: other.size,
    has: (item) => other.has(view.part(item)) || (isSet(other) && other.has(item)),
    keys: () =>
      Iterator.from(other.keys()).map((item) =>
        source.has(sourceOf(item)) ? sourceOf(item) : item,
      ),
  })
  if (!isSet(result)) return result
  return new Set(result.values().map((item) => (source.has(item) ? view.part(item) : item)))
}

type Operation = (other: ReadonlySetLike<unknown>) => unknown

/** The replacement of each built-in method that takes another set. */
const SET_OPERATIONS = new Map<unknown, Operation>(
  [
    Set.prototype.union,
    Set.prototype.intersection,
    Set.prototype.difference,
    Set.prototype.symmetricDifference,
    Set.prototype.isSubsetOf,
    Set.prototype.isSupersetOf,
    Set.prototype.isDisjointFrom,
  ].map((method) => [
    method,
    function (this: object, other) {
      return combine(viewOf(this), method, other)
    },
  ]),
)

/**
 * Returns a deep copy of a projection's state, or of a part of it. The state itself is a read-only view, so use a copy to
 * change it, to keep it as it is now, to send it to a worker thread, or to compare a `Map` or `Set` with `node:assert`.
 * Instances of classes are not copied, and stay read-only.
 *
 * @example
 * ```ts
 * import { copyState, Store } from 'tetralog'
 *
 * await using store = await Store.memory()
 * await store.append([{ entity: 'b', fact: 'joined' }, { entity: 'a', fact: 'joined' }])
 * const members = store.project({ initial: (): string[] => [], apply: (all, { entity }) => void all.push(entity) })
 * console.log(copyState(await members.upTo()).sort()) // [ 'a', 'b' ]
 * ```
 */
export function copyState<S>(state: S): WritableState<S> {
  return copyOf(state, new Map(), (part) => part) as WritableState<S>
}

/** `protect` returns the view of an object that was found inside a view. */
function copyOf(
  given: unknown,
  copies: Map<object, unknown>,
  protect: (part: object) => unknown,
): unknown {
  if (!isObject(given)) return given
  const view = handlers.get(given)
  const value = view?.source ?? given
  if (copies.has(value)) return copies.get(value)
  const viewOfPart = view === undefined ? protect : (part: object) => view.part(part)
  const inner = (part: unknown): unknown => copyOf(part, copies, viewOfPart)
  const remember = <T>(copy: T): T => {
    copies.set(value, copy)
    return copy
  }
  if (Array.isArray(value) || isRecord(value)) {
    const copy = remember(shallowCopyOf(value)) as Members
    for (const key of Object.keys(copy)) if (isObject(copy[key])) copy[key] = inner(copy[key])
    return copy
  }
  if (!(isMap(value) || isSet(value)) || !isBuiltIn(Object.getPrototypeOf(value)))
    return copyOfLeaf(value) ?? viewOfPart(value)
  const copy = remember(isMap(value) ? new Map() : new Set())
  for (const [key, item] of value.entries()) {
    if ('add' in copy) copy.add(inner(key))
    else copy.set(inner(key), inner(item))
  }
  return copy
}
