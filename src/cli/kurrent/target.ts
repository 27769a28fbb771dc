// Writes the events of a KurrentDB server into a store, each at its revision. Writing an event again changes nothing.

import { NIL_UUID, uuidFrom } from '../../core/codec/uuid.js'
import { TetralogError } from '../../core/errors/errors.js'
import { inKurrentTerms } from '../../kurrent/errors.js'
import { isTombstone } from '../../kurrent/events.js'
import { type EventRecord, textOf } from '../../kurrent/messages/shared.js'
import { isMetastream, quoted } from '../../kurrent/names.js'
import type { Store } from '../../store.js'
import type { NewEvent } from '../../types/index.js'
import { type CopiedEvent, copyOf, derivedId } from './copy.js'
import type { ImportFindings } from './findings.js'
import { callForEach, type KurrentSource } from './source.js'

const MAX_APPEND_EVENTS = 8192
/** A gap costs an event for each revision, so a wrong number must not fill the disk. */
const MAX_GAP = 100_000_000
/**
 * A placeholder for a revision that the source has scavenged. Only the scope distinguishes it from an event of the
 * source.
 */
const GAP = { fact: '$gap', scope: '$kurrent' }

interface StreamEnd {
  /** The version that the next append expects. */
  stored: number
  /** The next free revision. It counts deleted events, and those that are not yet written. */
  next: number
  isTombstoned: boolean
}

/** A stream, and the revision before which events are missing. */
type StreamPoint = Pick<CopiedEvent, 'stream'> & {
  readonly event: Pick<NewEvent, 'entity' | 'clock'>
  readonly revision: number
}

const placeholder = (
  { entity, clock }: StreamPoint['event'],
  revision: number | undefined,
): NewEvent => ({
  ...GAP,
  entity,
  id: uuidFrom(`${GAP.fact} ${revision}@${entity}`),
  clock,
})

export interface TargetOptions {
  readonly findings: ImportFindings
  /**
   * Whether to skip an event that cannot be stored, which leaves a gap at its revision. Otherwise such an event ends the
   * import.
   */
  readonly skipsRefused: boolean
  readonly signal: AbortSignal
}

export class Target {
  readonly counts = { events: 0, skipped: 0, gaps: 0 }
  readonly #store: Store
  readonly #source: KurrentSource
  readonly #options: TargetOptions
  readonly #ends = new Map<string, StreamEnd>()
  #waiting: CopiedEvent[] = []
  #hasPlaceholders = false

  constructor(store: Store, source: KurrentSource, options: TargetOptions) {
    this.#store = store
    this.#source = source
    this.#options = options
  }

  async write(records: readonly EventRecord[]): Promise<void> {
    const copies = records.map((record) => this.#copyOf(record))
    await this.#readEnds([...new Set(copies.map(({ event }) => event.entity))])
    const recoverable = await this.#recoverableGaps(copies.filter(hasRevision))
    for (const copy of copies) {
      if (hasRevision(copy) && recoverable.has(copy)) await this.#recover(copy)
      await this.#put(copy)
    }
    await this.#finish()
  }

  /**
   * Extends streams so that they continue after these revisions. Everything that $all has up to them must be written already.
   */
  async extend(lastRevisions: ReadonlyMap<string, number>): Promise<void> {
    await this.#readEnds([...lastRevisions.keys()])
    const points = [...lastRevisions].map(
      ([stream, last]): StreamPoint => ({ stream, event: { entity: stream }, revision: last + 1 }),
    )
    const recoverable = await this.#recoverableGaps(points)
    for (const point of points) {
      if (recoverable.has(point)) await this.#recover(point)
      await this.#fillUpTo(point)
    }
    await this.#finish()
  }

  async deleteGaps(): Promise<void> {
    if ((await this.#store.query(GAP).first()) !== undefined) await this.#store.delete(GAP)
    this.#hasPlaceholders = false
  }

  async #finish(): Promise<void> {
    await this.#flush()
    if (this.#hasPlaceholders) await this.deleteGaps()
  }

  #copyOf(record: EventRecord): CopiedEvent {
    return copyOf(record, (from, to) =>
      this.#options.findings.add('renamed', `${quoted(from)} by ${quoted(to)}`),
    )
  }

  /**
   * Returns the points that follow a gap whose events the source's stream still has. Most gaps come from a scavenge, but
   * servers before 23.10.2 can leave the events of a transaction out of $all.
   */
  async #recoverableGaps(points: readonly StreamPoint[]): Promise<Set<StreamPoint>> {
    const nexts = new Map<string, number>()
    const gaps: { point: StreamPoint; from: number }[] = []
    for (const point of points) {
      const { entity } = point.event
      const from = nexts.get(entity) ?? this.#endOf(entity).next
      // A metastream shows only its last event.
      if (from < point.revision && !isMetastream(entity)) gaps.push({ point, from })
      nexts.set(entity, Math.max(from, point.revision + 1))
    }
    const found = await callForEach(gaps, async ({ point, from }) => {
      const newest = await this.#source.newestUpTo(point.stream, point.revision - 1)
      return newest !== undefined && (newest.revision ?? 0) >= from ? [point] : []
    })
    return new Set(found.flat())
  }

  /** Copies the events that $all lacks before a point, by reading their stream. */
  async #recover({ stream, event: { entity }, revision }: StreamPoint): Promise<void> {
    const { next } = this.#endOf(entity)
    const range = { revision: next, count: revision - next }
    for await (const responses of this.#source.readStream(stream, range)) {
      for (const { event: { event: record } = {} } of responses)
        if (record !== undefined && (record.revision ?? 0) < revision)
          await this.#put(this.#copyOf(record))
      await this.#flush()
    }
    this.#options.findings.add('recovered', stream)
  }

  async #put(copy: CopiedEvent): Promise<void> {
    const end = this.#endOf(copy.event.entity)
    const { revision = end.next } = copy
    if (end.isTombstoned || revision < end.next) {
      if (!end.isTombstoned && (await this.#hasOtherEventAt(copy, revision)))
        await this.#leaveOutDuplicate(copy, revision)
      else this.counts.skipped++
      return
    }
    if (end.next < revision && !(await this.#fillUpTo({ ...copy, revision }))) return
    end.next++
    end.isTombstoned = isTombstone(copy.event)
    this.counts.events++
    await this.#add(copy)
  }

  /** Fills the gap before a point with placeholders. Returns false if the gap is too large. */
  async #fillUpTo(point: StreamPoint): Promise<boolean> {
    const { stream, event, revision } = point
    const end = this.#endOf(event.entity)
    if (revision - end.next > MAX_GAP) {
      this.#refuse(point, `more than ${MAX_GAP} revisions before it are missing`)
      return false
    }
    for (; end.next < revision; this.counts.gaps++) {
      this.#hasPlaceholders = true
      await this.#add({ event: placeholder(event, end.next), stream, revision: end.next++ })
    }
    return true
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

  async #hasOtherEventAt(
    { event: { entity, id } }: CopiedEvent,
    revision: number,
  ): Promise<boolean> {
    if (revision > this.#endOf(entity).stored) await this.#flush()
    const stored = await this.#store.stream(entity, { from: revision, limit: 1 }).first()
    if (stored?.version !== revision || id === NIL_UUID) return false
    return stored.id !== id && stored.id !== derivedId(id, revision)
  }

  /**
   * An old log may have two events at one revision, of which its stream shows only the first. The hidden one can be left out,
   * but leaving out the visible one would lose data, so that is refused.
   */
  async #leaveOutDuplicate(copy: CopiedEvent, revision: number): Promise<void> {
    const { stream, event } = copy
    const shown = await this.#source.newestUpTo(stream, revision)
    if (textOf(shown?.id) !== event.id)
      return this.#options.findings.add('duplicates', `${revision}@${stream} (id ${event.id})`)
    this.#refuse(
      copy,
      'the store has another event there. Import into a store that nobody else writes these streams to',
    )
  }

  #refuse({ stream, revision }: Pick<CopiedEvent, 'stream' | 'revision'>, problem: string): void {
    const { skipsRefused, findings } = this.#options
    if (skipsRefused) findings.add('refused', `${revision}@${stream}`)
    else
      throw new Error(
        `revision ${revision} of the stream ${quoted(stream)} cannot be imported: ${problem.replace(/\.$/, '')}. --skip-refused leaves such events out permanently`,
      )
  }

  async #add(copy: CopiedEvent): Promise<void> {
    if (this.#waiting.push(copy) === MAX_APPEND_EVENTS) await this.#flush()
  }

  async #flush(): Promise<void> {
    this.#options.signal.throwIfAborted()
    const copies = this.#waiting
    this.#waiting = []
    if (copies.length === 0) return
    // KurrentDB allows an id twice in a stream, and the store does not.
    const seen = new Set<string>()
    const repeated = copies.filter(
      ({ event }) => seen.size === seen.add(event.id + event.entity).size,
    )
    for (let taken: CopiedEvent[] | undefined = repeated; taken !== undefined;) {
      for (const copy of taken) {
        copy.event = { ...copy.event, id: derivedId(copy.event.id, copy.revision) }
        this.#options.findings.add('ids', `${copy.revision}@${copy.stream}`)
      }
      taken = await this.#append(copies)
    }
  }

  /**
   * Appends all events or none. If it stored none, it returns those that need new ids (possibly none), and must be called
   * again.
   */
  async #append(copies: CopiedEvent[]): Promise<CopiedEvent[] | undefined> {
    const events = copies.map(({ event }) => event)
    const expect = Object.fromEntries(
      events.map(({ entity }) => [entity, this.#endOf(entity).stored]),
    )
    try {
      const { duplicate, versions } = await this.#store.append(events, { expect })
      if (duplicate) return copies
      for (const [entity, version] of versions) this.#endOf(entity).stored = version
      return undefined
    } catch (error) {
      if (!(error instanceof TetralogError)) throw error
      if (error.code === 'ERR_ID_CONFLICT') return copies.filter((_, index) => error.stored[index])
      if (error.code === 'ERR_WRONG_EXPECTED_VERSION')
        throw new Error(
          `another program writes to ${quoted(error.entity)}: stop it, and run this again`,
        )
      const index = 'argument' in error ? /^events\[(\d+)\]/.exec(error.argument)?.[1] : undefined
      const copy = copies[Number(index)]
      if (copy === undefined) throw error
      if (copy.event.scope === GAP.scope)
        throw new Error(
          `the store refuses the placeholder for revision ${copy.revision} of the stream ${quoted(copy.stream)} (${error.message}): import into its directory, or give the server a schema for '${GAP.fact}' that takes no payload`,
        )
      const problem = inKurrentTerms(error, () => 'the event')
      this.#refuse(copy, problem.replace(/^T/, 't'))
      copy.event = placeholder(copy.event, copy.revision)
      this.#hasPlaceholders = true
      this.counts.events--
      return []
    }
  }
}

const hasRevision = (copy: CopiedEvent): copy is CopiedEvent & StreamPoint =>
  copy.revision !== undefined
