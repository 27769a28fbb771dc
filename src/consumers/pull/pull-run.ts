// One run of a pull consumer. It lives in the writer, and owns the consumer's name just as a process with a handler
// would.

import type { WriterContext } from '../../core/context.js'
import { consumerRunning, hasCode } from '../../core/errors/errors.js'
import { clearInterval, now, setInterval } from '../../core/loop/platform.js'
import { within } from '../../core/loop/time.js'
import { consumerOwners } from '../ownership/owners.js'
import { Ownership } from '../ownership/ownership.js'
import type { OwnerReply } from '../ownership/protocol.js'
import { LogConsumer } from '../run/consumer.js'
import { newOwner, prepare } from '../run/start.js'
import type { PullDefinition, PullReplies, PullRequest, PullStatus, ReceiveReply } from './calls.js'
import { LeaseDispatcher } from './lease-dispatcher.js'
import { pullPolicyOf, selectionOf } from './options.js'
import { describeOutdated, refusalOfOutdated } from './outdated.js'

/** A run ends after it has been unused for this long. The next call starts a new one. */
const IDLE_MS = 10_000
/** How long `receive()` waits for the run to read the events that were appended before the call. */
const READING_MS = 2000

export class PullRun {
  /** Resolves when the checkpoint is saved and the name is released. Rejects with the error that ended the run, if any. */
  readonly stopped: Promise<void>
  readonly #consumer: LogConsumer<LeaseDispatcher>
  readonly #selection: string
  readonly #isCurrent: () => Promise<boolean>
  readonly #terms: Pick<
    ReceiveReply,
    'leaseMs' | 'generation' | 'durability' | 'nodeLease' | 'isLimited'
  >
  /** The error for each `receive()`, once an upcast has outdated the definition. */
  #refusal: Error | undefined
  #calledAt = now()
  /** The time of the last `receive()`. Unlike workers, its callers need not have a request open at all times. */
  #polledAt = Number.NEGATIVE_INFINITY

  /** Takes the name, and then calls `define` and starts the run. Returns undefined if the name has another owner. */
  static async start(
    context: WriterContext,
    name: string,
    define: () => Promise<PullDefinition>,
    leaseOf: () => Promise<string | undefined> | undefined,
  ): Promise<PullRun | undefined> {
    const owner = newOwner()
    let started: Promise<PullRun> | undefined
    const ownership = new Ownership<LogConsumer>({
      ...{ context, name, owner, runsOnce: true },
      hold: (call) => consumerOwners(context).hold(name, owner, call),
      async prepare() {
        const definition = await define()
        const { order, due } = definition
        const pull = pullPolicyOf(definition)
        const options = {
          ...pull,
          order,
          due,
          concurrency: Infinity,
          maxHandlers: Infinity,
          lineage: false,
        }
        // `prepare()` saves under this lease, so it fails if another node has taken over.
        const nodeLease = await leaseOf()
        const job = { ...definition, context, owner, options }
        const prepared = await prepare(job, definition.worker !== 'standby')
        const { origin, earlier } = prepared
        const terms = { generation: origin.generation, nodeLease }
        const isCurrent = async () => {
          await context.session.catchUp?.()
          return nodeLease === (await leaseOf())
        }
        return () => {
          const consumer = new LogConsumer(
            prepared,
            pull,
            (own) => new LeaseDispatcher(own, pull, earlier),
          )
          const run = new PullRun(consumer, definition, terms, ownership, isCurrent)
          started = earlier === undefined ? Promise.resolve(run) : run.#inherit()
          return consumer
        }
      },
    })
    try {
      await ownership.begun
      return await started
    } catch (error) {
      await ownership.close()
      return void throwUnlessNameLost(error)
    }
  }

  private constructor(
    consumer: LogConsumer<LeaseDispatcher>,
    definition: PullDefinition,
    run: Pick<ReceiveReply, 'generation' | 'nodeLease'>,
    { ended }: Ownership<LogConsumer>,
    isCurrent: () => Promise<boolean>,
  ) {
    this.#isCurrent = isCurrent
    this.#consumer = consumer
    this.#selection = selectionOf(definition)
    const { leaseMs, durability, globalConcurrency, rateLimit } = definition.pull
    const isLimited = (globalConcurrency ?? rateLimit) !== undefined
    this.#terms = { ...run, leaseMs, durability, isLimited }
    consumer.keepAlive(false)
    const idle = setInterval(() => {
      if (!this.isInUse && now() - this.#calledAt >= IDLE_MS) void this.stop()
    }, IDLE_MS / 4).unref()
    const stopWatching = this.#watchUpcasts(definition)
    this.stopped = ended.catch(throwUnlessNameLost).finally(() => {
      clearInterval(idle)
      stopWatching()
    })
    // The error reaches callers through `request()`, so it is not an unhandled rejection.
    this.stopped.catch(() => {})
  }

  /** Takes over the leases of the previous run. */
  async #inherit(): Promise<this> {
    await this.#consumer.catchUp(this.#consumer.state.context.session.native.newest())
    await this.#consumer.delivery.inherit()
    return this
  }

  get isInUse(): boolean {
    const { isBusy, workers } = this.#consumer.delivery
    return isBusy || workers.length > 0 || now() < this.#polledAt + IDLE_MS
  }

  /** Handles one request. Returns undefined if the run has ended. */
  async request(request: PullRequest, signal: AbortSignal | undefined): Promise<OwnerReply> {
    if (request.to === 'receive' && this.#refusal !== undefined) {
      // Another node may have taken over, with a corrected filter.
      const refusal = this.#refusal
      if (await this.#isCurrent()) throw refusal
      return undefined
    }
    this.#calledAt = now()
    const value = await this.#reply(request, signal)
    this.#calledAt = now()
    if (value !== undefined) return { value }
    if (!signal?.aborted) await this.stopped
    return undefined
  }

  /**
   * Stops reading once the definition is outdated, because the checkpoint would pass the events that a corrected filter
   * matches. The run continues, so that leases can be settled. Returns a function that stops watching.
   */
  #watchUpcasts(definition: PullDefinition): () => void {
    const { conversions } = this.#consumer.state.context.session
    const check = (): void => {
      const wasOutdated = this.#refusal !== undefined
      this.#refusal = refusalOfOutdated(definition, conversions)
      if (this.#refusal !== undefined)
        this.#consumer.stopReading(describeOutdated(definition.name, this.#refusal))
      else if (wasOutdated) void this.stop()
    }
    check()
    return conversions.watch(check)
  }

  async #reply(
    request: PullRequest,
    signal: AbortSignal | undefined,
  ): Promise<PullReplies[PullRequest['to']] | undefined> {
    const dispatcher = this.#consumer.delivery
    if (request.to === 'isInUse')
      return request.byWorkers ? dispatcher.workers.length > 0 : this.isInUse
    if (request.to === 'settle') {
      const results = await dispatcher.settle(request)
      if (results && request.leaving !== undefined) await this.#consumer.saved()
      const failedUpTo =
        request.about === undefined ? undefined : dispatcher.failedUpTo(request.about)
      return results && { results, failedUpTo, ...this.#status }
    }
    if (request.worker === undefined) {
      this.#polledAt = now()
      await within(READING_MS, this.#consumer.catchUp(request.upTo), undefined)
    } else if (request.worker.selection !== this.#selection) {
      throw consumerRunning(request.name, undefined, 'elsewhere')
    }
    const grants = await dispatcher.receive(request, signal)
    if (request.worker === undefined) this.#polledAt = now()
    return grants && { grants, ...this.#terms, ...this.#status }
  }

  get #status(): PullStatus {
    return { position: this.#consumer.position, live: this.#consumer.live }
  }

  /** Ends the run and releases the name. It never rejects. */
  async stop(): Promise<void> {
    await this.#consumer.end()
    await this.stopped.catch(() => {})
  }
}

function throwUnlessNameLost(error: unknown): void {
  if (!hasCode(error, 'ERR_CONSUMER_RUNNING')) throw error
}
