// Delivers the events of one group to its readers on this server. It leases as many events from the group's pull consumer as
// the readers have room for, and distributes them by the group's strategy.
import { crc32 } from 'node:zlib'
import { passOnEvents } from '../../consumers/pull/leased-events.js'
import { clearInterval, now, setInterval } from '../../core/loop/platform.js'
import { within } from '../../core/loop/time.js'
import { storedBytes } from '../../core/read/event.js'
import { readInTurns } from '../../core/read/read-turns.js'
import { contextOf, type Store } from '../../store.js'
import type { Lease, RecordedEvent } from '../../types/index.js'
import { kurrentErrorOf } from '../errors.js'
import { textOf } from '../messages/shared.js'
import { objectIn } from '../metadata.js'
import { linkIn, present, revisionIn, type StreamView } from '../read/views.js'
import {
  consumerOf,
  type GroupDefinition,
  groupDropped,
  groupIn,
  LEASE_MS,
  timeoutMsOf,
} from './definition.js'
import { InFlight } from './in-flight.js'
import { type GroupReader, MAX_UNSENT_BYTES } from './reader.js'
import { LINGER_MS, type SettlementKind, Settlements } from './settlements.js'

/** How many events to lease at a time until their size is known. */
const FIRST_RECEIVED = 10
const MAX_RECEIVED = 1000
/** Ends a round whose events are far larger than those of the last one. */
const MAX_RECEIVED_BYTES = 4 * MAX_UNSENT_BYTES
const WAIT_MS = 60_000
/** How often it checks for an Update or Delete through another server, and for events behind those of a full reader. */
const CHECK_MS = 1000

export class GroupDispatcher {
  readonly definition: GroupDefinition
  readonly readers: GroupReader[] = []
  readonly #store: Store
  readonly #name: string
  readonly #view: StreamView
  /** The head of the log when the first reader joined. */
  readonly #joinedAt: number
  readonly #inFlight: InFlight
  readonly #settlements: Settlements
  readonly #stop = new AbortController()
  readonly #timers: readonly NodeJS.Timeout[]
  /** The reader that round robin tries first. */
  #next = 0
  /** Whether a reader may have gained room since the last receive began. */
  #wasWoken = false
  /** The positions that were settled since then, in order. */
  readonly #answered: number[] = []
  #onWake: (() => void) | undefined

  constructor(store: Store, definition: GroupDefinition, view: StreamView, joinedAt: number) {
    this.#joinedAt = joinedAt
    this.definition = definition
    this.#store = store
    this.#name = consumerOf(definition)
    this.#view = view
    this.#inFlight = new InFlight(timeoutMsOf(definition.settings), ({ reader, id, position }) => {
      reader.noteTimeout(id, position)
      this.#settle(position, 'retry', 'Its subscriber has not answered in time.')
    })
    this.#settlements = new Settlements(store.consumers, this.#name, this.#fail)
    this.#timers = [
      setInterval(() => this.#refuseIfChanged().then(this.wake, this.#fail), CHECK_MS),
      setInterval(() => this.#renew(), LEASE_MS / 5),
    ]
    this.#run().catch(this.#fail)
  }

  get isClosed(): boolean {
    return this.#stop.signal.aborted
  }

  readonly wake = (): void => {
    this.#wasWoken = true
    this.#onWake?.()
  }

  join(reader: GroupReader): void {
    this.readers.push(reader)
    this.wake()
  }

  /**
   * Removes a reader and releases its events. That does not count as an attempt, because they may only have waited in its
   * buffer.
   */
  leave(reader: GroupReader): Promise<void> {
    const index = this.readers.indexOf(reader)
    if (index >= 0) this.readers.splice(index, 1)
    for (const { position } of this.#inFlight.of(reader)) this.#settle(position, 'release')
    if (this.readers.length === 0) this.close()
    return this.#settlements.flush()
  }

  /**
   * Applies an ack or nack. It affects only this reader's events, because another reader may have a different event with the
   * same id.
   */
  answer(reader: GroupReader, id: string, verdict: SettlementKind, reason?: string): void {
    const sent = this.#inFlight.withId(id).find((one) => one.reader === reader)
    const late = reader.takeTimedOut(id)
    if (late !== undefined && verdict === 'done') this.#settle(late, verdict)
    else if (sent !== undefined) {
      reader.answeredIn(now() - sent.at)
      this.#settle(sent.position, verdict, reason)
    }
  }

  /** Resolves when all acks and nacks so far have reached the consumer. */
  flush(): Promise<void> {
    return this.#settlements.flush()
  }

  /** Ends the calls of all readers. */
  close(error: unknown = groupDropped(this.definition)): void {
    if (this.isClosed) return
    this.#stop.abort(error)
    for (const timer of this.#timers) clearInterval(timer)
    this.#inFlight.close()
    for (const { call } of this.readers) call.exchange.fail(kurrentErrorOf(error))
    this.wake()
  }

  /** Closes the dispatcher after an error. If the group was updated or deleted, the readers get that as the reason instead. */
  readonly #fail = (error: unknown): void => {
    if (this.isClosed) return
    this.#refuseIfChanged().then(
      () => this.close(error),
      (cause) => this.close(cause),
    )
  }

  async #refuseIfChanged(): Promise<void> {
    const found = groupIn(await this.#store.consumers.get(this.#name))
    if (found?.definition.id !== this.definition.id) throw groupDropped(this.definition)
  }

  #settle(position: number, verdict: SettlementKind, reason?: string): void {
    this.#inFlight.remove(position)
    this.#settlements.add(position, verdict, reason)
    this.#answered.push(position)
    this.wake()
  }

  #renew(): void {
    for (const position of this.#inFlight.positions()) this.#settlements.add(position, 'renew')
  }

  get #room(): number {
    return this.readers.reduce((sum, { room }) => sum + room, 0)
  }

  async #run(): Promise<void> {
    /** Events to receive beyond the room, to get past those that are filtered out or pinned to a full reader. */
    let extra = 0
    let most = FIRST_RECEIVED
    while (!this.isClosed) {
      await this.#linger()
      this.#wasWoken = false
      const room = this.#room
      const answered = this.#answered.splice(0)
      // Settle exactly the acks and nacks that freed this room first, so that retries are delivered before new events.
      if (room > 0) await this.#settlements.flush()
      let isStuck = room === 0
      if (room > 0) {
        const limit = Math.min(room + extra, most)
        const leases = await this.#receive(limit)
        const { skipped, blocked } = await this.#distribute(inOrderOf(answered, leases))
        if (leases.length > 0) most = eventsPerRound(leases)
        extra = 2 * (skipped + blocked)
        isStuck = blocked > 0 && blocked === leases.length && (blocked < limit || limit >= most)
      }
      if (isStuck && !this.#wasWoken && !this.isClosed) {
        await new Promise<void>((resolve) => {
          this.#onWake = resolve
        })
      }
    }
  }

  /** Reads in the turn of the longest-connected reader's token. */
  async #receive(limit: number): Promise<Lease[]> {
    const { signal } = this.#stop
    readInTurns(signal, this.readers[0]?.call.exchange.turns)
    const options = { limit, waitMs: WAIT_MS, signal }
    let leases: Lease[] = []
    await passOnEvents(contextOf(this.#store, 'receive'), this.#name, options, async (events) => {
      leases = (await events.first(MAX_RECEIVED_BYTES, signal)).leases
      for (const lease of leases) {
        events.take(lease)
        this.#settlements.hold(lease)
      }
      return leases.length > 0
    })
    return leases
  }

  /** Waits briefly for a reader's buffer to be half empty, because each round has the overhead of many events. */
  async #linger(): Promise<void> {
    const isDue = (): boolean => this.readers.some(({ room, inFlight }) => room >= inFlight)
    if (this.#room === 0 || isDue()) return
    const due = new Promise<void>((resolve) => {
      this.#onWake = () => isDue() && resolve()
    })
    await within(LINGER_MS, due, undefined)
    this.#onWake = undefined
  }

  async #distribute(leases: readonly Lease[]): Promise<{ skipped: number; blocked: number }> {
    const {
      first,
      settings: { resolveLinks = false },
    } = this.definition
    const events = leases.map(({ event }) => event)
    const left = new Set(events.map(({ position }) => position))
    // An event that comes again has lost its lease, as when the writer has restarted.
    for (const position of left) this.#inFlight.remove(position)
    try {
      const candidates = events.filter((event) => revisionIn(this.#view, event) >= first)
      const wanted = new Set(await this.#view.select(candidates, this.#stop, this.#joinedAt))
      // Before skipping events, check that the group was not recreated with another filter that wants them.
      if (wanted.size < events.length) await this.#refuseIfChanged()
      const full = new Set<GroupReader>()
      let blocked = 0
      for (const { event, attempt } of leases) {
        if (!wanted.has(event)) {
          left.delete(event.position)
          this.#settlements.add(event.position, 'done')
          continue
        }
        const reader = this.#readerFor(event)
        if (reader === undefined) break
        // A reader that has missed an event gets no later one in this round, which keeps its streams in order.
        if (reader.room === 0 || full.has(reader)) {
          full.add(reader)
          if (this.#room === 0) break
          blocked++
          continue
        }
        const { call, hasStructuredIds } = reader
        const presented = present(call, this.#view, event, { resolveLinks, hasStructuredIds })
        const shown = presented instanceof Promise ? await presented : presented
        if (this.isClosed || !this.readers.includes(reader)) break
        left.delete(event.position)
        this.#inFlight.add(event.position, textOf((shown.link ?? shown.event)?.id), reader)
        shown.retryCount = attempt - 1
        reader.send({ event: shown })
      }
      return { skipped: events.length - wanted.size, blocked }
    } finally {
      for (const position of left) this.#settlements.add(position, 'release')
    }
  }

  /** Chooses the reader for an event. Only the pinned strategies may return a reader that has no room. */
  #readerFor(event: RecordedEvent): GroupReader | undefined {
    const {
      readers,
      definition: {
        settings: { strategy },
      },
    } = this
    if (strategy === 'DispatchToSingle') return readers.find(({ room }) => room > 0)
    if (strategy === 'RoundRobin') {
      for (let tried = 0; tried < readers.length; tried++) {
        const reader = readers[this.#next++ % readers.length] as GroupReader
        if (reader.room > 0) return reader
      }
      return undefined
    }
    const correlation =
      strategy === 'PinnedByCorrelation' && objectIn(storedBytes(event).metadata).$correlationId
    const key =
      typeof correlation === 'string' ? correlation : (linkIn(event)?.stream ?? event.entity)
    return readers[crc32(key) % readers.length]
  }
}

/** Estimates how many events of this size a connection can accept at once. Any more would be leased only to be released. */
function eventsPerRound(leases: readonly Lease[]): number {
  const bytes = leases.reduce((sum, { event }) => sum + storedBytes(event).payload.length, 1)
  return Math.min(Math.ceil((MAX_UNSENT_BYTES * leases.length) / bytes), MAX_RECEIVED)
}

/** Puts each retry in the place of its nack, so that the order of delivery does not depend on how answers were batched. */
function inOrderOf(answered: readonly number[], leases: readonly Lease[]): Lease[] {
  const places = new Map(answered.map((position, place) => [position, place]))
  const ordered = leases.filter(({ event }) => !places.has(event.position))
  for (const lease of leases) {
    const place = places.get(lease.event.position)
    if (place !== undefined) ordered.splice(place, 0, lease)
  }
  return ordered
}
