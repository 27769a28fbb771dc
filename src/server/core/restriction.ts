// A restriction holds the entity and scope patterns of a limited token. The engine reduces them to a canonical form, in
// crates/core/src/filter/restriction.rs.

import { hash } from 'node:crypto'
import { canonicalLimits, isEntityWithin } from '../../core/addon/binding.js'
import { Packer } from '../../core/codec/packer.js'
import { fromNative } from '../../core/errors/errors.js'
import type { CheckedFilter } from '../../core/read/checked-filter.js'
import { writeRestriction } from '../../core/read/filter-packer.js'
import { admits, isExact, mayOverlap } from '../../core/read/patterns.js'

const packer = new Packer()

/** Matches the placeholders that a compaction leaves for the names of entities without events. */
const NAMELESS = [{ prefix: '\u{10FFFF}' }]

/** Describes the events that a limited token can see and append. */
export class Restriction {
  /** The canonical form, packed for the engine. */
  readonly packed: Uint8Array
  /** The patterns as the token spells them. Idempotency keys may be stored under this spelling. */
  readonly spelled: Uint8Array
  /** The same for all tokens with the same limits, however they spell them. */
  readonly digest: string
  readonly hasEntities: boolean
  readonly hasScopes: boolean
  readonly #patterns: CheckedFilter

  /** Throws if the engine rejects the patterns, for example because there are too many. */
  constructor(patterns: Pick<CheckedFilter, 'entity' | 'scope'>) {
    this.#patterns = patterns
    packer.reset()
    writeRestriction(packer, patterns)
    this.spelled = new Uint8Array(packer.written())
    try {
      this.packed = new Uint8Array(canonicalLimits(this.spelled))
    } catch (error) {
      throw fromNative(error)
    }
    this.digest = hash('sha256', this.packed, 'base64url')
    this.hasEntities = patterns.entity !== undefined
    this.hasScopes = patterns.scope !== undefined
  }

  /**
   * Whether its entity patterns match an entity. If it has scopes too, it may still cover only some of that entity's events.
   */
  names(entity: string): boolean {
    return this.hasEntities && isEntityWithin(this.packed, entity)
  }

  /** Whether it allows appending an event with these names. */
  allows(entity: string, scope: string): boolean {
    return this.names(entity) && admits(this.#patterns, 'scope', scope)
  }

  /**
   * Returns filters for the purged events that may have matched `filters` within this restriction, but whose owner is
   * no longer known. They contain no entity names, so the caller cannot test for those of other tenants.
   */
  ofUnknownOwner(filters: readonly CheckedFilter[]): CheckedFilter[] {
    const open = ({ entity }: CheckedFilter): CheckedFilter[] => [
      entity ? { entity: entity.filter((one) => !isExact(one)) } : {},
    ]
    const own = open(this.#patterns)
    return filters
      .filter((filter) => !this.hasEntities || mayOverlap(open(filter), own))
      .map(({ fact }) => ({ ...(fact && { fact }), ...(this.hasEntities && { entity: NAMELESS }) }))
  }

  /** Whether it covers all events of an entity. */
  owns(entity: string): boolean {
    return !this.hasScopes && this.names(entity)
  }
}
