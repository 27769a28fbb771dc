// Runs one of Emmett's reactors or projectors as a consumer.

import type { Store } from '../../index.js'
import { STARTS_AFRESH } from '../base/adapter-keys.js'
import { describe } from '../base/describe.js'
import { invalidArgument } from '../base/errors.js'
import { aborted } from '../base/loop/abort.js'
import { boolean, oneOf, readFields } from '../base/validate/options.js'
import type { Consumer, ConsumerOptions, Delivery, RecordedEvent } from '../types/index.js'
import { nextAfter, ProcessorDriver } from './driver.js'
import { type Positions, toStored } from './events.js'
import { decrypts, warnOfFailure } from './failures.js'
import type { ProcessOptions, Processor } from './types.js'

/**
 * Converts the result of a processor's `start()` to the option `from`. Emmett counts positions from 1, so its
 * checkpoint for an event equals the store's position of the next event.
 */
function fromOf(
  { id, type }: Processor,
  started: unknown,
  startFrom: ProcessOptions['startFrom'],
): ConsumerOptions['from'] {
  if (started === 'END') return 'now'
  const next = nextAfter(started)
  if (next === undefined) {
    if (startFrom === 'END') return 'now'
    if (startFrom === 'BEGINNING' || type === 'projector') return 'start'
    // Emmett reports 'BEGINNING' whether a reactor has asked for it or not.
    throw invalidArgument(
      'options.startFrom',
      `is missing, and the reactor ${describe(id)} is new. Call process(reactor, { startFrom: 'END' }) to handle only later events, or pass 'BEGINNING' there to handle all past events too`,
    )
  }
  if (Number.isSafeInteger(next)) return next
  throw invalidArgument(
    'processor',
    'has a checkpoint from another event store: delete it, or set startFrom to a globalPosition of this store',
  )
}

function checkOptions(options: unknown): ProcessOptions {
  const { startFrom, resume } = readFields(options, 'options', ['startFrom', 'resume'])
  return {
    startFrom:
      startFrom === undefined
        ? undefined
        : oneOf(startFrom, 'options.startFrom', ['BEGINNING', 'END'] as const),
    resume: resume === undefined ? undefined : boolean(resume, 'options.resume'),
  }
}

/**
 * Returns whether a projector gets all events again. Emmett does not reveal whether its read model has survived, and even
 * its start position is known only after a start, which may truncate the model. So every call must say it.
 */
function isRebuilt({ id, type }: Processor, { startFrom, resume }: ProcessOptions): boolean {
  if (type !== 'projector' || resume === true) return false
  if (resume === undefined)
    throw invalidArgument(
      'options.resume',
      `is missing for the projector ${describe(id)}. If its read model survives a restart, call process(projector, { resume: true }). If it has truncateOnStart or keeps its read model in memory, pass { resume: false }, which gives it all events again at each start`,
    )
  if (startFrom !== 'END') return true
  throw invalidArgument(
    'options.startFrom',
    "cannot be 'END' with resume: false, which starts at the beginning: leave it out",
  )
}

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
  const checked = checkOptions(options)
  const startsAfresh = isRebuilt(processor, checked)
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

  const handle = async (event: RecordedEvent, delivery: Delivery): Promise<void> => {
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

  // A standby starts its processor only when it takes over, because starting may truncate the processor's read model.
  const startOf = async (): Promise<ConsumerOptions['from']> => {
    if (startsAfresh) return 'start'
    const isNew = (await store.consumers.get(id)) === undefined
    return isNew ? fromOf(processor, await driver.start(), checked.startFrom) : undefined
  }
  const consume = async (): Promise<Consumer> => {
    const ofConsumer = {
      order: 'log',
      from: await startOf(),
      [STARTS_AFRESH]: startsAfresh,
    } as const
    return store.consume(id, {}, handle, ofConsumer)
  }
  const consumer = await consume().catch(async (error: unknown) => {
    await driver.close().catch(report)
    throw error
  })
  consumer.stopped.finally(() => driver.close()).catch(report)
  try {
    if (consumer.active) await driver.start()
    return consumer
  } catch (error) {
    await consumer.close({ timeoutMs: 0 })
    throw error
  }
}
