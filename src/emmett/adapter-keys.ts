// The keys of what a store offers only to 'tetralog/emmett', which is a separate entry.
import type { TetralogError } from '../core/errors/errors.js'

/** An option of `consume()`. If it is true, the first run in this process starts at `from`, whatever was saved. */
export const STARTS_AFRESH = Symbol.for('tetralog.startsAfresh')

/**
 * An option of `consume()`: a function that closing awaits after the last handler, before a standby can take over. It
 * must not reject.
 */
export const ON_LEAVE = Symbol.for('tetralog.onLeave')

/** The key of the store's hidden method of the type `FindHidden`. */
export const FIND_HIDDEN = Symbol.for('tetralog.findHidden')

/**
 * Returns the error with which a fold would reject if it needed an entity's events after the version `after`, up to the
 * position `asOf`. Unlike a load, it reads no events and holds none.
 */
export type FindHidden = (
  entity: string,
  facts: readonly string[] | undefined,
  after: number,
  asOf: number | undefined,
) => Promise<TetralogError | undefined>

/** The key of the store's hidden method that throws ERR_MISSING_FIELD for an event that no fold may get. */
export const ADMIT_EVENT = Symbol.for('tetralog.admitEvent')

/** The key of the hidden static method of `Store` that has the type `JsonEncoderOf`. */
export const JSON_ENCODER = Symbol.for('tetralog.jsonEncoder')

/** Returns a function that writes JSON as an append does. `standIn` may replace an instance or a bigint. */
export type JsonEncoderOf = (
  standIn: (value: unknown) => unknown,
) => (value: unknown, argument: string) => Buffer
