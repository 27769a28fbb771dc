// Serves finite reads. A read includes the requested revision or position, except that a backwards read of $all begins just
// below it.
import type { Reading, RecordedEvent } from '../../types/index.js'
import type { KurrentCall } from '../call.js'
import { END } from '../messages/shared.js'
import { refuseAhead } from './positions.js'
import type { KurrentRead } from './request.js'
import { Responses } from './responses.js'
import { present, revisionIn, type StreamView } from './views.js'

/** Versions or positions, both inclusive. */
interface Range {
  first: number
  last: number
}

/** The number of events that KurrentDB reads at a time. */
const KURRENT_PAGE = 32

const offsetIn = ({ kind }: StreamView, event: RecordedEvent): number =>
  kind === 'stream' ? event.version : event.position

export async function read(call: KurrentCall, request: KurrentRead): Promise<void> {
  const { store, exchange } = call
  const {
    view,
    options: { backwards = false, count = 0, control },
  } = request
  const responses = new Responses(exchange)
  const firstRevision = firstRevisionOf(request)
  if (firstRevision !== undefined) responses.put({ firstRevision })
  const range = rangeOf(request)
  const pass = (offset: number): void => {
    if (backwards) range.last = offset - 1
    else range.first = offset + 1
  }
  const reading = (limit: number): Reading<RecordedEvent> => {
    const window = { from: backwards ? range.last : range.first, backwards, limit }
    return view.kind === 'stream'
      ? store.stream(view.name, window)
      : store.query(view.filter, window)
  }
  let left = count
  const isDone = (): boolean => left === 0 || range.first > range.last || exchange.isOver

  /** Returns true if the read stopped at `limit`, so that there may be more events. */
  const sendUpTo = async (limit: number): Promise<boolean> => {
    let seen = 0
    for await (const events of reading(limit).batches()) {
      const selected = await view.select(events, exchange)
      responses.reserve(selected.length)
      for (const event of selected) {
        const offset = offsetIn(view, event)
        if (left === 0 || offset < range.first || offset > range.last) return false
        const shown = present(call, view, event, request)
        responses.putEvent(shown instanceof Promise ? await shown : shown)
        pass(offset)
        left--
        if (responses.isFull && !(await responses.flush())) return false
      }
      pass(offsetIn(view, events.at(-1) as RecordedEvent))
      seen += events.length
      if (isDone() || !(await responses.flush())) return false
    }
    return seen === limit
  }
  await responses.run(async () => {
    // The limit keeps a small page cheap. The read continues only if the view filtered some events out.
    if (!isDone() && (await sendUpTo(Math.min(left, range.last - range.first + 1))))
      await sendUpTo(END)
  })
  const isMissing = left === count && !(await exists(call, request))
  if (isMissing) responses.put({ notFound: { stream: view.name } })
  if (control?.compatibility && view.kind !== 'all' && !exchange.isOver) {
    // The Java client takes its next expected revision from this message, and the .NET client waits for any message. For a
    // deleted stream, it also shows an import where the revisions continue.
    const lastRevision = request.lastRevision ?? (isMissing ? -1 : await lastShown(call, request))
    if (lastRevision >= 0) responses.put({ lastRevision })
  }
  await responses.end()
}

/** Like KurrentDB, names the first revision of a truncated stream if the first page of a forward read would be empty. */
function firstRevisionOf({ at = 0, range, options }: KurrentRead): number | undefined {
  const { backwards, count = 0, control } = options
  if (!control?.compatibility || backwards || range === undefined || count === 0) return undefined
  return at + Math.min(count, KURRENT_PAGE) <= range.first ? range.first : undefined
}

/** Returns the revision of the newest event that the caller can read, so that a loop which pages up to it ends. */
async function lastShown(
  { store, exchange }: KurrentCall,
  { view, head }: KurrentRead,
): Promise<number> {
  const newest = await store.query(view.filter, { from: head, backwards: true }).first()
  if (newest === undefined) return -1
  if (view.kind === 'stream' || (await view.select([newest], exchange)).length > 0)
    return revisionIn(view, newest)
  const older = store.query(view.filter, { after: newest.position, backwards: true })
  for await (const events of older.batches()) {
    const [shown] = await view.select(events, exchange)
    if (shown !== undefined) return revisionIn(view, shown)
    if (exchange.isOver) break
  }
  return revisionIn(view, newest)
}

function rangeOf({ view, at = 0, range, head, options }: KurrentRead): Range {
  const { first, last } =
    view.kind === 'stream' ? (range ?? { first: 0, last: -1 }) : { first: 0, last: head }
  if (view.kind === 'all' && at !== END) refuseAhead(at, head)
  const from = view.kind === 'stream' ? at : at - 1
  if (!options.backwards) return { first: Math.max(first, from), last }
  return { first, last: Math.min(last, view.kind === 'all' ? from - 1 : from) }
}

async function exists({ store }: KurrentCall, { view, range }: KurrentRead): Promise<boolean> {
  if (view.kind === 'links') return (await store.query(view.filter).first()) !== undefined
  return view.kind === 'all' || range !== undefined
}
