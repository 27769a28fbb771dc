// Applies one event to the state of a fold. 'tetralog/client' uses this file too, so it must not import from Node.js.
import type { EventType, Fold, RecordedEvent } from '../types/index.js'
import { invalidArgument } from './coded-error.js'

/**
 * Calls `apply` and returns its result. Throws if an object state would be replaced by a number or a boolean, which is
 * almost always a mistake such as `(list, event) => list.push(event)`.
 */
export function applyEvent<S, E extends EventType>(
  fold: Fold<S, E>,
  last: S,
  event: RecordedEvent<E>,
): ReturnType<Fold<S, E>['apply']> {
  const next = fold.apply(last, event)
  if (typeof next !== 'number' && typeof next !== 'boolean') return next
  // If the initial state is not an object, this may be intended: a state can be either `false` or an order, for
  // example.
  if (!isObject(last) || !isObject(fold.initial())) return next
  throw invalidArgument(
    'fold.apply',
    `returned ${next} for a state that is an object: return nothing if it changes the state, as in { list.push(event) }`,
  )
}

const isObject = (value: unknown): boolean => typeof value === 'object' && value !== null
