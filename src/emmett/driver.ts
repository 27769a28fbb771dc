// Passes events to one of Emmett's processors, and decides whether a failed event can safely be passed to it again.
//
// Emmett's own consumers stop at the first error, so its processors are not designed for retries. They record a
// checkpoint in memory before its transaction commits, and from then on silently skip that event. Since 0.42.1, they
// also turn a thrown error into a STOP result, after which they must be started again.
import process from 'node:process'
import type { AnyStored } from './events.js'
import type { Processor } from './types.js'

type Result =
  { readonly type?: string; readonly reason?: string; readonly error?: unknown } | undefined

/**
 * The result of a delivery. `isLast` means that the processor asked to stop after the event. If the event is not
 * handled, it must not be retried with this processor.
 */
export type DeliveryResult =
  | { readonly isHandled: true; readonly isLast: boolean }
  | { readonly isHandled: false; readonly error?: unknown }

/** The `reason` of the STOP result into which Emmett converts a thrown error. */
const THROWN = 'Error during message processing'
/**
 * How often Emmett reads a message's metadata if it only compares checkpoints and skips it. Saving a checkpoint takes
 * one more read.
 */
const READS_OF_A_SKIP = 2
const SIGNALS = ['SIGTERM', 'SIGINT'] as const

/** A failed attempt after which the processor may have recorded the event's checkpoint in memory. */
interface Failure {
  readonly position: number
  readonly error: unknown
  /** Whether the processor is known to have recorded it. */
  readonly isNoted: boolean
}

/**
 * Kept by processor rather than by driver, because a processor keeps its state when it is passed to `process()` again.
 */
const failures = new WeakMap<Processor, Failure>()

/**
 * Takes the result of a processor's `start()`, and returns the position of the event after its checkpoint, if it has
 * one.
 */
export function nextAfter(started: unknown): number | undefined {
  const checkpoint = (started as { lastCheckpoint?: unknown } | undefined)?.lastCheckpoint
  return checkpoint === undefined || checkpoint === null ? undefined : Number(checkpoint)
}

export class ProcessorDriver {
  readonly #processor: Processor
  #starting: Promise<unknown> | undefined
  #hasAppliedEvents = false
  #removeSignalListener: (() => void) | undefined

  constructor(processor: Processor) {
    this.#processor = processor
  }

  /** Starts the processor on the first call, and returns the start position that it reported. */
  start(): Promise<unknown> {
    this.#starting ??= Promise.resolve(this.#processor.init?.({}))
      .then(() => this.#activate())
      .catch((error: unknown) => {
        this.#starting = undefined
        throw error
      })
    return this.#starting
  }

  async close(): Promise<void> {
    if (this.#starting === undefined) return
    // A start that is still running may yet take a lock.
    await this.#starting.catch(() => {})
    await this.#processor.close?.({})
  }

  /** Passes one event to the processor. Rejects if the event failed and can be retried. */
  async deliver(message: AnyStored, position: number): Promise<DeliveryResult> {
    const processor = this.#processor
    await this.start()
    const earlier = failures.get(processor)
    const failure = earlier?.position === position ? earlier : undefined
    if (failure?.isNoted) return uncommitted(failure)
    // A processor that Emmett has closed, as on SIGTERM, would drop the event.
    if (processor.isActive === false) return { isHandled: false }
    const { watched, reads } = watching(message)
    let result: Result
    try {
      result = (await processor.handle([watched as never], {})) as Result
    } catch (error) {
      if (!looksSkipped(reads)) failures.set(processor, { position, error, isNoted: false })
      throw error
    }
    if (result?.type === 'STOP' && result.reason === THROWN)
      return this.#restartAfter({ position, error: result.error, isNoted: true })
    // Emmett 0.42.0 does not expose its checkpoint while it runs, so only a skipped retry shows that it recorded one.
    if (failure !== undefined && looksSkipped(reads)) return uncommitted(failure)
    if (result?.type === 'STOP' && result.error !== undefined)
      return { isHandled: false, error: result.error }
    failures.delete(processor)
    this.#hasAppliedEvents ||= reads.content > 0
    return { isHandled: true, isLast: result?.type === 'STOP' }
  }

  /** Restarts a processor that stopped on an error. Rethrows that error if the event can be retried. */
  async #restartAfter(failure: Failure): Promise<DeliveryResult> {
    // Only a processor without a checkpoint does any work when it starts, so an error here implies that it has none.
    const next = nextAfter(await this.#activate().catch(() => undefined))
    if (next !== undefined && next > failure.position) {
      failures.set(this.#processor, failure)
      return uncommitted(failure)
    }
    if (next !== undefined || this.#processor.type !== 'projector' || !this.#hasAppliedEvents)
      throw failure.error
    return {
      isHandled: false,
      error: `${failure.error}. It is not retried, because Emmett starts a projector without checkpoints afresh, and may have truncated its read model`,
    }
  }

  /**
   * Starts the processor, and removes the signal listener of its previous start. Emmett adds one synchronously at each
   * start, but removes only the last.
   */
  async #activate(): Promise<unknown> {
    this.#removeSignalListener?.()
    let listener: NodeJS.SignalsListener | undefined
    const onListener = (name: string, added: NodeJS.SignalsListener): void => {
      if (name === 'SIGTERM') listener ??= added
    }
    this.#removeSignalListener = () => {
      for (const signal of SIGNALS) if (listener !== undefined) process.off(signal, listener)
    }
    process.on('newListener', onListener)
    try {
      return await this.#processor.start({})
    } finally {
      process.off('newListener', onListener)
    }
  }
}

const uncommitted = ({ error }: Failure): DeliveryResult => ({
  isHandled: false,
  error: `${error}. It is not retried, because the processor recorded a checkpoint that may not have been committed: pass a new processor to process()`,
})

interface Reads {
  content: number
  metadata: number
}

const looksSkipped = ({ content, metadata }: Reads): boolean =>
  content === 0 && metadata <= READS_OF_A_SKIP

/** Returns a copy of a message that counts how often its fields are read, which reveals whether Emmett skipped it. */
function watching(message: AnyStored): { watched: object; reads: Reads } {
  const reads = { content: 0, metadata: 0 }
  const members: Record<string, unknown> = { ...message }
  const watched = { ...members }
  for (const [name, kind] of [
    ['data', 'content'],
    ['metadata', 'metadata'],
  ] as const)
    Object.defineProperty(watched, name, {
      get() {
        reads[kind]++
        return members[name]
      },
      set(value) {
        members[name] = value
      },
    })
  return { watched, reads }
}
