// One run of a pull consumer in the writer. It owns the consumer's name, as a process with a handler does otherwise.

import { consumerRunning, hasCode } from '../../../base/errors.js'
import { within } from '../../../base/loop/time.js'
import { clearInterval, now, setInterval } from '../../../base/platform.js'
import { LogConsumer } from '../consumer.js'
import type { ConsumerContext } from '../context.js'
import type { Positioned } from '../key.js'
import type { OwnerReply, OwnerRequest } from '../owners.js'
import { newOwner, prepare } from '../start.js'
import type { Definition, PullReplies, PullRequest, Received, Status } from './calls.js'
import { Leasing } from './leasing.js'
import { selectionOf } from './options.js'

/** A run ends when nobody has used it for this long. The next call starts another. */
const IDLE_MS = 10_000
/** A worker may be between two calls for this long. */
const WORKER_GAP_MS = 2000
/** A receiver waits at most this long for the run to read what was appended before the call. */
const READING_MS = 2000

export class Dispatcher {
  /** Resolves when the checkpoint is saved and the name is released. Rejects with the error that ended the run, if any. */
  readonly stopped: Promise<void>
  readonly #consumer: LogConsumer<Positioned, Leasing>
  readonly #selection: string
  readonly #terms: Pick<Received, 'leaseMs' | 'generation'>
  #calledAt = now()
  /** The last call of `receive()`, whose callers need not wait all the time, as workers do. */
  #polledAt = Number.NEGATIVE_INFINITY
  #workerSeenAt = Number.NEGATIVE_INFINITY

  /** Returns undefined if the name has another owner. `define` is called once the name is taken. */
  static start(
    open: ConsumerContext,
    name: string,
    define: () => Promise<Definition>,
  ): Promise<Dispatcher | undefined> {
    const [holder, hold] = [newOwner(), new AbortController()]
    let consumer: LogConsumer<Positioned, Leasing> | undefined
    const run = async (): Promise<Dispatcher> => {
      const definition = await define()
      const { order, pull } = definition
      const options = { order, concurrency: Number.POSITIVE_INFINITY, lineage: false }
      const prepared = await prepare<Positioned>(
        { ...definition, open, holder, options },
        undefined,
      )
      consumer = new LogConsumer(
        prepared,
        (hooks) => new Leasing({ ...prepared, ...hooks, options: { order, ...pull } }),
      )
      const dispatcher = new Dispatcher(consumer, definition, prepared.origin.generation, hold)
      if (prepared.earlier === undefined) return dispatcher
      await consumer.readTo(open.session.native.newest())
      await consumer.delivering.inherit()
      return dispatcher
    }
    return new Promise((resolve, reject) => {
      const end = (): void => {
        hold.abort()
        void consumer?.end()
        resolve(undefined)
      }
      const ask = async (request: OwnerRequest): Promise<OwnerReply> => {
        if ('given' in request) return consumer?.answer(request)
        if (request.to === 'run') resolve(await run())
        else end()
        return undefined
      }
      open.owners
        .hold(name, holder, { signal: hold.signal, ask })
        .catch(throwUnlessNameLost)
        .catch(reject)
        .then(end)
    })
  }

  private constructor(
    consumer: LogConsumer<Positioned, Leasing>,
    definition: Definition,
    generation: number,
    hold: AbortController,
  ) {
    this.#consumer = consumer
    this.#selection = selectionOf(definition)
    this.#terms = { leaseMs: definition.pull.leaseMs, generation }
    consumer.keepAlive(false)
    const idle = setInterval(() => {
      if (!this.isInUse && now() - this.#calledAt >= IDLE_MS) void this.stop()
    }, IDLE_MS / 4).unref()
    this.stopped = consumer.stopped.catch(throwUnlessNameLost).finally(() => {
      clearInterval(idle)
      hold.abort()
    })
    // Callers get the error.
    this.stopped.catch(() => {})
  }

  get isInUse(): boolean {
    const usedUntil = Math.max(this.#polledAt + IDLE_MS, this.#workerSeenAt + WORKER_GAP_MS)
    return this.#consumer.delivering.isBusy || now() < usedUntil
  }

  /** Returns undefined if the run has ended. */
  async request(request: PullRequest, signal: AbortSignal | undefined): Promise<OwnerReply> {
    this.#calledAt = now()
    const value = await this.#reply(request, signal)
    this.#calledAt = now()
    if (value !== undefined) return { value }
    if (!signal?.aborted) await this.stopped
    return undefined
  }

  async #reply(
    request: PullRequest,
    signal: AbortSignal | undefined,
  ): Promise<PullReplies[PullRequest['to']] | undefined> {
    const leasing = this.#consumer.delivering
    if (request.to === 'isInUse') return this.isInUse
    if (request.to === 'settle') {
      if (request.leaving !== undefined) this.#workerSeenAt = Number.NEGATIVE_INFINITY
      else if (request.entries[0]?.leaseId !== undefined) this.#workerSeenAt = now()
      const results = await leasing.settle(request)
      if (results && request.leaving !== undefined) await this.#consumer.saved()
      return results && { results, ...this.#status }
    }
    if (request.worker === undefined) {
      this.#polledAt = now()
      await within(READING_MS, this.#consumer.readTo(request.upTo), undefined)
    } else if (request.worker.selection !== this.#selection) {
      throw consumerRunning(request.name, undefined, 'elsewhere')
    }
    const grants = await leasing.receive(request, signal)
    if (request.worker === undefined) this.#polledAt = now()
    else if (!signal?.aborted) this.#workerSeenAt = now()
    return grants && { grants, ...this.#terms, ...this.#status }
  }

  get #status(): Status {
    return { position: this.#consumer.position, live: this.#consumer.live }
  }

  /** Never rejects. */
  async stop(): Promise<void> {
    await this.#consumer.end()
    await this.stopped.catch(() => {})
  }
}

function throwUnlessNameLost(error: unknown): void {
  if (!hasCode(error, 'ERR_CONSUMER_RUNNING')) throw error
}
