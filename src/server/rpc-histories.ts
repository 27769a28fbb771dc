// Serves the fold loads of RPC clients in one round trip: finds their snapshots, and reads the events after them. See
// folds/remote-history.ts.

import { receiptFor } from '../core/append/idempotency.js'
import type { StoreContext } from '../core/context.js'
import { invalidArgument } from '../core/errors/errors.js'
import { isThenable } from '../core/loop/thenable.js'
import { checkFacts, checkStoredFilters } from '../core/read/filter.js'
import { integer } from '../core/validate/options.js'
import { wellFormed } from '../core/validate/text.js'
import { contention } from '../folds/commands/contention.js'
import { type PlainLoad, REFUSE_CORRECTED, refuseCorrected } from '../folds/corrected.js'
import { findStates, type SnapshotLookup } from '../folds/history.js'
import {
  type Bounds,
  combinationsOf,
  EntityInput,
  type FoldInput,
  MatchInput,
} from '../folds/input.js'
import {
  CONTENDED,
  HISTORIES,
  type HistoryAnswers,
  type HistoryRequest,
  MAX_HISTORIES,
  type PackedHistory,
  type SentStamp,
} from '../folds/remote-history.js'
import { readStamp, stampNow } from '../folds/snapshots/stamps.js'
import type { EngineBytes } from '../remote/rpc/messages.js'
import type { OpenReads } from '../remote/rpc/open-reads.js'
import type { ReadingRow } from '../remote/rpc/reading-calls.js'
import { groupBudget, ResponseBuffer } from '../remote/rpc/response-buffer.js'
import type { EventType } from '../types/index.js'

/** A fold has a state with decrypted payloads, and one without. */
const MAX_STATES = 2
/** The most combinations of the facts in a query's filters with the facts of its fold. */
const MAX_COMBINATIONS = 1024

export const FOLD_CALLS: Readonly<Record<string, ReadingRow>> = {
  [HISTORIES.name]: {
    run: (reads, requests: readonly HistoryRequest[], _call, context) =>
      reads.whenRoom(() => answerAll(reads, context, requests)),
  },
  [REFUSE_CORRECTED.name]: {
    run: (_reads, load: PlainLoad, _call, context) => refuseCorrected(context, load),
  },
}

async function answerAll(
  reads: OpenReads,
  context: StoreContext,
  requests: readonly HistoryRequest[],
): Promise<HistoryAnswers<EngineBytes>> {
  if (!Array.isArray(requests)) throw invalidArgument('requests', 'must be a list')
  const buffer = new ResponseBuffer()
  const answers: HistoryAnswers[0][number][] = []
  // A limited client must not learn of other tenants' deletions.
  const stamp = context.access.isLimited
    ? undefined
    : (stampNow(context, true) ?? (await readStamp(context, true)))
  const sent: SentStamp | null = stamp
    ? [stamp.deletionEpoch, stamp.expiries, stamp.correction]
    : null
  for (const request of requests.slice(0, MAX_HISTORIES)) {
    if (answers.length > 0 && groupBudget.isSpent()) await groupBudget.nextTurn(reads.turns)
    const before = buffer.length
    // After an error, the client repeats this load with separate calls, so the error does not affect other loads in the group.
    const answered = await answer(reads, context, request, sent, buffer).catch(() => null)
    if (answered === null) buffer.rollBack(before)
    answers.push(answered)
  }
  return [answers, buffer.finish()]
}

/** Returns null if the client has to load by itself. */
async function answer(
  reads: OpenReads,
  context: StoreContext,
  request: HistoryRequest,
  stamp: SentStamp | null,
  buffer: ResponseBuffer,
): Promise<PackedHistory | typeof CONTENDED | null> {
  const { fold, asOf, idempotencyKey, yields } = request
  const { native } = context.session
  const key = wellFormed(request.key, 'key')
  if (yields && contention(context).has(key)) return CONTENDED
  if (buffer.isFull || !isSmall(request)) return null
  // A node would have to catch up for a later position, and the whole group would wait.
  const bounds: Bounds =
    asOf === undefined ? {} : { asOf: integer(asOf, 'asOf', -1, native.newest()) }
  const input = inputOf(context, key, request)
  if (context.access.isLimited && fold !== undefined && input.entity !== undefined)
    await refuseCorrected(context, { entity: key, fold, asOf: bounds.asOf })
  const states: PackedHistory[0][number][] = []
  let after = -1
  for (const state of await findStates(context, input, request.states.map(checkWanted), bounds)) {
    const { saved } = state ?? {}
    const room = saved && buffer.reserve(saved.length)
    if (saved && room === undefined) return null
    if (saved) room?.set(saved)
    states.push(state && [state.offset, saved?.length ?? 0])
    after = Math.max(after, state?.offset ?? -1)
  }
  const finding = input.rangeAfter(after, bounds)
  const range = isThenable(finding) ? await finding : finding
  const batchBytes = buffer.addBatch(reads, input.specOf(range, bounds))
  // The client assumes that the batch follows the declaration which it receives ahead of this answer.
  if (input.filters !== undefined && context.session.hook?.refresh()) return null
  const isComplete =
    buffer.endsRead &&
    !(native.hasExpired && (await input.hiddenAfter(after, bounds, fold))) &&
    !(idempotencyKey && (await receiptFor(context.session, idempotencyKey)))
  return [states, range, batchBytes, isComplete, stamp]
}

function isSmall({ filters = [], facts = [], states }: HistoryRequest): boolean {
  const lists = [filters, facts, states, ...filters.map(({ fact = [] }) => fact)]
  if (!lists.every(Array.isArray) || states.length > MAX_STATES) return false
  return combinationsOf(filters, facts) <= MAX_COMBINATIONS
}

function inputOf(
  context: StoreContext,
  key: string,
  { filters, facts }: HistoryRequest,
): FoldInput<EventType> {
  if (facts !== undefined) checkFacts(facts, 'facts')
  const needs = { facts, decrypt: false }
  return filters === undefined
    ? new EntityInput(context, key, needs)
    : new MatchInput(context, checkStoredFilters(filters, 'filters'), needs, key)
}

function checkWanted(wanted: SnapshotLookup): SnapshotLookup {
  if (wanted.recent === undefined) return wanted
  const { version, deletionEpoch, facts, filters } = wanted.recent
  if (facts !== undefined) checkFacts(facts, 'facts')
  const recent = {
    version: integer(version, 'version', -1, Number.MAX_SAFE_INTEGER),
    deletionEpoch: integer(deletionEpoch, 'deletionEpoch', 0, Number.MAX_SAFE_INTEGER),
    facts,
    ...(filters && { filters: checkStoredFilters(filters, 'filters') }),
  }
  return { ...wanted, recent }
}
