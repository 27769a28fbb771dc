// Validates and applies folds.

import { describe } from '../core/errors/describe.js'
import { invalidArgument } from '../core/errors/errors.js'
import { withinNameLimit } from '../core/limits.js'
import type { Cursor } from '../core/read/cursor.js'
import { checkOnRead, payloadErrorOf } from '../core/read/event.js'
import { checkFacts } from '../core/read/filter.js'
import { applyAll } from '../core/read/reduce.js'
import { withoutSystemEvents } from '../core/read/system-events.js'
import { boolean, integer } from '../core/validate/options.js'
import { snapshotName } from '../core/validate/text.js'
import { isUndecryptable } from '../personal/read/undecryptable.js'
import type { EventType, Fold, RecordedEvent } from '../types/index.js'
import { resultOfApply } from './apply-event.js'
import { constantCheckOf } from './constants.js'
import { type StateKeys, withKeysOf } from './encrypted-states.js'
import type { FoldInput } from './input.js'
import type { EventSizes } from './recent-states.js'
import { serialiseState } from './serialising.js'
import { initialStateOf, sharesObjects, watchingShared } from './shared-objects.js'

const MAX = Number.MAX_SAFE_INTEGER

/**
 * Validates a fold, and returns the same object. A copy would break a class instance, whose functions must be called as
 * methods.
 */
export function checkFold<S, E extends EventType>(fold: Fold<S, E>): Fold<S, E> {
  // A function is refused explicitly, because it has an `apply` method too.
  if (typeof fold !== 'object' || fold === null) {
    throw invalidArgument(
      'fold',
      `must be an object like { initial, apply }, not ${describe(fold)}`,
    )
  }
  const { initial, apply, facts, name, revision, upgrade, snapshotEvery, decrypt } = fold
  checkFunction(initial, 'fold.initial')
  checkFunction(apply, 'fold.apply')
  if (facts !== undefined && !validFacts.has(facts)) checkFactsOf(facts, 'fold.facts')
  if (upgrade !== undefined) checkFunction(upgrade, 'fold.upgrade')
  if (name !== undefined) checkName(name)
  if (revision !== undefined) integer(revision, 'fold.revision', 0, MAX)
  if (snapshotEvery !== undefined) integer(snapshotEvery, 'fold.snapshotEvery', 1, MAX)
  if (decrypt !== undefined) boolean(decrypt, 'fold.decrypt')
  if (name !== undefined && !serialisableFolds.has(fold)) checkInitial(fold)
  return fold
}

/** Folds whose initial state is known to survive serialisation. */
const serialisableFolds = new WeakSet<object>()
const validFacts = new WeakSet<object>()

/** The advice for a state that cannot be saved. */
export const PLAIN = 'use plain objects, without functions and instances of classes'

/** Refuses a named fold whose states could never be saved. */
function checkInitial<S, E extends EventType>(fold: Fold<S, E>): void {
  try {
    serialiseState(fold.initial(), true)
  } catch (error) {
    throw invalidArgument(
      'fold.initial',
      `returns states that cannot be saved, because ${(error as Error).message}: ${PLAIN}; or leave out fold.name`,
    )
  }
  serialisableFolds.add(fold)
}

export function checkFactsOf(facts: unknown, argument: string): void {
  if (!Array.isArray(facts) || facts.length === 0) {
    throw invalidArgument(argument, `must be an array of facts, not ${describe(facts)}`)
  }
  checkFacts(facts, argument)
  validFacts.add(facts)
}

export function checkFunction(value: unknown, argument: string): void {
  if (typeof value !== 'function') {
    throw invalidArgument(argument, `must be a function, not ${describe(value)}`)
  }
}

function checkName(name: unknown): void {
  if (withinNameLimit(snapshotName(name, 'fold.name'), 'fold.name') === '')
    throw invalidArgument('fold.name', 'must not be empty')
}

/** Returns the state of an input before its first event. */
export const initialOf = <S, E extends EventType>(fold: Fold<S, E>, input: FoldInput<E>): S =>
  initialStateOf(fold, input.key, input.isProjection)

/** The result of applying a read: the state, the number of events read, and the last of them. */
export interface FoldResult<S, E extends EventType> {
  readonly state: S
  readonly count: number
  readonly last: RecordedEvent<E> | undefined
  readonly keys: StateKeys
}

type EventRules = Pick<FoldInput<EventType>, 'skipped' | 'requiredFields'>

/** Applies all events from a cursor. With `hasPlaintext`, it also collects their data keys. */
export async function applyRead<S, E extends EventType>(
  fold: Fold<S, E>,
  before: { readonly state: S; readonly keys?: StateKeys; readonly sizes: EventSizes | undefined },
  cursor: Cursor<RecordedEvent<E>>,
  input: Pick<FoldInput<E>, 'hasPlaintext' | 'filters'> & EventRules,
): Promise<FoldResult<S, E>> {
  const { hasPlaintext, filters } = input
  let { state, keys } = before
  let count = 0
  let last: RecordedEvent<E> | undefined
  try {
    for (let events = await cursor.pull(); events !== undefined; events = await cursor.pull()) {
      if (hasPlaintext) keys = withKeysOf(events, keys)
      state = applyEvents(
        fold,
        state,
        filters ? withoutSystemEvents(events, filters) : events,
        input,
      )
      before.sizes?.addAll(events)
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
  rules: EventRules,
): S {
  return sharesObjects(fold)
    ? watchingShared(fold, () => applyEach(fold, state, events, rules))
    : applyEach(fold, state, events, rules)
}

function applyEach<S, E extends EventType>(
  fold: Fold<S, E>,
  state: S,
  events: readonly RecordedEvent<E>[],
  { skipped, requiredFields }: EventRules,
): S {
  const check = requiredFields?.check
  const apply = constantCheckOf(fold)?.apply ?? resultOfApply
  return applyAll(state, events, (last, event) => {
    try {
      if (check === undefined) return apply(fold, last, event)
      checkOnRead(event, check)
      const next = apply(fold, last, event)
      // A fold that has caught the error has skipped the event, so its state is wrong too.
      const refusal = payloadErrorOf(event)
      if (refusal !== undefined) throw refusal
      return next
    } catch (thrown) {
      const error = (check && payloadErrorOf(event)) ?? thrown
      if (skipped === undefined || !isUndecryptable(error, event)) throw error
      skipped.add(event)
      return last
    }
  })
}
