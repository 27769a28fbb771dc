// Command handling: loads a state, decides, and appends only if nothing has changed meanwhile.

import { describe, isRecord } from '../../base/describe.js'
import { invalidArgument, TetralogError } from '../../base/errors.js'
import { unlessAborted } from '../../base/loop/abort.js'
import { inPresentContext } from '../../base/loop/context.js'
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
import { decideAs, presentDecision, refuseNested } from './nesting.js'
import { type Outcome, type StoringOptions, storeDecision } from './storing.js'

const ATTEMPTS = 10
/** A command with fewer attempts cannot spend one on finding out that it has rivals, so it takes the lock first. */
const FEWEST_OPTIMISTIC = 4

type Decide<S> = (state: S, offset: number) => unknown

/** Names what an append is made once for, by the option `id` and the entity, if there is one. */
export type IdempotencyKeyOf = (id: unknown, entity: string | undefined) => Uint8Array | undefined

interface CheckedOptions extends StoringOptions {
  readonly attempts: number
  readonly signal: AbortSignal | undefined
}

/** Returns the function `execute` of a store. It can be taken off it. */
export function executeOn<Events extends EventType>(
  open: StoreContext,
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
      : execute(open, idempotencyKeyOf, fold, over, decide, options)
  }
  return call as Execute<Events>
}

async function execute<S, E extends EventType>(
  open: StoreContext,
  idempotencyKeyOf: IdempotencyKeyOf,
  fold: Fold<S, E>,
  over: unknown,
  decide: Decide<S>,
  options: unknown,
): Promise<Executed<S> | ExecutedOver<S>> {
  const within = presentDecision()
  const checked = checkFold(fold)
  const input = inputOf<E>(open, over, checked, 'execute')
  checkFunction(decide, 'decide')
  const { entity, key } = input
  const given = executeOptions(options, entity, idempotencyKeyOf)
  const { decisionLocks, writer, info } = open
  // It decides on what the calls before it have left.
  const earlier = open.order.settled()
  const acquiring = decisionLocks.acquire(key, given.signal)
  const release = isThenable(acquiring) ? await acquiring : acquiring
  const lock =
    writer.isOverRpc || info.isNode ? new SharedLock(writer, key, given.signal) : undefined
  try {
    refuseNested(within, decisionLocks, key)
    if (earlier !== undefined) await unlessAborted(earlier, given.signal)
    // The lock also refuses a token that may only read, before anything is decided.
    if (lock && (given.attempts < FEWEST_OPTIMISTIC || open.hasReadToken)) await lock.take()
    let isAgain = false
    const decideInContext = inPresentContext(decide)
    const decideOnce: Decide<S> = (state, offset) => {
      const one = { decisionLocks, key, within, isAgain, isDone: false }
      isAgain = true
      return decideAs(one, () => decideInContext(state, offset))
    }
    const { state, offset, receipt } = await decideUntilStored(
      open,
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
  open: StoreContext,
  fold: Fold<S, E>,
  input: FoldInput<E>,
  decide: Decide<S>,
  options: CheckedOptions,
  lock: SharedLock | undefined,
): Promise<Outcome<S>> {
  const { idempotencyKey, attempts, signal, partial } = options
  const { session } = open
  const bounds = signal === undefined ? {} : { signal }
  const load = (command?: Command) => loadState(open, fold, input, bounds, partial, command)
  const earlier = () => idempotencyKey && receiptFor(session, idempotencyKey, input.entity)
  const refuseOtherLog = session.guardLog()
  // Nothing validates a decision that appends nothing. On a node it counts only if the copy had all that was stored before the
  // call.
  let { catchUp } = session
  const isStale = async ({ offset }: StateAtOffset<S>): Promise<boolean> => {
    const once = catchUp
    catchUp = undefined
    if (once === undefined || signal?.aborted) return false
    await unlessAborted(once(), signal)
    return (await load()).offset !== offset || Boolean(await earlier())
  }
  for (let attempt = 1; ; ) {
    const loaded = await load({ idempotencyKey, lock })
    // Looked up after the load, so that a command never decides on a state that has its own events.
    const done = idempotencyKey && !loaded.isChecked && (await earlier())
    if (done) return { ...(await load()), receipt: done }
    let events: readonly unknown[]
    try {
      const decision = unlessAborted(decide(loaded.state, loaded.offset), signal)
      events = decided(isThenable(decision) ? await decision : decision, input.entity)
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
      return await storeDecision(open, fold, input, loaded, events, options)
    } catch (error) {
      const isConflict = error instanceof TetralogError && input.isConflict(error)
      if (!isConflict || attempt++ >= attempts) throw error
    }
    await lock?.afterConflict(open.info.isNode)
  }
}

/** Returns the events of a decision. With an entity they are all of this one. */
export function decided(decision: unknown, entity: string | undefined): readonly unknown[] {
  if (decision === undefined) return []
  const events: readonly unknown[] = Array.isArray(decision) ? decision : [decision]
  for (const event of events) {
    if (typeof event === 'object' && event !== null) continue
    throw invalidArgument(
      'decide',
      `returned ${describe(event)} in place of an event: return undefined, or an empty list, if nothing is to happen`,
    )
  }
  if (entity === undefined) return events
  return events.map((event, index) => {
    // The append says what is wrong with others.
    if (!isRecord(event)) return event
    const given = (event as { readonly entity?: unknown }).entity
    // Adding a member to a spread copy takes ten times as long as this.
    if (!('entity' in event) && Object.getPrototypeOf(event) === Object.prototype)
      return { entity, ...event }
    if (given === undefined || given === entity) return withFields(event, { entity })
    throw invalidArgument(
      `events[${index}].entity`,
      `is not '${entity}', on which this was decided: leave it out, or decide over a query`,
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
      attempts: ATTEMPTS,
      signal: undefined,
      partial: false,
      append: undefined,
    }
  }
  const given = readFields(options, 'options', KEYS)
  const { id, attempts = ATTEMPTS, signal, partial = false, ...append } = given
  if (append.unless !== undefined && entity === undefined) {
    throw invalidArgument(
      'options.unless',
      'cannot be given over a query, which is the condition itself',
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

/** The same command on another entity is another one. */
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
