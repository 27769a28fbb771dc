// Runs one of Emmett's reactors or projectors as a consumer.

import type { Store } from '../../index.js'
import { describe } from '../base/describe.js'
import { invalidArgument } from '../base/errors.js'
import { aborted } from '../base/loop/abort.js'
import { warn } from '../base/warnings.js'
import type { Consumer, ConsumerOptions, Delivery, RecordedEvent } from '../types/index.js'
import { nextAfter, ProcessorDriver } from './driver.js'
import { type Positions, toStored } from './events.js'
import { decrypts, warnOfFailure } from './failures.js'
import type { Processor } from './types.js'

/**
 * Converts the result of a processor's `start()` to the option `from`. Emmett counts positions from 1, so its
 * checkpoint for an event equals the store's position of the next event.
 */
function fromOf(started: unknown): ConsumerOptions['from'] {
  if (started === 'END') return 'now'
  const next = nextAfter(started) ?? 0
  if (Number.isSafeInteger(next)) return next
  throw invalidArgument(
    'processor',
    'has a checkpoint from another event store: delete it, or set startFrom to a globalPosition of this store',
  )
}

/** The processors that have used personal data. They may stop with the error of an earlier attempt. */
const privateProcessors = new WeakSet<Processor>()

export async function runProcessor(
  store: Store,
  processor: Processor,
  given: Positions,
  resume: boolean,
): Promise<Consumer> {
  if (typeof processor?.handle !== 'function')
    throw invalidArgument(
      'processor',
      `must be a reactor or a projector, not ${describe(processor)}`,
    )
  const { id } = processor
  const driver = new ProcessorDriver(processor)
  // Only the processors of Emmett 0.43 have this method, and they compare checkpoints as text.
  const positions = 'whenProcessed' in processor ? 'string' : given
  const report = (error: unknown, isPrivate = decrypts(store)): void =>
    warnOfFailure(`The processor '${id}' stopped with an error`, error, isPrivate)

  // Emmett does not reveal whether a projector's read model has survived, and a replay into one that has would count twice.
  let isStartChecked = resume || processor.type !== 'projector'
  const checkStart = async (): Promise<void> => {
    const skipsEvents =
      (await driver.start()) === 'BEGINNING' &&
      !isNew &&
      ((await store.consumers.get(id))?.position ?? -1) >= 0
    if (skipsEvents && !isStartChecked)
      warn(
        'TETRALOG_READ_MODEL_PARTIAL',
        `The projector '${id}' asks to start at the beginning, but continues from the store's checkpoint. If it has truncateOnStart or keeps its read model in memory, call store.consumers.delete() with its id before process(). Otherwise pass { resume: true } to process().`,
      )
    isStartChecked = true
  }

  const handle = async (event: RecordedEvent, delivery: Delivery): Promise<void> => {
    if (!isStartChecked) await checkStart()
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
    // Close the consumer while this handler is still running, so that the event stays unfinished and is redelivered.
    void consumer.close({ timeoutMs: 0 })
    await aborted(delivery.signal)
  }

  // A standby starts its processor only when it takes over, because starting may truncate the processor's read model.
  const isNew = (await store.consumers.get(id)) === undefined
  const consume = async (): Promise<Consumer> =>
    store.consume(id, {}, handle, {
      order: 'log',
      from: isNew ? fromOf(await driver.start()) : undefined,
    })
  const consumer = await consume().catch(async (error: unknown) => {
    await driver.close().catch(report)
    throw error
  })
  consumer.stopped.finally(() => driver.close()).catch(report)
  try {
    if (consumer.active) await (isStartChecked ? driver.start() : checkStart())
    return consumer
  } catch (error) {
    await consumer.close()
    throw error
  }
}
