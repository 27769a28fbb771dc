// Writes the events of a KurrentDB server into a store, each at its revision. Writing an event again changes nothing.
import { TetralogError } from '../../base/errors.js'
import { clock } from '../../log/codec/clock.js'
import { uuidFrom } from '../../log/codec/uuid.js'
import { isTombstone, NS_PER_TICK, newEventOf } from '../../server/kurrent/events.js'
import { type EventRecord, propertyOf } from '../../server/kurrent/messages/shared.js'
import {
  isMetastream,
  metastreamOf,
  quoted,
  streamName,
  TOMBSTONE_TYPE,
} from '../../server/kurrent/names.js'
import type { Store } from '../../store.js'
import type { NewEvent } from '../../types/index.js'

const MAX_APPEND_EVENTS = 8192
/** Old servers use this revision for a tombstone, newer ones 2^63 − 1. */
const TOMBSTONE_REVISION = 2 ** 31 - 1
/** A gap costs an event for each revision, so a wrong number must not fill the disk. */
const MAX_GAP = 100_000_000
/**
 * A placeholder for a revision that the source has scavenged. Only the scope distinguishes it from an event of the
 * source.
 */
const GAP = { fact: '$gap', scope: '$kurrent' }

interface Copy {
  event: NewEvent
  /** A tombstone has none: it follows the metadata. */
  readonly revision: number | undefined
}

interface StreamEnd {
  /** The version that the next append expects. */
  stored: number
  /** The next revision, after those that are deleted or wait to be written. */
  next: number
  isTombstoned: boolean
}

const derivedId = ({ event, revision }: Copy): string => uuidFrom(`${event.id}@${revision}`)

export class Target {
  readonly counts = { events: 0, skipped: 0, gaps: 0 }
  readonly #store: Store
  readonly #signal: AbortSignal
  readonly #onNewId: (event: string) => void
  readonly #ends = new Map<string, StreamEnd>()
  #waiting: Copy[] = []

  constructor(store: Store, signal: AbortSignal, onNewId: (event: string) => void) {
    this.#store = store
    this.#signal = signal
    this.#onNewId = onNewId
  }

  async write(records: readonly EventRecord[]): Promise<void> {
    const copies = records.map(copyOf)
    const { gaps } = this.counts
    await this.#readEnds([...new Set(copies.map(({ event }) => event.entity))])
    for (const copy of copies) {
      const { entity } = copy.event
      const end = this.#endOf(entity)
      const { revision = end.next } = copy
      if (end.isTombstoned || revision < end.next) {
        if (!end.isTombstoned) await this.#refuseIfOther(copy, revision)
        this.counts.skipped++
        continue
      }
      if (end.next < revision) await this.#addGaps(copy.event, revision)
      end.next++
      end.isTombstoned = isTombstone(copy.event)
      this.counts.events++
      await this.#add(copy)
    }
    await this.#flush()
    if (this.counts.gaps > gaps) await this.deleteGaps()
  }

  /** Makes streams go on after these revisions. All that the source has up to them must be written already. */
  async extend(lastRevisions: ReadonlyMap<string, number>): Promise<void> {
    await this.#readEnds([...lastRevisions.keys()])
    for (const [entity, last] of lastRevisions) await this.#addGaps({ ...GAP, entity }, last + 1)
    await this.#flush()
    await this.deleteGaps()
  }

  async deleteGaps(): Promise<void> {
    if ((await this.#store.query(GAP).first()) !== undefined) await this.#store.delete(GAP)
  }

  /** Fills the stream of an event up to its revision. */
  async #addGaps(event: NewEvent, revision: number): Promise<void> {
    const { entity, clock } = event
    const end = this.#endOf(entity)
    if (revision - end.next > MAX_GAP)
      throw refusal({ event, revision }, `more than ${MAX_GAP} revisions before it are missing`)
    for (; end.next < revision; this.counts.gaps++) {
      const id = uuidFrom(`${GAP.fact} ${end.next}@${entity}`)
      await this.#add({ event: { ...GAP, entity, id, clock }, revision: end.next++ })
    }
  }

  #endOf(entity: string): StreamEnd {
    return this.#ends.get(entity) as StreamEnd
  }

  async #readEnds(entities: readonly string[]): Promise<void> {
    const newest = await this.#store.latest(entities)
    this.#ends.clear()
    await Promise.all(
      entities.map(async (entity, index) => {
        const event = newest[index]
        const next = (await this.#store.version(entity, { hidden: true })) + 1
        this.#ends.set(entity, {
          stored: event?.version ?? -1,
          next,
          isTombstoned: event !== undefined && isTombstone(event),
        })
      }),
    )
  }

  /** Skipping a revision at which the store has another event would lose this one. */
  async #refuseIfOther(copy: Copy, revision: number): Promise<void> {
    const { entity, id } = copy.event
    if (revision > this.#endOf(entity).stored) await this.#flush()
    const stored = await this.#store.stream(entity, { from: revision, limit: 1 }).first()
    if (stored?.version !== revision || stored.id === id || stored.id === derivedId(copy)) return
    throw refusal(
      copy,
      'the store has another event there. Import into a store that nobody else writes these streams to',
    )
  }

  async #add(copy: Copy): Promise<void> {
    if (this.#waiting.push(copy) === MAX_APPEND_EVENTS) await this.#flush()
  }

  async #flush(): Promise<void> {
    this.#signal.throwIfAborted()
    const copies = this.#waiting
    this.#waiting = []
    if (copies.length === 0) return
    // KurrentDB takes an id twice in a stream, and the store does not.
    const seen = new Set<string>()
    const repeated = copies.filter(
      ({ event }) => seen.size === seen.add(event.id + event.entity).size,
    )
    let taken = repeated
    do {
      for (const copy of taken) {
        copy.event = { ...copy.event, id: derivedId(copy) }
        this.#onNewId(`${copy.revision}@${copy.event.entity}`)
      }
      taken = await this.#append(copies)
    } while (taken.length > 0)
  }

  /** Appends all, or returns those whose ids are taken. */
  async #append(copies: Copy[]): Promise<Copy[]> {
    const events = copies.map(({ event }) => event)
    const expect = Object.fromEntries(
      events.map(({ entity }) => [entity, this.#endOf(entity).stored]),
    )
    try {
      const { duplicate, versions } = await this.#store.append(events, { expect })
      if (duplicate) return copies
      for (const [entity, version] of versions) this.#endOf(entity).stored = version
      return []
    } catch (error) {
      if (!(error instanceof TetralogError)) throw error
      if (error.code === 'ERR_ID_CONFLICT') return copies.filter((_, index) => error.stored[index])
      if (error.code === 'ERR_WRONG_EXPECTED_VERSION')
        throw new Error(
          `another program writes to ${quoted(error.entity)}: stop it, and run this again`,
        )
      const index = 'argument' in error ? /^events\[(\d+)\]/.exec(error.argument)?.[1] : undefined
      const copy = copies[Number(index)]
      throw copy === undefined ? error : refusal(copy, error.message)
    }
  }
}

const refusal = ({ event, revision }: Copy, problem: string): Error =>
  new Error(
    `revision ${revision} of the stream ${quoted(event.entity)} cannot be imported: ${problem}`,
  )

function copyOf(record: EventRecord): Copy {
  const { revision = 0 } = record
  const stream = streamName(record.stream)
  const endsStream =
    revision >= TOMBSTONE_REVISION &&
    propertyOf(record, 'type') === TOMBSTONE_TYPE &&
    !isMetastream(stream)
  const ticks = /^\d{1,17}$/.exec(propertyOf(record, 'created') ?? '')?.[0]
  const event = {
    ...newEventOf(endsStream ? metastreamOf(stream) : stream, record),
    clock: ticks === undefined ? undefined : clock.fromNs(BigInt(ticks) * NS_PER_TICK),
  }
  return { event, revision: endsStream ? undefined : revision }
}
