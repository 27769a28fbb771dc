// Appends with the same idempotency key, such as a command or a step of a job, are stored once. The ids of their events are
// derived from the key. The first append for a key wins, whatever a later one contains.

import { afterAppend, fromNative } from '../../base/errors.js'
import { parseJson } from '../../base/platform.js'
import { deriveIds } from '../../native/binding.js'
import type { Receipt } from '../../types/index.js'
import type { Session } from '../read/session.js'
import type { AppendQueue } from './append-queue.js'
import type { ReadBack } from './read-back.js'
import { type EarlierAppend, earlierReceipt } from './receipt.js'

/**
 * Returns the receipt of the append with this idempotency key, or undefined if there is none. Pass `entity` if all its
 * events belong to one, because a compaction may have removed the name.
 */
export async function receiptFor(
  session: Session,
  idempotencyKey: Uint8Array,
  entity?: string,
): Promise<Receipt | undefined> {
  try {
    const id = deriveIds(idempotencyKey, 1)
    const found = session.native.isUnusedNow?.(id) ? null : await session.native.appended(id)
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

/** Appends, unless an append with this idempotency key exists. Then it returns that append's receipt. */
export async function appendOnce(
  { session, queue }: { readonly session: Session; readonly queue: AppendQueue },
  idempotencyKey: Uint8Array,
  events: unknown,
  options: unknown,
  readBack?: ReadBack,
): Promise<Receipt> {
  session.refuseIfClosed()
  // An empty append has no ids by which the engine could find the original, so look it up here.
  const isEmpty = Array.isArray(events) && events.length === 0
  const first = isEmpty ? await receiptFor(session, idempotencyKey) : undefined
  if (first !== undefined) return first
  const receipt = await queue.append(events, options, idempotencyKey, readBack)
  // The engine's receipt has the versions of the first append, but not its entities.
  if (!receipt.duplicate) return receipt
  const found = await receiptFor(session, idempotencyKey).catch((error: unknown) => {
    throw afterAppend(error)
  })
  return found ?? receipt
}
