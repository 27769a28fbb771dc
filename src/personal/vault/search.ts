// The blind index, which makes encrypted fields searchable. An event has a tag for each value of a searchable field: a
// keyed hash of the field's name and the value. So the engine can find values, and keep them unique, without ever
// seeing one. These tags are called *entries*. A further tag, the *marker*, shows that an event's field was indexed.
//
// This file adds two things that the engine cannot do. An erasure leaves the tags in the log, so matches of erased
// subjects are dropped here. And a search would miss events that were stored without tags, so it is refused while there
// are any.

import { createHmac, createSecretKey, type KeyObject } from 'node:crypto'
import type { StoreContext } from '../../core/context.js'
import { invalidArgument, keyError } from '../../core/errors/errors.js'
import { stringifyJson } from '../../core/loop/platform.js'
import type { CheckedFilter } from '../../core/read/checked-filter.js'
import { Cursor } from '../../core/read/cursor.js'
import { eventRequest } from '../../core/read/event-request.js'
import { LogQuery } from '../../core/read/query.js'
import { querySpec } from '../../core/read/spec.js'
import type { RecordedEvent, Scalar } from '../../types/index.js'
import type { DataKey } from '../codec/envelope.js'
import { ENTRY_PREFIX, MARKER_PREFIX } from '../codec/index-tags.js'
import { personalData } from '../hook.js'
import { namesOf } from '../read/declarations.js'
import { decryptsWith } from '../read/payloads.js'
import type { BlindIndex, PersonalData } from '../read/personal-data.js'
import { hasClearField } from '../read/subjects.js'
import type { KeyCache } from './key-cache.js'

/** 132 bits, in base64. */
const HASH_CHARACTERS = 22
/**
 * Up to this many events are read to check that they have their entries. Larger ranges are counted first, which is far
 * faster.
 */
const READ_EVENTS = 2048

/** The position up to which the events of a fact are known to have their entries for a field. */
interface Coverage {
  upTo: number
  /**
   * The deletion epoch at the check. An undelete or a redaction of tags can change events that were already checked.
   */
  readonly deletionEpoch: number
  readonly refuseOtherLog: () => void
  checking: Promise<void> | undefined
}

export class BlindIndexSearch implements BlindIndex {
  readonly #store: StoreContext
  readonly #keys: KeyCache
  #key: KeyObject | undefined
  readonly #markers = new Map<string, string>()
  readonly #coverage = new Map<string, Coverage>()

  constructor(store: StoreContext, keys: KeyCache) {
    this.#store = store
    this.#keys = keys
    store.access.onViewChanged?.(() => this.#coverage.clear())
  }

  get #personal(): PersonalData {
    return personalData(this.#store.session) as PersonalData
  }

  async loadKey(): Promise<void> {
    if (this.#key !== undefined) return
    const key = await this.#keys.indexKey()
    if (key.isUsable) this.#key = createSecretKey(key.bytes)
  }

  hash(parts: readonly Scalar[]): string {
    if (this.#key === undefined) {
      // Another process may have created the key since, so load it for the next call.
      this.loadKey().catch(() => {})
      const message =
        'The vault has no index key that this process can read. If another process has only just declared a searchable field, try again. Otherwise open the store once with write access to the vault, and use a token for the vault that has no limits.'
      throw keyError('unknown', message)
    }
    const hmac = createHmac('sha256', this.#key).update(stringifyJson(parts))
    return hmac.digest('base64url').slice(0, HASH_CHARACTERS)
  }

  entryOf(field: string, value: Scalar): string {
    return `${ENTRY_PREFIX}${field}:${this.hash([field, value])}`
  }

  /**
   * Returns the tag which shows that an event has entries for a field. It depends on the index key, so entries made
   * with a lost key count as missing.
   */
  markerOf(field: string): string {
    let marker = this.#markers.get(field)
    if (marker === undefined) {
      marker = `${MARKER_PREFIX}${field}:${this.hash([field])}`
      this.#markers.set(field, marker)
    }
    return marker
  }

  async select<E extends RecordedEvent>(
    filters: readonly CheckedFilter[],
    events: readonly E[],
    head: number,
  ): Promise<E[]> {
    await this.#refuseUncovered(filters, head)
    if (events.length === 0) return []
    const others = filters.filter((filter) => !this.#personal.hasSearch([filter]))
    const keys = await this.#keysOf(events)
    const kept: E[] = []
    for (const event of events) {
      const { subject, position } = event
      // An event has no subject if a redaction removed its envelope, and with it the value.
      const hasValues = subject !== undefined && keys.get(subject)?.isErased === false
      const mayBeFound = () => event.tags.some((tag) => tag.startsWith(ENTRY_PREFIX))
      if (hasValues || !mayBeFound() || (await this.#matches(others, position))) kept.push(event)
    }
    return kept
  }

  async hasEntries(filters: readonly CheckedFilter[], after: number): Promise<boolean> {
    const { session } = this.#store
    const searches = filters.filter((filter) => this.#personal.hasSearch([filter]))
    const spec = () => querySpec(searches, { after }, 1)
    const cursor = new Cursor(eventRequest(session, { decrypt: false }, spec))
    try {
      const events = await this.#pullFirst(cursor, searches)
      await this.#refuseUncovered(searches, cursor.head)
      return events.length > 0
    } finally {
      cursor.cancel()
    }
  }

  async skipErased(filters: readonly CheckedFilter[], given: number): Promise<number> {
    const { session } = this.#store
    const spec = () => querySpec(filters, { after: given }, undefined)
    const cursor = new Cursor(eventRequest(session, { decrypt: false }, spec))
    try {
      let events = await this.#pullFirst(cursor, filters)
      for (let after = given; ; events = (await cursor.pull()) ?? []) {
        const [kept] = await this.select(filters, events, cursor.head)
        const dropped = kept === undefined ? events : events.slice(0, events.indexOf(kept))
        after = dropped.at(-1)?.position ?? after
        if (kept === undefined && !cursor.hasEnded) continue
        // This result depends on an erasure, which may have been made through another store. Advance the binding, so
        // that older copies of the vault are refused. With such a copy, the erased subject would hold the unique value
        // again.
        if (after > given) await this.#keys.relyOnAll()
        return after
      }
    } finally {
      cursor.cancel()
    }
  }

  /**
   * Reads the first batch. On a connected store it also starts the coverage check that the caller is about to need, so
   * that both share a round trip.
   */
  async #pullFirst<E>(cursor: Cursor<E>, filters: readonly CheckedFilter[]): Promise<readonly E[]> {
    const checking = () =>
      this.#store.access.mode === 'connected' && this.#refuseUncovered(filters, undefined)
    const [events = []] = await Promise.all([cursor.pull(), checking()])
    return events
  }

  async #matches(filters: readonly CheckedFilter[], position: number): Promise<boolean> {
    const window = { from: position, asOf: position }
    return (
      filters.length > 0 && (await new LogQuery(this.#store.session, filters, window).count()) > 0
    )
  }

  async #keysOf(events: readonly RecordedEvent[]): Promise<Map<string, DataKey>> {
    const subjects = new Set(events.flatMap(({ subject }) => subject ?? []))
    const keys = subjects.size === 0 ? [] : await this.#keys.fetch([...subjects])
    return new Map(keys.map((key) => [key.subject, key]))
  }

  /**
   * Rejects if the filters search a fact that has events without entries. It checks up to `head`, or up to the newest
   * event if that is undefined.
   */
  async #refuseUncovered(
    filters: readonly CheckedFilter[],
    head: number | undefined,
  ): Promise<void> {
    const checks: Promise<void>[] = []
    for (const filter of filters) {
      for (const field of this.#personal.searchedFields(filter))
        for (const fact of filter.fact as string[])
          checks.push(this.#checkCoverage(fact, this.#namesOf(fact, field)[0] as string, head))
    }
    await Promise.all(checks)
  }

  /** An event counts as indexed if it has the marker for any name that the field has had. */
  #namesOf(fact: string, field: string): readonly string[] {
    const declared = this.#personal.facts.get(fact)
    return declared === undefined ? [field] : namesOf(declared, field)
  }

  async #checkCoverage(fact: string, field: string, head: number | undefined): Promise<void> {
    const coverage = this.#coverageOf(`${fact}\0${field}`)
    while (head === undefined || coverage.upTo < head) {
      const isOwn = coverage.checking === undefined
      coverage.checking ??= this.#checkFrom(fact, field, coverage).finally(() => {
        coverage.checking = undefined
      })
      await coverage.checking
      if (head === undefined || isOwn) return
    }
  }

  #coverageOf(key: string): Coverage {
    const { session } = this.#store
    const { deletionEpoch } = session.native
    const known = this.#coverage.get(key)
    try {
      known?.refuseOtherLog()
      if (known?.deletionEpoch === deletionEpoch) return known
    } catch {
      // The store was restored, so the coverage is checked afresh.
    }
    const fresh = {
      upTo: -1,
      deletionEpoch,
      refuseOtherLog: session.pinLog(),
      checking: undefined,
    }
    this.#coverage.set(key, fresh)
    return fresh
  }

  /** Checks the events that were appended since the last check. */
  async #checkFrom(fact: string, field: string, coverage: Coverage): Promise<void> {
    const newest = this.#store.session.native.newest()
    if (newest - coverage.upTo > READ_EVENTS) {
      await this.#checkByCounts(fact, field, coverage.upTo, newest)
      coverage.upTo = newest
    }
    coverage.upTo = await this.#checkByReading(fact, field, coverage.upTo, undefined)
  }

  /** Compares the number of events with the number of marked ones, and bisects the range where they differ. */
  async #checkByCounts(fact: string, field: string, after: number, asOf: number): Promise<void> {
    const count = (filter: CheckedFilter) =>
      new LogQuery(this.#store.session, [filter], { after, asOf }).count()
    const [all, marked] = await Promise.all([
      count({ fact: [fact] }),
      count({
        fact: [fact],
        tags: { any: this.#namesOf(fact, field).map((name) => this.markerOf(name)) },
      }),
    ])
    if (all === marked) return
    if (all <= READ_EVENTS || marked === 0)
      return void (await this.#checkByReading(fact, field, after, asOf))
    const middle = Math.floor((after + asOf) / 2)
    await this.#checkByCounts(fact, field, after, middle)
    await this.#checkByCounts(fact, field, middle, asOf)
  }

  /** Checks each event in a range, and returns the position up to which it has read. */
  async #checkByReading(
    fact: string,
    field: string,
    after: number,
    asOf: number | undefined,
  ): Promise<number> {
    const names = this.#namesOf(fact, field)
    const markers = names.map((name) => this.markerOf(name))
    const spec = () => querySpec([{ fact: [fact] }], { after, asOf }, undefined)
    const cursor = new Cursor(eventRequest(this.#store.session, { decrypt: false }, spec))
    try {
      for (let events = await cursor.pull(); events !== undefined; events = await cursor.pull()) {
        const unmarked = events.filter(
          ({ tags }) => !markers.some((marker) => tags.includes(marker)),
        )
        if (unmarked.length === 0) continue
        const keys = await this.#keysOf(unmarked)
        const { acceptedUpTo = -1 } = (keys.size > 0 && (await this.#keys.gate.binding())) || {}
        const missed = unmarked.find((event) =>
          event.subject === undefined
            ? names.some((name) => hasClearField(event, name))
            : hasOwnValues(event, keys.get(event.subject) as DataKey, acceptedUpTo),
        )
        if (missed !== undefined) throw uncovered(fact, field, missed.position)
      }
      return cursor.head
    } finally {
      cursor.cancel()
    }
  }
}

/**
 * Whether an envelope has values that a search must not miss. Envelopes that were made with a tenant's own vault do not
 * count. Envelopes whose key was lost with an earlier vault do count, until their subject is erased.
 */
function hasOwnValues(event: RecordedEvent, key: DataKey, acceptedUpTo: number): boolean {
  if (key.isErased) return false
  return (
    event.position <= acceptedUpTo || (key.isUsable ? decryptsWith(event, key) : !key.isForeign)
  )
}

const uncovered = (fact: string, field: string, position: number): Error =>
  invalidArgument(
    `payload.${field}`,
    `cannot be searched in '${fact}' events, because the one at position ${position} has no entry in the blind index, and would be missed. It was stored under an earlier declaration or without one, or its tags were redacted. If the field was renamed, declare its former name in formerly. Otherwise delete the event, or redact the field from its plaintext. To keep older events, import them into a new store, or copy their values into events of a new searchable fact`,
  )
