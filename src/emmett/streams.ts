// Appends to streams and reads them for Emmett. Its versions count from 1, so they are the store's versions plus one.

import { isDeepStrictEqual } from 'node:util'
import { type Store, type TetralogError, uuidV7 } from '../../index.js'
import { describe } from '../core/errors/describe.js'
import { hasCode, invalidArgument, streamHistoryHidden } from '../core/errors/errors.js'
import { wellFormed } from '../core/validate/text.js'
import type { ExpectedVersion, NewEvent, Receipt, RecordedEvent } from '../types/index.js'
import { ADMIT_EVENT, FIND_HIDDEN, type FindHidden } from './adapter-keys.js'
import {
  type AnyEvent,
  type AnyStored,
  converted,
  globalPositionOf,
  idOf,
  type Positions,
  toNewEvent,
  toStored,
} from './events.js'
import { decrypts, warnOfFailure } from './failures.js'
import type {
  Appended,
  EmmettStoreOptions,
  Expectation,
  StreamAppend,
  StreamRead,
  StreamState,
} from './types.js'

const WORDS = new Map<unknown, ExpectedVersion>([
  [undefined, 'any'],
  ['NO_CONCURRENCY_CHECK', 'any'],
  ['STREAM_EXISTS', 'exists'],
  ['STREAM_DOES_NOT_EXIST', -1],
])

function countOf(value: unknown, option: string): number {
  if ((typeof value === 'bigint' || Number.isInteger(value)) && Number(value) >= 0)
    return Math.min(Number(value), Number.MAX_SAFE_INTEGER)
  throw invalidArgument(
    `options.${option}`,
    `must be a bigint of at least 0n, not ${describe(value)}`,
  )
}

const expectedVersionOf = (given: Expectation | undefined): ExpectedVersion =>
  WORDS.get(given) ?? countOf(given, 'expectedStreamVersion') - 1

/** Replaces the advice of `ERR_HISTORY_HIDDEN` with the adapter's options, and returns other errors as they are. */
function explained(stream: string, error: unknown): unknown {
  if (!hasCode(error, 'ERR_HISTORY_HIDDEN')) return error
  const hidden = error as TetralogError<'ERR_HISTORY_HIDDEN'>
  return streamHistoryHidden(stream, hidden.version, hidden)
}

export class EmmettStreams {
  readonly #store: Store
  readonly #options: EmmettStoreOptions<bigint | string>
  readonly #positions: Positions

  constructor(store: Store, options: EmmettStoreOptions<bigint | string>) {
    this.#store = store
    this.#options = options
    this.#positions = options.positions ?? 'bigint'
  }

  async append(
    stream: string,
    events: readonly AnyEvent[],
    options: StreamAppend<AnyEvent> = {},
  ): Promise<Appended<bigint | string>> {
    if (!Array.isArray(events))
      throw invalidArgument('events', `must be a list, not ${describe(events)}`)
    const { expectedStreamVersion, schema } = options
    if (events.length === 0) return this.#appendNothing(stream, expectedStreamVersion)
    const expect = expectedVersionOf(expectedStreamVersion)
    const batch = events.map((event, index) =>
      toNewEvent(stream, event, index, schema?.versioning?.downcast),
    )
    const ids = this.#idsOf(batch)
    const receipt = await this.#appendWithIds(batch, ids, expect).catch((error: unknown) => {
      if (!hasCode(error, 'ERR_WRONG_EXPECTED_VERSION')) throw error
      const { actual } = error as TetralogError<'ERR_WRONG_EXPECTED_VERSION'>
      throw this.#conflict(stream, actual, expectedStreamVersion as Expectation)
    })
    if (ids !== undefined && this.#options.hooks?.onAfterCommit)
      await this.#afterCommit(stream, events, ids, receipt)
    return {
      nextExpectedStreamVersion: BigInt(receipt.lastVersion + 1),
      createdNewStream: receipt.version === 0 || expect === -1,
      lastEventGlobalPosition: globalPositionOf(receipt.lastPosition, this.#positions),
    }
  }

  /**
   * Returns the ids to append with. Explicit ids cost a lookup, so the store assigns them unless an event has a
   * `messageId` or the hook needs them.
   */
  #idsOf(batch: readonly NewEvent[]): string[] | undefined {
    const given = batch.map(idOf)
    if (!this.#options.hooks?.onAfterCommit && given.every((id) => id === undefined))
      return undefined
    const seen = new Set<string>()
    return given.map((id) => (id !== undefined && seen.size < seen.add(id).size ? id : uuidV7()))
  }

  /**
   * Appends with `ids`, and replaces any of them that is already taken. Emmett's stores accept the same `messageId`
   * twice, as when metadata is copied from an earlier event, whereas this store would drop the event as a retry.
   */
  async #appendWithIds(
    batch: readonly NewEvent[],
    ids: string[] | undefined,
    expect: ExpectedVersion,
  ): Promise<Receipt> {
    if (ids === undefined) return this.#store.append(batch, { expect })
    const bringsIds = batch.some((event) => idOf(event) !== undefined)
    const head = bringsIds ? await this.#store.head() : -1
    for (;;) {
      const events = batch.map((event, index) => ({ ...event, id: ids[index] }))
      let taken: readonly boolean[] | undefined
      try {
        const receipt = await this.#store.append(events, { expect })
        if (!receipt.duplicate || !bringsIds) return receipt
        // After a lost connection, the store repeats an append itself, and also reports that as a duplicate.
        if (receipt.position > head && (await this.#hasContentOf(events, receipt))) return receipt
      } catch (error) {
        if (!hasCode(error, 'ERR_ID_CONFLICT')) throw error
        taken = (error as TetralogError<'ERR_ID_CONFLICT'>).stored
      }
      for (const index of ids.keys()) if (taken?.[index] ?? true) ids[index] = uuidV7()
    }
  }

  async #hasContentOf(events: readonly NewEvent[], { position }: Receipt): Promise<boolean> {
    const stored = await this.#store.all({ from: position, limit: events.length }).toArray()
    const contentOf = ({
      fact,
      payload,
      metadata,
    }: Pick<NewEvent, 'fact' | 'payload' | 'metadata'>) => [fact, payload, metadata]
    return isDeepStrictEqual(stored.map(contentOf), events.map(contentOf))
  }

  async #appendNothing(
    stream: string,
    expected: Expectation | undefined,
  ): Promise<Appended<bigint | string>> {
    const { version = -1, position = -1 } = (await this.#store.latest(stream)) ?? {}
    this.#check(stream, version, expected)
    return {
      nextExpectedStreamVersion: BigInt(version + 1),
      createdNewStream: false,
      lastEventGlobalPosition: globalPositionOf(position, this.#positions),
    }
  }

  async #afterCommit(
    entity: string,
    events: readonly AnyEvent[],
    ids: string[],
    first: Receipt,
  ): Promise<void> {
    const stored = events.map(({ type: fact, data: payload, metadata }, index) => {
      const [version, position] = [first.version + index, first.position + index]
      return toStored(
        {
          id: ids[index] as string,
          entity,
          version,
          position,
          fact,
          payload,
          metadata,
        },
        this.#positions,
      )
    })
    try {
      await this.#options.hooks?.onAfterCommit?.(stored as never)
    } catch (error) {
      // The hook gets the plaintext of the events without decrypting them.
      warnOfFailure(
        'The events are stored, but the hook onAfterCommit failed',
        error,
        decrypts(this.#store),
      )
    }
  }

  /**
   * Reads events to compute a state. Like `load()`, it rejects if events that states need have expired, unless they are
   * outside the range.
   */
  async aggregate(
    stream: string,
    options: StreamRead<AnyEvent> | undefined,
    onEvent: (event: AnyStored) => void,
  ): Promise<StreamState> {
    const { from, to, maxCount, expectedStreamVersion, schema } = options ?? {}
    const { facts, partial = false } = this.#options
    // `load()` cannot read a range.
    if (from !== undefined || to !== undefined || maxCount !== undefined) {
      const onRange = async (after: number, asOf: number | undefined): Promise<void> => {
        const findHidden: FindHidden = Object(this.#store)[FIND_HIDDEN]
        const hidden = await findHidden.call(this.#store, stream, facts, after, asOf)
        if (hidden !== undefined) throw explained(stream, hidden)
      }
      const admits = (event: RecordedEvent): boolean => {
        if (facts !== undefined && !facts.includes(event.fact)) return false
        Object(this.#store)[ADMIT_EVENT](event)
        return true
      }
      return this.read(stream, options, onEvent, admits, partial ? undefined : onRange)
    }
    const fold = {
      ...(facts && { facts }),
      initial: () => null,
      apply: (_: null, event: RecordedEvent) =>
        void onEvent(converted(toStored(event, this.#positions), schema?.versioning?.upcast)),
    }
    const { version } = await this.#store
      .load(fold, wellFormed(stream, 'entity'), { partial })
      .catch((error: unknown) => Promise.reject(explained(stream, error)))
    this.#check(stream, version, expectedStreamVersion)
    return { currentStreamVersion: BigInt(version + 1), streamExists: version >= 0 }
  }

  /**
   * Reads a range of a stream, and passes on the events that `admits` accepts, or all. Unless the range is empty, `onRange` is then
   * called with the version before it, and with the position of its end if the read has reached that.
   */
  async read(
    stream: string,
    options: StreamRead<AnyEvent> | undefined,
    onEvent: (event: AnyStored) => void,
    admits?: (event: RecordedEvent) => boolean,
    onRange?: (after: number, asOf: number | undefined) => Promise<void>,
  ): Promise<StreamState> {
    const { from = 1n, to, maxCount, expectedStreamVersion, schema } = options ?? {}
    const window = {
      from: Math.max(countOf(from, 'from') - 1, 0),
      limit: maxCount === undefined ? undefined : countOf(maxCount, 'maxCount'),
    }
    const end = to === undefined ? Number.POSITIVE_INFINITY : countOf(to, 'to')
    let last = -1
    let count = 0
    let endPosition: number | undefined
    reading: for await (const batch of this.#store.stream(stream, window).batches()) {
      for (const event of batch) {
        if (event.version >= end) {
          endPosition ??= event.position
          break reading
        }
        last = event.version
        if (++count === window.limit || last === end - 1) endPosition = event.position
        if (admits?.(event) ?? true)
          onEvent(converted(toStored(event, this.#positions), schema?.versioning?.upcast))
      }
    }
    const hasReachedEnd =
      to === undefined && maxCount === undefined && (last >= 0 || window.from === 0)
    const version = hasReachedEnd ? last : await this.#store.version(stream)
    if (window.from < end && window.limit !== 0) await onRange?.(window.from - 1, endPosition)
    this.#check(stream, version, expectedStreamVersion)
    // An event that was appended after an empty read must not count as seen.
    const seen = last >= 0 ? last : Math.min(version, window.from - 1)
    return { currentStreamVersion: BigInt(seen + 1), streamExists: version >= 0 }
  }

  /** Throws a conflict error unless the stream's version is as expected. */
  #check(stream: string, version: number, expected: Expectation | undefined): void {
    const wanted = expectedVersionOf(expected)
    if (wanted === 'any' || wanted === version || (wanted === 'exists' && version >= 0)) return
    throw this.#conflict(stream, version, expected as Expectation)
  }

  /** Creates the error for a version conflict, which Emmett recognises by its `errorCode`. */
  #conflict(stream: string, version: number, expected: Expectation): Error {
    const [{ conflict }, current] = [this.#options, BigInt(version + 1)]
    if (conflict !== undefined) return new conflict(current, expected)
    const message = `The stream '${stream}' has the version ${current}, but ${expected} was expected: read it and decide again.`
    const fields = { code: 'ERR_WRONG_EXPECTED_VERSION', errorCode: 412 }
    return Object.assign(new Error(message), fields, {
      current: String(current),
      expected: String(expected),
    })
  }
}
