// Catch-up subscriptions. They begin after the requested revision or position, and never end with the status OK.
import { closed } from '../../core/errors/errors.js'
import { dateNow, randomUUID } from '../../core/loop/platform.js'
import { isAtEnd } from '../../core/subscribe/subscription.js'
import { cutOff } from '../../server/grpc/status.js'
import type { Filter } from '../../types/index.js'
import type { KurrentCall } from '../call.js'
import { invalid, streamDeleted } from '../errors.js'
import { isTombstone } from '../events.js'
import { END, positionOf } from '../messages/shared.js'
import { baseOf, metastreamOf, TOMBSTONE_TYPE } from '../names.js'
import { positionFrom, refuseAhead } from './positions.js'
import type { KurrentRead } from './request.js'
import { Responses } from './responses.js'
import { present, type RecordedEvents, revisionIn } from './views.js'

const DEFAULT_WINDOW = 32

export async function subscribe(call: KurrentCall, request: KurrentRead): Promise<void> {
  const { store, exchange } = call
  const { view, at = -1, head, range, options } = request
  if (options.backwards) throw invalid('A subscription cannot go backwards.')
  if (view.kind !== 'stream' && at !== END) refuseAhead(at, head)
  const start =
    at === END
      ? head + 1
      : await positionFrom(store, view, Math.max(at + 1, range?.first ?? 0), head)
  exchange.session?.whenCutOff(exchange.shared.limits.cutOffMs, exchange.signal, () =>
    exchange.fail(cutOff()),
  )
  await new Feed(call, request, start).run()
}

class Feed {
  readonly #call: KurrentCall
  readonly #request: KurrentRead
  readonly #responses: Responses
  /** The number of positions between two checkpoints. Only filters have them. */
  readonly #interval: number | undefined
  /** The last position that was sent or skipped, and the position of the last checkpoint. */
  #position: number
  #checkpointed: number
  /** The last revision that the subscriber has. */
  #revision: number
  #isLive = false

  constructor(call: KurrentCall, request: KurrentRead, start: number) {
    const {
      at = -1,
      options: { filter },
    } = request
    this.#call = call
    this.#request = request
    this.#responses = new Responses(call.exchange)
    this.#interval =
      filter && (filter.window || DEFAULT_WINDOW) * (filter.checkpointMultiplier || 1)
    this.#position = this.#checkpointed = start - 1
    this.#revision = at === END ? -1 : at
  }

  run(): Promise<void> {
    this.#responses.put({ confirmation: { id: randomUUID() } })
    return this.#responses.run(() => this.#followUntilStalled())
  }

  get #filters(): Filter[] {
    const { kind, name, filter } = this.#request.view
    if (kind !== 'stream') return [filter]
    return [filter, { entity: { exact: metastreamOf(baseOf(name)) }, fact: TOMBSTONE_TYPE }]
  }

  async #followUntilStalled(): Promise<void> {
    const {
      store,
      exchange: { signal },
    } = this.#call
    const { view } = this.#request
    if (!(await this.#responses.flush())) return
    const subscription = store.subscribe(this.#filters, {
      after: this.#position,
      partial: true,
      signal,
    })
    for await (const events of subscription.batches()) {
      const end = view.kind === 'stream' ? events.findIndex(isTombstone) : -1
      if (!(await this.#send(end < 0 ? events : events.slice(0, end)))) return
      if (end < 0) {
        this.#pass(subscription.position)
        this.#setLive(isAtEnd(subscription))
      }
      if (!(await this.#responses.flush())) return
      if (end >= 0) throw streamDeleted(view.name)
    }
    throw closed()
  }

  /** Resolves with false if the subscriber has stalled or the call is over. */
  async #send(events: RecordedEvents): Promise<boolean> {
    const { view } = this.#request
    const selected = await view.select(events, this.#call.exchange, this.#request.head)
    let next = 0
    for (const event of events) {
      const isSelected = event === selected[next]
      if (isSelected) next++
      if (isSelected && revisionIn(view, event) > this.#revision) {
        const shown = present(this.#call, view, event, this.#request)
        this.#responses.putEvent(shown instanceof Promise ? await shown : shown)
        this.#revision = revisionIn(view, event)
      }
      this.#pass(event.position)
      if (this.#responses.isFull && !(await this.#responses.flush())) return false
    }
    return true
  }

  #pass(position: number): void {
    this.#position = position
    if (position - this.#checkpointed >= (this.#interval ?? END)) this.#checkpoint()
  }

  #checkpoint(): void {
    if (this.#interval === undefined || this.#position === this.#checkpointed) return
    this.#checkpointed = this.#position
    this.#responses.put({ checkpoint: { ...positionOf(this.#position), time: dateNow() } })
  }

  #setLive(isLive: boolean): void {
    const wasLive = this.#isLive
    this.#isLive = isLive
    if (wasLive || !isLive) return
    this.#checkpoint()
    const { view, range } = this.#request
    const revision = this.#revision < 0 ? range?.last : this.#revision
    const place = view.kind === 'all' ? { position: positionOf(this.#position) } : { revision }
    this.#responses.put({ caughtUp: { time: dateNow(), ...place } })
  }
}
