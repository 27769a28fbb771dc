// Lets `match` change without a rebuild, unless the tables would then lack events. The checkpoint has only a digest of
// the match that it belongs to. The filters themselves are in the record of the lease.

import { readRecord } from '../../consumers/state/records.js'
import { positionOf } from '../../core/codec/checkpoint.js'
import type { StoreContext } from '../../core/context.js'
import type { CheckedFilter } from '../../core/read/checked-filter.js'
import { countMissed } from '../../core/read/missed.js'
import { LogQuery } from '../../core/read/query.js'
import { readHead } from '../../core/read/single-events.js'
import type { Pattern } from '../../types/index.js'
import { nameTaken } from './errors.js'
import { digestOfMatch, type ProjectionDefinition } from './options.js'
import type { Tables } from './tables.js'

type Filters = readonly CheckedFilter[]

/** Returns a prefix of every name that the pattern matches. */
const startOf = (pattern: Pattern): string =>
  String(typeof pattern === 'string' ? pattern : Object.values(pattern)[0]).replace(
    /[^\w:/.-].*/s,
    '',
  )

/** Whether the names in two filters show that no event can match both. */
const areDisjoint = (one: CheckedFilter, other: CheckedFilter): boolean =>
  (['entity', 'fact', 'scope'] as const).some((field) =>
    one[field]
      ?.map(startOf)
      .every((a) => other[field]?.map(startOf).every((b) => !a.startsWith(b) && !b.startsWith(a))),
  )

export class MatchChanges {
  readonly #context: StoreContext
  readonly #definition: ProjectionDefinition
  readonly #tables: Tables
  readonly #own: string
  /** The filters of other matches, by their digest. */
  readonly #known = new Map<string, Filters>()
  /** The events up to this position need no further comparison. */
  #compared = -1
  #hasClaimed = false

  constructor(context: StoreContext, definition: ProjectionDefinition, tables: Tables) {
    this.#context = context
    this.#definition = definition
    this.#tables = tables
    this.#own = digestOfMatch(definition.filters)
  }

  /**
   * Compares the `match` that the checkpoint belongs to with this process's. Call this before requesting the lease,
   * because that replaces the record with the other filters. Returns true if a process with another `match` has taken
   * the checkpoint over from this one.
   */
  async check(lease: string): Promise<boolean> {
    const { match, position } = this.#tables
    if (match === undefined || match === this.#own) return false
    if (!this.#known.has(match)) {
      const filters = (await readRecord(this.#context.state, lease).catch(() => undefined))?.filters
      if (filters) this.#known.set(digestOfMatch(filters), filters)
    }
    const other = this.#known.get(match)
    if (other) await this.#compare(other, position)
    return this.#hasClaimed
  }

  /**
   * Signs the checkpoint with the digest of this process's `match`, so that processes with another `match` cannot move
   * it past events that only this one selects. That happens at the start, and again whenever this process is active.
   * Returns true if the checkpoint must be read again.
   */
  async claim(isActive: boolean): Promise<boolean> {
    const tables = this.#tables
    const { match } = tables
    const mustSign = match !== this.#own && (!this.#hasClaimed || isActive)
    if (mustSign) {
      const checkpoint = await tables.sign(match, this.#own)
      if (checkpoint === undefined) return true
      try {
        if (match !== undefined)
          await this.#compare(this.#known.get(match), positionOf(checkpoint || -1))
      } catch (error) {
        await tables.sign(this.#own, match as string)
        throw error
      }
    }
    this.#hasClaimed = true
    return mustSign
  }

  /**
   * Throws if the other `match` has moved the checkpoint past events that only this one selects. If its filters are
   * unknown, that may be any event.
   */
  async #compare(other: Filters | undefined, position: number): Promise<void> {
    const { session } = this.#context
    const { name, filters, partial } = this.#definition
    const pairs = other?.flatMap((one) => filters.map((own) => areDisjoint(one, own))) ?? []
    if (!this.#hasClaimed && pairs.length > 0 && !pairs.includes(false))
      throw nameTaken(name, 'unrelated')
    const after = Math.max(this.#compared, this.#tables.ownPosition)
    if (position <= after) return
    await session.catchUp?.()
    const range = { after, asOf: Math.min(position, await readHead(session)) }
    const count = async (some: Filters): Promise<number> =>
      (await new LogQuery(session, some, { ...range, decrypt: false }).count()) +
      (partial ? 0 : await countMissed(session, some, range))
    const applied = other ? await count(other) : 0
    if ((await count([...(other ?? []), ...filters])) > applied)
      throw nameTaken(name, other ? 'narrower' : 'unknown')
    this.#compared = range.asOf
  }
}
