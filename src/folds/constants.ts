// Refuses a named fold whose `apply` compares a part of the state with `===` to an object of the program, as in
// `state.status === PAID`. That holds in a test, and turns false in production once the state comes from a snapshot.
//
// Having such an object in a state is no mistake. So this only watches the first events of each fold, to learn which
// objects outlive a state. If the state has one, the next event is also applied to a copy, and the results must be equal.

import { isDeepStrictEqual } from 'node:util'
import { contentsOf, isObject } from '../core/codec/contents.js'
import { invalidArgument } from '../core/errors/errors.js'
import { perProcess } from '../core/loop/platform.js'
import { asStored, isStoredEvent } from '../core/read/event.js'
import type { EventType, Fold, RecordedEvent } from '../types/index.js'
import { resultOfApply } from './apply-event.js'
import { cloneToFold } from './cloning.js'
import { sharedObjectsOf } from './shared-objects.js'

/** How many members of its states are examined for each name. After that, the check costs nothing. */
const MAX_EXAMINED = 10_000
const MAX_NAMES = 1000

class ConstantCheck {
  left = MAX_EXAMINED
  /** The objects that `apply` has put into a state. One that it puts there a second time belongs to the program. */
  readonly #added = new WeakSet<object>()
  readonly #constants = new WeakSet<object>()

  readonly apply: typeof resultOfApply = (fold, state, event) => {
    if (this.left <= 0) return resultOfApply(fold, state, event)
    for (const { object } of sharedObjectsOf(fold)) this.#constants.add(object)
    const { left } = this
    const before = this.#objectsIn(state)
    const hasConstant = before.values().some((object) => this.#constants.has(object))
    const copy =
      hasConstant && this.left > 0 && isStoredEvent(event) ? cloneToFold(state) : undefined
    const spare = copy && cloneToFold(state)
    const outcome = copy && outcomeOf(fold, copy.state, event)
    const result = resultOfApply(fold, state, event)
    const next = result === undefined ? state : result
    // One copy comes before the state and one after it, so a result that depends on the time differs between them too.
    if (spare && !isDeepStrictEqual(outcome, next))
      if (isDeepStrictEqual(outcome, outcomeOf(fold, spare.state, event))) {
        // Retries must not use up the check.
        this.left = left
        throw refusal(fold)
      }
    for (const object of this.#objectsIn(next).difference(before))
      (this.#added.has(object) ? this.#constants : this.#added).add(object)
    return result
  }

  /** Frozen objects are left out, because copies share them. */
  #objectsIn(state: unknown): Set<object> {
    const members = isObject(state) ? [state, ...contentsOf(state, this.left)] : [state]
    this.left -= members.length
    return new Set(members.filter(isObject).filter((object) => !Object.isFrozen(object)))
  }
}

const THROWN = Symbol('thrown')

/** Returns the next state. The event is decoded again, because `apply` may keep and change its payload. */
function outcomeOf<S, E extends EventType>(
  fold: Fold<S, E>,
  state: S,
  event: RecordedEvent<E>,
): unknown {
  try {
    const result = fold.apply(state, asStored(event) as RecordedEvent<E>)
    return result === undefined ? state : result
  } catch {
    return THROWN
  }
}

const refusal = ({ name }: Pick<Fold<unknown>, 'name'>): Error =>
  invalidArgument(
    'fold.apply',
    `of '${name}' gives another result for a copy of its state, so a snapshot would change it. A copy is never === to an object of your program: compare by value, as in state.status.name === PAID.name, or keep a string in the state`,
  )

const checks = perProcess(() => new Map<string, ConstantCheck>())

/** Returns the check for a fold's next events, if they still need one. An unnamed fold's states are never copied. */
export function constantCheckOf({ name }: Pick<Fold<unknown>, 'name'>): ConstantCheck | undefined {
  if (name === undefined) return undefined
  if (!checks.has(name) && checks.size < MAX_NAMES) checks.set(name, new ConstantCheck())
  const check = checks.get(name)
  return check && check.left > 0 ? check : undefined
}
