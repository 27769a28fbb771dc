// Resolves the options of a read or subscription into a view, a starting point and the range of visible revisions.
import { stopping } from '../../server/grpc/status.js'
import type { KurrentCall } from '../call.js'
import { invalid, streamDeleted } from '../errors.js'
import { END } from '../messages/shared.js'
import type { KurrentReadOptions } from '../messages/streams.js'
import { ALL, isMetastream } from '../names.js'
import { type EventFormat, type RecordedEvents, type StreamView, viewOf } from './views.js'

export interface KurrentRead extends EventFormat {
  readonly options: KurrentReadOptions
  readonly view: StreamView
  /** A revision or commit position; `END` for the end, and undefined for the start. */
  readonly at: number | undefined
  /** The visible revisions of a stream; undefined if it does not exist. */
  readonly range?: { readonly first: number; readonly last: number } | undefined
  /** The last revision of a stream that the caller owns, even if that event is hidden or scavenged; -1 without events. */
  readonly lastRevision?: number | undefined
  /** The newest position from before the stream's state was read. A read of a stream needs none, and has `END`. */
  readonly head: number
}

export async function requestOf(
  call: KurrentCall,
  options: KurrentReadOptions,
): Promise<KurrentRead> {
  const { stream, all, uuids, resolveLinks = false } = options
  const { exchange } = call
  if ((stream === undefined) === (all === undefined))
    throw invalid('A read needs either stream or all.')
  if (options.count === undefined && !options.subscription)
    throw invalid('A read needs count or subscription.')
  if (stream?.name === ALL) throw invalid('$all is not read by its name: use the calls for all.')
  exchange.whenStopping(() => exchange.fail(stopping()))
  const view = await viewOf(call.whole, stream ? stream.name : ALL, options.filter)
  const at = (stream ?? all)?.end
    ? END
    : (stream?.revision ?? (all?.position && (all.position.commit ?? 0)))
  const seen = at === undefined || at === END ? -1 : at - 1
  // A client may append at one node and read at another.
  await exchange.session?.beforeRead(view.kind === 'stream' ? -1 : seen - 1)
  const head = view.kind === 'stream' && !options.subscription ? END : await call.store.head()
  const request = { options, view, at, head, resolveLinks, hasStructuredIds: !uuids?.text }
  if (view.kind !== 'stream') return request

  const state = await call.stateOf(view.name)
  if (state.isTombstoned) throw streamDeleted(view.name)
  const { metaVersion } = state
  const isMeta = isMetastream(view.name)
  exchange.session?.refuseIfStale((isMeta ? metaVersion : state.last) < seen)
  // The stream's current state applies to the whole call, so later metadata hides nothing from a connected subscriber.
  const select = (events: RecordedEvents): RecordedEvents =>
    events.filter((event) => (isMeta ? event.version >= metaVersion : state.shows(event)))
  const ofMeta =
    metaVersion >= 0 && call.owns(view.name) ? { first: metaVersion, last: metaVersion } : undefined
  const ofStream = state.exists ? state : undefined
  const last = isMeta ? metaVersion : state.last
  const lastRevision = call.owns(view.name) ? last : undefined
  return { ...request, view: { ...view, select }, range: isMeta ? ofMeta : ofStream, lastRevision }
}
