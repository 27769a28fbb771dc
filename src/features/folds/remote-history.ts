// Asks a server for all that a load needs, in one round trip. The loads of one tick travel together.
//
// An answer only saves time. Whatever it lacks, the client finds out with ordinary calls, which also report any error.

import { fromData, toData } from '../../base/error-data.js'
import { hasCode } from '../../base/errors.js'
import { TickGroups } from '../../base/loop/tick-groups.js'
import type { StoreContext } from '../../log/context.js'
import type { CheckedFilter } from '../../log/read/filter.js'
import type { Session } from '../../log/read/session.js'
import type { CallDeclaration, Writer } from '../../log/writer.js'
import type { FoundState, WantedState } from './history.js'
import type { InputRange } from './input.js'

/** With several groups under way, client and server work at the same time. */
export const MAX_HISTORIES = 16

export interface HistoryRequest {
  /** The input's key. It is the entity, unless there are filters. */
  key: string
  filters?: readonly CheckedFilter[]
  facts?: readonly string[]
  /** The name of the fold. */
  fold?: string
  states: readonly WantedState[]
  asOf?: number
  /** The idempotency key of a command. */
  idempotencyKey?: Uint8Array
  /** Whether the command would rather queue for the lock, if it has rivals. */
  yields?: true
}

export interface History {
  readonly states: readonly (FoundState | null)[]
  /** The events after the newest of these states. */
  readonly range: InputRange
  /** Their first batch, if the server had it at once. */
  readonly batch: Uint8Array | undefined
  /** Whether the batch has all of them, none is hidden that the state needs, and the idempotency key is unused. */
  readonly isComplete: boolean
}

/** A history as it travels. Its byte strings are given by their lengths, and 0 means none. */
export type PackedHistory = readonly [
  states: readonly (readonly [offset: number, savedBytes: number] | null)[],
  range: InputRange,
  batchBytes: number,
  isComplete: boolean,
]

/** The answer for a command that yields to its rivals. */
export const CONTENDED = 'contended'

/** An answer for each request, or null, and then all byte strings in their order. */
export type HistoryAnswers<Bytes = Uint8Array> = readonly [
  answers: readonly (PackedHistory | typeof CONTENDED | null)[],
  bytes: Bytes,
]

/** The server's own thread answers it, like other reads. */
export const HISTORIES: CallDeclaration<readonly HistoryRequest[], HistoryAnswers> = {
  name: 'histories',
  action: 'Reading',
  right: 'read',
  since: 3,
}

/** Errors of a group as such. The server may be an older one. */
const OF_GROUP = ['ERR_FORMAT', 'ERR_OVERLOADED', 'ERR_LIMIT_EXCEEDED'] as const

type Answer = History | typeof CONTENDED | undefined

interface Waiting {
  readonly request: HistoryRequest
  resolve(answer: Answer): void
  reject(error: unknown): void
}

const groupsOf = new WeakMap<Session, TickGroups<Waiting>>()

export function askServer(
  { session, writer }: StoreContext,
  request: HistoryRequest,
): Promise<Answer> {
  return new Promise((resolve, reject) => {
    const groups = groupsOf.get(session) ?? newGroups(session, writer)
    const waiting = { request, resolve, reject }
    if (groups.goesAlone()) send(writer, [waiting])
    else groups.add(waiting)
  })
}

function newGroups(session: Session, writer: Writer): TickGroups<Waiting> {
  const groups = new TickGroups<Waiting>(MAX_HISTORIES, (group) => send(writer, group))
  groupsOf.set(session, groups)
  return groups
}

function send(writer: Writer, group: readonly Waiting[]): void {
  const requests = group.map(({ request }) => request)
  writer.call(HISTORIES, requests).then(
    (answers) => handOut(writer, group, answers),
    (error: unknown) => {
      const isOfGroup = OF_GROUP.some((code) => hasCode(error, code))
      for (const { resolve, reject } of group)
        if (isOfGroup) resolve(undefined)
        // Each gets an error of its own, because a command may note in it that its events are stored.
        else reject(fromData(toData(error)))
    },
  )
}

function handOut(
  writer: Writer,
  group: readonly Waiting[],
  [answers, bytes]: HistoryAnswers,
): void {
  let end = 0
  const next = (length: number): Uint8Array => {
    end += length
    return bytes.subarray(end - length, end)
  }
  const stateOf = ([offset, length]: readonly [number, number]): FoundState => {
    if (length === 0) return { offset }
    writer.noteValuesRead?.()
    return { offset, saved: next(length) }
  }
  for (const [nth, { resolve }] of group.entries()) {
    const answer = answers[nth] ?? undefined
    if (typeof answer !== 'object') resolve(answer)
    else {
      const [packed, range, batchBytes, isComplete] = answer
      const states = packed.map((one) => one && stateOf(one))
      resolve({ states, range, batch: batchBytes > 0 ? next(batchBytes) : undefined, isComplete })
    }
  }
}
