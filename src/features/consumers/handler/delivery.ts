// The second argument of handlers: idempotent appends and decisions.

import { inspect } from 'node:util'
import { describe, isRecord } from '../../../base/describe.js'
import { invalidArgument } from '../../../base/errors.js'
import { stringifyJson } from '../../../base/platform.js'
import { refuseExtraArguments } from '../../../base/validate/arity.js'
import { refuseUnknownKeys } from '../../../base/validate/options.js'
import { APPEND_OPTIONS } from '../../../log/append/append-options.js'
import { appendOnce } from '../../../log/append/idempotency.js'
import type { StoreContext } from '../../../log/context.js'
import { asStored } from '../../../log/read/event.js'
import { type InspectArguments, shown } from '../../../log/read/inspection.js'
import type { Delivery, Execute, Fold, RecordedEvent } from '../../../types/index.js'
import { executeOn } from '../../folds/execute.js'
import { asEffects } from '../../lineage/members.js'

/** The consumer that an append is made for. */
export interface Origin {
  readonly context: StoreContext
  readonly name: string
  /** The number of its resets with `again`. Appends are deduplicated only within one generation. */
  readonly generation: number
  /** Whether what its handler appends names the handled event as its cause. */
  readonly lineage: boolean
}

/** Set only while a handler runs up to its first `await`, so whoever sees it was called by this handler. */
let present: EventDelivery | undefined

/** Returns what the handler got that has called. */
export function presentDelivery(): EventDelivery | undefined {
  return present
}

export class EventDelivery implements Delivery {
  readonly attempt: number
  readonly #origin: Origin
  readonly #event: RecordedEvent
  /** Made when it is asked for, because most handlers do not, and it costs more than handling an event. */
  #controller: AbortController | undefined
  #reason: unknown
  /** The steps that this attempt has done or begun. */
  #taken: Set<string> | undefined

  constructor(origin: Origin, event: RecordedEvent, attempt: number) {
    this.#origin = origin
    this.#event = event
    this.attempt = attempt
  }

  get position(): number {
    return this.#event.position
  }

  [inspect.custom](...inspecting: InspectArguments): string {
    const fieldsOf = (): object => {
      return { consumer: this.#origin.name, position: this.position, attempt: this.attempt }
    }
    return shown('Delivery', fieldsOf, inspecting)
  }

  isFor({ context, name }: Pick<Origin, 'context' | 'name'>): boolean {
    return this.#origin.context === context && this.#origin.name === name
  }

  /** Calls the handler. */
  handTo(handler: (event: RecordedEvent, delivery: Delivery) => unknown): unknown {
    const before = present
    present = this
    try {
      return handler(asStored(this.#event), this)
    } finally {
      present = before
    }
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

  // Getters, so that the functions can be taken off the delivery.
  get append(): Delivery['append'] {
    return async (...args) => {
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
      return this.#take('options.step', step, (idempotencyKey) =>
        appendOnce(this.#origin.context, idempotencyKey, this.#effects(events), rest),
      )
    }
  }

  get execute(): Execute {
    const call = (
      fold: Fold<unknown>,
      over: unknown,
      decide: unknown,
      options?: { readonly id?: unknown },
      ...extra: unknown[]
    ): Promise<unknown> => {
      // Decisions on several entities need no ids of their own.
      const step = ['execute', options?.id ?? null, typeof over === 'string' ? over : null]
      return this.#take('options.id', step, (idempotencyKey) =>
        (executeOn(this.#origin.context, () => idempotencyKey) as typeof call)(
          fold,
          over,
          this.#deciding(decide),
          options,
          ...extra,
        ),
      )
    }
    return call as Execute
  }

  #effects(events: unknown): unknown {
    return this.#origin.lineage ? asEffects(events, this.#event) : events
  }

  #deciding(decide: unknown): unknown {
    if (!this.#origin.lineage || typeof decide !== 'function') return decide
    return async (...args: unknown[]) => this.#effects(await decide(...args))
  }

  /**
   * Does something that is done once for the event and a step. A second use of the step in this attempt is refused,
   * because it would do nothing. `argument` is the one that names steps.
   */
  async #take<T>(
    argument: string,
    step: unknown,
    act: (idempotencyKey: Uint8Array) => Promise<T>,
  ): Promise<T> {
    const { context, name, generation } = this.#origin
    const link = Buffer.from(this.#event.link).toString('hex')
    const idempotencyKey = stringifyJson([
      'consumer',
      context.info.id,
      generation,
      name,
      link,
      step,
    ])
    this.#taken ??= new Set()
    if (this.#taken.has(idempotencyKey)) {
      throw invalidArgument(
        argument,
        'is the same as in an earlier call of this handler, or missing in both: give each call its own',
      )
    }
    this.#taken.add(idempotencyKey)
    try {
      return await act(Buffer.from(idempotencyKey))
    } catch (error) {
      this.#taken.delete(idempotencyKey)
      throw error
    }
  }
}
