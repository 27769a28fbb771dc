// If `apply` changes the state in place, a program may keep a reference to it. Loading a saved state or rebuilding
// replaces that object, so the reference gets no more events. This file warns if the program still uses the former
// state. Access to the current state is not slowed down.
import { contentsOf, isMapOrSet, isObject, isSameContents } from '../../base/contents.js'
import { sharedObjectsOf } from '../../base/shared-objects.js'
import { hasWarned, isFirstWarningOf, warn } from '../../base/warnings.js'

/** An object with more fields is a dictionary, whose values are not worth watching one by one. */
const MAX_FIELDS = 100
/** After a replacement, `#substitutes` are checked for changes during this many batches of events. */
const MAX_COMPARISONS = 20

const isCollection = (value: unknown): value is object =>
  isObject(value) && (Array.isArray(value) || isMapOrSet(value))

/** Watches the former states of one projection, and warns once if the program relies on one that lacks events. */
export class ReplacedStates {
  readonly #fold: object
  readonly #title: string
  /**
   * Whether `apply` has always returned the state that it was given, so that a program could keep a reference to it.
   */
  #isChangedInPlace = true
  #appliedEvents = 0
  /**
   * The parts of the new state that replace objects which the program owns, and which every call of `initial()`
   * returns. The program's objects may be constants, so they are not instrumented. If `apply` changes a substitute, the
   * program expected its own object to change.
   */
  #substitutes: object[] = []
  #comparisonsLeft = 0

  constructor(fold: object, title: string) {
    this.#fold = fold
    this.#title = title
  }

  /**
   * Starts to watch a state that has been replaced. A request in progress may still read it, which is harmless, so a
   * read causes a warning only once the former state lacks an event that the new state has.
   */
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

/** Calls `onRead` whenever a lookup reaches the object's prototype, which happens for methods and for missing keys. */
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
