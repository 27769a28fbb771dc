// Brings a projection's tables into line with the deletions and erasures that their marks lack. It replays the changed
// entities, rebuilds the tables, or records that they are stale. A replay can be repeated, so only the last
// transaction moves the marks.

import type { StoreContext } from '../../core/context.js'
import { eventRequest } from '../../core/read/event-request.js'
import { countMissed } from '../../core/read/missed.js'
import { PlainReading } from '../../core/read/reading.js'
import { newestPosition, type Session } from '../../core/read/session.js'
import { querySpec } from '../../core/read/spec.js'
import { withoutSystemEvents } from '../../core/read/system-events.js'
import { dataKeys } from '../../personal/hook.js'
import type { RecordedEvent } from '../../types/index.js'
import { NOTE_PARTIAL, READ_CHANGES, type TableChanges } from './calls.js'
import { entitiesOfSubjects } from './changes.js'
import { Erasures } from './erasures.js'
import { entityExpired } from './errors.js'
import { isFromBeforeMarks, type Marks, NO_DELETIONS, NO_ERASURES } from './marks.js'
import type { ProjectionDefinition } from './options.js'
import { ofEntities, type TablesStatus } from './records.js'
import type { Tables } from './tables.js'

/** How many entities one transaction replays. */
const ENTITIES_AT_ONCE = 64

/** A deletion epoch, and the position of an erasure in the vault. */
export type Removals = readonly [epoch: number, erasure: number]

export class Replays {
  readonly #context: StoreContext
  readonly #definition: ProjectionDefinition
  readonly #tables: Tables
  readonly #erasures: Erasures | undefined
  /** Marks that belong to another history of the store. */
  #diverged: string | undefined

  constructor(
    context: StoreContext,
    definition: ProjectionDefinition,
    tables: Tables,
    vault: Session | undefined,
  ) {
    this.#context = context
    this.#definition = definition
    this.#tables = tables
    this.#erasures = vault && new Erasures(vault)
  }

  /** Whether this process knows of a deletion or erasure that the tables lack. */
  get isBehind(): boolean {
    return !this.has(this.#known)
  }

  get #known(): Removals {
    return [this.#context.session.native.deletionEpoch, this.#erasures?.newest.at ?? -1]
  }

  has([epoch, erasure]: Removals): boolean {
    const { marks, state } = this.#tables
    const isErased = (marks.erasures?.at ?? -1) >= erasure
    return marks.deletions.at >= epoch && isErased && state.marks !== this.#diverged
  }

  /** Returns the deletions and erasures so far, including those of other processes. */
  async look(): Promise<Removals> {
    const { native } = this.#context.session
    if (!native.catchUpNow()) await native.head()
    await this.#erasures?.look()
    return this.#known
  }

  /** Finds out whether a restore has undone deletions that the tables reflect. */
  async check(name: string): Promise<void> {
    const { marks } = this.#tables.state
    this.#diverged = (await this.#changes(name, -1)).isDiverged ? marks : undefined
  }

  status(): TablesStatus {
    const { revision, remove, partial = false } = this.#definition
    const { deletions, erasures, stale } = this.#withKeys(this.#tables.marks)
    const how = typeof remove === 'string' ? remove : 'entity'
    return { revision, remove: how, partial, deletions, erasures, stale }
  }

  #withKeys(marks: Marks): Marks {
    return { ...marks, erasures: marks.erasures ?? (this.#erasures && NO_ERASURES) }
  }

  /**
   * Returns true if the tables lacked nothing. Otherwise it updates them, unless another process is first, and their row
   * must be read again. Only events that are read after this call may be applied.
   */
  async catchUp(name: string): Promise<boolean> {
    const tables = this.#tables
    const { session } = this.#context
    const { position } = tables
    const refuseOtherLog = session.pinLog()
    const deleted = await this.#changes(name, position)
    const erased = await this.#erased(position)
    const marks = { ...tables.marks, deletions: deleted.deletions, erasures: erased.mark }
    if (tables.hasMarks(marks)) return true

    const entities = [...new Set([...deleted.entities, ...erased.entities])]
    const hasUnnamed = deleted.hasUnnamed || erased.hasUnnamed
    const hasHook = typeof this.#definition.remove === 'function'
    const isLeft = hasUnnamed || (!hasHook && entities.length > 0)
    if (isLeft && (await this.#rebuild())) return false

    const accepted = new Set(deleted.accepted)
    for (const entity of erased.entities) accepted.delete(entity)
    const cause = erased.hasUnnamed || (!hasHook && erased.entities[0]) ? 'erasure' : 'deletion'
    const next = isLeft ? ({ ...marks, stale: cause } as const) : marks
    const replayed = hasHook ? entities : []
    for (let at = 0; ; at += ENTITIES_AT_ONCE) {
      const some = replayed.slice(at, at + ENTITIES_AT_ONCE)
      const isLast = at + ENTITIES_AT_ONCE >= replayed.length
      const events = await this.#eventsOf(some)
      const partial = await this.#partialAmong(some.filter((entity) => !accepted.has(entity)))
      await this.#notePartial(name, partial, this.#definition.revision)
      refuseOtherLog()
      if (!(await tables.replay(some, events, isLast ? next : tables.marks)) || isLast) return false
    }
  }

  /** Replays one entity on request. Returns false if another process has changed the tables first. */
  async replay(name: string, entity: string, partial: boolean): Promise<boolean> {
    const { session } = this.#context
    const refuseOtherLog = session.pinLog()
    await this.#catchUpWithMarks()
    const events = await this.#eventsOf([entity])
    const isPartial = (await this.#partialAmong([entity])).length > 0
    if (isPartial && !partial) throw entityExpired(this.#definition.name, entity)
    refuseOtherLog()
    if (!(await this.#tables.replay([entity], events, this.#tables.marks))) return false
    if (isPartial) await this.#notePartial(name, [entity], undefined)
    return true
  }

  /** Makes sure that reads reflect every deletion and erasure that another process may have put into the marks. */
  async #catchUpWithMarks(): Promise<void> {
    await newestPosition(this.#context.session)
    dataKeys(this.#context.session)?.expectErasure(-1)
  }

  async #changes(name: string, position: number): Promise<TableChanges> {
    const { session, writer } = this.#context
    const { deletions } = this.#tables.marks
    if (deletions.at === 0 && session.isAtEpoch(0))
      return {
        deletions: NO_DELETIONS,
        isDiverged: false,
        hasUnnamed: false,
        entities: [],
        accepted: [],
      }
    const { filters } = this.#definition
    const changes = await writer.call(READ_CHANGES, { name, filters, position, deletions })
    if (session.native.deletionEpoch < changes.deletions.at) await newestPosition(session)
    return changes
  }

  async #erased(position: number) {
    const { session } = this.#context
    const erasures = this.#erasures
    const { erasures: mark } = this.#withKeys(this.#tables.marks)
    if (!erasures || !mark) return { mark, entities: [], hasUnnamed: false }
    const since = await erasures.verified(mark)
    const { newest } = erasures
    // The cache of keys follows the vault by itself, and may not have got this far.
    if (newest.at >= 0) dataKeys(session)?.expectErasure(-1)
    const subjects =
      position < 0 ? new Set<string>() : await erasures.subjectsBetween(since, newest)
    const found = await entitiesOfSubjects(session, this.#definition.filters, subjects, position)
    return { ...found, mark: newest }
  }

  /** Rebuilds the tables, and returns true, unless that would destroy rows which the program wants to keep. */
  async #rebuild(): Promise<boolean> {
    const { remove, filters, partial } = this.#definition
    const isWanted = remove === 'rebuild'
    // An upgrade must not empty tables because of deletions that their program may have handled by itself.
    if (remove === 'never' || (!isWanted && isFromBeforeMarks(this.#tables.marks))) return false
    const mayLack = isWanted && partial
    if (!mayLack && (await countMissed(this.#context.session, filters, {})) > 0) return false
    await this.#tables.rebuild()
    return true
  }

  /** Reads the events that the tables should have of some entities, as a subscription would deliver them. */
  async #eventsOf(entities: readonly string[]): Promise<readonly RecordedEvent[]> {
    const { session } = this.#context
    const own = ofEntities(this.#definition.filters, entities)
    if (own.length === 0) return []
    const filters = session.withOtherNames(own, 'options.match')
    const window = { asOf: this.#tables.position }
    const spec = (limit: number | undefined) => querySpec(filters, window, limit)
    const select = session.hook?.filters?.selectionFor(filters)
    const events = await new PlainReading(eventRequest(session, window, spec, select)).toArray()
    return withoutSystemEvents(events, this.#definition.filters) as readonly RecordedEvent[]
  }

  /** Returns the entities that have expired events. Call this after reading, because events may expire meanwhile. */
  async #partialAmong(entities: readonly string[]): Promise<string[]> {
    const found: string[] = []
    const range = { asOf: this.#tables.position }
    for (const entity of entities) {
      const own = ofEntities(this.#definition.filters, [entity])
      if ((await countMissed(this.#context.session, own, range)) > 0) found.push(entity)
    }
    return found
  }

  async #notePartial(
    name: string,
    entities: readonly string[],
    revision: number | undefined,
  ): Promise<void> {
    if (entities.length > 0)
      await this.#context.writer.call(NOTE_PARTIAL, { name, revision, entities })
  }
}
