// The caller's side of `consumers.reset()`, which warns of the unfinished events that will never be delivered.

import { isWriterUnavailable } from '../../base/errors.js'
import { warn } from '../../base/warnings.js'
import { positionOf } from '../../log/codec/checkpoint.js'
import type { StoreContext } from '../../log/context.js'
import { checkpointBefore } from '../../log/subscribe/follower.js'
import { FLUSH_CONSUMER, RESET_CONSUMER, type ResetRequest } from './calls.js'
import { listKeys, oldestTimerOf, readRecord } from './state/records.js'

export async function resetConsumer(context: StoreContext, request: ResetRequest): Promise<void> {
  const { name, start } = request
  const upTo = positionOf(checkpointBefore(start))
  // A reset is also the remedy for a state that cannot be read.
  const orNone = (error: unknown) => (isWriterUnavailable(error) ? Promise.reject(error) : Infinity)
  const oldest = upTo < 0 ? Infinity : await oldestPending(context, name).catch(orNone)
  context.session.refuseIfClosed()
  await context.writer.call(RESET_CONSUMER, request)
  if (oldest > upTo) return
  warn(
    'TETRALOG_EVENTS_MISSED',
    `The reset of the consumer '${name}' has dropped events that were scheduled, parked or waiting for a retry. If you still need them, reset it to position ${oldest}, which is the oldest of them. That also repeats the finished events after it.`,
  )
}

/** Returns the lowest position among a consumer's timers and waiting keys, or Infinity. */
async function oldestPending({ writer, state }: StoreContext, name: string): Promise<number> {
  // Only a pull consumer can be reset while it runs.
  if ((await readRecord(state, name))?.pull) await writer.call(FLUSH_CONSUMER, name)
  const record = await readRecord(state, name)
  if (record === undefined) return Infinity
  let oldest = oldestTimerOf(record)
  for await (const page of listKeys(state, name, record.since))
    for (const [, { position }] of page) oldest = Math.min(oldest, position)
  return oldest
}
