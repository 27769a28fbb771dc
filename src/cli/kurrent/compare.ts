// Compares a stream in the store with the same stream at the source, as a client would see it before and after the migration.
import { NIL_UUID } from '../../core/codec/uuid.js'
import { createdNs } from '../../kurrent/events.js'
import { END, textOf } from '../../kurrent/messages/shared.js'
import { KurrentStreamState } from '../../kurrent/stream-state.js'
import type { Store } from '../../store.js'
import type { RecordedEvent } from '../../types/index.js'
import { counted } from '../terminal.js'
import { createdNsOf, derivedId } from './copy.js'
import { type KurrentSource, SourceError, unlessRefused } from './source.js'

/** Two clocks may disagree on whether an event has reached `$maxAge`. */
const CLOCK_TOLERANCE_NS = 60_000_000_000n

export interface StreamCheck {
  readonly stream: string
  /** Whether to compare all of its events. Otherwise only its end is compared. */
  readonly isWhole: boolean
}

export interface Comparison extends StreamCheck {
  /** The stream's state in the store, read before the source was. */
  readonly state: KurrentStreamState
  /** The last revision at the source, even if that event is hidden or scavenged; -1 if it names none. */
  readonly last: number
  /** Empty if both agree, and undefined if the source has refused the read. */
  readonly differences: readonly string[] | undefined
}

export async function compare(
  store: Store,
  source: KurrentSource,
  check: StreamCheck,
): Promise<Comparison> {
  const state = await KurrentStreamState.of(store, check.stream)
  const found = await differencesOf(store, source, check, state).catch((error: unknown) => {
    if (!(error instanceof SourceError && error.exception === 'stream-deleted'))
      return unlessRefused(error)
    return { last: -1, differences: state.isTombstoned ? [] : ['only the source has a tombstone'] }
  })
  return { ...check, state, last: -1, differences: undefined, ...found }
}

async function differencesOf(
  store: Store,
  source: KurrentSource,
  { stream, isWhole }: StreamCheck,
  state: KurrentStreamState,
): Promise<Pick<Comparison, 'last' | 'differences'>> {
  const from = isWhole ? 0 : Math.max(state.last, 0)
  const unequal = new Tally(state.oldestNs)
  const own = shownIn(store, stream, state, from)
  let next = (await own.next()).value
  const passOwnBefore = async (revision: number): Promise<void> => {
    for (; next !== undefined && next.version < revision; next = (await own.next()).value)
      unequal.add('only this store shows', next.version, createdNs(next))
  }
  let [last, isFound] = [-1, true]
  try {
    for await (const responses of source.readStream(stream, { revision: from }))
      for (const { event: { event: record } = {}, notFound, lastRevision = END } of responses) {
        if (notFound !== undefined) isFound = false
        if (lastRevision < END) last = lastRevision
        if (record === undefined) continue
        const { revision = 0 } = record
        last = revision
        await passOwnBefore(revision)
        if (next?.version !== revision) {
          unequal.add('only the source shows', revision, createdNsOf(record))
          continue
        }
        const id = textOf(record.id)
        if (next.id !== id && next.id !== derivedId(id, revision) && id !== NIL_UUID)
          unequal.add('the source has another id for', revision)
        next = (await own.next()).value
      }
    await passOwnBefore(END)
  } finally {
    await own.return(undefined)
  }
  const differences = unequal.sentences()
  if (state.isTombstoned) differences.push('only this store has a tombstone')
  else if (isFound !== state.exists)
    differences.push(`it exists only ${isFound ? 'at the source' : 'in this store'}`)
  else if (last > state.last || (last >= 0 && last < state.last))
    differences.push(`its last revision is ${last} at the source, and ${state.last} in this store`)
  return { last, differences }
}

async function* shownIn(
  store: Store,
  stream: string,
  state: KurrentStreamState,
  from: number,
): AsyncGenerator<RecordedEvent, undefined> {
  if (!state.exists) return
  for await (const event of store.stream(stream, { from: Math.max(from, state.first) }))
    if (state.shows(event)) yield event
}

/** Counts the events that differ, for each kind of difference. */
class Tally {
  readonly #oldestNs: bigint | undefined
  readonly #ways = new Map<string, { count: number; readonly first: number }>()

  constructor(oldestNs: bigint | undefined) {
    this.#oldestNs = oldestNs
  }

  add(way: string, revision: number, createdNs?: bigint): void {
    if (createdNs !== undefined && this.#oldestNs !== undefined) {
      const remaining = createdNs - this.#oldestNs
      if (remaining > -CLOCK_TOLERANCE_NS && remaining < CLOCK_TOLERANCE_NS) return
    }
    const tally = this.#ways.get(way) ?? { count: 0, first: revision }
    tally.count++
    this.#ways.set(way, tally)
  }

  sentences(): string[] {
    return [...this.#ways].map(
      ([way, { count, first }]) =>
        `${way} ${counted(count, 'event', 'events')}, from revision ${first}`,
    )
  }
}
