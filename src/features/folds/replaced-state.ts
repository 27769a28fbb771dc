// A program may keep a reference to a state that `apply` changes in place. A saved state or a rebuild replaces that
// state, so the reference stops following the log. This file detects its use, at no cost to the current state.
import { contentsOf, isMapOrSet, isObject, isSameContents } from '../../base/contents.js'
import { sharedObjectsOf } from '../../base/shared-objects.js'
import { hasWarned, isFirstWarningOf, warn } from '../../base/warnings.js'

/** An object with more fields is a dictionary, whose values are not worth watching one by one. */
const MAX_FIELDS = 100
/** For how many batches of events the substitutes are compared. */
const MAX_COMPARISONS = 20

const isCollection = (value: unknown): value is object =>
  isObject(value) && (Array.isArray(value) || isMapOrSet(value))

/** Watches the former states of one projection, and warns once if the program relies on one that lacks events. */
export class ReplacedStates {
  readonly #fold: object
  readonly #title: string
  /** Whether `apply` has always returned the state that it was given, so that a program could keep a reference to it. */
  #isChangedInPlace = true
  #appliedEvents = 0
  /**
   * The objects that have taken the place of those which `initial()` always returns. The latter may be constants, so
   * they are left alone. If `apply` changes a substitute, it was meant to change the program's own object.
   */
  #substitutes: object[] = []
  #comparisonsLeft = 0

  constructor(fold: object, title: string) {
    this.#fold = fold
    this.#title = title
  }

  /** A request may still be using the former state, which is harmless until that lacks an event that the next one has. */
  add(former: unknown, next: unknown, lacksEvents: boolean): void {
    if (!this.#isChangedInPlace || !isObject(former) || !isObject(next) || former === next) return
    const completeUpTo = lacksEvents ? -1 : this.#appliedEvents
    const onRead = (): void => {
      if (this.#appliedEvents !== completeUpTo) this.#warn(STILL_USED)
    }
    const shared = sharedObjectsOf(this.#fold).map(({ object }): unknown => object)
    this.#comparisonsLeft = MAX_COMPARISONS
    this.#substitutes = shared.includes(former) ? [next] : []
    if (shared.includes(former)) return
    const names = isCollection(former) || ArrayBuffer.isView(former) ? [] : Object.keys(former)
    for (const name of names.length > MAX_FIELDS ? [] : names) {
      const { value, writable } = Object.getOwnPropertyDescriptor(former, name) ?? {}
      const substitute: unknown = Object.getOwnPropertyDescriptor(next, name)?.value
      if (value !== substitute && shared.includes(value)) {
        if (isObject(substitute)) this.#substitutes.push(substitute)
      } else if (value !== substitute && isCollection(value)) watchInherited(value, onRead)
      if (writable) watchField(former, name, value, onRead)
    }
    watchInherited(former, onRead)
  }

  /** Runs a function that applies a number of events to the current state, and returns its result. */
  applying<S>(state: S, events: number, apply: () => S): S {
    const isCompared = events > 0 && this.#substitutes.length > 0
    const before = isCompared ? contentsOf(this.#substitutes) : undefined
    const next = apply()
    this.#isChangedInPlace &&= next === state
    this.#appliedEvents += events
    if (before === undefined) return next
    if (!isSameContents(before, contentsOf(this.#substitutes))) this.#warn(OWN_OBJECT)
    if (hasWarned(this, 'replaced') || --this.#comparisonsLeft === 0) this.#substitutes = []
    return next
  }

  #warn(consequence: string): void {
    if (!isFirstWarningOf(this, 'replaced')) return
    warn(
      'TETRALOG_PROJECTION_OUTDATED',
      `${this.#title} has replaced its state, because it has started from a saved one or was rebuilt. ${consequence}`,
    )
  }
}

const STILL_USED =
  "The program still uses its former state, which gets no new events. Read the projection's state property each time, instead of keeping its value."
const OWN_OBJECT =
  "The program's own object, which initial() returns, therefore gets no events. Create the object inside initial() and read the projection's state property, or leave out the fold's name."

/** Sees the use of methods, and of keys that the object lacks. */
function watchInherited(object: object, onRead: () => void): void {
  const get = (prototype: object, key: PropertyKey, receiver: unknown): unknown => {
    // Resolving a promise with the state looks for `then`.
    if (key !== 'then') onRead()
    return Reflect.get(prototype, key, receiver)
  }
  Reflect.setPrototypeOf(object, new Proxy(Object.create(Object.getPrototypeOf(object)), { get }))
}

function watchField(object: object, name: string, initial: unknown, onRead: () => void): void {
  let value = initial
  Reflect.defineProperty(object, name, {
    get() {
      onRead()
      return value
    },
    set(assigned) {
      value = assigned
    },
  })
}
