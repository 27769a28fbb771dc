// Implements `execute()`: loads a state, calls the caller's decision, and appends its events on the condition that no
// relevant event was appended meanwhile. After a conflict it starts again.

import { describe, isRecord } from '../../base/describe.js'
import { invalidArgument, TetralogError } from '../../base/errors.js'
import { unlessAborted } from '../../base/loop/abort.js'
import { bindAsyncContext } from '../../base/loop/context.js'
import { stringifyJson } from '../../base/platform.js'
import { isThenable } from '../../base/thenable.js'
import { extraArgumentError } from '../../base/validate/arity.js'
import { boolean, integer, optionalSignal, readFields } from '../../base/validate/options.js'
import { withFields } from '../../log/append/event-packer.js'
import { receiptFor } from '../../log/append/idempotency.js'
import { readUuid, writeUuid } from '../../log/codec/uuid.js'
import type { StoreContext } from '../../log/context.js'
import { SharedLock } from '../../log/shared-lock.js'
import type { EventType, Execute, Executed, ExecutedOver, Fold } from '../../types/index.js'
import { checkFold, checkFunction } from './fold.js'
import { type FoldInput, inputOf, type StateAtOffset } from './input.js'
import { type Command, loadState } from './load.js'
import { currentDecision, decideAs, refuseNested } from './nesting.js'
import { type CommandOutcome, type StoreDecisionOptions, storeDecision } from './storing.js'

const DEFAULT_ATTEMPTS = 10
/**
 * A command with fewer attempts than this cannot afford to lose one to a conflict, so it takes the shared lock at once.
 */
const MIN_OPTIMISTIC_ATTEMPTS = 4

type Decide<S> = (state: S, offset: number) => unknown

/** Derives a command's idempotency key from the option `id` and its entity, if it has one. */
export type IdempotencyKeyOf = (id: unknown, entity: string | undefined) => Uint8Array | undefined

interface CheckedOptions extends StoreDecisionOptions {
  readonly attempts: number
  readonly signal: AbortSignal | undefined
}

/** Returns a store's `execute` function, which also works when it is detached from the store. */
export function executeOn<Events extends EventType>(
  context: StoreContext,
  idempotencyKeyOf: IdempotencyKeyOf = idempotencyKeyOfCommand,
): Execute<Events> {
  const call: unknown = (
    fold: Fold<unknown>,
    over: unknown,
    decide: Decide<unknown>,
    options: unknown,
    ...extra: unknown[]
  ): Promise<unknown> => {
    const error =
      extra.length > 0 && extraArgumentError('execute', [fold, over, decide, options, ...extra], 4)
    return error
      ? Promise.reject(error)
      : execute(context, idempotencyKeyOf, fold, over, decide, options)
  }
  return call as Execute<Events>
}

async function execute<S, E extends EventType>(
  context: StoreContext,
  idempotencyKeyOf: IdempotencyKeyOf,
  fold: Fold<S, E>,
  over: unknown,
  decide: Decide<S>,
  options: unknown,
): Promise<Executed<S> | ExecutedOver<S>> {
  const within = currentDecision()
  const checked = checkFold(fold)
  const input = inputOf<E>(context, over, checked, 'execute')
  checkFunction(decide, 'decide')
  const { entity, key } = input
  const given = executeOptions(options, entity, idempotencyKeyOf)
  const { decisionLocks, writer, info } = context
  // The decision must see the effects of the calls that were made before it.
  const earlier = context.order.settled()
  const acquiring = decisionLocks.acquire(key, given.signal)
  const release = isThenable(acquiring) ? await acquiring : acquiring
  const lock =
    writer.isOverRpc || info.isNode ? new SharedLock(writer, key, given.signal) : undefined
  try {
    refuseNested(within, decisionLocks, key)
    if (earlier !== undefined) await unlessAborted(earlier, given.signal)
    // Taking the lock also rejects a read-only token, before `decide` runs.
    if (lock && (given.attempts < MIN_OPTIMISTIC_ATTEMPTS || context.hasReadToken))
      await lock.take()
    let isRetry = false
    const decideInContext = bindAsyncContext(decide)
    const decideOnce: Decide<S> = (state, offset) => {
      const one = { decisionLocks, key, within, isRetry, isDone: false }
      isRetry = true
      return decideAs(one, () => decideInContext(state, offset))
    }
    const { state, offset, receipt } = await decideUntilStored(
      context,
      checked,
      input,
      decideOnce,
      given,
      lock,
    )
    return entity !== undefined
      ? { state, version: offset, receipt }
      : { state, head: offset, receipt }
  } finally {
    lock?.release()
    release()
  }
}

async function decideUntilStored<S, E extends EventType>(
  context: StoreContext,
  fold: Fold<S, E>,
  input: FoldInput<E>,
  decide: Decide<S>,
  options: CheckedOptions,
  lock: SharedLock | undefined,
): Promise<CommandOutcome<S>> {
  const { idempotencyKey, attempts, signal, partial } = options
  const { session } = context
  const bounds = signal === undefined ? {} : { signal }
  const load = (command?: Command) => loadState(context, fold, input, bounds, partial, command)
  const earlier = () =>
    idempotencyKey && unlessAborted(receiptFor(session, idempotencyKey, input.entity), signal)
  const refuseOtherLog = session.guardLog()
  // A decision that appends nothing, or throws, is not validated by an append condition. A node's copy may lag, so such
  // a decision stands only if catching up with the journal does not change the state.
  let { catchUp } = session
  let deletionEpoch: number | undefined
  const isStale = async ({ offset }: StateAtOffset<S>): Promise<boolean> => {
    const once = catchUp
    catchUp = undefined
    if (once === undefined || signal?.aborted) return false
    await unlessAborted(once(), signal)
    // A deletion changes a state without moving its offset.
    if (session.native.deletionEpoch !== deletionEpoch) return true
    return (await load()).offset !== offset || Boolean(await earlier())
  }
  for (let attempt = 1; ; ) {
    if (catchUp !== undefined) deletionEpoch = session.native.deletionEpoch
    const loaded = await load({ idempotencyKey, lock })
    // Checked after the load, so that a repeated command never decides on a state that already contains its own events.
    const done = idempotencyKey && !loaded.isChecked && (await earlier())
    if (done) return { ...(await load()), receipt: done }
    let events: readonly unknown[]
    try {
      const decision = unlessAborted(decide(loaded.state, loaded.offset), signal)
      events = eventsOfDecision(isThenable(decision) ? await decision : decision, input.entity)
    } catch (error) {
      if (catchUp !== undefined && (await isStale(loaded))) continue
      throw error
    }
    refuseOtherLog()
    if (events.length === 0) {
      if (catchUp !== undefined && (await isStale(loaded))) continue
      return { state: loaded.state, offset: loaded.offset, receipt: undefined }
    }
    signal?.throwIfAborted()
    try {
      return await storeDecision(context, fold, input, loaded, events, options)
    } catch (error) {
      const isConflict = error instanceof TetralogError && input.isConflict(error)
      if (!isConflict || attempt++ >= attempts) throw error
    }
    await lock?.afterConflict(context.info.isNode)
  }
}

/**
 * Validates what `decide` returned, and converts it to an array. With an `entity`, every event is assigned to that
 * entity.
 */
export function eventsOfDecision(
  decision: unknown,
  entity: string | undefined,
): readonly unknown[] {
  if (decision === undefined) return []
  const events: readonly unknown[] = Array.isArray(decision) ? decision : [decision]
  for (const event of events) {
    if (typeof event === 'object' && event !== null) continue
    throw invalidArgument(
      'decide',
      `returned ${describe(event)} in place of an event: return undefined or an empty array to append nothing`,
    )
  }
  if (entity === undefined) return events
  return events.map((event, index) => {
    // Anything else is left for the append to reject.
    if (!isRecord(event)) return event
    const given = (event as { readonly entity?: unknown }).entity
    // A fast path: adding a member after spreading takes ten times as long.
    if (!('entity' in event) && Object.getPrototypeOf(event) === Object.prototype)
      return { entity, ...event }
    if (given === undefined || given === entity) return withFields(event, { entity })
    throw invalidArgument(
      `events[${index}].entity`,
      `is not '${entity}', the entity that the command loaded: leave it out, or decide over a query`,
    )
  })
}

const KEYS = ['id', 'attempts', 'signal', 'partial', 'unless', 'durability'] as const

function executeOptions(
  options: unknown,
  entity: string | undefined,
  idempotencyKeyOf: IdempotencyKeyOf,
): CheckedOptions {
  if (options === undefined) {
    const idempotencyKey = idempotencyKeyOf(undefined, entity)
    return {
      idempotencyKey,
      attempts: DEFAULT_ATTEMPTS,
      signal: undefined,
      partial: false,
      append: undefined,
    }
  }
  const given = readFields(options, 'options', KEYS)
  const { id, attempts = DEFAULT_ATTEMPTS, signal, partial = false, ...append } = given
  if (append.unless !== undefined && entity === undefined) {
    throw invalidArgument(
      'options.unless',
      'cannot be set for a command over a query, because the query is already its condition',
    )
  }
  return {
    idempotencyKey: idempotencyKeyOf(id, entity),
    attempts: integer(attempts, 'options.attempts', 1, Number.MAX_SAFE_INTEGER),
    signal: optionalSignal(signal),
    partial: boolean(partial, 'options.partial'),
    append: append as CheckedOptions['append'],
  }
}

/** The key includes the entity, so the same id on another entity is a different command. */
export function idempotencyKeyOfCommand(
  id: unknown,
  entity: string | undefined,
  argument = 'options.id',
): Uint8Array | undefined {
  if (id === undefined) return undefined
  const bytes = new Uint8Array(16)
  writeUuid(bytes, 0, id, argument)
  return Buffer.from(stringifyJson(['command', readUuid(bytes, 0), entity ?? null]))
}
