// Finds what an erasure has left readable: the subjects' events of personal facts that are plaintext, have a protected
// field in the clear, or are encrypted under another subject's key.

import { PAYLOAD_KIND } from '../../core/addon/layouts.js'
import { ENVELOPE_TYPE } from '../../core/codec/envelope-type.js'
import { kindOf } from '../../core/codec/payload.js'
import type { StoreContext } from '../../core/context.js'
import { isRecord } from '../../core/errors/describe.js'
import { fromNative } from '../../core/errors/errors.js'
import type { CheckedFilter } from '../../core/read/checked-filter.js'
import { LogQuery } from '../../core/read/query.js'
import { newestPosition } from '../../core/read/session.js'
import { querySpec } from '../../core/read/spec.js'
import { deletionReading } from '../../deletion/deletions.js'
import type { Deletion, ReadableEvent, RecordedEvent } from '../../types/index.js'
import { ENVELOPE_MEMBER } from '../codec/envelope.js'
import { ADD_ENCRYPTED_RANGES, type Protection, READ_ENCRYPTED_RANGES } from '../declaring/calls.js'
import { readDeclaration } from '../declaring/declaration-record.js'
import { MAX_RANGES, protectionOf } from '../declaring/encrypted-ranges.js'
import { common, gapsBetween, longest, overlap, type PositionRange } from '../declaring/ranges.js'
import { dataKeys, knownDeclarations, personalData } from '../hook.js'
import { isAlwaysClear, isOwnTag } from '../read/clear-data.js'
import type { PersonalData } from '../read/personal-data.js'
import { allSubjectPaths, declaredSubjects, namedSubject } from '../read/subjects.js'
import { PlainStates } from './plain-states.js'

/** How many events of each kind the result lists. */
const LISTED = 10_000
/** Up to this many subjects are looked up by their entities. */
const ENTITIES = 1024
/** Unprotected events that are fewer than this many positions apart are merged into one range. */
const NEAR = 1024

export class FoundEvents {
  count = 0
  readonly listed: ReadableEvent[] = []

  add(event: RecordedEvent, members: readonly string[] | undefined): void {
    if (++this.count > LISTED) return
    const { position, id, entity, fact, contentType } = event
    const isWhole = contentType === ENVELOPE_TYPE
    this.listed.push({ position, id, entity, fact, members: isWhole ? undefined : members })
  }
}

/** The ranges of the log with deleted, redacted or expired events, which cannot be examined by reading them. */
interface RemovedRanges {
  /** Removed events that are still in the files, because no compaction has purged them yet. */
  readonly hidden: PositionRange[]
  /** Expired events, which saved states may still include. */
  readonly expired: PositionRange[]
  /** Deletions and redactions that a compaction has purged. */
  readonly purged: PositionRange[]
  /** All deletions and redactions, purged or not. */
  readonly deletions: readonly Deletion[]
  readonly expiries: readonly Deletion[]
}

export class ReadableSearch {
  readonly readable = new FoundEvents()
  /** Plaintext events that name no subject, and so may be about any person. */
  readonly withoutSubject = new FoundEvents()
  /**
   * Events that name an erased subject only at the subject path of an earlier declaration. By the current declaration,
   * they are about somebody else.
   */
  readonly ofFormerSubject = new FoundEvents()
  /** Plaintext and tags in the subjects' own entities, whose facts are accepted only because the store had them before its declaration. */
  readonly undeclared = new FoundEvents()
  readonly states: PlainStates
  /** The subjects of the events in `readable` and `undeclared`. */
  readonly found = new Set<string>()
  needsCompaction = false
  /** The deletions whose events a compaction has purged, and may have been plaintext. */
  readonly purgedPlaintext = new Set<Deletion>()
  /** The runs of retention rules that may have expired plaintext of the subjects. */
  readonly expiredPlaintext = new Set<Deletion>()
  readonly #store: StoreContext
  readonly #subjects: ReadonlySet<string>

  constructor(store: StoreContext, subjects: readonly string[]) {
    this.#store = store
    this.#subjects = new Set(subjects)
    this.states = new PlainStates(store)
  }

  /** Whether the store's files may once have had plaintext of the subjects that is now removed. */
  get hasRemovedPlaintext(): boolean {
    return this.purgedPlaintext.size + this.expiredPlaintext.size + this.states.removals.size > 0
  }

  /** Set `keepsPurged` or `keepsExpired` if the bucket or the journal may still have such events. */
  async run(keepsPurged: boolean, keepsExpired: boolean): Promise<void> {
    const { session, info, state, queue, writer, access } = this.#store
    const refuseOtherLog = session.pinLog()
    const head = await newestPosition(session)
    // No writer tells a read-only store of new declarations.
    if (info.readOnly && access.mode === 'embedded')
      knownDeclarations(queue).setHistory(await readDeclaration(state))
    const { native } = session
    const personal = personalData(session)
    if (personal === undefined) return
    if (!this.#store.access.isLimited)
      await this.states.searchOwnSnapshots(this.#subjects, [...personal.facts.keys()])
    await this.#searchUndeclared(personal, head)
    const { deletionEpoch, expiries } = native
    let removed: RemovedRanges | undefined
    for (const [fact, stored] of personal.facts) {
      const own = personal.own.get(fact)
      const protection = protectionOf(fact, own ? personal.history.tightened(fact, own) : stored)
      const { present, former } = declaredSubjects(personal, fact)
      // A recorded range holds for one subject path only, so it is of no use if the versions declare different
      // subjects.
      const hasOneSubject = present.length + former.length === 1
      const gapsIn = async (wanted: Protection) =>
        gapsBetween(hasOneSubject ? await this.#encryptedRanges(wanted) : [], head)
      const withCopies = { ...protection, includesCopies: true }
      const unproven = await gapsIn(withCopies)
      if (unproven.length === 0) continue
      const ranges = await gapsIn(protection)
      const isByEntity =
        this.#subjects.size <= ENTITIES &&
        allSubjectPaths(personal, fact).every(([part]) => part === 'entity')
      const entities = isByEntity ? [...this.#subjects] : undefined
      const filter = {
        fact: [fact],
        ...(entities && { entity: entities.map((exact) => ({ exact })) }),
      }
      const unprotected = await this.#searchFact(personal, protection, filter, ranges)
      removed ??= await this.#removedRanges()
      const { hidden, expired, purged } = removed
      this.needsCompaction ||= overlap(hidden, ranges)
      for (const one of removed.deletions)
        if (one.compacted && overlap([rangeOf(one)], unproven)) this.purgedPlaintext.add(one)
      const hasExpired = keepsExpired && (await this.#addExpired(filter, unproven, removed))
      if (overlap([...expired, ...purged], unproven))
        await this.states.search(fact, entities, common(expired, unproven))
      refuseOtherLog()
      const isChanged = native.deletionEpoch !== deletionEpoch || native.expiries !== expiries
      if (!hasOneSubject || !access.maySaveState || isChanged) continue
      // Later erasures must not skip the ranges of removed events while those may have copies.
      const { withExpired, unreadable } = this.states
      const unknown = [
        // A search by entity has seen neither the events nor the states of other people.
        ...(isByEntity ? ranges : unprotected),
        ...common(hidden, ranges),
        ...(isByEntity || hasExpired || withExpired.size + unreadable.size > 0 ? expired : []),
        ...(keepsPurged || unreadable.size > 0 ? purged : []),
      ]
      const encrypted = longest(gapsBetween(unknown, head), MAX_RANGES)
      if (!overlap(encrypted, unproven)) continue
      // The record only saves work for later erasures, so a failure is ignored.
      await writer.call(ADD_ENCRYPTED_RANGES, { ...withCopies, ranges: encrypted }).catch(() => {})
    }
  }

  async #searchUndeclared(personal: PersonalData, head: number): Promise<void> {
    const { session, queue } = this.#store
    const fact = knownDeclarations(queue).clearData?.undeclared.filter(
      (one) => !personal.facts.has(one),
    )
    if (!fact?.length) return
    // Deleted events cannot be read, so any deletion may have had such plaintext.
    const removed = await this.#removedRanges()
    for (const one of removed.deletions)
      if (one.compacted) this.purgedPlaintext.add(one)
      else this.needsCompaction = true
    const subjects = [...this.#subjects]
    for (let at = 0; at < subjects.length; at += ENTITIES) {
      const entity = subjects.slice(at, at + ENTITIES).map((exact) => ({ exact }))
      if (await this.#addExpired({ entity, fact }, [[-1, head]], removed))
        this.needsCompaction ||= removed.expiries.some(({ compacted }) => !compacted)
      for await (const event of new LogQuery(session, [{ entity, fact }], { decrypt: false })) {
        const hasPlaintext = event.subject === undefined && event.bytes().length > 0
        if (!(hasPlaintext || event.tags.some(isOwnTag)) || isAlwaysClear(event)) continue
        this.undeclared.add(event, undefined)
        this.found.add(event.entity)
      }
    }
  }

  /** Collects the expiries within `ranges` that may have hidden events of a filter, and returns whether there are any. */
  async #addExpired(
    filter: CheckedFilter,
    ranges: readonly PositionRange[],
    { expired, expiries }: RemovedRanges,
  ): Promise<boolean> {
    const matching: PositionRange[] = []
    for (const [after, asOf] of ranges.filter((range) => overlap([range], expired))) {
      const mayHave = await this.#store.session.native
        .mayHaveExpired(querySpec([filter], { after, asOf }, undefined))
        .catch((error: unknown) => Promise.reject(fromNative(error)))
      if (mayHave) matching.push([after, asOf])
    }
    for (const one of expiries)
      if (overlap([rangeOf(one)], matching)) this.expiredPlaintext.add(one)
    return matching.length > 0
  }

  /**
   * Reads the events that match the filter within `ranges`, and collects the findings. Returns the ranges that contain
   * unprotected events of any subject, erased or not.
   */
  async #searchFact(
    personal: PersonalData,
    protection: Protection,
    filter: CheckedFilter,
    ranges: readonly PositionRange[],
  ): Promise<PositionRange[]> {
    const paths = allSubjectPaths(personal, protection.fact)
    const { present, former } = declaredSubjects(personal, protection.fact)
    // If an event is encrypted under another subject's key, the declared subject's field may be inside the envelope.
    const decrypt = [...present, ...former].flat().some(([part]) => part === 'payload')
    const unprotected: [number, number][] = []
    for (const [after, asOf] of ranges) {
      const window = { after, asOf, decrypt }
      for await (const event of new LogQuery(this.#store.session, [filter], window)) {
        const { position, subject } = event
        const fields = exposedFields(event, protection)
        let named = present.flatMap((one) => namedSubject(event, one) ?? [])
        if (named.length === 0) named = [namedSubject(event, paths) ?? []].flat()
        const namedBefore = former.flatMap((one) => namedSubject(event, one) ?? [])
        const isForOther = (one: string) => subject !== undefined && one !== subject
        const hasOtherKey =
          (named.some(isForOther) || this.#isAmong(namedBefore.filter(isForOther))) &&
          !(await this.#isErased(subject as string))
        if (fields?.length === 0 && !hasOtherKey) continue
        const last = unprotected.at(-1)
        if (last !== undefined && position - last[1] < NEAR) last[1] = position
        else unprotected.push([position - 1, position])
        const members = fields && hasOtherKey ? [...fields, ENVELOPE_MEMBER] : fields
        const owners = subject === undefined ? named : [...named, subject]
        if (this.#isAmong(owners)) {
          for (const one of owners) this.found.add(one)
          this.readable.add(event, members)
        } else if (this.#isAmong(namedBefore)) this.ofFormerSubject.add(event, members)
        else if (owners.length === 0) this.withoutSubject.add(event, members)
      }
    }
    return unprotected
  }

  async #encryptedRanges(protection: Protection): Promise<readonly PositionRange[]> {
    if (this.#store.access.isLimited) return []
    return this.#store.writer.call(READ_ENCRYPTED_RANGES, protection)
  }

  #isAmong(subjects: readonly string[]): boolean {
    return subjects.some((subject) => this.#subjects.has(subject))
  }

  async #isErased(subject: string): Promise<boolean> {
    return (await dataKeys(this.#store.session)?.fetch([subject]))?.[0]?.isErased === true
  }

  async #removedRanges(): Promise<RemovedRanges> {
    const listed = this.#store.access.isLimited ? [] : await deletionReading(this.#store).toArray()
    const all = listed.filter(({ firstPosition }) => firstPosition !== undefined)
    const deletions = all.filter(({ kind }) => kind !== 'retention')
    const expiries = all.filter(({ kind }) => kind === 'retention')
    return {
      hidden: all.filter(({ compacted }) => !compacted).map(rangeOf),
      expired: expiries.map(rangeOf),
      purged: deletions.filter(({ compacted }) => compacted).map(rangeOf),
      deletions,
      expiries,
    }
  }
}

const rangeOf = ({ firstPosition, lastPosition }: Deletion): PositionRange => [
  (firstPosition as number) - 1,
  lastPosition as number,
]

/** Returns the protected fields that an event has in the clear, or undefined if its plaintext is not a JSON object. */
function exposedFields(event: RecordedEvent, { clear }: Protection): string[] | undefined {
  const isEnvelope = event.subject !== undefined
  if (isEnvelope ? event.contentType === ENVELOPE_TYPE : event.bytes().length === 0) return []
  if (kindOf(event.contentType) !== PAYLOAD_KIND.json) return undefined
  try {
    const payload = event.json()
    if (!isRecord(payload)) return undefined
    return Object.keys(payload).filter(
      (name) => !clear.includes(name) && !(isEnvelope && name === ENVELOPE_MEMBER),
    )
  } catch {
    // The payload is not what its content type says.
    return undefined
  }
}
