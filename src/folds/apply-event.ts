// Applies one event to the state of a fold. 'tetralog/client' uses this file too, so it must not import from Node.js.

import { contentsOf, isMapOrSet, isObject, kindOf } from '../core/codec/contents.js'
import { invalidArgument } from '../core/errors/coded-error.js'
import type { EventType, Fold, RecordedEvent } from '../types/index.js'
import { sharesObjects, watchingShared } from './shared-objects.js'

type Applied<S, E extends EventType> = ReturnType<Fold<S, E>['apply']>

/** Calls `apply` and returns its result. Throws if that shows a mistake in the fold. */
export function applyEvent<S, E extends EventType>(
  fold: Fold<S, E>,
  last: S,
  event: RecordedEvent<E>,
): Applied<S, E> {
  return sharesObjects(fold)
    ? watchingShared(fold, () => resultOfApply(fold, last, event))
    : resultOfApply(fold, last, event)
}

/**
 * Like `applyEvent()`, for a caller that watches shared objects itself. It refuses the accidental result of a call that
 * changes the state, as in `(list, event) => list.push(event)` or `(state, event) => state.tags.add(event.fact)`.
 */
export function resultOfApply<S, E extends EventType>(
  fold: Fold<S, E>,
  last: S,
  event: RecordedEvent<E>,
): Applied<S, E> {
  const next = fold.apply(last, event)
  if (next === undefined || next === last || !isObject(last)) return next
  if (typeof next === 'number' || typeof next === 'boolean') {
    // If the initial state is not an object, this may be intended: a state can be either `false` or an order, for
    // example.
    if (!isObject(fold.initial())) return next
    throw accidentalResult(`${next} for a state that is an object`, 'list.push(event)')
  }
  if (!isObject(next) || !isMapOrSet(next) || !isPartOf(last, next)) return next
  const call = kindOf(next) === 'Set' ? 'state.tags.add(tag)' : 'state.items.set(key, item)'
  throw accidentalResult(`a ${kindOf(next)} that is only a part of the state`, call)
}

function isPartOf(state: object, part: object): boolean {
  if (!isMapOrSet(state) || kindOf(state) !== kindOf(part)) return contentsOf(state).includes(part)
  // A reducer that copies its collection comes here for every event, so the search must cost less than that copy.
  for (const value of state.values()) if (value === part) return true
  return false
}

const accidentalResult = (result: string, call: string): Error =>
  invalidArgument(
    'fold.apply',
    `returned ${result}: return nothing if it changes the state, as in { ${call} }`,
  )
