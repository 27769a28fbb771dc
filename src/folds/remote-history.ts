// Fetches everything that a load needs from a server in one round trip. Loads that start in the same tick share one
// call.
//
// This is only an optimisation. The client gets whatever the response lacks with ordinary calls, which also report any
// error.

import type { CallDeclaration, Writer } from '../core/calls/writer.js'
import type { StoreContext } from '../core/context.js'
import { fromData, toData } from '../core/errors/error-data.js'
import { hasCode } from '../core/errors/errors.js'
import { TickGroups } from '../core/loop/tick-groups.js'
import type { CheckedFilter } from '../core/read/checked-filter.js'
import type { Session } from '../core/read/session.js'
import type { SnapshotLookup, ValidSnapshot } from './history.js'
import type { InputRange } from './input.js'

/** The maximum number of loads in one call. Several small calls in flight let client and server work in parallel. */
export const MAX_HISTORIES = 16

export interface HistoryRequest {
  /** The input's key. It is the entity, unless there are filters. */
  key: string
  filters?: readonly CheckedFilter[]
  facts?: readonly string[]
  /** The name of the fold. */
  fold?: string
  states: readonly SnapshotLookup[]
  asOf?: number
  /** The idempotency key of a command. */
  idempotencyKey?: Uint8Array
  /**
   * If this is set and the input is contended, the server answers `CONTENDED` instead of loading, so that the command
   * can queue for the shared lock first.
   */
  yields?: true
}

export interface History {
  readonly states: readonly (ValidSnapshot | null)[]
  /** The events after the newest of these states. */
  readonly range: InputRange
  /** The first batch of those events, if the server could read it without waiting. */
  readonly batch: Uint8Array | undefined
  /** Whether the batch has all the events, none that the state needs has expired, and the idempotency key is unused. */
  readonly isComplete: boolean
  readonly stamp: SentStamp | null | undefined
}

/** The server's stamp from before its read. Limited clients do not get it. */
export type SentStamp = readonly [deletionEpoch: number, expiries: number, correction: number]

/** A history on the wire. Byte strings are sent separately and represented by their lengths, where 0 means none. */
export type PackedHistory = readonly [
  states: readonly (readonly [offset: number, savedBytes: number] | null)[],
  range: InputRange,
  batchBytes: number,
  isComplete: boolean,
  stamp?: SentStamp | null,
]

/** The response to a request with `yields` whose input is contended. */
export const CONTENDED = 'contended'

/** A result or null for each request, followed by all byte strings concatenated in order. */
export type HistoryAnswers<Bytes = Uint8Array> = readonly [
  answers: readonly (PackedHistory | typeof CONTENDED | null)[],
  bytes: Bytes,
]

/** Like other reads, this call is answered on the server's own thread. */
export const HISTORIES: CallDeclaration<readonly HistoryRequest[], HistoryAnswers> = {
  name: 'histories',
  action: 'Reading',
  right: 'read',
}

/** Errors of the combined call, rather than of any load. The loads fall back to ordinary calls. */
const FALLBACK_CODES = ['ERR_OVERLOADED', 'ERR_LIMIT_EXCEEDED'] as const

type HistoryResult = History | typeof CONTENDED | undefined

interface PendingLoad {
  readonly request: HistoryRequest
  resolve(answer: HistoryResult): void
  reject(error: unknown): void
}

const groupsOf = new WeakMap<Session, TickGroups<PendingLoad>>()

export function askServer(
  { session, writer }: StoreContext,
  request: HistoryRequest,
): Promise<HistoryResult> {
  return new Promise((resolve, reject) => {
    const groups = groupsOf.get(session) ?? newGroups(session, writer)
    const waiting = { request, resolve, reject }
    if (groups.goesAlone()) send(writer, [waiting])
    else groups.add(waiting)
  })
}

function newGroups(session: Session, writer: Writer): TickGroups<PendingLoad> {
  const groups = new TickGroups<PendingLoad>(MAX_HISTORIES, (group) => send(writer, group))
  groupsOf.set(session, groups)
  return groups
}

function send(writer: Writer, group: readonly PendingLoad[]): void {
  const requests = group.map(({ request }) => request)
  writer.call(HISTORIES, requests).then(
    (answers) => distribute(writer, group, answers),
    (error: unknown) => {
      const fallsBack = FALLBACK_CODES.some((code) => hasCode(error, code))
      for (const { resolve, reject } of group)
        if (fallsBack) resolve(undefined)
        // Each load gets its own copy, because a command may mark the error as having written its events.
        else reject(fromData(toData(error)))
    },
  )
}

function distribute(
  writer: Writer,
  group: readonly PendingLoad[],
  [answers, bytes]: HistoryAnswers,
): void {
  let end = 0
  const next = (length: number): Uint8Array => {
    end += length
    return bytes.subarray(end - length, end)
  }
  const stateOf = ([offset, length]: readonly [number, number]): ValidSnapshot => {
    if (length === 0) return { offset }
    writer.noteValuesRead?.()
    return { offset, saved: next(length) }
  }
  for (const [nth, { resolve }] of group.entries()) {
    const answer = answers[nth] ?? undefined
    if (typeof answer !== 'object') resolve(answer)
    else {
      const [packed, range, batchBytes, isComplete, stamp] = answer
      const states = packed.map((one) => one && stateOf(one))
      resolve({
        states,
        range,
        batch: batchBytes > 0 ? next(batchBytes) : undefined,
        isComplete,
        stamp,
      })
    }
  }
}
