// The calls SubscribeAll and SubscribeStream. They never end with the status OK, because clients would then resubscribe without
// a pause.

import { closed } from '../../core/errors/errors.js'
import { isAtEnd } from '../../core/subscribe/subscription.js'
import type { Store } from '../../store.js'
import type { Filter, RecordedEvent } from '../../types/index.js'
import { type IsTaken, sendWithBackpressure } from '../core/backpressure.js'
import type { GrpcExchange } from '../grpc/exchange.js'
import { PIECE_BYTES } from '../grpc/limits.js'
import { plainRequest } from '../grpc/plain-request.js'
import { ProtoWriter } from '../grpc/protobuf.js'
import { cutOff, stopping } from '../grpc/status.js'
import { writeEvent } from './events.js'
import { beforeStreamRead } from './reads.js'
import { canonicalUuid, isStream } from './uuids.js'

export async function subscribeAll(
  store: Store,
  request: Buffer,
  exchange: GrpcExchange,
): Promise<void> {
  const { from } = plainRequest(request, 'from')
  exchange.whenStopping(() => exchange.fail(stopping()))
  await exchange.session?.beforeRead(from - 1)
  // The store refuses a position beyond the end of the log, but EventfoldDB's clients expect to wait for it.
  const start = Math.min(from, (await store.head()) + 1)
  const isWanted = (event: RecordedEvent) => event.position >= from && isStream(event.entity)
  await new Feed(store, exchange, undefined, isWanted, start).run()
}

export async function subscribeStream(
  store: Store,
  request: Buffer,
  exchange: GrpcExchange,
): Promise<void> {
  const { name, from } = plainRequest(request, 'name', 'from')
  const entity = canonicalUuid(name, 'stream_id')
  exchange.whenStopping(() => exchange.fail(stopping()))
  if (exchange.session) await beforeStreamRead(store, exchange.session, entity, from)
  const start = await positionOf(store, entity, from)
  await new Feed(store, exchange, { entity }, (event) => event.version >= from, start).run()
}

/** Returns a position from which a subscription sees every event of a stream from `version` on. */
async function positionOf(store: Store, entity: string, version: number): Promise<number> {
  // The head is taken first, so that an event which the read does not find lies after it.
  const head = await store.head()
  const first = await store.stream(entity, { from: version, limit: 1 }).first()
  return first?.position ?? head + 1
}

/** Sends events as fast as a subscriber takes them. */
class Feed {
  readonly #store: Store
  readonly #exchange: GrpcExchange
  readonly #filter: Filter | undefined
  readonly #isWanted: (event: RecordedEvent) => boolean
  /** The position after the last event that was sent or skipped. */
  #next: number
  #isCaughtUp = false

  constructor(
    store: Store,
    exchange: GrpcExchange,
    filter: Filter | undefined,
    isWanted: (event: RecordedEvent) => boolean,
    start: number,
  ) {
    this.#store = store
    this.#exchange = exchange
    this.#filter = filter
    this.#isWanted = isWanted
    this.#next = start
  }

  async run(): Promise<void> {
    const { session, shared, signal } = this.#exchange
    session?.whenCutOff(shared.limits.cutOffMs, signal, () => this.#exchange.fail(cutOff()))
    if (this.#exchange.isOver) return
    await sendWithBackpressure({
      stalledMs: shared.limits.stalledMs,
      send: (isTaken) => this.#followUntilStalled(isTaken),
      isOver: () => this.#exchange.isOver,
    })
  }

  /**
   * Returns when the subscriber stalls. That frees the subscription and its batches, so the subscriber holds only one pending
   * write.
   */
  async #followUntilStalled(isTaken: IsTaken): Promise<void> {
    const options = { from: this.#next, signal: this.#exchange.signal }
    const subscription = this.#store.subscribe(this.#filter, { ...options, partial: true })
    const writer = new ProtoWriter()
    const isSent = async (): Promise<boolean> =>
      (await isTaken(this.#exchange.send(writer.take()))) && !this.#exchange.isOver
    for await (const events of subscription.batches()) {
      for (const event of events) {
        this.#next = event.position + 1
        if (!this.#isWanted(event)) continue
        const start = writer.beginMessage()
        writeEvent(writer, event)
        writer.endMessage(start)
        if (writer.length >= PIECE_BYTES / 2 && !(await isSent())) return
      }
      if (isAtEnd(subscription) && !this.#isCaughtUp) {
        this.#isCaughtUp = true
        const start = writer.beginMessage()
        writer.delimited(2, 0)
        writer.endMessage(start)
      }
      if (writer.length > 0 && !(await isSent())) return
    }
    throw closed()
  }
}
