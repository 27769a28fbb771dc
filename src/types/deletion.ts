// Deletion, redaction and retention.
import type { AnyEvents, EventType, NewEvent, OneOrMore, StoreEvents } from './events.js'
import type { Match } from './filters.js'
import type { Reading } from './reads.js'

/** The events to delete or redact: a literal entity name, or filters or a query that select them. */
export type EntityOrMatch<Events extends EventType> = string | Match<StoreEvents<Events>>

/** The options of {@link Store.delete}. */
export interface DeleteOptions {
  /** The version that the entity must have, as in an append. It is allowed only if you pass an entity name. */
  readonly expect?: number | undefined
  /** The last position to hide. Default: the head position at the time of the call. */
  readonly upTo?: number | undefined
  /**
   * Events to append in the same commit, so that consumers and projections learn of the deletion. If they have ids,
   * repeating the call deletes nothing more, and returns the original result.
   */
  readonly append?: OneOrMore<NewEvent> | undefined
  /**
   * The path of a new NDJSON file in which to save the events, as {@link Store.export} would. The file is synced to
   * disk before the events are hidden, and is kept if the deletion fails.
   */
  readonly archive?: string | URL | undefined
  /**
   * Goes ahead although a saved state or the rows of a SQL projection are the only record of expired events, and cannot
   * be rebuilt. Without this option, such a call rejects with `ERR_HISTORY_HIDDEN`.
   */
  readonly partial?: boolean | undefined
  /** Reports what would be hidden and which states would be lost, and changes nothing. */
  readonly dryRun?: boolean | undefined
  /**
   * Aborting it stops the search for the events. Nothing is hidden, and the call rejects with `signal.reason`. If a
   * remote store loses its connection meanwhile, the error is `ERR_UNREACHABLE` with `written: 'unknown'` instead.
   */
  readonly signal?: AbortSignal | undefined
}

/** The options of {@link Store.redact}. Without `members` and `tags`, the whole payload and metadata are removed. */
export interface RedactOptions extends DeleteOptions {
  /**
   * The fields to remove from the payload and the metadata, where these are JSON objects. Events that have none of the
   * fields are not changed or counted.
   *
   * A nested field is a path, such as `'payment.card'`. A path reaches every item of a list, as in `'lines.sku'`. Begin it
   * with `'payload.'` or `'metadata.'` to leave the other part alone. To redact text or bytes, leave this option out.
   */
  readonly members?: readonly string[] | undefined
  /**
   * The tags to remove, or `true` for all of them. The payload and metadata then stay, apart from any `members`, unless you
   * set `content`. A redacted tag no longer reserves a unique value.
   *
   * The tombstone keeps a hash of each listed tag, so anyone who has the files can test a guess against it. With
   * `true`, it keeps no hashes.
   */
  readonly tags?: readonly string[] | true | undefined
  /**
   * Removes the whole payload and metadata as well as the `tags`, in one redaction. It cannot be combined with `members`.
   */
  readonly content?: boolean | undefined
}

/** The result of {@link Store.delete}, {@link Store.redact} or {@link Store.undelete}. */
export interface Deleted {
  /** The id of the deletion, to pass to {@link Store.undelete}. */
  readonly id: string
  /** The number of events that were hidden or redacted. For `undelete()`, the number that were restored. */
  readonly events: number
  /** The number of entities that these events belong to. */
  readonly entities: number
  /**
   * The entities whose state can no longer be loaded. Their older events have expired, and this deletion invalidated
   * the only snapshot that included them. `undelete()` restores these states until the next `compact()` begins. Present
   * only if there are any.
   */
  readonly lostStates?: readonly string[]
  /**
   * The projections that lost their state in the same way, by the names of their folds. Present only if there are any.
   */
  readonly lostReadModels?: readonly string[]
  /**
   * The SQL projections whose replay lacks expired events, by their names in `store.consumers`. If a dry run lists any,
   * the call needs `partial: true`. Present only if there are any.
   */
  readonly partialTables?: readonly string[]
}

/** A tombstone: the record of a deletion, a redaction, or one run of a retention rule. */
export interface Deletion extends Omit<Deleted, 'lostStates' | 'lostReadModels' | 'partialTables'> {
  /** What created the tombstone. */
  readonly kind: 'delete' | 'redact' | 'retention'
  /** When it was created. */
  readonly at: Date
  /**
   * Who made the deletion, if it came through a server: the name of the caller's token, or the subject of a signed
   * token. A token without a name is identified by its line in the token file. If a full disk prevents this from being
   * recorded, the deletion is refused.
   */
  readonly by?: string
  /** Whether the events have been purged from the files, so that `undelete()` cannot restore them. */
  readonly compacted: boolean
  /** The position of the first event that it covers. Absent if it covers none. */
  readonly firstPosition?: number
  /** The position of the last event that it covers. */
  readonly lastPosition?: number
  /**
   * The fields that a redaction removed. If both this and `tags` are absent, it removed the whole payload and metadata.
   */
  readonly members?: readonly string[]
  /** The number of tags that a redaction removed, or `'all'`. The tags themselves are not kept. */
  readonly tags?: number | 'all'
  /** Set if a redaction of tags also removed the whole payload and metadata. */
  readonly content?: true
  /** The name of the retention rule, if `kind` is `'retention'`. */
  readonly rule?: string
}

/**
 * A rule that permanently expires events. It needs at least one of `maxAgeMs`, `maxCount` and `behindSnapshot`. With
 * both an age and a count, an event expires when it exceeds either.
 */
export interface RetentionRule<E extends EventType = EventType> {
  /** The name of the rule, of 1 to 1000 bytes. Setting a rule replaces any other with the same name. */
  readonly name: string
  /**
   * The events to which the rule applies: a filter without `id`, a query without a window, or an array of these. `{}`
   * matches every event. Name the facts, unless you want whole histories to expire.
   */
  readonly match: Match<E>
  /** Expires events that are older than this many milliseconds, by the system clock. */
  readonly maxAgeMs?: number | undefined
  /**
   * The time from which `maxAgeMs` is measured. Default: `'recorded'`.
   *
   * - `'recorded'`: when the store wrote the event. For an imported event, that is the time of the import.
   * - `'clock'`: the event's own clock. An event whose clock is not an 8-byte time has no age.
   */
  readonly ageOf?: 'recorded' | 'clock' | undefined
  /** Keeps this many of each entity's newest matching events, and expires the rest. */
  readonly maxCount?: number | undefined
  /**
   * The name of a fold, or of snapshots that you save yourself. An event then expires only if the entity's newest
   * snapshot with this name includes it, and it is not the last event in that snapshot. Without `maxAgeMs` and
   * `maxCount`, all such events expire.
   */
  readonly behindSnapshot?: string | undefined
  /**
   * Says that events must not be kept for longer than `maxAgeMs`, so they expire even if a consumer, projection or fold
   * still needs them. It cannot be combined with `maxCount` or `behindSnapshot`. Default: `false`.
   */
  readonly legalDeadline?: boolean | undefined
}

/**
 * Manages retention rules, which permanently expire events by age or count, and free their disk space. A rule is
 * applied when you set it, and then periodically while the store is open for writing. It keeps the events that a
 * consumer, projection, fold or condition still needs, and {@link Store.problems} then names that hold.
 * `docs/reference/deletion.md` has the details.
 *
 * @example
 * ```ts
 * for (let celsius = 18; celsius < 22; celsius++) {
 *   await store.append({ entity: 'sensor:1', fact: 'measured', payload: { celsius } })
 * }
 * await store.retention.set({ name: 'last', match: { fact: 'measured' }, maxCount: 2 })
 * console.log(await store.stream('sensor:1').count()) // 2
 * ```
 */
export interface Retention<Events extends EventType = AnyEvents> {
  /** Counts the events that are due to expire by a rule, held or not, without setting it. This does not work with `readOnly`. */
  set(
    rule: RetentionRule<StoreEvents<Events>>,
    options: { readonly dryRun: true },
  ): Promise<{ readonly events: number }>
  /** Sets a rule or, if `dryRun` is `true`, only counts the events that it would expire. */
  set(
    rule: RetentionRule<StoreEvents<Events>>,
    options: { readonly dryRun?: boolean | undefined } | undefined,
  ): Promise<{ readonly events: number } | undefined>
  /**
   * Sets a rule, replacing any with the same name, and resolves when it has been applied. Setting the same rule again
   * changes nothing, so you can call this at every start. If the rule is stored but applying it fails, it stays set,
   * and is applied later.
   *
   * @throws {TetralogError} `ERR_INVALID_ARGUMENT`, `ERR_READ_ONLY`, `ERR_DISK_FULL`, `ERR_IO` or `ERR_CLOSED`.
   */
  set(rule: RetentionRule<StoreEvents<Events>>): Promise<void>
  /**
   * Lists the rules, ordered by name. Rules that were lost with a damaged state log are missing until you set them
   * again.
   */
  list(): Reading<RetentionRule>
  /** Removes a rule, and returns whether it existed. Events that it has expired stay hidden. */
  delete(name: string): Promise<boolean>
  /**
   * Lets rules expire the events that a fold, a condition or a stopped projection was keeping, and applies them. Pass the
   * `name` of a `RETENTION_HELD` entry of {@link Store.problems}. Returns whether there was such a hold.
   *
   * Releasing a projection removes its saved state. A fold that is still in use holds again within a minute.
   * A consumer or SQL projection is released by {@link Consumers.delete} instead.
   */
  release(name: string): Promise<boolean>
}
