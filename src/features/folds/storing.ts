// The second half of a command: appends the decision's events, and applies them to the loaded state.

import { afterAppend } from '../../base/errors.js'
import { appendOnce } from '../../log/append/idempotency.js'
import type { ReadBack } from '../../log/append/read-back.js'
import type { StoreContext } from '../../log/context.js'
import type { CheckedFilter } from '../../log/read/filter.js'
import type { Cursor } from '../../log/read/reading.js'
import { eventsNow } from '../../log/read/single-events.js'
import { allSpec, packedFilters, querySpec } from '../../log/read/spec.js'
import type { AppendOptions, EventType, Fold, Receipt, RecordedEvent } from '../../types/index.js'
import { applyRead } from './fold.js'
import type { FoldInput, StateAtOffset } from './input.js'
import { loadState } from './load.js'

export interface StoreDecisionOptions {
  readonly idempotencyKey: Uint8Array | undefined
  readonly partial: boolean
  readonly append: Pick<AppendOptions, 'unless' | 'durability'> | undefined
}

export interface CommandOutcome<S> extends StateAtOffset<S> {
  readonly receipt: Receipt | undefined
}

/** Appends the events of a decision, and applies them in their stored form. This step cannot be aborted. */
export async function storeDecision<S, E extends EventType>(
  context: StoreContext,
  fold: Fold<S, E>,
  input: FoldInput<E>,
  loaded: StateAtOffset<S>,
  events: readonly unknown[],
  { idempotencyKey, partial, append }: StoreDecisionOptions,
): Promise<CommandOutcome<S>> {
  const { queue } = context
  const filters = input.ownFilters
  const readBack: ReadBack | undefined = context.connection && {
    filters: filters && packedFilters(filters),
    sequence: -1,
    events: undefined,
  }
  const condition = input.condition(loaded.offset)
  const options = append === undefined ? condition : { ...append, ...condition }
  // A closing store either waits for this command to finish, or refuses its append.
  const end = context.shutdown.begin('commands')
  let receipt: Receipt | undefined
  try {
    receipt = await (idempotencyKey === undefined
      ? queue.append(events, options, undefined, readBack)
      : appendOnce(context, idempotencyKey, events, options, readBack))
    // Another caller stored the same command first.
    if (receipt.duplicate)
      return { ...(await loadState(context, fold, input, {}, partial)), receipt }
    // The append's condition has proved that the input has no other new events, so only these need to be read.
    const { position, lastPosition } = receipt
    const known =
      readBack?.events ?? (filters ? undefined : eventsNow(context.session, position, lastPosition))
    const cursor = storedEvents(input, filters, receipt, known)
    const { state } = await applyRead(fold, loaded, cursor, input)
    return { state, offset: input.offsetAfter(receipt), receipt }
  } catch (error) {
    throw receipt === undefined ? error : afterAppend(error)
  } finally {
    if (readBack !== undefined) queue.readBacks.delete(readBack.sequence)
    end()
  }
}

/**
 * Reads the events of an append that match the filters. `known` has them if they came with the receipt, or could be
 * read synchronously.
 */
function storedEvents<E extends EventType>(
  input: FoldInput<E>,
  filters: readonly CheckedFilter[] | undefined,
  { position: from, lastPosition: asOf }: Receipt,
  known: readonly RecordedEvent[] | undefined,
): Cursor<RecordedEvent<E>> {
  const window = { from, asOf }
  const cursor = input.cursor(() =>
    filters === undefined ? allSpec(window, undefined) : querySpec(filters, window, undefined),
  )
  if (known === undefined) return cursor
  const own = known.filter(
    ({ position }) => position >= from && position <= asOf,
  ) as RecordedEvent<E>[]
  const items = (start: number, end: number) => own.slice(start, end)
  return cursor.beginWith({ count: own.length, last: true, head: asOf, items })
}
