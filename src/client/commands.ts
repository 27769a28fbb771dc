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
import type { AppendCondition, Awaitable, Filter, Fold, Receipt } from '../types/index.js'
import { withAbortGrace } from './aborting.js'
import { eventOf, filtersFrom } from './decode.js'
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

type Folded = Omit<FoldEnd, 'version'> & {
  readonly state: unknown
  readonly version?: number | undefined
}

/** One input of a command. Only in a command over several entities does it have a name. */
interface Member {
  readonly name: string
  readonly fold: Fold<unknown>
  readonly input: Input
  readonly entity: string | undefined
}

interface FoldRequest {
  readonly after?: number | undefined
  readonly asOf?: unknown
  readonly partial: unknown
  readonly command?: string
  readonly joint?: true | undefined
  readonly signal?: AbortSignal | undefined
  readonly token?: CallToken
  readonly onResponse?: (headers: Headers) => void
  readonly onApplied?: (position: number) => void
  /** The events of a command's append, if its response had them. */
  readonly lines?: readonly string[] | undefined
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

function memberOf([name, pair]: [string, unknown]): Member {
  const [fold, over] = listOf(pair) as [Fold<unknown>, unknown]
  const input = inputOf(fold, over)
  return { name, fold, input, entity: Object(input).entity }
}

function membersOf(entities: unknown): Member[] {
  const members = Object.entries(Object(entities)).map(memberOf)
  const names = new Set(members.flatMap(({ entity }) => entity ?? []))
  if (names.size > 0 && names.size === members.length) return members
  throw invalidArgument('entities', 'must be an object of [fold, entity] that has each entity once')
}

/** Returns the events of a decision, which must not name another entity than the command's. */
function eventsOf(decision: unknown, own: string | undefined): readonly unknown[] {
  return listOf(decision === undefined ? [] : decision).map((event, index) => {
    if (own === undefined || !isRecord(event)) return event
    const { entity = own } = Object(event)
    if (entity === own) return event
    throw invalidArgument(
      `events[${index}].entity`,
      `is not '${own}', the entity that the command loaded: leave it out, or decide over a query`,
    )
  })
}

/** Returns the events of a decision on several entities, and adds the entity of each to `owners`. */
function eventsOfAll(
  decision: unknown = {},
  members: readonly Member[],
  owners: (string | undefined)[],
): readonly unknown[] {
  const refuse = (): never => {
    throw invalidArgument('decide', 'must return events under the names of their entities')
  }
  return Object.entries(isRecord(decision) ? decision : refuse()).flatMap(([name, own]) => {
    const { entity } = members.find((one) => one.name === name) ?? refuse()
    const events = eventsOf(own, entity)
    for (const _ of events) owners.push(entity)
    return events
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

  async execute(...args: unknown[]): Promise<object> {
    const isJoint = typeof args[1] === 'function' && !Object(args[0]).apply
    const [decide, options = {}] = args.slice(isJoint ? 1 : 2)
    const members = isJoint ? membersOf(args[0]) : [memberOf(['', args])]
    const entities = members.flatMap(({ entity }) => entity ?? [])
    const given = readFields(options, 'options', EXECUTE_KEYS)
    if (typeof decide !== 'function')
      throw invalidArgument('decide', `must be a function, not ${describe(decide)}`)
    if (entities.length === 0 && given.unless !== undefined)
      throw invalidArgument(
        'options.unless',
        'cannot be set over a query, which is the condition itself',
      )
    const signal = optionalSignal(given.signal)
    const token = new CallToken(this.#transport.tokens, 'write')
    const appends = unlessAborted(this.#order.after(entities), signal)
    // Concurrent commands on one input would only make each other retry, so they take turns.
    const queues = members.map(({ input }) => {
      const key = jsonOf(input, 'over')
      const turns = this.#turns.get(key) ?? { newest: undefined, length: 0 }
      const before = turns.newest
      return [key, turns, before, before && sleep(turns.length * TURN_MS, signal, before)] as const
    })
    const done = Promise.all([appends, ...queues.map((queue) => queue[3])]).then(() =>
      this.#decideUntilStored(members, isJoint, decide as never, token, given),
    )
    for (const [key, turns, before] of queues) {
      // A command that is aborted while it waits must not let the next one overtake the earlier ones.
      turns.newest = done.catch(() => signal?.aborted && before)
      turns.length++
      this.#turns.set(key, turns)
    }
    return done.finally(() => {
      for (const [key, turns] of queues) if (--turns.length === 0) this.#turns.delete(key)
    })
  }

  async #decideUntilStored(
    members: readonly Member[],
    isJoint: boolean,
    decide: (state: unknown, offset: unknown, now: Date) => unknown,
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
    const signal = optionalSignal(options.signal)
    const reading = { partial: boolean(partial, 'options.partial'), signal, token }
    const isQuery = members[0]?.entity === undefined
    const entity = isJoint ? undefined : members[0]?.entity
    const read = ({ fold, input }: Member, more: Partial<FoldRequest>, from?: { state: unknown }) =>
      this.#fold(fold, input, from ? from.state : initialOf(fold, input), { ...reading, ...more })
    const statesOf = (all: readonly Folded[]) => all.map(({ state }) => state)
    const offsetsOf = (all: readonly Folded[]) => all.map(({ version, head }) => version ?? head)
    /** Takes one value for each member. */
    const shaped = (values: readonly unknown[], key: 'name' | 'entity' = 'name') =>
      isJoint ? Object.fromEntries(members.map((one, nth) => [one[key], values[nth]])) : values[0]
    const result = async (reads: readonly Awaitable<Folded>[], receipt?: Receipt) => {
      const all = await Promise.all(reads)
      return {
        [isJoint ? 'states' : 'state']: shaped(statesOf(all)),
        [isJoint ? 'versions' : isQuery ? 'head' : 'version']: shaped(offsetsOf(all)),
        receipt,
      }
    }
    const repeated = (receipt: Receipt, signal: AbortSignal | undefined) =>
      result(
        members.map((member) => read(member, { signal })),
        receipt,
      )
    for (let attempt = 1; ; attempt++) {
      const startedAt = Date.now()
      const headers: Record<string, string> = { prefer: 'lines' }
      // The guard is that of the earliest load.
      const onResponse = (response: Headers): void => {
        const guard = response.get(GUARD)
        if (guard !== null && !(Number(headers[GUARD]) < Number(guard))) headers[GUARD] = guard
      }
      const loaded = await Promise.all(
        members.map(async (member) => {
          let last: number | undefined
          const folded = await read(member, {
            command,
            joint: isJoint || undefined,
            onResponse,
            onApplied(position) {
              last = position
            },
          })
          // A state that `decide` may have changed is loaded again for the caller.
          return { ...member, ...folded, last, hasChanged: changeDetector(folded.state) }
        }),
      )
      const { mayAppend, unless, durability = options.durability } = loaded[0] as Folded
      if (mayAppend === false) {
        const detail =
          "A command needs a token with the permission 'append': use load() to only read."
        throw errorOf({ code: 'ERR_FORBIDDEN', detail, needed: 'append' })
      }
      // An empty append waits until the bucket has the events on which the outcome rests. With `expect`, it shows that
      // states which were read one by one belong together.
      const confirm = async (durability: unknown, expect?: unknown) =>
        (durability === 'bucket' || expect) &&
        this.#send('/events', [], { durability, expect, signal }, { token })
      const earlier = loaded.find(({ receipt }) => receipt)?.receipt
      if (earlier) return confirm(durability).then(() => repeated(receiptOf(earlier), signal))
      const expect = shaped(offsetsOf(loaded), 'entity')
      let events: readonly unknown[] = []
      const owners: (string | undefined)[] = []
      let failure: [unknown] | undefined
      try {
        const decision = decide(shaped(statesOf(loaded)), shaped(offsetsOf(loaded)), new Date())
        const decided = await unlessAborted(decision, signal)
        events = isJoint ? eventsOfAll(decided, members, owners) : eventsOf(decided, entity)
      } catch (error) {
        if (!isJoint || signal?.aborted) throw error
        failure = [error]
      }
      try {
        if (events.length > 0) {
          throwIfAborted(signal)
          // Events with ids are safe to repeat as they are. The server derives the ids of others from the command's.
          const hasIds = id === undefined && events.some(hasId)
          const path = hasIds
            ? '/events'
            : `/commands/${command}${entity === undefined ? '' : `?entity=${encodeURIComponent(entity)}`}`
          const condition = isQuery ? { unless } : { expect }
          return await withAbortGrace(signal, async ({ signal, onWritten }) => {
            const { lines, ...receipt } = await this.#send(
              path,
              events,
              { ...options, ...condition, signal },
              { token, headers, onWritten },
              (index) => owners[index] ?? entity,
            )
            onWritten(true)
            if (receipt.duplicate && (hasIds || id !== undefined)) return repeated(receipt, signal)
            // Only the command's own events are needed for the new state, because the append's condition ruled out any
            // others.
            const own = { signal, asOf: receipt.lastPosition }
            const reads = loaded.map(async (one) => ({
              ...(await (one.hasChanged()
                ? read(one, own)
                : read(one, { ...own, after: one.version ?? one.head, lines }, one))),
              version: isQuery
                ? own.asOf
                : (receipt.versions.get(one.entity as string) ?? one.version),
            }))
            return result(reads, { ...receipt, duplicate: false })
          })
        }
        await confirm(failure ? undefined : durability, isJoint ? expect : undefined)
      } catch (error) {
        const conflict = isQuery ? 'ERR_CONDITION_FAILED' : 'ERR_WRONG_EXPECTED_VERSION'
        const isConflict = error instanceof CodedError && error.code === conflict && !error.written
        if (!isConflict || attempt >= attempts) throw error
        // Competing clients share no lock, so each waits for a random multiple of the time that an attempt takes.
        await sleep(
          Math.random() * Math.min((Date.now() - startedAt + 1) * 2 ** attempt, 2 * TURN_MS),
          signal,
        )
        continue
      }
      if (failure) throw failure[0]
      return result(
        loaded.map(async (one) => {
          if (!one.hasChanged()) return one
          const asOf = one.last
          const state =
            asOf === undefined ? initialOf(one.fold, one.input) : (await read(one, { asOf })).state
          return { ...one, state }
        }),
      )
    }
  }

  async #send(
    path: string,
    events: readonly unknown[],
    options: Fields<(typeof APPEND_KEYS)[number]>,
    more: Pick<TransportRequest, 'headers' | 'token' | 'turn' | 'onWritten'>,
    entityOf?: (index: number) => string | undefined,
  ): Promise<Receipt & Pick<FoldRequest, 'lines'>> {
    const { signal, unless, ...rest } = options
    const given = {
      events: Array.from(events, (event, index) => encodeEvent(event, index, entityOf?.(index))),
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
    { signal, token, onResponse, onApplied, lines, ...reading }: FoldRequest,
  ): Promise<Folded> {
    const { name, revision = 1 } = fold
    const named = name !== undefined && { name, revision: fold.upgrade ? undefined : revision }
    const body = { ...input, facts: copyOf(fold.facts), ...named, ...reading }
    const { entity } = Object(input)
    let state = initial
    let end: FoldEnd = {}
    const onEnd = (last: FoldEnd): void => {
      end = last.unless
        ? { ...last, unless: { ...last.unless, match: filtersFrom(last.unless.match as Filter[]) } }
        : last
    }
    // Only the server can match events against filters.
    const batches =
      lines && entity
        ? [
            lines
              .map((line) => eventOf(line, false))
              .filter(
                (event) => event.entity === entity && fold.facts?.includes(event.fact) !== false,
              ),
          ]
        : batchesOf(
            this.#transport,
            { path: '/folds', body: () => body, signal, token, ...(onResponse && { onResponse }) },
            onEnd,
            false,
          )
    for await (const events of batches) {
      for (const event of events) {
        if (event.erased && fold.decrypt !== false)
          throw keyMissing(`The encrypted event at position ${event.position}`, event.subject)
        const next = syncResult(applyEvent(fold, state, event), 'apply')
        if (next !== undefined) state = next
        body.after = entity ? event.version : event.position
        onApplied?.(event.position)
      }
    }
    return { state, ...end }
  }
}
