// Runs one of Emmett's reactors or projectors as a consumer.

import type { Store } from '../../index.js'
import { describe } from '../core/errors/describe.js'
import { invalidArgument } from '../core/errors/errors.js'
import { aborted } from '../core/loop/abort.js'
import { within } from '../core/loop/time.js'
import type { Consumer, ConsumerOptions, Delivery, RecordedEvent } from '../types/index.js'
import { ON_LEAVE, STARTS_AFRESH } from './adapter-keys.js'
import { ProcessorDriver } from './driver.js'
import { type Positions, toStored } from './events.js'
import { decrypts, warnOfFailure } from './failures.js'
import { checkStart, fromOf, refuseSkipping } from './start.js'
import type { Processor } from './types.js'

/** How long closing waits for a processor. One for PostgreSQL that has to end its pool never finishes. */
const CLOSING_MS = 15_000

/** The processors that have used personal data. They may stop with the error of an earlier attempt. */
const privateProcessors = new WeakSet<Processor>()

export async function runProcessor(
  store: Store,
  processor: Processor,
  given: Positions,
  options: unknown = {},
): Promise<Consumer> {
  if (typeof processor?.handle !== 'function')
    throw invalidArgument(
      'processor',
      `must be a reactor or a projector, not ${describe(processor)}`,
    )
  const { id } = processor
  const start = checkStart(processor, options)
  const driver = new ProcessorDriver(processor)
  // Only the processors of Emmett 0.43 have this method, and they compare checkpoints as text.
  const positions = 'whenProcessed' in processor ? 'string' : given
  const report = (error: unknown, isPrivate = decrypts(store)): void =>
    warnOfFailure(`The processor '${id}' stopped with an error`, error, isPrivate)

  /** Closes the consumer while its handler is still running, so that the event stays unfinished and is redelivered. */
  const stopAt = async ({ signal }: Delivery): Promise<void> => {
    void consumer.close({ timeoutMs: 0 })
    await aborted(signal)
  }

  let leaving: Promise<void> | undefined
  const leave = (): Promise<void> => {
    leaving ??= within(CLOSING_MS, driver.close().catch(report), 'late').then((result) => {
      if (result !== 'late') return
      const advice = 'If it is for PostgreSQL, pass it a pool as connectionOptions.dumbo.'
      report(`it has not closed within ${CLOSING_MS / 1000} seconds. ${advice}`, false)
    })
    return leaving
  }

  let isAccepted = false
  /** Starts the processor, and returns the error with which its checkpoint is refused, if it is. */
  const refusalOfStart = async (): Promise<unknown> => {
    const [started, head] = [await driver.start(), await store.head()]
    try {
      if (!isAccepted) refuseSkipping(processor, started, start, head)
      isAccepted = true
      return undefined
    } catch (error) {
      return error
    }
  }

  let hasResolved = false
  const handle = async (event: RecordedEvent, delivery: Delivery): Promise<void> => {
    const refusal = isAccepted ? undefined : await refusalOfStart()
    if (refusal !== undefined) {
      if (hasResolved) report(refusal, false)
      return stopAt(delivery)
    }
    const outcome = await driver.deliver(toStored(event, positions), event.position).finally(() => {
      // A projector's read model may have personal data from earlier runs.
      if (decrypts(processor.type === 'projector' ? store : delivery))
        privateProcessors.add(processor)
    })
    if (outcome.isHandled) {
      if (outcome.isLast) void consumer.close()
      return
    }
    if (outcome.error !== undefined) report(outcome.error, privateProcessors.has(processor))
    return stopAt(delivery)
  }

  const isNew = (await store.consumers.get(id)) === undefined
  // A standby starts its processor only when it takes over, because starting may truncate the processor's read model.
  const startOf = async (): Promise<ConsumerOptions['from']> => {
    if (start.isRebuilt) return 'start'
    return isNew ? fromOf(processor, await driver.start(), start, await store.head()) : undefined
  }
  const consume = async (): Promise<Consumer> => {
    const ofConsumer = {
      order: 'log',
      from: await startOf(),
      [STARTS_AFRESH]: start.isRebuilt,
      [ON_LEAVE]: leave,
    } as const
    return store.consume(id, {}, handle, ofConsumer)
  }
  const consumer = await consume().catch(async (error: unknown) => {
    await leave()
    throw error
  })
  consumer.stopped.catch(report)
  try {
    const refusal = consumer.active ? await refusalOfStart() : undefined
    if (refusal !== undefined) throw refusal
    hasResolved = true
    return consumer
  } catch (error) {
    await consumer.close({ timeoutMs: 0 })
    // Otherwise the next call would trust the processor's checkpoint. This fails if a standby has taken over.
    if (isNew && start.isRebuilt) await store.consumers.delete(id).catch(() => {})
    throw error
  }
}
