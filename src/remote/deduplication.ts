// Makes calls that are declared as `once` take effect exactly once, even if they are retried.
//
// The state log has a record of each client's latest call. The record is written in the same commit as the call's
// effect, so the two are replicated together. One record is enough, because a client has only one such call in flight.
//
// Invariant: a retry first writes its attempt number into the record, and every effect is fenced by the record as its
// own attempt read it. So once a retry is running, no earlier attempt can take effect on any node, however far it had
// progressed.

import type { Call, Effect, FencingToken, NewValue, RetryHeader } from '../core/calls/writer.js'
import type { WriterContext } from '../core/context.js'
import { perStore } from '../core/context.js'
import {
  afterAppend,
  callExpired,
  fromNative,
  invalidArgument,
  isOutdatedDecision,
} from '../core/errors/errors.js'
import { invariant } from '../core/errors/invariant.js'
import { Locks } from '../core/loop/locks.js'
import { dateNow, now } from '../core/loop/platform.js'
import type { CallHandler, OnceHandler } from '../core/part.js'
import { SIZES } from '../core/sizes.js'
import { decodeRecord, encodeRecord } from '../core/state/records.js'
import type { StateLog } from '../core/state/state-log.js'

const CLIENTS = 'client/'
/** The newest `time` of all records that were pruned. A call up to this time may have lost its record. */
const HORIZON = 'clientHorizon'
/** How long a record is kept after its call. */
export const RECORD_MS = 3_600_000
const PRUNE_MS = 600_000

interface ClientRecord extends Omit<RetryHeader, 'client'> {
  /** The writer's clock when it wrote this record. */
  readonly writtenAt: number
  /** The result of `Effect.plan()`, for a call whose effect is not a commit to the state log. */
  readonly plan?: unknown
  /** Set once the call has taken effect. It never contains the application's names or values. */
  readonly done?: { readonly result?: unknown }
}

/** One attempt of a call. A call without a retry header cannot be repeated, so it needs no record. */
class Attempt implements Effect {
  fencingTokens: readonly FencingToken[] = []
  isCommitted = false
  readonly #state: StateLog
  readonly #header: RetryHeader | undefined
  #plan: unknown

  constructor(
    state: StateLog,
    header?: RetryHeader,
    fencingTokens: readonly FencingToken[] = [],
    plan?: unknown,
  ) {
    this.#state = state
    this.#header = header
    this.fencingTokens = fencingTokens
    this.#plan = plan
  }

  async commit(
    values: readonly NewValue[],
    result?: unknown,
    own: readonly FencingToken[] = [],
  ): Promise<void> {
    invariant(!this.isCommitted, 'an attempt of a call is committed only once')
    const fencingTokens = [...this.fencingTokens, ...own]
    let at = 0
    for (; values.length - at > SIZES.commitValues; at += SIZES.commitValues)
      await this.#state.commit(values.slice(at, at + SIZES.commitValues), fencingTokens)
    await this.#record({ done: { result } }, values.slice(at), fencingTokens)
    this.isCommitted = true
  }

  async plan<T>(decide: () => Promise<T>): Promise<T> {
    if (this.#plan === undefined) {
      this.#plan = await decide()
      await this.fence()
    }
    return this.#plan as T
  }

  /** Records this attempt, which keeps all earlier ones from taking effect. */
  fence(): Promise<void> {
    invariant(!this.isCommitted, "a call's recorded result is never overwritten by its own attempt")
    return this.#record({ plan: this.#plan }, [], this.fencingTokens)
  }

  async #record(
    progress: Pick<ClientRecord, 'plan' | 'done'>,
    values: readonly NewValue[],
    fencingTokens: readonly FencingToken[],
  ): Promise<void> {
    if (this.#header === undefined) return this.#state.commit(values, fencingTokens)
    const { client, ...call } = this.#header
    const value = encodeRecord({
      ...call,
      ...progress,
      writtenAt: dateNow(),
    } satisfies ClientRecord)
    const record = { kind: 'node', name: CLIENTS + client, value } as const
    await this.#state.commit([...values, { ...record, dependsOn: -1 }], fencingTokens)
    this.fencingTokens = [record]
  }
}

export class Deduplication {
  readonly #state: StateLog
  /**
   * Keeps a retry from running concurrently with an earlier attempt in the same writer. Fencing tokens are not enough,
   * because only nodes check them.
   */
  readonly #clients = new Locks()
  #pruneAt = 0

  constructor(state: StateLog) {
    this.#state = state
  }

  /**
   * Runs a call, or returns its recorded result. `work` is repeated if another node changes a value that it depends on.
   */
  run<T>(header: RetryHeader | undefined, work: (effect: Effect) => Promise<T>): Promise<T> {
    if (header === undefined) return retryIfOutdated(() => perform(new Attempt(this.#state), work))
    const checked = checkedHeader(header)
    if (now() >= this.#pruneAt) {
      this.#pruneAt = now() + PRUNE_MS
      // If this fails, the next run prunes the rest.
      this.prune(dateNow()).catch(() => {})
    }
    return this.#clients.run(checked.client, () =>
      retryIfOutdated(() => this.#runOnce(checked, work)),
    )
  }

  async #runOnce<T>(header: RetryHeader, work: (effect: Effect) => Promise<T>): Promise<T> {
    const stored = await this.#read(CLIENTS + header.client)
    const record = stored.value && (decodeRecord(stored.value) as ClientRecord)
    const fencingTokens = [stored]
    if (record === undefined) {
      const horizon = await this.#read(HORIZON)
      if (header.time <= timeOf(horizon.value)) throw callExpired(timeOf(horizon.value))
      fencingTokens.push(horizon)
    }
    const same = record?.sequence === header.sequence ? record : undefined
    if (same?.done !== undefined) return same.done.result as T
    // The client has already sent a later call or attempt, so it no longer waits for this error.
    if (header.sequence < (record?.sequence ?? 0) || header.attempt < (same?.attempt ?? 0))
      throw callExpired(undefined)
    const attempt = new Attempt(this.#state, header, fencingTokens, same?.plan)
    if (header.attempt > (same?.attempt ?? 0)) await attempt.fence()
    return perform(attempt, work)
  }

  async #read(name: string): Promise<FencingToken> {
    return { kind: 'node', name, value: await this.#state.get('node', name) }
  }

  /** Removes the records of idle clients. The horizon is advanced first, so that no call can run twice. */
  async prune(time: number): Promise<void> {
    for await (const page of this.#state.list('node', CLIENTS)) {
      const old = page
        .map(({ name, value }) => ({ name, value, record: decodeRecord(value) as ClientRecord }))
        .filter(({ record }) => record.writtenAt <= time - RECORD_MS)
      if (old.length === 0) continue
      const newest = Math.max(...old.map(({ record }) => record.time))
      await this.#state.change('node', HORIZON, (present) =>
        newest > timeOf(present) ? encodeRecord({ time: newest }) : present,
      )
      await Promise.all(
        old.map(({ name, value }) =>
          this.#clients.run(name.slice(CLIENTS.length), () =>
            this.#state.change('node', name, (present) =>
              present !== undefined && Buffer.compare(present, value) === 0 ? undefined : present,
            ),
          ),
        ),
      )
    }
  }
}

export const deduplication = perStore(({ state }: WriterContext) => new Deduplication(state))

export function deduplicated({ declared, runOnce, finish }: OnceHandler): CallHandler {
  return {
    declared,
    async run(context, args, call: Call) {
      const result = await deduplication(context).run(call.retry, (effect) =>
        runOnce(context, args, effect, call as never).catch((error: unknown) =>
          Promise.reject(fromNative(error)),
        ),
      )
      if (call.isRepeated) await finish?.(context, args)
      return result
    },
  }
}

const timeOf = (horizon: Uint8Array | undefined): number =>
  horizon === undefined ? -1 : (decodeRecord(horizon) as { time: number }).time

async function perform<T>(attempt: Attempt, work: (effect: Effect) => Promise<T>): Promise<T> {
  try {
    return await work(attempt)
  } catch (error) {
    throw attempt.isCommitted ? afterAppend(error) : error
  }
}

async function retryIfOutdated<T>(work: () => Promise<T>): Promise<T> {
  for (;;) {
    try {
      return await work()
    } catch (error) {
      if (!isOutdatedDecision(error)) throw error
    }
  }
}

/**
 * The limit for a client's clock. A later time could advance the horizon so far that every new call would count as
 * expired.
 */
const LATEST_TIME = 2 ** 48

function checkedHeader(header: RetryHeader): RetryHeader {
  const { client, sequence, attempt, time } = header
  const isCount = (value: number): boolean => Number.isSafeInteger(value) && value >= 0
  const isId = typeof client === 'string' && /^[\w-]{1,64}$/.test(client)
  if (isId && [sequence, attempt, time].every(isCount) && time < LATEST_TIME)
    return { client, sequence, attempt, time }
  throw invalidArgument('call', 'has a malformed retry header')
}
