// Folds and commands over HTTP. The caller applies the events and decides; the server does the other steps of `execute()`.

import { bucketDurability } from '../../bucket/store/durability.js'
import { markAsOfFold } from '../../core/append/conditions.js'
import { appendOnce, receiptFor } from '../../core/append/idempotency.js'
import type { StoreContext } from '../../core/context.js'
import { isRecord } from '../../core/errors/describe.js'
import { invalidArgument } from '../../core/errors/errors.js'
import { checkFilters } from '../../core/read/filter.js'
import { withoutSystemEvents } from '../../core/read/system-events.js'
import { boolean, integer } from '../../core/validate/options.js'
import { wellFormed } from '../../core/validate/text.js'
import { eventsOfDecision } from '../../folds/commands/decision.js'
import { idempotencyKeyOfCommand } from '../../folds/commands/execute.js'
import { refuseCorrected } from '../../folds/corrected.js'
import { checkFactsOf } from '../../folds/fold.js'
import { type Bounds, combinationsOf, type FoldInput, inputOf } from '../../folds/input.js'
import { skipExpired } from '../../folds/snapshots/expired.js'
import { knownDeclarations } from '../../personal/hook.js'
import { contextOf } from '../../store.js'
import type { EventType, NewEvent, RecordedEvent } from '../../types/index.js'
import { HttpError } from '../core/problem-details.js'
import { admitAppend, sendReceipt } from './appending.js'
import { FILTERED_BODY, readObject, readPosted } from './bodies.js'
import { matchOf } from './filters.js'
import { guardedAppender, guardHeaders } from './guards.js'
import { hiddenIn } from './hidden-history.js'
import { endOfRead, type LastSent, refuseEntityWithMatch, sendLines } from './queries.js'
import type { HttpCall } from './route.js'

const MEMBERS = [
  'entity',
  'match',
  'facts',
  'name',
  'revision',
  'after',
  'asOf',
  'partial',
  'command',
  'joint',
] as const
const MAX_COMBINATIONS = 4096

export async function sendFoldEvents(call: HttpCall): Promise<void> {
  const { store, exchange } = call
  const context = contextOf(store, 'load')
  const body = await readObject(exchange, MEMBERS, FILTERED_BODY)
  const input = foldInputOf(context, body)
  const { entity, filters } = input
  const name = body.name === undefined ? undefined : wellFormed(body.name, 'name')
  const revision =
    body.revision === undefined
      ? undefined
      : integer(body.revision, 'revision', 0, Number.MAX_SAFE_INTEGER)
  const after = integer(body.after ?? -1, 'after', -1, Number.MAX_SAFE_INTEGER)
  const partial = boolean(body.partial ?? false, 'partial')
  // The id of a command over several entities belongs to none of them.
  const owner = boolean(body.joint ?? false, 'joint') ? undefined : entity
  const key = idempotencyKeyOfCommand(body.command, owner, 'command')
  if (filters !== undefined)
    await knownDeclarations(context.queue).whenChecked(filters, 'over', exchange.signal)
  const asOf = await endOfRead(call, body.asOf, entity === undefined ? after : -1)
  // A decision that appends nothing is never checked by the writer, so it must not be made on a stale node.
  exchange.session?.refuseIfStale(key !== undefined)
  const bounds: Bounds = { signal: exchange.signal, ...(body.asOf !== undefined && { asOf }) }
  const refuseHidden = async (): Promise<void> => {
    const hidden = partial ? undefined : await hiddenIn(context, input, bounds)
    if (hidden !== undefined) throw hidden
  }
  const headers = key && guardHeaders(context)
  if (entity !== undefined && name !== undefined)
    await refuseCorrected(context, { entity, fold: name, revision, after, asOf: bounds.asOf })
  await refuseHidden()
  // The fold has no snapshots here, so its name would only mislead a rule with `behindSnapshot`.
  if (!partial && call.right !== 'read')
    await input.noteNeed(undefined, name !== undefined || key !== undefined)

  const range = await input.rangeAfter(after, bounds)
  let offset = after
  async function* read(last: LastSent | undefined): AsyncGenerator<readonly RecordedEvent[]> {
    const rest = last && {
      after: entity === undefined ? last.position : last.version,
      from: last.position + 1,
    }
    const cursor = input.read({ ...range, ...rest }, bounds)
    try {
      let newest: RecordedEvent | undefined
      for (let events = await cursor.pull(); events !== undefined; events = await cursor.pull()) {
        newest = events.at(-1)
        yield filters === undefined ? events : withoutSystemEvents(events, filters)
      }
      offset = input.endOf({ ...range, ...rest }, cursor.head, newest).offset
    } finally {
      cursor.cancel()
    }
  }
  const end = async (): Promise<object> => {
    // Events may have expired during the read. The response is then aborted, and the next request gets the error.
    await refuseHidden()
    // Look for the receipt after the read. If the events include those of an earlier attempt of this command, the caller
    // then gets its receipt, and does not decide again.
    const receipt = key && (await receiptFor(context.session, key, owner))
    const awaitsBucket = key !== undefined && bucketDurability(context).level === 'default'
    if (awaitsBucket && receipt) await bucketDurability(context).after(() => receipt)
    // As in `load()`, the version of a partial state includes the expired events.
    if (partial && !key && entity !== undefined && (await hiddenIn(context, input, bounds)))
      offset = await skipExpired(context.session, entity, offset, bounds.asOf)
    return {
      ...(key !== undefined && call.right === 'read' && { mayAppend: false }),
      ...(awaitsBucket && { durability: 'bucket' }),
      ...(entity === undefined
        ? { head: offset, ...input.condition(offset) }
        : { version: offset }),
      receipt,
    }
  }
  await sendLines(exchange, read, end, headers)
}

function foldInputOf(
  context: StoreContext,
  body: Partial<Record<(typeof MEMBERS)[number], unknown>>,
): FoldInput<EventType> {
  const { entity, match, facts } = body
  refuseEntityWithMatch(body)
  if (facts !== undefined) checkFactsOf(facts, 'facts')
  if (entity === undefined && typeof match !== 'object')
    throw invalidArgument('body', 'must have an entity, or filters as match')
  const over = entity === undefined ? matchOf(match) : wellFormed(entity, 'entity')
  if (typeof over !== 'string' && facts !== undefined) {
    if (combinationsOf(checkFilters(over, 'match'), facts as string[]) > MAX_COMBINATIONS)
      throw invalidArgument(
        'facts',
        `make more than ${MAX_COMBINATIONS} combinations with the filters: list fewer, or leave them out`,
      )
  }
  return inputOf(context, over, { facts: facts as string[] | undefined, decrypt: false }, 'load')
}

function commandOf({ parameters }: HttpCall): {
  readonly key: Uint8Array
  readonly entity: string | undefined
} {
  const entity = parameters.get('entity') ?? undefined
  return { key: idempotencyKeyOfCommand(parameters.get('id'), entity, 'id') as Uint8Array, entity }
}

export async function showCommand(call: HttpCall): Promise<void> {
  const { key, entity } = commandOf(call)
  await endOfRead(call, undefined, -1)
  call.exchange.session?.refuseIfStale(true)
  const { session } = contextOf(call.store, 'execute')
  const receipt = await receiptFor(session, key, entity)
  if (receipt && bucketDurability(contextOf(call.store, 'execute')).level === 'default')
    await bucketDurability(contextOf(call.store, 'execute')).after(() => receipt)
  if (receipt !== undefined) return call.exchange.json(200, receipt)
  const detail =
    'No command with this id has appended events. A command on an entity is found only with ?entity=.'
  throw new HttpError(404, 'ERR_NOT_FOUND', detail)
}

export async function appendCommand(call: HttpCall): Promise<void> {
  const { key, entity } = commandOf(call)
  const body = await readPosted(call.exchange)
  if (Array.isArray(body.events) && body.events.length === 0)
    throw invalidArgument(
      'events',
      'is empty: a command that decides on no events needs no request',
    )
  const decision = eventsOfDecision(body.events, entity) as readonly NewEvent[]
  const isOverQuery = entity === undefined && !isRecord(body.expect)
  if (isOverQuery) for (const one of [body.unless].flat()) markAsOfFold(one)
  const { events, ...options } = await admitAppend(call, { ...body, events: decision })
  const appender = guardedAppender(call) ?? contextOf(call.store, 'execute')
  await sendReceipt(call, await appendOnce(appender, key, events, options), '../')
}
