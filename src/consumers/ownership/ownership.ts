// The owner's side of the ownership protocol, for handlers, pull consumers and SQL projections alike. It asks the writer
// for a name, has a run while the writer says so, and is on standby otherwise.

import type { StoreContext } from '../../core/context.js'
import { isLogReplaced } from '../../core/errors/error-data.js'
import { hasCode, isBucketUnavailable, isUnreachable } from '../../core/errors/errors.js'
import { invariant } from '../../core/errors/invariant.js'
import { bindAsyncContext } from '../../core/loop/context.js'
import { Mutex } from '../../core/loop/mutex.js'
import { now } from '../../core/loop/platform.js'
import { isTemporary, longWait, Task } from '../../core/loop/task.js'
import { within } from '../../core/loop/time.js'
import { TIMEOUTS } from '../../core/loop/timeouts.js'
import { GET_CONSUMER, HOLD_CONSUMER } from '../calls.js'
import type { Owner } from '../state/records.js'
import type { ConsumerRequest, OwnerCall, OwnerReply, OwnerRequest } from './protocol.js'

/** How long closing waits for a remote writer to confirm that the name is free. */
const RELEASE_MS = 3000
/** A run can start although the bucket is down. If it lasts this long, which a failing read does not, the outage is over. */
const STABLE_MS = 30_000

/** Each state, with those that can follow it. */
const NEXT = {
  /** The writer has not answered yet. */
  asking: ['starting', 'standby', 'closing'],
  standby: ['starting', 'closing'],
  /** The saved state is being loaded. */
  starting: ['running', 'interrupted', 'closing'],
  running: ['standby', 'interrupted', 'closing'],
  /** A start or a run has failed, and the writer has not taken the name away yet. */
  interrupted: ['starting', 'standby', 'closing'],
  /** The last run is ending, and the name is released after it. */
  closing: ['closed'],
  closed: [],
} as const
type State = keyof typeof NEXT

/** One period in which an owner works, from its saved state. */
export interface Run {
  /** Rejects with the error that ended the run, or with that of its last save. */
  readonly stopped: Promise<void>
  /** Why it cannot save. */
  problem(): string | undefined
  answer(request: ConsumerRequest): Promise<OwnerReply>
  /** Resolves after its last save. It never rejects. */
  end(limitMs?: number): Promise<void>
}

/** What an owner does with its name. */
export interface Role<R extends Run> {
  readonly context: StoreContext
  readonly name: string
  readonly owner: Owner
  /** Replaces the call `HOLD_CONSUMER`, for an owner inside the writer. */
  hold?(call: OwnerCall): Promise<void>
  /** Set if the ownership ends with its first run, or instead of going on standby. */
  readonly runsOnce?: boolean
  /** Loads the saved state, and returns a function that starts the run. Nothing may be saved once `lost` is aborted. */
  prepare(lost: AbortSignal): Promise<() => R>
  standBy?(): Promise<void>
  /** Called after the server was restored, before the name is asked for again. A lasting error fails the ownership. */
  checkRestored?(): Promise<void>
  /** Called just before `begun` resolves. If it throws, the ownership fails. */
  onBegin?(): void
  /** Awaited after the last run has ended, before the name is released. It must not reject. */
  onLeave?: (() => Promise<void>) | undefined
  /** Called after each change of state. `left` is the run that has just been given up. */
  onChange?(left: R | undefined): void
}

/** Whether an error ends only the current run. The consumer then resumes from its saved state, here or elsewhere. */
export const isInterruption = (error: unknown): boolean =>
  isUnreachable(error) ||
  isLogReplaced(error) ||
  isBucketUnavailable(error) ||
  hasCode(error, 'ERR_JOURNAL') ||
  hasCode(error, 'ERR_CONSUMER_RUNNING')

type Ask = (request: OwnerRequest) => Promise<OwnerReply>
type Failure = { readonly error: unknown } | undefined

export class Ownership<R extends Run> {
  /** Resolves once the owner is running or on standby, or has been closed before that. */
  readonly begun: Promise<void>
  /** Settles when the name has been released. It rejects with the error that ended the ownership. */
  readonly ended: Promise<void>
  /** The run, from the state `running` until it is given up. Closing keeps it. */
  run: R | undefined
  /** Resolves when the run that was told to stand by has ended. Until then its handlers may run, so closing waits. */
  #leaving: Promise<void> | undefined
  readonly #role: Role<R>
  #state: State = 'asking'
  /** Stopping this task ends the call `HOLD_CONSUMER`, which releases the name. */
  readonly #task: Task
  /** Aborted if that call fails, because the checkpoint may then belong to a log that no longer exists. */
  #lost = new AbortController()
  readonly #transitions = new Mutex()
  /** Undefined once `begun` has resolved. */
  #begin: (() => void) | undefined
  #finish!: (done: Promise<void>) => void

  constructor(role: Role<R>) {
    const { name } = role
    this.#role = role
    const waiting = longWait(`The consumer '${name}' cannot run, and keeps trying.`)
    this.#task = new Task({ backoff: [20, 1000], waiting })
    this.ended = new Promise((resolve) => {
      this.#finish = resolve
    })
    this.begun = new Promise((resolve, reject) => {
      this.#begin = resolve
      this.ended.then(resolve, reject)
    })
    this.#hold(bindAsyncContext((request: OwnerRequest) => this.#answer(request)))
  }

  #hold(ask: Ask): void {
    const role = this.#role
    const { context, name, owner } = role
    const call = { signal: this.signal, ask }
    const holding = role.hold?.(call) ?? context.writer.call(HOLD_CONSUMER, { name, owner }, call)
    holding.catch((error: unknown) => {
      this.#lost.abort(error)
      if (isLogReplaced(error)) void this.#transition(() => this.#holdAgain(ask))
      else this.fail(error)
    })
  }

  /** After a restore, drops the run without a save. The next one starts from what the restored server has. */
  async #holdAgain(ask: Ask): Promise<void> {
    if (this.isClosing) return
    await this.#leave()
    await this.#task.retry(
      async () => this.#role.checkRestored?.(),
      (error) => isLogReplaced(error) || isTemporary(error),
    )
    if (this.isClosing) return
    this.#lost = new AbortController()
    this.#hold(ask)
  }

  get isRunning(): boolean {
    return this.#state === 'running'
  }

  get isClosing(): boolean {
    return this.#state === 'closing' || this.#state === 'closed'
  }

  /** Aborted when the name is released. */
  get signal(): AbortSignal {
    return this.#task.signal
  }

  /** Ends the run and releases the name. It never rejects. */
  async close(limitMs?: number): Promise<void> {
    this.#close(undefined, limitMs)
    await this.ended.catch(() => {})
  }

  fail(error: unknown): void {
    this.#close({ error })
  }

  #enter(state: State, run?: R): void {
    const next: readonly State[] = NEXT[this.#state]
    invariant(next.includes(state), `an owner goes from ${this.#state} to ${state}`)
    const left = run === undefined ? this.run : undefined
    this.#state = state
    this.run = run
    this.#role.onChange?.(left)
  }

  async #answer(request: OwnerRequest): Promise<OwnerReply> {
    if ('given' in request) {
      // Without a reply, a compaction would overrule the run that is about to begin, which would then repeat events.
      if (request.to === 'passDeleted' && this.#state === 'starting')
        await within(
          TIMEOUTS.ownerReply,
          this.#transitions.run(() => {}),
          undefined,
        )
      // The run that is about to begin may have read the earlier value.
      if (request.to === 'readPause' && this.#state === 'starting') {
        const reading = this.#transitions.run(() => {}).then(() => this.run?.answer(request))
        return within(TIMEOUTS.ownerReply, reading, undefined)
      }
      const reply = await this.run?.answer(request)
      const problem =
        request.to === 'progress' && (this.run ? this.run.problem() : this.#task.status)
      return problem ? { value: reply?.value, problem } : reply
    }
    await this.#transition(request.to === 'run' ? () => this.#start() : () => this.#standBy())
    return undefined
  }

  #transition(change: () => Promise<void> | undefined): Promise<void> {
    return this.#transitions.run(change).catch((error: unknown) => this.fail(error))
  }

  async #start(): Promise<void> {
    // An owner that has reconnected in time keeps its run. It may have missed a pause, or the end of one.
    if (this.isRunning) void this.run?.answer({ to: 'readPause', given: undefined })
    if (this.isRunning || this.isClosing) return
    this.#enter('starting')
    let startRun: () => R
    try {
      startRun = await this.#role.prepare(this.#lost.signal)
    } catch (error) {
      return this.#interrupt(error, isInterruption(error) || isTemporary(error))
    }
    if (this.isClosing) return
    this.#announce()
    const [run, beganAt] = [startRun(), now()]
    this.#enter('running', run)
    run.stopped.then(
      () => this.run === run && this.#close(undefined),
      (error: unknown) => {
        if (!isBucketUnavailable(error) || now() - beganAt > STABLE_MS) this.#task.succeeded()
        if (this.run === run) this.#interrupt(error, isInterruption(error))
      },
    )
  }

  #interrupt(error: unknown, mayPass: boolean): void {
    if (this.isClosing) return
    // After a refused save, the writer tells the owner to stand by.
    const isRefused = hasCode(error, 'ERR_CONSUMER_RUNNING')
    // A caller that still waits for `begun` gets the error instead.
    if (this.#role.runsOnce || !(isRefused || (mayPass && this.#begin === undefined))) {
      this.fail(error)
      return
    }
    this.#enter('interrupted')
    if (isRefused) return
    const startAgain = () => (this.#state === 'interrupted' ? this.#start() : undefined)
    void this.#task.backOff(error).then(() => this.#transition(startAgain))
  }

  /** Once this resolves, the writer may accept saves again. So it waits for the last one from the old memory. */
  async #standBy(): Promise<void> {
    const { run } = this
    if (this.#role.runsOnce) this.#close(undefined)
    if (this.isClosing) return run?.end()
    void this.#leave()
    try {
      await this.#role.standBy?.()
      if (!this.isClosing) this.#announce()
    } finally {
      await this.#leaving
    }
  }

  #leave(): Promise<void> | undefined {
    const { run } = this
    if (this.#state !== 'standby') this.#enter('standby')
    this.#task.succeeded()
    this.#leaving = run?.end()
    return this.#leaving
  }

  #announce(): void {
    if (this.#begin === undefined) return
    this.#role.onBegin?.()
    this.#begin()
    this.#begin = undefined
  }

  #close(failure: Failure, limitMs?: number): void {
    void this.run?.end(limitMs)
    if (this.isClosing) return
    this.#enter('closing', this.run)
    this.#finish(this.#release(failure))
  }

  async #release(failure: Failure): Promise<void> {
    const { access, writer, session } = this.#role.context
    const ofLastSave = await this.run?.stopped.then(
      () => undefined,
      (error: unknown) => (isInterruption(error) ? undefined : { error }),
    )
    if (this.#leaving !== undefined) await this.#leaving
    if (this.#role.onLeave !== undefined) await this.#role.onLeave()
    const wasOwner = this.run !== undefined && !this.#lost.signal.aborted
    this.#task.stop()
    // The writer handles calls in order, so its reply to any later call proves that the name is free.
    if (wasOwner && access.mode !== 'embedded' && session.health.problem === undefined)
      await within(RELEASE_MS, writer.call(GET_CONSUMER, ''), undefined).catch(() => {})
    this.#enter('closed', this.run)
    const end = failure ?? ofLastSave
    if (end !== undefined) throw end.error
  }
}
