// The second argument of a handler. Its `append()` and `execute()` are idempotent, because they derive their event ids
// from the consumer and the handled event. A redelivered event therefore appends nothing new, except that it may store
// other facts after an attempt that has thrown.

import { inspect } from 'node:util'
import { APPEND_OPTIONS } from '../../core/append/append-options.js'
import { describe, isRecord } from '../../core/errors/describe.js'
import { invalidArgument, TetralogError } from '../../core/errors/errors.js'
import { DECRYPTS } from '../../core/health/warnings.js'
import { stringifyJson } from '../../core/loop/platform.js'
import { isThenable } from '../../core/loop/thenable.js'
import { asStored } from '../../core/read/event.js'
import { formatForInspect, type InspectArguments } from '../../core/read/inspection.js'
import { readHead } from '../../core/read/single-events.js'
import { refuseExtraArguments } from '../../core/validate/arity.js'
import { refuseUnknownKeys } from '../../core/validate/options.js'
import { execute } from '../../folds/commands/execute.js'
import { isJointCall } from '../../folds/commands/joint/members.js'
import { asEffects } from '../../lineage/members.js'
import { dataKeys } from '../../personal/hook.js'
import { HandlerAttempt } from '../../personal/read/key-use.js'
import { keyOfEvent } from '../../personal/read/payloads.js'
import { fieldChecks } from '../../schemas/payloads/payload-schemas.js'
import type { Delivery, Execute, RecordedEvent } from '../../types/index.js'
import { type StepOwner, withStepKey } from '../step-keys.js'
import { appendStep, type FailedUpTo } from './step-appends.js'

type Handler = (event: RecordedEvent, delivery: Delivery) => unknown

/** The consumer on whose behalf a delivery appends. */
export interface DeliveryOwner extends StepOwner {
  /** The option `lineage`: appended events name the handled event as their cause. */
  readonly lineage: boolean
}

/** The delivery whose handler is on the call stack. It is set only until the handler's first `await`. */
let current: EventDelivery | undefined

/** Returns the delivery of the handler that is calling, if that handler has not yet reached its first `await`. */
export function currentDelivery(): EventDelivery | undefined {
  return current
}

/** Starts to track an attempt at an event, if the store has encryption. */
export function trackAttempt(
  { session }: DeliveryOwner['context'],
  event: RecordedEvent,
): HandlerAttempt | undefined {
  const keys = dataKeys(session)
  return keys && new HandlerAttempt(keys, keyOfEvent(event))
}

export class EventDelivery implements Delivery {
  readonly attempt: number
  readonly #origin: DeliveryOwner
  readonly #event: RecordedEvent
  /**
   * Created on first use, because most handlers ignore `signal`, and a controller costs more than handling an event.
   */
  #controller: AbortController | undefined
  #reason: unknown
  /** The steps that this attempt has started. */
  #steps: Set<string> | undefined
  #tracked: HandlerAttempt | undefined
  readonly #failedUpTo: FailedUpTo
  /** The last position that this attempt has appended, or -1. */
  #lastPosition = -1
  /** How many of its appends may be stored at a position that it does not know. */
  #uncertain = 0
  #appends: Promise<unknown>[] | undefined

  constructor(
    origin: DeliveryOwner,
    event: RecordedEvent,
    attempt: number,
    failedUpTo: FailedUpTo = -1,
  ) {
    this.#failedUpTo = failedUpTo
    this.#origin = origin
    this.#event = event
    this.attempt = attempt
  }

  get position(): number {
    return this.#event.position
  }

  /** Whether `appendedUpTo` needs `locateAppends()` first. */
  get hasUncertainAppends(): boolean {
    return this.#uncertain > 0
  }

  /**
   * Waits for the appends that a failed attempt has left running. One whose outcome stays unknown is at most at the
   * head, and those of the next attempt will be after it.
   */
  async locateAppends(): Promise<void> {
    await Promise.allSettled(this.#appends ?? [])
    if (this.#uncertain === 0) return
    const { session, queue } = this.#origin.context
    try {
      await queue.settledBefore(queue.sequence)
      await session.catchUp?.()
      this.#lastPosition = Math.max(this.#lastPosition, await readHead(session))
    } catch {
      // If such an append was stored, its decision stands, as it does after a crash.
    }
  }

  /** The last position that this attempt or an earlier, failed one may have appended. */
  get appendedUpTo(): number | undefined {
    const position = Math.max(
      typeof this.#failedUpTo === 'number' ? this.#failedUpTo : -1,
      this.#lastPosition,
    )
    return position < 0 ? undefined : position
  }

  [inspect.custom](...inspecting: InspectArguments): string {
    const fieldsOf = (): object => {
      return { consumer: this.#origin.name, position: this.position, attempt: this.attempt }
    }
    return formatForInspect('Delivery', fieldsOf, inspecting)
  }

  isFor({ context, name }: Pick<DeliveryOwner, 'context' | 'name'>): boolean {
    return this.#origin.context === context && this.#origin.name === name
  }

  /** Calls the handler with the event, and makes this the current delivery for the synchronous part of the call. */
  handTo(handler: Handler, tracked: HandlerAttempt | undefined): unknown {
    this.#tracked = tracked
    const event = asStored(this.#event)
    fieldChecks(this.#origin.context)?.admit(event)
    const before = current
    current = this
    try {
      return handler(event, this)
    } finally {
      current = before
    }
  }

  /** Makes a handler run in the context of its attempt. It must be wrapped before it is bound to any other context. */
  static tracking(handler: Handler): Handler {
    const call: Handler = (event, delivery) => {
      const result = handler(event, delivery)
      // A lazy thenable starts its work when it is awaited, which has to be in that context too.
      return isThenable(result) ? Promise.resolve(result) : result
    }
    return (event, delivery) => {
      const tracked = (delivery as EventDelivery).#tracked
      return tracked ? tracked.run(call, event, delivery) : handler(event, delivery)
    }
  }

  /** Tells adapters whether the attempt has used personal data so far. */
  [DECRYPTS](): boolean {
    return this.#tracked?.use !== undefined
  }

  get signal(): AbortSignal {
    if (this.#controller === undefined) {
      this.#controller = new AbortController()
      if (this.#reason !== undefined) this.#controller.abort(this.#reason)
    }
    return this.#controller.signal
  }

  abort(reason: unknown): void {
    this.#reason = reason
    this.#controller?.abort(reason)
  }

  // `append` and `execute` are fields, so that handlers can destructure them, and tests can replace them.
  append: Delivery['append'] = async (...args) => {
    refuseExtraArguments('append', args, 2)
    const [events, options] = args
    if (options != null && !isRecord(options)) {
      throw invalidArgument('options', `must be a plain object, not ${describe(options)}`)
    }
    const { step = '', ...rest } = options ?? {}
    refuseUnknownKeys(rest, 'options', ['step', ...APPEND_OPTIONS])
    if (typeof step !== 'string') {
      throw invalidArgument('options.step', `must be a string, not ${describe(step)}`)
    }
    const { context } = this.#origin
    this.#uncertain++
    try {
      const appending = this.#runStep('options.step', step, (idempotencyKey) =>
        appendStep(context, idempotencyKey, this.#failedUpTo, this.#effects(events), rest),
      )
      this.#appends ??= []
      this.#appends.push(appending)
      const receipt = await appending
      this.#lastPosition = Math.max(this.#lastPosition, receipt.lastPosition)
      this.#uncertain--
      return receipt
    } catch (error) {
      if (error instanceof TetralogError && error.written === false) this.#uncertain--
      throw error
    }
  }

  execute = ((...args: unknown[]): Promise<unknown> => {
    const over = args[1]
    const options = args[isJointCall(args) ? 2 : 3] as { readonly id?: unknown } | undefined
    // The entity is part of the step, so commands on different entities need no `id`.
    const step = ['execute', options?.id ?? null, typeof over === 'string' ? over : null]
    const amend = (decision: unknown) => this.#effects(decision)
    return this.#runStep('options.id', step, (idempotencyKey) =>
      execute(this.#origin.context, args, { idempotencyKey, amend }),
    )
  }) as Execute

  #effects(events: unknown): unknown {
    return this.#origin.lineage ? asEffects(events, this.#event) : events
  }

  /**
   * Runs `act` with the idempotency key for this event and step. Using a step twice in one attempt is an error, because
   * the second call would silently do nothing. `argument` is the option to name in that error.
   */
  async #runStep<T>(
    argument: string,
    step: unknown,
    act: (idempotencyKey: Uint8Array) => Promise<T>,
  ): Promise<T> {
    const name = stringifyJson(step)
    this.#steps ??= new Set()
    if (this.#steps.has(name)) {
      throw invalidArgument(
        argument,
        'is the same as in an earlier call of this handler, or missing in both: pass a different one to each call',
      )
    }
    this.#steps.add(name)
    try {
      return await withStepKey(this.#origin, this.#event, step, act)
    } catch (error) {
      this.#steps.delete(name)
      throw error
    }
  }
}
