// Reviews the engine's verdict on an append whose ids are all stored. A conflict may be a true retry, and a duplicate of
// encrypted events may have other plaintext. Appends with new ids never get here.

import type { Receipt, RecordedEvent } from '../../types/index.js'
import { coded } from '../errors/coded-error.js'
import { hasCode, type TetralogError } from '../errors/errors.js'
import { withCallerStack } from '../errors/rejection.js'
import { wait } from '../loop/platform.js'
import { readAppended } from '../read/by-position.js'
import type { Session } from '../read/session.js'
import type { PayloadChecks } from './payload-checks.js'
import type { Outcomes } from './receipt.js'
import {
  type Comparer,
  type ComparisonSteps,
  isSamePayload,
  runSteps,
  runStepsSync,
  type SentEvent,
} from './repeated-payload.js'
import type { AppendedEntities } from './submission.js'

export type IdConflict = TetralogError<'ERR_ID_CONFLICT'> & { readonly receipt: Receipt }

/** What the engine has answered. */
export type RepeatVerdict = Receipt | IdConflict

/** Whether an error says that all ids of an append are those of an earlier one. */
export const isIdConflict = (error: unknown): error is IdConflict =>
  hasCode(error, 'ERR_ID_CONFLICT') && (error as IdConflict).receipt !== undefined

type StoredEvents = readonly (RecordedEvent | undefined)[]

const positionsOf = ({ position, count }: Receipt): number[] =>
  Array.from({ length: count }, (_, nth) => position + nth)

const receiptIn = (verdict: RepeatVerdict): Receipt =>
  isIdConflict(verdict) ? verdict.receipt : verdict

export const comparerOf = (session: Session, schemas: PayloadChecks | undefined): Comparer => ({
  schemas,
  renames: session.upcast?.renames ?? schemas?.conversion?.renames,
  pause: wait,
})

export class Repeats {
  readonly #session: Session
  readonly #schemas: PayloadChecks | undefined
  readonly #running = new Set<Promise<unknown>>()

  constructor(session: Session, schemas: PayloadChecks | undefined) {
    this.#session = session
    this.#schemas = schemas
  }

  /** Returns the engine's verdict on an append, unless it is final. */
  #openVerdict(
    { sent, refusal, entities }: AppendedEntities,
    outcome: Outcomes,
  ): RepeatVerdict | undefined {
    // A refusal means that a key is unusable, so the stored events cannot be read either.
    if (sent === undefined || refusal !== undefined || outcome.isNew) return undefined
    // The engine has compared a duplicate, unless it is encrypted.
    if (!outcome.failed) return this.#session.hook?.hasKeys ? outcome.receipt(entities) : undefined
    const error = outcome.error()
    return isIdConflict(error) ? error : undefined
  }

  reviewIfNeeded(append: AppendedEntities, outcome: Outcomes): Promise<Receipt> | undefined {
    const verdict = this.#openVerdict(append, outcome)
    return verdict && this.review(append.sent ?? [], verdict)
  }

  get isIdle(): boolean {
    return this.#running.size === 0
  }

  /** Resolves when the reviews so far have ended. */
  async settled(): Promise<void> {
    await Promise.allSettled(this.#running)
  }

  /** Resolves with the first receipt, or rejects with ERR_ID_CONFLICT. */
  async review(sent: readonly SentEvent[], verdict: RepeatVerdict): Promise<Receipt> {
    const reviewing = this.#review(sent, verdict)
    this.#running.add(reviewing)
    try {
      return await reviewing
    } catch (error) {
      throw withCallerStack(error, this.review)
    } finally {
      this.#running.delete(reviewing)
    }
  }

  async #review(sent: readonly SentEvent[], verdict: RepeatVerdict): Promise<Receipt> {
    const session = this.#session
    const receipt = receiptIn(verdict)
    // Clear events need no vault.
    let stored = await readAppended(session, receipt, false)
    if (session.hook?.hasKeys && stored.some((event) => event?.subject !== undefined))
      stored = await readAppended(session, receipt)
    return runSteps(judge(sent, stored, verdict, comparerOf(session, this.#schemas)))
  }

  /** Like `reviewIfNeeded()`, but the engine's verdict stands for events that it would have to wait for. */
  reviewSyncIfNeeded(append: AppendedEntities, outcome: Outcomes): Receipt | undefined {
    const verdict = this.#openVerdict(append, outcome)
    if (verdict === undefined) return undefined
    const { points, hook } = this.#session
    const stored = positionsOf(receiptIn(verdict)).map((at) => points.event(at) ?? undefined)
    if (hook?.hasKeys) hook.attachKeys(stored.filter(isPresent))?.catch(() => {})
    const comparer = { ...comparerOf(this.#session, this.#schemas), pause: sleep }
    return runStepsSync(judge(append.sent ?? [], stored, verdict, comparer))
  }
}

const isPresent = <T>(one: T | undefined): one is T => one !== undefined

const sleep = (ms: number): unknown =>
  Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, ms)

function* judge(
  sent: readonly SentEvent[],
  events: StoredEvents,
  verdict: RepeatVerdict,
  comparer: Comparer,
): ComparisonSteps<Receipt> {
  const receipt = receiptIn(verdict)
  const conflict = isIdConflict(verdict) ? verdict : undefined
  for (const [index, one] of sent.entries()) {
    const stored = events[index]
    if (stored === undefined) {
      // Only the engine can compare a hidden event, and it has stopped at the first difference.
      if (conflict !== undefined && index >= conflict.index) throw conflict
      continue
    }
    // The writer has compared clear events, and only it knows what a server's schema has filled in.
    const isClear = stored.subject === undefined && one.subject === undefined
    if (isClear && index < (conflict?.index ?? sent.length)) continue
    const isSameFact = stored.fact === one.fact
    if (isSameFact && (yield* isSamePayload(one, stored, comparer))) continue
    if (index === conflict?.index) throw conflict
    const { entity, id, position } = stored
    throw coded(
      'ERR_ID_CONFLICT',
      `events[${index}] has the id ${id}, which its entity already has at position ${position} with another ${isSameFact ? 'payload or subject' : 'fact'}; nothing was written: give each event an id of its own, and repeat an append only with the same payload`,
      {
        ...{ entity, id, index, receipt },
        stored: events.map(() => true),
        deleted: conflict?.deleted ?? events.map((event) => event === undefined),
      },
    )
  }
  return receipt
}
