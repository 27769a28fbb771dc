// Refuses a fold whose `apply` changes an object that the states of two inputs share, as they do after
// `initial: () => ({ ...EMPTY })`. Sharing alone is no mistake, so nothing is copied. Two calls of `initial()` show what
// is shared, and only that is compared before and after `apply`. 'tetralog/client' uses this file too, so it must not
// import from Node.js.

import {
  contentsOf,
  isData,
  isMapOrSet,
  isObject,
  isSameContents,
  MAX_CONTENTS,
  membersOf,
} from '../core/codec/contents.js'
import { invalidArgument } from '../core/errors/coded-error.js'
import type { EventType, Fold } from '../types/index.js'

/** How many members of two initial states are searched for shared objects. */
const MAX_SEARCHED = 1000
/**
 * A large table must not slow down a correct fold. Each comparison costs as much credit as the object has members, and
 * each application of events earns some. Without credit, the comparison is skipped.
 */
const FIRST_CREDIT = 100_000
const CREDIT_EARNED = 16

/** An object that `initial()` returns again and again, as one fold uses it. */
class SharedObject {
  readonly object: object
  /** Its contents before `apply` first changed it. */
  #original: unknown[] | undefined
  /** The first input whose state has it. */
  #input: string
  hasOtherInputs = false
  /** A projection may be rebuilt, or start from a saved state, so it must own all that it changes. */
  readonly isOfProjection: boolean
  #credit = FIRST_CREDIT

  constructor(object: object, input: string, isOfProjection: boolean) {
    this.isOfProjection = isOfProjection
    this.object = object
    this.#input = input
  }

  get isChanged(): boolean {
    return this.#original !== undefined
  }

  get isMisused(): boolean {
    return this.isChanged && (this.hasOtherInputs || this.isOfProjection)
  }

  noteInput(input: string): void {
    if (input === this.#input) return
    // The program may have emptied it to use it again, as tests do.
    const isReset = this.#original && isSameContents(this.#original, contentsOf(this.object))
    this.hasOtherInputs = !isReset
    if (!isReset) return
    this.#original = undefined
    this.#input = input
  }

  /** Returns the contents to pass to `afterApply()`, unless this comparison is needless or skipped. */
  beforeApply(): unknown[] | undefined {
    this.#credit += CREDIT_EARNED
    if (this.isChanged || this.#credit < 0) return undefined
    const contents = contentsOf(this.object)
    // Even listing the keys of a huge object would block the event loop, so this is its last comparison.
    this.#credit -= contents.length < MAX_CONTENTS ? contents.length : Number.POSITIVE_INFINITY
    return contents
  }

  afterApply(before: unknown[] | undefined): void {
    if (before && !isSameContents(before, contentsOf(this.object))) this.#original = before
  }
}

const NOTHING: readonly SharedObject[] = []
/** What the newest initial state of each fold shares. */
const sharedByFold = new WeakMap<object, readonly SharedObject[]>()
/**
 * The uses of each shared object, by the text of `apply`. An inline fold is a new object in every call, whereas two
 * different folds may each fill their own part of one object.
 */
const usesByObject = new WeakMap<object, Map<string, SharedObject>>()
/** Most programs share nothing, and then need no lookup for each event. */
let isAnyShared = false

/**
 * Returns a fold's initial state for an input, which is identified by its key. Two projections with different fold
 * objects never count as one fold, because a helper may have given their functions the same text.
 */
export function initialStateOf<S, E extends EventType>(
  fold: Fold<S, E>,
  input: string,
  isProjection?: boolean,
): S {
  const known = sharedByFold.get(fold)
  if (known === NOTHING) return fold.initial()
  // The state comes from the last call, because the program may keep a reference to what that returns.
  const other = fold.initial()
  if (other === undefined) {
    throw invalidArgument(
      'fold.initial',
      'returns undefined, to which apply could never return, because that result leaves the state as it is: write initial: () => null, and return null for a state that is absent',
    )
  }
  if (!isObject(other)) return other
  const state = fold.initial()
  const shared = commonObjects(state, other).map((object) => {
    const use =
      known?.find((one) => one.object === object && (one.isOfProjection || !isProjection)) ??
      (isProjection
        ? new SharedObject(object, input, true)
        : useOf(String(fold.apply), object, input))
    isAnyShared = true
    use.noteInput(input)
    return use
  })
  sharedByFold.set(fold, shared.length === 0 ? NOTHING : shared)
  refuseMisuse(fold, shared)
  return state
}

/** Returns the outermost objects that two states have in the same place. It runs in every call with an inline fold. */
function commonObjects(state: unknown, other: object): object[] {
  if (state === other) return [other]
  const common: object[] = []
  const pairs = isObject(state) ? [state, other] : []
  let left = MAX_SEARCHED
  const compare = (one: unknown, another: unknown): boolean => {
    if (isObject(one) && isObject(another)) {
      if (one !== another) pairs.push(one, another)
      else if (isData(one) && !common.includes(one)) common.push(one)
    }
    return --left > 0
  }
  for (let at = 0; at < pairs.length && left > 0; at += 2) {
    const one = pairs[at] as Record<string, unknown>
    const another = pairs[at + 1] as Record<string, unknown>
    if (Array.isArray(one)) one.every((item, nth) => compare(item, another[nth]))
    else if (isMapOrSet(one)) {
      const others = membersOf(another, left)
      membersOf(one, left).every((member, nth) => compare(member, others[nth]))
    } else if (!ArrayBuffer.isView(one)) {
      try {
        for (const key in one) if (!compare(one[key], another[key])) break
      } catch {
        // A getter may need the first event.
      }
    }
  }
  return common
}

function useOf(text: string, object: object, input: string): SharedObject {
  const uses = usesByObject.get(object) ?? new Map<string, SharedObject>()
  const use = uses.get(text) ?? new SharedObject(object, input, false)
  usesByObject.set(object, uses.set(text, use))
  return use
}

/** Returns the objects that a fold's initial states share, and whether `apply` has been seen to change each. */
export const sharedObjectsOf = (
  fold: object,
): readonly Pick<SharedObject, 'object' | 'isChanged'>[] => sharedByFold.get(fold) ?? NOTHING

export const sharesObjects = (fold: object): boolean =>
  isAnyShared && sharedObjectsOf(fold).length > 0

/** Runs a function that applies events, and refuses the fold if that changes an object which two inputs share. */
export function watchingShared<T>(fold: Pick<Fold<unknown>, 'name'>, apply: () => T): T {
  const shared = sharedByFold.get(fold) ?? NOTHING
  const before = shared.map((one) => one.beforeApply())
  let result: T
  try {
    result = apply()
  } finally {
    for (const [nth, one] of shared.entries()) one.afterApply(before[nth])
  }
  refuseMisuse(fold, shared)
  return result
}

function refuseMisuse(fold: Pick<Fold<unknown>, 'name'>, shared: readonly SharedObject[]): void {
  const misused = shared.find(({ isMisused }) => isMisused)
  if (misused === undefined) return
  const problem = misused.isOfProjection
    ? 'returns the same object again, and apply has changed it, so the projection could not be rebuilt'
    : 'gives one object to the states of several entities or queries, and apply has changed it for all of them'
  const which = fold.name === undefined ? '' : `of '${fold.name}' `
  throw invalidArgument(
    'fold.initial',
    `${which}${problem}: create every object inside initial(), as in () => ({ items: [] }) or () => structuredClone(EMPTY)`,
  )
}
