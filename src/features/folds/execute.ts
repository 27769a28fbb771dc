// Command handling: loads a state, decides, and appends only if nothing has changed meanwhile.

import { describe, isRecord } from '../../base/describe.js'
import { afterAppend, invalidArgument, TetralogError } from '../../base/errors.js'
import { unlessAborted } from '../../base/loop/abort.js'
import { inPresentContext } from '../../base/loop/context.js'
import { stringifyJson } from '../../base/platform.js'
import { extraArgumentError } from '../../base/validate/arity.js'
import { boolean, integer, optionalSignal, readFields } from '../../base/validate/options.js'
import { withFields } from '../../log/append/event-packer.js'
import { appendOnce, receiptFor } from '../../log/append/idempotency.js'
import { readUuid, writeUuid } from '../../log/codec/uuid.js'
import type { StoreContext } from '../../log/context.js'
import { SharedLock } from '../../log/decision-locks.js'
import type {
  AppendOptions,
  EventType,
  Execute,
  Executed,
  ExecutedOver,
  Fold,
  Receipt,
} from '../../types/index.js'
import { checkFold, checkFunction } from './fold.js'
import { EntityInput, type FoldInput, inputOf, type StateAtOffset } from './input.js'
import { goOn, loadState } from './load.js'
import { decideAs, presentDecision, refuseNested } from './nesting.js'

const ATTEMPTS = 10

type Decide<S> = (state: S, offset: number) => unknown

/** Names what an append is made once for, by the option `id` and the entity, if there is one. */
export type IdempotencyKeyOf = (id: unknown, entity: string | undefined) => Uint8Array | undefined

interface CheckedOptions {
  readonly idempotencyKey: Uint8Array | undefined
  readonly attempts: number
  readonly signal: AbortSignal | undefined
  readonly partial: boolean
  readonly append: Pick<AppendOptions, 'unless' | 'durability'>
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
  const entity = input instanceof EntityInput ? input.entity : undefined
  const given = executeOptions(options, entity, idempotencyKeyOf)
  // It decides on what the calls before it have left.
  const earlier = open.order.settled()
  const endTurn = await open.decisionLocks.begin(input.key, given.signal)
  let lock: SharedLock | undefined
  try {
    refuseNested(within, open.decisionLocks, input.key)
    if (earlier !== undefined) await unlessAborted(earlier, given.signal)
    if (open.writer.isOverRpc || open.info.isNode)
      lock = await SharedLock.begin(open.writer, input.key, given.signal)
    let isAgain = false
    const decideInContext = inPresentContext(decide)
    const decideOnce: Decide<S> = (state, offset) => {
      const one = {
        decisionLocks: open.decisionLocks,
        key: input.key,
        within,
        isAgain,
        isDone: false,
      }
      isAgain = true
      return decideAs(one, () => decideInContext(state, offset))
    }
    const { state, offset, receipt } = await decideUntilStored(
      open,
      checked,
      input,
      decideOnce,
      given,
      open.info.isNode ? lock : undefined,
    )
    return entity !== undefined
      ? { state, version: offset, receipt }
      : { state, head: offset, receipt }
  } finally {
    lock?.end()
    endTurn()
  }
}

async function decideUntilStored<S, E extends EventType>(
  open: StoreContext,
  fold: Fold<S, E>,
  input: FoldInput<E>,
  decide: Decide<S>,
  { idempotencyKey, attempts, signal, partial, append }: CheckedOptions,
  amongNodes: SharedLock | undefined,
): Promise<StateAtOffset<S> & { readonly receipt: Receipt | undefined }> {
  const bounds = signal === undefined ? {} : { signal }
  const entity = input instanceof EntityInput ? input.entity : undefined
  const load = () => loadState(open, fold, input, bounds, partial)
  const earlier = () => idempotencyKey && receiptFor(open.session, idempotencyKey, entity)
  const refuseOtherLog = open.session.guardLog()
  const first = await earlier()
  if (first) return { ...(await load()), receipt: first }
  // Nothing validates a decision that appends nothing. On a node it counts only if the copy had all that was stored before the
  // call.
  let catchUp = open.session.catchUp
  const isStale = async ({ offset }: StateAtOffset<S>): Promise<boolean> => {
    const once = catchUp
    catchUp = undefined
    if (once === undefined || signal?.aborted) return false
    await unlessAborted(once(), signal)
    return (await load()).offset !== offset || Boolean(await earlier())
  }
  for (let attempt = 1, isAgain = false; ; attempt += isAgain ? 0 : 1) {
    const done = isAgain ? await earlier() : undefined
    const loaded = await load()
    if (done) return { ...loaded, receipt: done }
    let events: readonly unknown[]
    try {
      events = decided(await unlessAborted(decide(loaded.state, loaded.offset), signal), entity)
    } catch (error) {
      isAgain = catchUp !== undefined && (await isStale(loaded))
      if (isAgain) continue
      throw error
    }
    refuseOtherLog()
    isAgain = events.length === 0 && catchUp !== undefined && (await isStale(loaded))
    if (isAgain) continue
    if (events.length === 0) return { ...loaded, receipt: undefined }
    signal?.throwIfAborted()
    // A store that closes waits for the answer, or refuses the events.
    const end = open.shutdown.begin('commands')
    try {
      const conditions = { ...append, ...input.condition(loaded.offset) }
      const receipt = await (idempotencyKey === undefined
        ? open.queue.append(events, conditions)
        : appendOnce(open, idempotencyKey, events, conditions))
      // A duplicate says that another caller was faster with the same command. The signal stops neither read, because the events are stored.
      const loading = receipt.duplicate
        ? loadState(open, fold, input, {}, partial)
        : goOn(fold, input, loaded, { asOf: receipt.lastPosition })
      const next = await loading.catch((error: unknown) => {
        throw afterAppend(error)
      })
      return { ...next, receipt }
    } catch (error) {
      const isConflict = error instanceof TetralogError && input.isConflict(error)
      if (!isConflict || attempt >= attempts) throw error
    } finally {
      end()
    }
    await amongNodes?.queueUp()
  }
}

/** Returns the events of a decision. With an entity they are all of this one. */
function decided(decision: unknown, entity: string | undefined): readonly unknown[] {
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
  const given = options === undefined ? {} : readFields(options, 'options', KEYS)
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
function idempotencyKeyOfCommand(id: unknown, entity: string | undefined): Uint8Array | undefined {
  if (id === undefined) return undefined
  const bytes = new Uint8Array(16)
  writeUuid(bytes, 0, id, 'options.id')
  return Buffer.from(stringifyJson(['command', readUuid(bytes, 0), entity ?? null]))
}
