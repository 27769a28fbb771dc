// One connection of a group, and its statistics.
import { now } from '../../core/loop/platform.js'
import { basicOf } from '../../server/core/access.js'
import { Outbox } from '../../server/grpc/outbox.js'
import type { KurrentCall } from '../call.js'
import { GroupResponse, type ReaderInfo } from '../messages/groups.js'

/** A reader gets no more events while its connection has this many unsent bytes. */
export const MAX_UNSENT_BYTES = 1024 * 1024
const KEPT_TIMED_OUT = 1000
const KEPT_TIMES = 1000

export class GroupReader {
  readonly call: KurrentCall
  readonly hasStructuredIds: boolean
  /** The number of events that it has not acknowledged yet. */
  inFlight = 0
  readonly #capacity: number
  readonly #outbox: Outbox<GroupResponse>
  readonly #joinedAt = now()
  /** A ring buffer of the times that its latest acks and nacks took. */
  readonly #times: number[] = []
  /** The positions of its newest events that have timed out, by id. */
  readonly #timedOut = new Map<string, number>()
  #answered = 0
  #sent = 0
  #sentAtLastInfo = 0

  constructor(call: KurrentCall, capacity: number, hasStructuredIds: boolean, onRoom: () => void) {
    this.call = call
    this.#capacity = capacity
    this.hasStructuredIds = hasStructuredIds
    this.#outbox = new Outbox(call.exchange, GroupResponse, () => {
      this.#account()
      onRoom()
    })
  }

  get room(): number {
    const isBlocked = this.#outbox.bytes > MAX_UNSENT_BYTES || this.call.exchange.isOver
    return isBlocked ? 0 : this.#capacity - this.inFlight
  }

  get drained(): Promise<void> {
    return this.#outbox.drained
  }

  send(response: GroupResponse): void {
    if (response.event !== undefined) this.#sent++
    this.#outbox.put(response)
    this.#account()
  }

  noteTimeout(id: string, position: number): void {
    if (this.#timedOut.set(id, position).size > KEPT_TIMED_OUT)
      this.#timedOut.delete(this.#timedOut.keys().next().value as string)
  }

  takeTimedOut(id: string): number | undefined {
    const position = this.#timedOut.get(id)
    this.#timedOut.delete(id)
    return position
  }

  answeredIn(ms: number): void {
    this.#times[this.#answered++ % KEPT_TIMES] = ms
  }

  info(withTimes: boolean): ReaderInfo {
    const { headers, peer } = this.call.exchange
    const sinceLastInfo = this.#sent - this.#sentAtLastInfo
    this.#sentAtLastInfo = this.#sent
    const times = withTimes ? this.#times.toSorted((a, b) => a - b) : []
    const quintile = (nth: number) => ({
      key: `Quintile ${nth}`,
      value: Math.round(times[Math.ceil((times.length * nth) / 5) - 1] ?? 0),
    })
    return {
      from: peer,
      user: basicOf(headers)?.user,
      name: headers['connection-name']?.toString(),
      perSecond: Math.round(this.#sent / Math.max((now() - this.#joinedAt) / 1000, 1)),
      total: this.#sent,
      sinceLastInfo,
      measurements: withTimes ? [1, 2, 3, 4, 5].map(quintile) : [],
      room: this.#capacity - this.inFlight,
      inFlight: this.inFlight,
    }
  }

  #account(): void {
    try {
      this.call.exchange.hold(this.#outbox.bytes)
    } catch (error) {
      this.call.exchange.fail(error)
    }
  }
}
