// Applies one event to the state of a fold. It imports nothing of Node.js, because 'tetralog/client' uses it too.
import type { EventType, Fold, RecordedEvent } from '../types/index.js'
import { invalidArgument } from './coded-error.js'

/** Returns what `apply` returns. Refuses the number of `(list, event) => list.push(event)`, which would replace the list. */
export function applyEvent<S, E extends EventType>(
  fold: Fold<S, E>,
  last: S,
  event: RecordedEvent<E>,
): ReturnType<Fold<S, E>['apply']> {
  const next = fold.apply(last, event)
  if (typeof next !== 'number' && typeof next !== 'boolean') return next
  // A fold that begins without an object may mean it, as one whose state is false or an order.
  if (!isObject(last) || !isObject(fold.initial())) return next
  throw invalidArgument(
    'fold.apply',
    `returned ${next} for a state that is an object: return nothing if it changes the state, as in { list.push(event) }`,
  )
}

const isObject = (value: unknown): boolean => typeof value === 'object' && value !== null
