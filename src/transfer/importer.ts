// Appends the events of an import in batches, one at a time. The next batch is prepared while the store writes.

import { isDeepStrictEqual } from 'node:util'
import { InputError } from '../core/codec/input-error.js'
import { uuidBytes } from '../core/codec/uuid.js'
import type { StoreContext } from '../core/context.js'
import { fromNative, hasCode, TetralogError, withArgumentNamed } from '../core/errors/errors.js'
import { now, wait } from '../core/loop/platform.js'
import { within } from '../core/loop/time.js'
import { readEvents } from '../core/read/by-position.js'
import { rowOfEvent } from '../core/read/event.js'
import { eventRequest } from '../core/read/event-request.js'
import { PlainReading } from '../core/read/reading.js'
import { readEvent } from '../core/read/single-events.js'
import type { NewEvent, RecordedEvent } from '../types/index.js'
import type { ImportOrigin } from './event-texts.js'
import { forSchemas } from './exported-payload.js'
import type { ImportedEvent } from './format.js'
import { hasContent, hasMetadata, otherCoordinates } from './same-content.js'

/** A batch ends at this many events, or at this many bytes of input. */
const BATCH_EVENTS = 4096
const BATCH_BYTES = 4 * 1024 * 1024
/** How many ids the engine looks up at once. */
const LOOKUP_EVENTS = 512
/** How long a partial batch waits for more events when the source has none ready. */
const LINGER_MS = 100
const OVERLOADED_MS = 20

/** The engine's codes for an id that it looked up: unused, used by a deleted event, or used by a different event. */
const UNKNOWN = 0
const DELETED = 2
const OTHER = 3

/** An expected version that no entity has. An append with it can succeed only as a duplicate. */
const NO_VERSION = Number.MAX_SAFE_INTEGER

const idTaken = (difference: string): InputError =>
  new InputError(
    `an event of this entity has the same id, but ${difference}. Give each event an id of its own, such as the name of its table with the key of its row. To correct an earlier import, import into a new store`,
    'id',
  )
const NO_IDENTITY =
  'this event has neither an id nor a time, and an earlier import, perhaps of another file, had an identical one at the same index, so it may or may not be stored. Give the events ids or times'
const REMOVED =
  'this event has neither an id nor a time, and an identical one at the same index has been deleted or has expired, so it may come from the same file or from another. Import only the new events, and give them ids or times'

interface BatchItem {
  readonly incoming: ImportedEvent
  readonly origin: ImportOrigin
}

/** An event with the id that it is stored under, or will get. `state` is the engine's code for that id. */
interface FoundItem extends BatchItem {
  readonly state: number | undefined
}

export class Importer {
  /** The number of events that were appended. */
  events = 0
  /** The number of events that were already stored. `deleted` counts those among them that have been deleted. */
  skipped = 0
  deleted = 0
  readonly #store: StoreContext
  readonly #head: number
  /** Whether ids are looked up before each append. An import into an empty store starts without that. */
  #checksIds: boolean
  #batch: BatchItem[] = []
  #bytes = 0
  #begunAt = 0
  /** The events of the current batch, by id and entity. */
  readonly #ids = new Map<string, ImportedEvent>()
  #appending: Promise<void> = Promise.resolve()
  /** The last event that was looked up, if it was skipped although it has neither an id nor a time. */
  #lastSkipped: BatchItem | undefined

  /** `head` is the store's newest position when the import starts. */
  constructor(store: StoreContext, head: number) {
    this.#store = store
    this.#head = head
    this.#checksIds = head >= 0
  }

  async add(incoming: ImportedEvent, origin: ImportOrigin): Promise<void> {
    const { event, checkpoint } = incoming
    if (checkpoint !== undefined && (await this.#skipIfStored(checkpoint, incoming, origin))) return
    const key = `${event.id.toLowerCase()} ${event.entity}`
    // The store refuses an append that has an id twice.
    const same = this.#ids.get(key)
    if (same !== undefined && isSameLine(same, incoming)) return this.#skip(false)
    const isFull = this.#batch.length === BATCH_EVENTS || this.#bytes + origin.size > BATCH_BYTES
    if (isFull || same !== undefined) await this.#send()
    if (this.#batch.length === 0) this.#begunAt = now()
    this.#ids.set(key, incoming)
    this.#batch.push({ incoming, origin })
    this.#bytes += origin.size
  }

  /** Skips an event, and returns true, if it was exported from this store or from one that this store is a copy of. */
  async #skipIfStored(
    checkpoint: string,
    incoming: ImportedEvent,
    origin: ImportOrigin,
  ): Promise<boolean> {
    const position = Number(checkpoint.slice(0, 16))
    if (position > this.#head) return false
    const { session } = this.#store
    const event = await readEvent(session, position)
    // A deleted event keeps its position, so its checkpoint can still be compared.
    if ((event?.checkpoint ?? (await session.checkpointAt(position))) !== checkpoint) return false
    if (event !== undefined) {
      // The line has been edited, and is another event now.
      if (event.id !== incoming.event.id.toLowerCase() || event.entity !== incoming.event.entity)
        return false
      const difference = hasContent(event, incoming)
        ? otherCoordinates(event, incoming.event)
        : 'another fact, payload or metadata'
      if (difference !== undefined) throw origin.locate(idTaken(difference))
    }
    this.#skip(event === undefined)
    return true
  }

  #skip(isDeleted: boolean): void {
    this.skipped++
    if (isDeleted) this.deleted++
  }

  async #send(): Promise<void> {
    await this.#appending
    const batch = this.#batch
    this.#batch = []
    this.#bytes = 0
    this.#ids.clear()
    this.#appending = this.#append(batch)
    // The next call rethrows an error, which must not count as unhandled until then.
    this.#appending.catch(() => {})
  }

  /** Waits for the source. If it is slow, the events collected so far are appended meanwhile. */
  async waitFor<T>(more: T | Promise<T>): Promise<T> {
    if (this.#batch.length > 0) {
      const restMs = Math.max(this.#begunAt + LINGER_MS - now(), 0)
      if (!(await within(restMs, Promise.allSettled([more]), false))) await this.finish()
    }
    return more
  }

  /** Appends the remaining events. */
  async finish(): Promise<void> {
    await this.#send()
    await this.#appending
  }

  /** Like `finish()`, at the end of the source. */
  async end(): Promise<void> {
    await this.finish()
    if (this.#lastSkipped !== undefined) await this.#refuseOtherFile(this.#lastSkipped, false)
  }

  /**
   * Stops after an error, and returns whichever error came first in the file. The events before it are still stored,
   * because a live source will not deliver them again.
   */
  async stop(error: unknown): Promise<unknown> {
    try {
      await this.finish()
      return error
    } catch (earlier) {
      return earlier
    }
  }

  /** Appends the events of a batch that are not stored yet. */
  async #append(batch: readonly BatchItem[]): Promise<void> {
    if (!this.#checksIds) return this.#appendNew(batch)
    const items: BatchItem[] = []
    for (let from = 0; from < batch.length; from += LOOKUP_EVENTS) {
      const found = await this.#lookUp(batch.slice(from, from + LOOKUP_EVENTS))
      const firstNew = found.findIndex(isNew)
      const refusals = await Promise.all(
        found.map((item, nth) => {
          const followsNew = this.events + items.length > 0 || (firstNew >= 0 && nth > firstNew)
          return isNew(item) ? undefined : this.#refusalToSkip(item, followsNew)
        }),
      )
      for (const [nth, item] of found.entries()) {
        if (refusals[nth] !== undefined) {
          await this.#appendNew(items)
          throw refusals[nth]
        }
        if (isNew(item)) {
          if (this.#lastSkipped !== undefined) await this.#refuseOtherFile(this.#lastSkipped, true)
          items.push(item)
        } else this.#skip(item.state === DELETED)
        this.#lastSkipped = !isNew(item) && lacksIdentity(item.incoming) ? item : undefined
      }
    }
    return this.#appendNew(items)
  }

  /**
   * Checks the last of the events that an import has skipped. An earlier import of the same file has ended an append with
   * it. If that append went on with other events, it came from a file that merely begins in the same way. A deleted
   * event does not show that, so no new events may follow it.
   */
  async #refuseOtherFile({ incoming, origin }: BatchItem, goesOn: boolean): Promise<void> {
    const { event } = incoming
    const { session } = this.#store
    const spec = () => session.specOf([{ entity: [{ exact: event.entity }], id: [event.id] }])
    const stored = await new PlainReading(eventRequest(session, { decrypt: false }, spec)).first()
    if (stored === undefined && goesOn) throw origin.locate(new InputError(REMOVED))
    if (stored !== undefined && stored.position <= this.#head && !endsAppend(stored))
      throw origin.locate(new InputError(NO_IDENTITY))
  }

  /** Appends events that are probably not stored. */
  async #appendNew(items: readonly BatchItem[]): Promise<void> {
    if (items.length === 0) return
    try {
      const events = items.map(({ incoming }) => forSchemas(incoming, this.#store))
      const { duplicate } = await this.#store.queue.append(events, undefined)
      if (!duplicate) {
        this.events += items.length
        return
      }
    } catch (error) {
      if (!(error instanceof TetralogError)) throw error
      if (error.code === 'ERR_OVERLOADED') await wait(OVERLOADED_MS)
      else if (error.code === 'ERR_LIMIT_EXCEEDED' && error.argument === 'events' && items[1]) {
        const half = Math.ceil(items.length / 2)
        await this.#append(items.slice(0, half))
        return this.#append(items.slice(half))
      } else if (error.code !== 'ERR_ID_CONFLICT') throw await this.#locateRejection(items, error)
    }
    // The file repeats an id, another process is appending the same events, or the store was overloaded. Retry with
    // lookups.
    this.#checksIds = true
    return this.#append(items)
  }

  /** Finds out which events have an id that is stored, under either of their ids. */
  async #lookUp(items: readonly BatchItem[]): Promise<FoundItem[]> {
    const known = await this.#identify(items.map(({ incoming }) => incoming))
    const unsure = items.filter(({ incoming }, nth) => needsSecondLookup(incoming, known[nth]))
    const seconds = unsure.map(({ incoming }) => withSecondId(incoming))
    const knownSeconds = await this.#identify(seconds.map(({ event }) => ({ event })))
    let next = 0
    return items.map((item, nth) => {
      const second = unsure[next] === item ? next++ : -1
      const state = knownSeconds[second]
      const hasSecondId = state !== undefined && (state !== UNKNOWN || known[nth] === OTHER)
      return hasSecondId
        ? { ...item, incoming: seconds[second] as ImportedEvent, state }
        : { ...item, state: known[nth] }
    })
  }

  /**
   * Returns the error to throw, unless an event whose id is stored is a duplicate. The store decides that as it does for
   * any append. `followsNew` means that this import has found a new event before it.
   */
  async #refusalToSkip(item: BatchItem, followsNew: boolean): Promise<unknown> {
    const { incoming, origin } = item
    // A resumed import skips events only before its first new one.
    const isDoubtful = followsNew && lacksIdentity(incoming)
    // A derived id is a hash of the content, and what is left of a redacted event cannot be compared.
    if (incoming.isRedacted || (incoming.isIdDerived && !isDoubtful)) return undefined
    try {
      const event = forSchemas(incoming, this.#store)
      const { position } = await this.#store.queue.append(event, { expect: NO_VERSION })
      // An event after the head comes from another process that is importing the same file.
      if (isDoubtful && position <= this.#head) return origin.locate(new InputError(NO_IDENTITY))
      const difference = await this.#differenceAt(position, incoming)
      return difference && origin.locate(idTaken(difference))
    } catch (error) {
      if (hasCode(error, 'ERR_ID_CONFLICT'))
        return origin.locate(idTaken('another fact or payload'))
      if (!hasCode(error, 'ERR_OVERLOADED')) return locatedIn([item], error)?.error ?? error
      await wait(OVERLOADED_MS)
      return this.#refusalToSkip(item, followsNew)
    }
  }

  /** Compares what an append does not. */
  async #differenceAt(position: number, incoming: ImportedEvent): Promise<string | undefined> {
    const { clock, scope, tags }: Partial<NewEvent> = incoming.isMapped ? incoming.event : {}
    const metadata = ownMetadataOf(incoming)
    if ((clock ?? scope ?? tags) === undefined && metadata === undefined) return undefined
    const [stored] = await readEvents(this.#store.session, [position], false)
    if (stored === undefined) return undefined
    const isKept = metadata === undefined || stored.redacted || hasMetadata(stored, metadata)
    return (
      otherCoordinates(stored, { clock: incoming.hasStoreTime ? undefined : clock, scope, tags }) ??
      (isKept ? undefined : 'other metadata')
    )
  }

  async #identify(events: readonly Identity[]): Promise<Uint8Array> {
    try {
      return await this.#store.session.native.identify(
        events.map(({ event, scope, fact }) => ({
          // The append will reject an entity that is not a string.
          entity: typeof event.entity === 'string' ? event.entity : '\0',
          id: uuidBytes(event.id),
          ...(scope !== undefined && { scope }),
          ...(fact !== undefined && { fact }),
        })),
      )
    } catch (error) {
      throw fromNative(error)
    }
  }

  /** Appends the events before the one that the store rejected, and returns the error with that event's location. */
  async #locateRejection(items: readonly BatchItem[], error: TetralogError): Promise<unknown> {
    const located = locatedIn(items, error)
    if (located === undefined) return error
    await this.#append(items.slice(0, located.index))
    return located.error
  }
}

/** Finds the event that an append's error is about, and returns the error with that event's location. */
function locatedIn(
  items: readonly BatchItem[],
  error: unknown,
): { readonly index: number; readonly error: unknown } | undefined {
  if (!(error instanceof TetralogError && 'argument' in error)) return undefined
  const [start = '', index = '0', member = ''] =
    /^events\[(\d+)\]\.?(\w*)/.exec(error.argument) ?? []
  const item = items[Number(index)]
  // An error about the whole append can be located only if the append has a single event.
  if (item === undefined || (start === '' && items.length > 1)) return undefined
  const name = item.incoming.names?.[member] ?? member
  const problem = withArgumentNamed(error, (argument) => name + argument.slice(start.length))
  const mistake = new InputError(problem.replace(/\.$/, '').trimStart(), name)
  return { index: Number(index), error: item.origin.locate(mistake) }
}

function endsAppend(event: RecordedEvent): boolean {
  const [batch, row] = rowOfEvent(event)
  return batch.isLastOfAppend(row)
}

const isNew = ({ state }: FoundItem): boolean => state === UNKNOWN

const lacksIdentity = ({ isIdDerived, event }: ImportedEvent): boolean =>
  isIdDerived === true && event.clock === undefined

const ownMetadataOf = ({ event, hasOwnMetadata }: ImportedEvent): unknown =>
  hasOwnMetadata ? event.metadata : undefined

/** Whether an event certainly repeats another with its id, so that the store need not be asked. */
const isSameLine = (one: ImportedEvent, other: ImportedEvent): boolean =>
  one.scope === other.scope &&
  isDeepStrictEqual(ownMetadataOf(one), ownMetadataOf(other)) &&
  isDeepStrictEqual({ ...one.event, metadata: null }, { ...other.event, metadata: null })

type Identity = Pick<ImportedEvent, 'event' | 'scope' | 'fact'>

/** Whether an event may be stored under its second id, judging by the lookup of its first. */
function needsSecondLookup(
  { scope, fact, secondId }: ImportedEvent,
  known: number | undefined,
): boolean {
  if (secondId === undefined) return false
  const isCompared = scope !== undefined || fact !== undefined
  return isCompared ? known === OTHER || known === DELETED : known === UNKNOWN
}

function withSecondId(incoming: ImportedEvent): ImportedEvent {
  const { event, secondId } = incoming
  return { ...incoming, event: { ...event, id: secondId?.() ?? event.id } }
}
