// Validates and applies folds.
import { applyEvent } from '../../base/apply-event.js'
import { describe } from '../../base/describe.js'
import { invalidArgument } from '../../base/errors.js'
import { boolean, integer } from '../../base/validate/options.js'
import { wellFormed } from '../../base/validate/text.js'
import { checkFacts } from '../../log/read/filter.js'
import type { Cursor } from '../../log/read/reading.js'
import { applyAll } from '../../log/read/reduce.js'
import { withoutSystemEvents } from '../../log/read/system-events.js'
import type { EventType, Fold, RecordedEvent } from '../../types/index.js'
import { copied } from './copying.js'
import { type StateKeys, withKeysOf } from './encrypted-states.js'
import type { FoldInput } from './input.js'

const MAX = Number.MAX_SAFE_INTEGER

/** Returns a fold. It may be an instance of a class, so its functions are called as its methods. */
export function checkFold<S, E extends EventType>(fold: Fold<S, E>): Fold<S, E> {
  // A function has a method `apply` too.
  if (typeof fold !== 'object' || fold === null) {
    throw invalidArgument(
      'fold',
      `must be an object like { initial, apply }, not ${describe(fold)}`,
    )
  }
  const { initial, apply, facts, name, revision, upgrade, snapshotEvery, decrypt } = fold
  checkFunction(initial, 'fold.initial')
  checkFunction(apply, 'fold.apply')
  if (facts !== undefined) checkFactsOf(facts, 'fold.facts')
  if (upgrade !== undefined) checkFunction(upgrade, 'fold.upgrade')
  if (name !== undefined) checkName(name)
  if (revision !== undefined) integer(revision, 'fold.revision', 0, MAX)
  if (snapshotEvery !== undefined) integer(snapshotEvery, 'fold.snapshotEvery', 1, MAX)
  if (decrypt !== undefined) boolean(decrypt, 'fold.decrypt')
  if (name !== undefined && !surviving.has(fold)) checkInitial(fold)
  return fold
}

/** Folds whose first state was found to survive being copied. */
const surviving = new WeakSet<object>()

/** What a state must be made of to be saved. */
export const PLAIN = 'use plain objects, without functions and instances of classes'

/** Refuses a fold with a name whose states could never be saved. */
function checkInitial<S, E extends EventType>(fold: Fold<S, E>): void {
  try {
    copied(fold.initial())
  } catch (error) {
    throw invalidArgument(
      'fold.initial',
      `returns states that cannot be saved, because ${(error as Error).message}: ${PLAIN}; or leave out fold.name`,
    )
  }
  surviving.add(fold)
}

export function checkFactsOf(facts: unknown, argument: string): void {
  if (!Array.isArray(facts) || facts.length === 0) {
    throw invalidArgument(argument, `must be an array of facts, not ${describe(facts)}`)
  }
  checkFacts(facts, argument)
}

export function checkFunction(value: unknown, argument: string): void {
  if (typeof value !== 'function') {
    throw invalidArgument(argument, `must be a function, not ${describe(value)}`)
  }
}

function checkName(name: unknown): void {
  const text = wellFormed(name, 'fold.name')
  if (text === '' || text.includes('\0')) {
    throw invalidArgument('fold.name', 'must have a character, and no NUL')
  }
}

/** A state, and the number and the last of the events that were applied to it. */
export interface Applied<S, E extends EventType> {
  readonly state: S
  readonly count: number
  readonly last: RecordedEvent<E> | undefined
  readonly keys: StateKeys
}

/**
 * Applies all events that a cursor yields. With `hasPlaintext`, their data keys are added to those of the state.
 */
export async function applyRead<S, E extends EventType>(
  fold: Fold<S, E>,
  before: { readonly state: S; readonly keys?: StateKeys },
  cursor: Cursor<RecordedEvent<E>>,
  { hasPlaintext, filters }: Pick<FoldInput<E>, 'hasPlaintext' | 'filters'>,
): Promise<Applied<S, E>> {
  let { state, keys } = before
  let count = 0
  let last: RecordedEvent<E> | undefined
  try {
    for (let events = await cursor.pull(); events !== undefined; events = await cursor.pull()) {
      if (hasPlaintext) keys = withKeysOf(events, keys)
      state = applyEvents(fold, state, filters ? withoutSystemEvents(events, filters) : events)
      count += events.length
      last = events.at(-1)
      if (cursor.hasEnded && !cursor.stopped) break
    }
    return { state, count, last, keys }
  } finally {
    cursor.cancel()
  }
}

export function applyEvents<S, E extends EventType>(
  fold: Fold<S, E>,
  state: S,
  events: readonly RecordedEvent<E>[],
): S {
  return applyAll(state, events, (last, event) => applyEvent(fold, last, event))
}
