// Finds what an erasure has left readable: the subjects' events of personal facts that are plaintext, have a protected
// field in the clear, or are encrypted under another subject's key.

import { isRecord, messageOf } from '../../base/describe.js'
import { isUnknownCall } from '../../base/error-data.js'
import { warn } from '../../base/warnings.js'
import { ENVELOPE_MEMBER, ENVELOPE_TYPE } from '../../log/codec/envelope.js'
import { kindOf } from '../../log/codec/payload.js'
import type { StoreContext } from '../../log/context.js'
import type { PersonalData } from '../../log/read/personal.js'
import { LogQuery } from '../../log/read/query.js'
import { newestPosition } from '../../log/read/session.js'
import { allSubjectPaths, declaredSubjects, namedSubject } from '../../log/read/subjects.js'
import { PAYLOAD_KIND } from '../../native/layouts.js'
import type { Erased, ReadableEvent, RecordedEvent } from '../../types/index.js'
import { deletionReading } from '../deletion/deletions.js'
import {
  ADD_ENCRYPTED_RANGES,
  type Protection,
  READ_ENCRYPTED_RANGES,
} from './declaration-calls.js'
import { readDeclaration } from './declaration-record.js'
import { MAX_RANGES, protectionOf } from './encrypted-ranges.js'
import { gapsBetween, longest, overlap, type Range } from './ranges.js'

/** How many events the result lists, and how many the warning names. */
const [LISTED, NAMED] = [10_000, 10]
/** Up to this many subjects are looked up by their entities. */
const ENTITIES = 1024
/** Unprotected events that are closer than this share a range. */
const NEAR = 1024

type Readable = Pick<Erased, 'readable' | 'readableEvents' | 'needsCompaction'>

/** Never rejects, because the subjects are already erased. `onFound` gets the subject of each readable event. */
export async function reportReadable(
  store: StoreContext,
  subjects: readonly string[],
  onFound: (subject: string) => void,
): Promise<Readable> {
  const search = new ReadableSearch(store, subjects)
  try {
    await search.run()
  } catch (error) {
    const message = `erase() has destroyed the keys, but could not check whether events of its subjects are still readable. Call it again when this is resolved: ${messageOf(error)}`
    warn('TETRALOG_STILL_READABLE', message)
    return { readable: 'unknown' }
  }
  for (const subject of search.found) onFound(subject)
  const { count, events } = search
  if (search.ofFormerSubject.size > 0)
    warn(
      'TETRALOG_STILL_READABLE',
      'erase() has destroyed the keys, but readable events name its subjects at the path of an earlier declaration.',
    )
  if (count === 0) return search.needsCompaction ? { needsCompaction: true } : {}
  events.sort((one, other) => one.position - other.position)
  const named = events
    .slice(0, NAMED)
    .map(({ fact, entity, position }) => `'${fact}' of '${entity}' at position ${position}`)
  warn(
    'TETRALOG_STILL_READABLE',
    `erase() has destroyed the keys, but ${count === 1 ? '1 event still has' : `${count} events still have`} readable personal data: ${named.join(', ')}${count > NAMED ? ' and more' : ''}. Redact the events in the result's readableEvents, and compact the store.`,
  )
  return { readable: count, readableEvents: events }
}

class ReadableSearch {
  count = 0
  needsCompaction = false
  readonly events: ReadableEvent[] = []
  readonly found = new Set<string>()
  /** Readable events that name a subject only at a former path. They belong to somebody else now, so they are not listed. */
  readonly ofFormerSubject = new Set<RecordedEvent>()
  readonly #store: StoreContext
  readonly #subjects: ReadonlySet<string>

  constructor(store: StoreContext, subjects: readonly string[]) {
    this.#store = store
    this.#subjects = new Set(subjects)
  }

  async run(): Promise<void> {
    const { session, info, state, queue, isLimited, maySaveState, writer } = this.#store
    const refuseOtherLog = session.guardLog()
    const head = await newestPosition(session)
    // No writer tells a read-only store of new declarations.
    if (info.readOnly && !writer.isOverRpc)
      queue.declarations.setHistory(await readDeclaration(state))
    const { personal, native } = session
    if (personal === undefined) return
    const { deletionEpoch, expiries } = native
    let hidden: Range[] | undefined
    for (const [fact, stored] of personal.facts) {
      const own = personal.own.get(fact)
      const protection = protectionOf(fact, own ? personal.history.tightened(fact, own) : stored)
      const { present, former } = declaredSubjects(personal, fact)
      // A recorded range says nothing about the paths of other subjects.
      const hasOneSubject = present.length + former.length === 1
      const ranges = gapsBetween(hasOneSubject ? await this.#encryptedRanges(protection) : [], head)
      if (ranges.length === 0) continue
      const unprotected = await this.#searchFact(personal, protection, ranges)
      hidden ??= isLimited ? [] : await this.#hiddenRanges()
      this.needsCompaction ||= overlap(hidden, ranges)
      refuseOtherLog()
      if (
        !unprotected ||
        !hasOneSubject ||
        !maySaveState ||
        native.deletionEpoch !== deletionEpoch ||
        native.expiries !== expiries
      )
        continue
      const encrypted = longest(gapsBetween([...unprotected, ...hidden], head), MAX_RANGES)
      // The record only saves work, so its failure is of no concern to the caller.
      await writer.call(ADD_ENCRYPTED_RANGES, { ...protection, ranges: encrypted }).catch(() => {})
    }
  }

  /** Returns the ranges with anybody's unprotected events, unless it has read only the subjects' own streams. */
  async #searchFact(
    personal: PersonalData,
    protection: Protection,
    ranges: readonly Range[],
  ): Promise<Range[] | undefined> {
    const paths = allSubjectPaths(personal, protection.fact)
    const { present, former } = declaredSubjects(personal, protection.fact)
    const isByEntity = this.#subjects.size <= ENTITIES && paths.every(([part]) => part === 'entity')
    const filter = {
      fact: [protection.fact],
      ...(isByEntity && { entity: Array.from(this.#subjects, (exact) => ({ exact })) }),
    }
    // An envelope that is sealed for another subject may name the declared one only inside.
    const decrypt = [...present, ...former].flat().some(([part]) => part === 'payload')
    const unprotected: [number, number][] = []
    for (const [after, asOf] of ranges) {
      for await (const event of new LogQuery(this.#store.session, [filter], {
        after,
        asOf,
        decrypt,
      })) {
        const { position, subject } = event
        const fields = exposedFields(event, protection)
        const named = present.flatMap((one) => namedSubject(event, one) ?? [])
        if (named.length === 0) named.push(...[namedSubject(event, paths) ?? []].flat())
        const namedBefore = former.flatMap((one) => namedSubject(event, one) ?? [])
        const isForOther = (one: string) => subject !== undefined && one !== subject
        const hasOtherKey =
          (named.some(isForOther) || this.#isAmong(namedBefore.filter(isForOther))) &&
          !(await this.#isErased(subject as string))
        if (fields?.length === 0 && !hasOtherKey) continue
        const last = unprotected.at(-1)
        if (last !== undefined && position - last[1] < NEAR) last[1] = position
        else unprotected.push([position - 1, position])
        const owners = [...named, subject]
        if (this.#isAmong(owners)) {
          for (const one of owners) if (one !== undefined) this.found.add(one)
          this.#add(event, fields && hasOtherKey ? [...fields, ENVELOPE_MEMBER] : fields)
        } else if (this.#isAmong(namedBefore)) this.ofFormerSubject.add(event)
      }
    }
    return isByEntity ? undefined : unprotected
  }

  async #encryptedRanges(protection: Protection): Promise<readonly Range[]> {
    if (this.#store.isLimited) return []
    return this.#store.writer
      .call(READ_ENCRYPTED_RANGES, protection)
      .catch((error: unknown) => (isUnknownCall(error) ? [] : Promise.reject(error)))
  }

  #isAmong(subjects: readonly (string | undefined)[]): boolean {
    return subjects.some((subject) => subject !== undefined && this.#subjects.has(subject))
  }

  async #isErased(subject: string): Promise<boolean> {
    return (await this.#store.session.keys?.fetch([subject]))?.[0]?.isErased === true
  }

  #add(
    { position, id, entity, fact, contentType }: RecordedEvent,
    members: readonly string[] | undefined,
  ): void {
    if (++this.count > LISTED) return
    this.events.push({
      position,
      id,
      entity,
      fact,
      members: contentType === ENVELOPE_TYPE ? undefined : members,
    })
  }

  /** Until a compaction, hidden events are still in the files, and no read can tell whether they are plaintext. */
  async #hiddenRanges(): Promise<Range[]> {
    const hidden: Range[] = []
    for await (const { compacted, firstPosition, lastPosition } of deletionReading(this.#store)) {
      if (!compacted && firstPosition !== undefined)
        hidden.push([firstPosition - 1, lastPosition as number])
    }
    return hidden
  }
}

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
