// Runs one of Emmett's reactors or projectors as a consumer.

import type { Store } from '../../index.js'
import { describe } from '../base/describe.js'
import { invalidArgument } from '../base/errors.js'
import { aborted } from '../base/loop/abort.js'
import { isSystemEvent } from '../base/system-events.js'
import { warn } from '../base/warnings.js'
import type { Consumer, ConsumerOptions, Delivery, RecordedEvent } from '../types/index.js'
import { toStored } from './events.js'
import type { Processor } from './types.js'

type Result = { readonly type?: string; readonly error?: unknown } | undefined

/** Emmett's checkpoint of an event is the position of the next one. */
function fromOf(started: unknown): ConsumerOptions['from'] {
  if (started === 'END') return 'now'
  return Number((started as { lastCheckpoint?: unknown } | undefined)?.lastCheckpoint ?? 0)
}

export async function runProcessor(store: Store, processor: Processor): Promise<Consumer> {
  if (typeof processor?.handle !== 'function')
    throw invalidArgument(
      'processor',
      `must be a reactor or a projector, not ${describe(processor)}`,
    )
  const { id } = processor
  let starting: Promise<unknown> | undefined
  const start = (): Promise<unknown> => {
    starting ??= Promise.resolve(processor.init?.({}))
      .then(() => processor.start({}))
      .catch((error: unknown) => {
        starting = undefined
        throw error
      })
    return starting
  }
  const report = (error: unknown): void =>
    warn('TETRALOG_HANDLER_FAILED', `The processor '${id}' has stopped with an error: ${error}`)

  const handle = async (event: RecordedEvent, { signal }: Delivery): Promise<void> => {
    if (isSystemEvent(event.entity, event.fact)) return
    await start()
    // A processor that Emmett has closed, as on SIGTERM, would drop the event.
    if (processor.isActive !== false) {
      const result = (await processor.handle([toStored(event) as never], {})) as Result
      if (result?.type !== 'STOP') return
      if (result.error === undefined) return void consumer.close()
      report(result.error)
    }
    // An event whose handler outlasts the closing is delivered again.
    void consumer.close({ timeoutMs: 0 })
    await aborted(signal)
  }

  // A standby starts its processor only when it takes over, because starting may truncate a read model.
  const from = (await store.consumers.get(id)) === undefined ? fromOf(await start()) : undefined
  const consumer = await store.consume(id, {}, handle, { order: 'log', from })
  const close = async (): Promise<unknown> => starting && processor.close?.({})
  consumer.stopped.finally(close).catch(report)
  try {
    if (consumer.active) await start()
    return consumer
  } catch (error) {
    await consumer.close()
    throw error
  }
}
