// The client's `append()`, `load()` and `execute()`. The server derives the ids of a command's events as a `Store`
// does, so each recognises a command that the other has executed.

import { receiptOf } from '../core/append/versions.js'
import { CodedError, invalidArgument } from '../core/errors/coded-error.js'
import { describe, isRecord } from '../core/errors/describe.js'
import { unlessAborted } from '../core/loop/abort.js'
import {
  boolean,
  type Fields,
  integer,
  optionalSignal,
  readFields,
  syncResult,
} from '../core/validate/options.js'
import { wellFormed } from '../core/validate/text.js'
import { applyEvent } from '../folds/apply-event.js'
import { changeDetector } from '../folds/commands/state-changes.js'
import { initialStateOf } from '../folds/shared-objects.js'
import type { AppendCondition, Filter, Fold, Receipt } from '../types/index.js'
import { withAbortGrace } from './aborting.js'
import { filtersFrom } from './decode.js'
import {
  checkUuid,
  copyOf,
  encodeConditions,
  encodeEvent,
  encodeMatch,
  jsonOf,
  listOf,
  RawJson,
  randomUuid,
  timeOf,
} from './encode.js'
import { errorOf, keyMissing } from './errors.js'
import { AppendOrder } from './order.js'
import { batchesOf } from './reads.js'
import { CallToken } from './tokens.js'
import type { HttpTransport, TransportRequest } from './transport.js'
import { sleep, throwIfAborted } from './waiting.js'

const APPEND_KEYS = ['expect', 'unless', 'durability', 'signal'] as const
const EXECUTE_KEYS = ['id', 'attempts', 'signal', 'partial', 'unless', 'durability'] as const
/** How long a command waits, at most, for each of this client's earlier commands on the same input. */
const TURN_MS = 1000
/** A command returns this header of its load with its append, which then conflicts with deletions in between. */
const GUARD = 'tetralog-guard'

type Input = { readonly entity: string } | { readonly match: RawJson }

/**
 * The last line of the response with a fold's events. It has `version` for an entity, or `head` and `unless` for a
 * query. It has `receipt` if the command was already executed.
 */
interface FoldEnd {
  readonly version?: number
  readonly head?: number
  readonly unless?: AppendCondition
  readonly receipt?: Receipt
  /** Set for a command if that is the store's default. */
  readonly durability?: 'bucket'
  /** Set for a command whose token can only read. */
  readonly mayAppend?: false
}

interface FoldRequest {
  readonly after?: number | undefined
  readonly asOf?: unknown
  readonly partial: unknown
  readonly command?: string
  readonly signal?: AbortSignal | undefined
  readonly token?: CallToken
  readonly onResponse?: (headers: Headers) => void
  readonly onApplied?: (position: number) => void
}

function inputOf(fold: Fold<unknown>, over: unknown): Input {
  if (typeof fold?.initial !== 'function' || typeof fold.apply !== 'function')
    throw invalidArgument('fold', 'must be an object with the functions initial and apply')
  return typeof over === 'string'
    ? { entity: wellFormed(over, 'entity') }
    : { match: encodeMatch(over, 'over') }
}

const initialOf = (fold: Fold<unknown>, input: Input): unknown =>
  initialStateOf(fold, jsonOf(input, 'over'))

const hasId = (event: unknown): boolean => Object(event).id !== undefined

/** Returns the events of a decision, which must not name another entity than the command's. */
function eventsOf(decision: unknown, input: Input): readonly unknown[] {
  return listOf(decision === undefined ? [] : decision).map((event, index) => {
    if (!('entity' in input) || !isRecord(event)) return event
    const { entity = input.entity } = Object(event)
    if (entity === input.entity) return event
    throw invalidArgument(
      `events[${index}].entity`,
      `is not '${input.entity}', the entity that the command loaded: leave it out, or decide over a query`,
    )
  })
}

export class Commands {
  readonly #order = new AppendOrder()
  readonly #transport: HttpTransport
  /** For each input, the newest command and the number of commands in progress. */
  readonly #turns = new Map<string, { newest: Promise<unknown> | undefined; length: number }>()

  constructor(transport: HttpTransport) {
    this.#transport = transport
  }

  async append(given: unknown, options: unknown = {}): Promise<Receipt> {
    const events = listOf(given)
    const hasIds = events.some(hasId)
    const headers = hasIds ? {} : { 'idempotency-key': randomUuid() }
    const fields = readFields(options, 'options', APPEND_KEYS)
    const token = new CallToken(this.#transport.tokens, 'write')
    const receipt = await this.#order.run(
      events.map((event) => Object(event).entity),
      (turn) => this.#send('/events', events, fields, { headers, token, turn }),
    )
    // The key is new, so a duplicate can only come from the client's own retry. To the caller, that is not a duplicate.
    return hasIds ? receipt : { ...receipt, duplicate: false }
  }

  async load(fold: Fold<unknown>, over: unknown, options: unknown = {}): Promise<object> {
    const input = inputOf(fold, over)
    const { asOf, partial } = readFields(options, 'options', ['asOf', 'partial'])
    return this.#fold(fold, input, initialOf(fold, input), {
      asOf: timeOf(asOf, 'options.asOf'),
      partial,
    })
  }

  async execute(
    fold: Fold<unknown>,
    over: unknown,
    decide: unknown,
    options: unknown = {},
  ): Promise<object> {
    const input = inputOf(fold, over)
    const given = readFields(options, 'options', EXECUTE_KEYS)
    if (typeof decide !== 'function')
      throw invalidArgument('decide', `must be a function, not ${describe(decide)}`)
    if ('match' in input && given.unless !== undefined)
      throw invalidArgument(
        'options.unless',
        'cannot be set over a query, which is the condition itself',
      )
    const signal = optionalSignal(given.signal)
    const token = new CallToken(this.#transport.tokens, 'write')
    const appends = unlessAborted(
      this.#order.after('entity' in input ? [input.entity] : []),
      signal,
    )
    // Concurrent commands on one input would only make each other retry, so they take turns.
    const key = jsonOf(input, 'over')
    const turns = this.#turns.get(key) ?? { newest: undefined, length: 0 }
    const before = turns.newest
    const turn = before && sleep(turns.length * TURN_MS, signal, before)
    const done = Promise.all([appends, turn]).then(() =>
      this.#decideUntilStored(fold, input, decide as never, token, given),
    )
    // A command that is aborted while it waits must not let the next one overtake the earlier ones.
    turns.newest = done.catch(() => signal?.aborted && before)
    turns.length++
    this.#turns.set(key, turns)
    return done.finally(() => --turns.length === 0 && this.#turns.delete(key))
  }

  async #decideUntilStored(
    fold: Fold<unknown>,
    input: Input,
    decide: (state: unknown, offset: number) => unknown,
    token: CallToken,
    {
      id,
      attempts: maxAttempts = 10,
      partial = false,
      ...options
    }: Fields<(typeof EXECUTE_KEYS)[number]>,
  ): Promise<object> {
    const attempts = integer(maxAttempts, 'options.attempts', 1, Number.MAX_SAFE_INTEGER)
    const command = id === undefined ? randomUuid() : checkUuid(id, 'options.id')
    const reading = {
      partial: boolean(partial, 'options.partial'),
      signal: optionalSignal(options.signal),
      token,
    }
    const isEntity = 'entity' in input
    const result = (state: unknown, offset: number | undefined, receipt?: Receipt) => ({
      state,
      [isEntity ? 'version' : 'head']: offset,
      receipt,
    })
    const replay = (bounds: Pick<FoldRequest, 'asOf' | 'signal'>) =>
      this.#fold(fold, input, initialOf(fold, input), { ...reading, ...bounds })
    const repeated = async (receipt: Receipt, signal: AbortSignal | undefined) => {
      const { state, version, head } = await replay({ signal })
      return result(state, version ?? head, receipt)
    }
    for (let attempt = 1; ; attempt++) {
      const startedAt = Date.now()
      let headers: Record<string, string> | undefined
      const onResponse = (response: Headers): void => {
        const guard = response.get(GUARD)
        headers ??= guard === null ? {} : { [GUARD]: guard }
      }
      let last: number | undefined
      const loaded = await this.#fold(fold, input, initialOf(fold, input), {
        ...reading,
        command,
        onResponse,
        onApplied(position) {
          last = position
        },
      })
      if (loaded.mayAppend === false) {
        const detail =
          "A command needs a token with the permission 'append': use load() to only read."
        throw errorOf({ code: 'ERR_FORBIDDEN', detail, needed: 'append' })
      }
      const { durability = options.durability } = loaded
      // An empty append waits until the bucket has the events on which the outcome rests.
      const confirm = async () =>
        durability === 'bucket' &&
        this.#send('/events', [], { durability, signal: reading.signal }, { token })
      const earlier = loaded.receipt
      if (earlier) return confirm().then(() => repeated(receiptOf(earlier), reading.signal))
      const offset = (loaded.version ?? loaded.head) as number
      // A state that `decide` may have changed is loaded again for the caller.
      const hasChanged = changeDetector(loaded.state)
      const decision = await unlessAborted(decide(loaded.state, offset), reading.signal)
      const events = eventsOf(decision, input)
      const isChanged = hasChanged()
      if (events.length === 0) {
        await confirm()
        if (!isChanged) return result(loaded.state, offset)
        return result(
          last === undefined ? initialOf(fold, input) : (await replay({ asOf: last })).state,
          offset,
        )
      }
      throwIfAborted(reading.signal)
      // Events with ids are safe to repeat as they are. The server derives the ids of others from the command's.
      const hasIds = id === undefined && events.some(hasId)
      const path = hasIds
        ? '/events'
        : `/commands/${command}${isEntity ? `?entity=${encodeURIComponent(input.entity)}` : ''}`
      const condition = isEntity ? { expect: offset } : { unless: loaded.unless }
      try {
        return await withAbortGrace(reading.signal, async ({ signal, onWritten }) => {
          const receipt = await this.#send(
            path,
            events,
            { ...options, ...condition, signal },
            { token, headers: { ...headers }, onWritten },
            isEntity ? input.entity : undefined,
          )
          onWritten(true)
          if (receipt.duplicate && (hasIds || id !== undefined)) return repeated(receipt, signal)
          // Only the command's own events are needed for the new state, because the append's condition ruled out any
          // others.
          const own = { signal, asOf: receipt.lastPosition }
          const { state } = await (isChanged
            ? replay(own)
            : this.#fold(fold, input, loaded.state, { ...reading, ...own, after: offset }))
          const end = isEntity ? receipt.lastVersion : receipt.lastPosition
          return result(state, end, { ...receipt, duplicate: false })
        })
      } catch (error) {
        const conflict = isEntity ? 'ERR_WRONG_EXPECTED_VERSION' : 'ERR_CONDITION_FAILED'
        const isConflict = error instanceof CodedError && error.code === conflict && !error.written
        if (!isConflict || attempt >= attempts) throw error
      }
      // Competing clients share no lock, so each waits for a random multiple of the time that an attempt takes.
      await sleep(
        Math.random() * Math.min((Date.now() - startedAt + 1) * 2 ** attempt, 2 * TURN_MS),
        reading.signal,
      )
    }
  }

  async #send(
    path: string,
    events: readonly unknown[],
    options: Fields<(typeof APPEND_KEYS)[number]>,
    more: Pick<TransportRequest, 'headers' | 'token' | 'turn' | 'onWritten'>,
    entity?: string,
  ): Promise<Receipt> {
    const { signal, unless, ...rest } = options
    const given = {
      events: Array.from(events, (event, index) => encodeEvent(event, index, entity)),
      ...rest,
      unless: encodeConditions(unless),
    }
    // Serialise once, so that every attempt sends the same body even if the caller changes its objects meanwhile.
    const body = new RawJson(jsonOf(given, 'options'))
    const request = {
      ...more,
      path,
      body: () => body,
      signal: optionalSignal(signal),
      isWrite: true,
      member: 'versions',
    } as const
    return receiptOf(JSON.parse(await this.#transport.call(request)))
  }

  /** Fetches the events that the server selects for a fold, and applies them to `initial`. */
  async #fold(
    fold: Fold<unknown>,
    input: Input,
    initial: unknown,
    { signal, token, onResponse, onApplied, ...reading }: FoldRequest,
  ): Promise<FoldEnd & { readonly state: unknown }> {
    const { name, revision = 1 } = fold
    const named = name !== undefined && { name, revision: fold.upgrade ? undefined : revision }
    const body = { ...input, facts: copyOf(fold.facts), ...named, ...reading }
    let state = initial
    let end: FoldEnd = {}
    const onEnd = (last: FoldEnd): void => {
      end = last.unless
        ? { ...last, unless: { ...last.unless, match: filtersFrom(last.unless.match as Filter[]) } }
        : last
    }
    for await (const events of batchesOf(
      this.#transport,
      { path: '/folds', body: () => body, signal, token, ...(onResponse && { onResponse }) },
      onEnd,
      false,
    )) {
      for (const event of events) {
        if (event.erased && fold.decrypt !== false)
          throw keyMissing(`The encrypted event at position ${event.position}`, event.subject)
        const next = syncResult(applyEvent(fold, state, event), 'apply')
        if (next !== undefined) state = next
        body.after = 'entity' in input ? event.version : event.position
        onApplied?.(event.position)
      }
    }
    return { state, ...end }
  }
}
