// Stores appends with the same idempotency key only once. The key identifies, for example, a command or a step of a
// job, and the ids of the events are derived from it. The first append with a key wins, whatever a later one contains.

import type { Receipt } from '../../types/index.js'
import { deriveIds } from '../addon/binding.js'
import { afterAppend, fromNative } from '../errors/errors.js'
import { parseJson } from '../loop/platform.js'
import type { Session } from '../read/session.js'
import type { AppendQueue } from './append-queue.js'
import { type EarlierAppend, earlierReceipt } from './receipt.js'

/**
 * Returns true if a synchronous lookup shows that no append has this idempotency key. False may also mean that the
 * lookup would have to wait.
 */
export const isUnusedNow = ({ native }: Session, idempotencyKey: Uint8Array): boolean =>
  native.isUnusedNow?.(deriveIds(idempotencyKey, 1)) === true

/**
 * Returns the receipt of the append with this idempotency key, or undefined if there is none. Pass `entity` if all
 * events of the append belong to that entity, because a compaction may have purged its name from the log.
 */
export async function receiptFor(
  session: Session,
  idempotencyKey: Uint8Array,
  entity?: string,
): Promise<Receipt | undefined> {
  try {
    if (isUnusedNow(session, idempotencyKey)) return undefined
    const found = await session.native.appended(deriveIds(idempotencyKey, 1), idempotencyKey)
    if (found === null) return undefined
    const append = parseJson(found) as EarlierAppend
    const isNamed = entity !== undefined || append.events.every(([name]) => name !== '')
    if (isNamed) return earlierReceipt(append, entity)
    const names = await session.native.entitiesFor(idempotencyKey)
    const events = append.events.map(([, version], nth) => [names[nth] ?? '', version] as const)
    return earlierReceipt({ ...append, events })
  } catch (error) {
    throw fromNative(error)
  }
}

export interface Appender {
  readonly session: Session
  readonly queue: Pick<AppendQueue, 'append' | 'durability'>
}

/** Appends, unless an append with this idempotency key exists. Then it returns that append's receipt. */
export async function appendOnce(
  { session, queue }: Appender,
  idempotencyKey: Uint8Array,
  events: unknown,
  options: unknown,
): Promise<Receipt> {
  session.refuseIfClosed()
  // An empty append has no ids by which the engine could find the original, so look it up here.
  const isEmpty = Array.isArray(events) && events.length === 0
  const first = isEmpty ? await receiptFor(session, idempotencyKey) : undefined
  if (first !== undefined)
    return queue.durability?.appliesToAppend(options) ? queue.durability.after(() => first) : first
  const receipt = await queue.append(events, options, idempotencyKey)
  return receipt.duplicate ? originalReceipt(session, idempotencyKey, receipt) : receipt
}

/** Replaces the engine's receipt for a duplicate, which lacks the entities of the original append. */
export async function originalReceipt(
  session: Session,
  idempotencyKey: Uint8Array,
  receipt: Receipt,
): Promise<Receipt> {
  const found = await receiptFor(session, idempotencyKey).catch((error: unknown) => {
    throw afterAppend(error)
  })
  return found ?? receipt
}
