// `projectInto()`: keeps the tables of another database up to date with the log, and applies each event exactly once.
//
// Processes can be killed or frozen at any moment, and the reply to a commit can be lost. One rule makes that safe: a
// batch of events is committed together with its checkpoint, and only if the database still has the previous
// checkpoint.
//
// This folder contains no SQL, which is in `src/sql/`. This file has the object that programs get, `runner.ts` the main
// loop, `tables.ts` the transactions, and `replays.ts` follows deletions and erasures.
// docs/internals/sql.md explains the design.

import { inspect } from 'node:util'
import { bucketDurability } from '../../bucket/store/durability.js'
import { CLOSING_MS } from '../../consumers/options.js'
import type { StoreContext } from '../../core/context.js'
import { messageOf } from '../../core/errors/describe.js'
import {
  closed,
  coded,
  forbidden,
  forbiddenIfLimited,
  invalidArgument,
  isBucketUnavailable,
  projectionClosed,
} from '../../core/errors/errors.js'
import { warn } from '../../core/health/warnings.js'
import { offAbort, onAbort } from '../../core/loop/abort.js'
import { KeepAlive } from '../../core/loop/alive.js'
import { wait } from '../../core/loop/platform.js'
import { within } from '../../core/loop/time.js'
import { Waiters } from '../../core/loop/waiters.js'
import { formatForInspect, type InspectArguments } from '../../core/read/inspection.js'
import { refuseInvalidFilters } from '../../core/read/query.js'
import type { Session } from '../../core/read/session.js'
import { waitUpTo } from '../../core/read/up-to.js'
import { strictMethods } from '../../core/validate/arity.js'
import { entityName } from '../../core/validate/entity-name.js'
import { boolean, readFields } from '../../core/validate/options.js'
import { personalData } from '../../personal/hook.js'
import type { SqlProjection } from '../../types/index.js'
import type { OpenTarget } from '../statements/target.js'
import { definitionOf, digestOfMatch, type ProjectionDefinition } from './options.js'
import { Replays } from './replays.js'
import { POLL_MS, Runner } from './runner.js'
import { Tables } from './tables.js'

const BUCKET_RETRY_MS = 500

const CALL = 'projectInto()'

export async function projectInto(
  context: StoreContext,
  openTarget: OpenTarget<unknown>,
  options: unknown,
  vault: Session | undefined,
): Promise<SqlProjection> {
  const named = definitionOf(options)
  const { session, info, shutdown } = context
  const stored = session.toKeep(named.filters, 'options.match')
  const filters = personalData(session)?.forWriter(
    stored,
    'options.match',
    'a projection into SQL',
    'waits',
  )
  const definition = { ...named, filters: filters ?? stored }
  refuseInvalidFilters(session, definition.filters)
  if (shutdown.isClosing) throw closed()
  // Check permissions now. The lease would be refused too, but only after `reset` had emptied the tables.
  if (context.access.isLimited) throw forbiddenIfLimited(CALL, 'append')
  if (context.access.hasReadToken) throw forbidden(CALL, 'append', 'read')
  if (info.readOnly) {
    const message = `${CALL} needs a lease from the store's writer, but the store is read-only: open it with shared: true instead.`
    throw coded('ERR_READ_ONLY', message, {})
  }
  if (bucketDurability(context).appliesToDelivery(definition.durability))
    bucketDurability(context).refuseIfUnavailable()
  definition.signal?.throwIfAborted()
  return ExternalProjection.begin(context, definition, openTarget, vault)
}

class ExternalProjection implements SqlProjection {
  readonly stopped: Promise<void>
  readonly #context: StoreContext
  readonly #definition: ProjectionDefinition
  readonly #tables: Tables
  readonly #runner: Runner
  readonly #replays: Replays
  readonly #waiters = new Waiters<{ isReached(): boolean }>()
  readonly #alive = new KeepAlive()
  #keepsAlive = true
  /**
   * The highest position for which `upTo()` has resolved. It is past the checkpoint if the last events did not match.
   */
  #reached = -1
  /** The position of the checkpoint when it was last read. */
  #saved = -1
  #failure: { readonly error: unknown } | undefined
  #hasBegun = false
  #stop!: () => void

  static async begin(
    context: StoreContext,
    definition: ProjectionDefinition,
    openTarget: OpenTarget<unknown>,
    vault: Session | undefined,
  ): Promise<SqlProjection> {
    const projection = new ExternalProjection(context, definition, openTarget, vault)
    await Promise.race([projection.#runner.begun, projection.stopped])
    definition.signal?.throwIfAborted()
    projection.#throwIfEnded()
    projection.#hasBegun = true
    return projection
  }

  private constructor(
    context: StoreContext,
    definition: ProjectionDefinition,
    openTarget: OpenTarget<unknown>,
    vault: Session | undefined,
  ) {
    this.#context = context
    this.#definition = definition
    this.#tables = new Tables(
      context,
      definition,
      openTarget(definition.name, digestOfMatch(definition.filters), (fault) =>
        this.#runner.onFault(fault),
      ),
      () => this.#onCheckpoint(),
    )
    this.#replays = new Replays(context, definition, this.#tables, vault)
    this.#runner = new Runner(context, definition, this.#tables, this.#replays)
    this.stopped = this.#run()
    // An old process that a rolling deployment supersedes must not crash. It gets a warning, and `upTo()` rejects.
    this.stopped.catch(() => {})
  }

  get consumer(): string {
    return this.#runner.consumer
  }

  get active(): boolean {
    return this.#runner.isActive
  }

  get position(): number {
    return Math.max(this.#runner.status().position, this.#reached)
  }

  get live(): boolean {
    return this.#runner.isLive
  }

  async upTo(target?: unknown, options?: unknown): Promise<void> {
    this.#throwIfEnded()
    return await waitUpTo(this.#context.session, target, options, (position, signal) =>
      this.#upTo(position, signal),
    )
  }

  async #upTo(wanted: number, signal: AbortSignal | undefined): Promise<void> {
    // Deletions and erasures come first, because they may cause a rebuild.
    const removals = await this.#replays.look()
    const hasRemovals = () => this.#replays.has(removals)
    while (!hasRemovals()) {
      this.#runner.hurry()
      if (!this.#tables.isClosing) await this.#waitFor(hasRemovals)
      signal?.throwIfAborted()
      this.#throwIfEnded()
    }
    // Wait for the first matching event that the tables lack, because the checkpoint need not pass events that do not
    // match. The search is repeated, since that event may be deleted meanwhile.
    for (;;) {
      const missing = await this.#tables.firstMissing(wanted).catch((error: unknown) => {
        if (!isBucketUnavailable(error)) throw error
        return null
      })
      if (missing === undefined) break
      if (missing === null) await wait(BUCKET_RETRY_MS)
      else if (this.#tables.position < missing && !this.#tables.isClosing)
        await this.#waitFor(() => this.#tables.position >= missing)
      signal?.throwIfAborted()
      this.#throwIfEnded()
    }
    if (this.#runner.fault) throw this.#runner.fault.error
    this.#reached = Math.max(this.#reached, wanted)
  }

  async replay(given: unknown, options?: unknown): Promise<void> {
    const entity = entityName(given, 'replay')
    const fields = readFields(options ?? {}, 'options', ['partial'])
    const partial = boolean(fields.partial ?? false, 'options.partial')
    const { remove } = this.#definition
    if (typeof remove === 'string') {
      const problem = `is '${remove}', but replay() needs a function: raise the revision to rebuild the tables`
      throw invalidArgument('options.remove', problem)
    }
    this.#throwIfEnded()
    await new Promise<void>((resolve, reject) => {
      this.#runner.requests.push({ entity, partial, resolve, reject })
      this.#runner.hurry()
    })
  }

  ref(): this {
    this.#keepsAlive = true
    return this.#applyKeepsAlive()
  }

  unref(): this {
    this.#keepsAlive = false
    return this.#applyKeepsAlive()
  }

  async close(): Promise<void> {
    this.#stop()
    await this.stopped.catch(() => {})
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close()
  }

  [inspect.custom](...inspecting: InspectArguments): string {
    const fieldsOf = (): object => {
      const { consumer, active, position, live } = this
      return {
        consumer,
        active,
        position,
        live,
        closed: this.#tables.isClosing,
        error: this.#failure?.error,
      }
    }
    return formatForInspect('SqlProjection', fieldsOf, inspecting)
  }

  async #run(): Promise<void> {
    const { name, signal } = this.#definition
    const stopping = new Promise<void>((resolve) => {
      this.#stop = () => {
        this.#tables.isClosing = true
        this.#runner.task.stop()
        this.#waiters.resolve(() => true)
        resolve()
      }
    })
    const unregister = this.#context.shutdown.add('consumers', () => this.close())
    onAbort(signal, this.#stop)
    this.#applyKeepsAlive()
    const running = this.#runner.run().catch((error: unknown) => {
      if (!this.#tables.isClosing) this.#failure = { error }
      this.#stop()
    })
    await stopping
    // An unresponsive database must not keep the program from exiting.
    await within(CLOSING_MS, running, undefined)
    this.#tables.close()
    for (const { reject } of this.#runner.requests.splice(0)) reject(this.#endingError())
    await this.#runner.releaseLease()
    offAbort(signal, this.#stop)
    unregister()
    this.#applyKeepsAlive()
    if (this.#failure === undefined) return
    const { error } = this.#failure
    if (this.#hasBegun)
      warn(
        'TETRALOG_HANDLER_FAILED',
        `The projection '${name}' stopped. ${this.#runner.stopMessage ?? messageOf(error)}`,
      )
    throw error
  }

  /** Waits until the tables' row meets a condition, but for at most `POLL_MS`. */
  async #waitFor(isReached: () => boolean): Promise<void> {
    const want = { isReached }
    const reached = this.#waiters.add(want)
    this.#runner.setAwaited(true)
    await within(POLL_MS, reached, undefined)
    this.#waiters.resolve((one) => one === want)
    if (this.#waiters.size === 0) this.#runner.setAwaited(false)
  }

  #onCheckpoint(): void {
    const { position } = this.#tables
    // The checkpoint moves back if the database was restored from a backup.
    if (position < this.#saved) this.#reached = -1
    this.#saved = position
    this.#waiters.resolve((want) => want.isReached())
  }

  #throwIfEnded(): void {
    if (this.#tables.isClosing) throw this.#endingError()
  }

  #endingError(): unknown {
    if (this.#failure !== undefined) return this.#failure.error
    return this.#context.shutdown.isClosing ? closed() : projectionClosed()
  }

  #applyKeepsAlive(): this {
    this.#alive.set(this.#keepsAlive && !this.#tables.isClosing)
    return this
  }
}

strictMethods(ExternalProjection.prototype, ['upTo', 'replay', 'ref', 'unref', 'close'])
