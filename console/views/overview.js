// @ts-check
// What is in the store, and how it grows.
import { changed, to } from '../address.js'
import { getEvents, getNames, NAME_OF } from '../api.js'
import { h, showing } from '../dom.js'
import { eventRow, eventTable } from '../event-list.js'
import { about, counted, number, size } from '../format.js'
import { keepFresh } from '../fresh.js'
import { badge, card, heading, meter, nameLink, nothing } from '../parts.js'
import { plot } from '../plot.js'
import { onBeat, pulse, readStats } from '../pulse.js'
import { session } from '../session.js'
import { backupsCard } from './backups.js'
import { clusterCard } from './cluster.js'
import { problemList } from './problems.js'

/** @import { Name, Stats } from '../api.js' */
/** @import { Point } from '../plot.js' */

const NEWEST = 6
const RANKED = 6
/** The server lists names alphabetically, so the ranking covers only this many of the first ones. */
const NAMES_READ = 1000
/** The tags of the blind index, and a name that sorts directly after all of them. */
const INDEX_TAG = /^\$search(able)?:/
const AFTER_INDEX_TAGS = '$searchable;'
const PROBES = 32
const PROBED_BYTES = 4_000_000
const NAMES_EVERY_MS = 10_000

/** @param {Stats} stats */
function compressedTo({ bytes, diskBytes, coldBytes }) {
  if (coldBytes > 0) return `: ${size(coldBytes)} cold, ${size(diskBytes)} on disk`
  return diskBytes < bytes ? `, compressed to ${size(diskBytes)}` : ''
}

/** @type {import('../parts.js').View} */
export function overview(_query, signal) {
  const identity = h('span', {}, '\u00a0')
  return { title: 'Overview', top: heading('Overview', identity), body: read(identity, signal) }
}

/**
 * @param {HTMLElement} identity
 * @param {AbortSignal} signal
 */
async function read(identity, signal) {
  const stats = await readStats(signal)
  identity.replaceChildren('Store ', h('code', {}, stats.id), ' ')
  if (stats.readOnly) identity.append(badge('read only', 'plain'))
  if (stats.integrity) identity.append(' ', tamperEvidence(stats.integrity.from))
  const problems = problemList(signal)
  const backups = backupsCard(stats, signal)
  const cluster = stats.cluster && clusterCard(stats.cluster, signal)
  if (stats.head < 0) {
    const place = h('div', { class: 'stack' }, emptyStore(stats))
    let isFilled = false
    onBeat(async () => {
      if (isFilled || pulse.stats === undefined || pulse.stats.head < 0) return
      isFilled = true
      place.replaceChildren(await filled(pulse.stats, signal))
    }, signal)
    return [problems, cluster, backups, place]
  }
  return [problems, cluster, backups, await filled(stats, signal)]
}

/** @param {number} from The position of the first event that has a MAC. */
function tamperEvidence(from) {
  if (from === 0) return badge('tamper-evident', 'good')
  return badge(`tamper-evident from position ${from}`, 'warning')
}

/** @param {Stats} stats */
function emptyStore({ readOnly }) {
  const lines = [
    `curl ${new URL('events', location.href)}`,
    ...(session.isSignedIn ? ['-H "authorization: Bearer $TETRALOG_TOKEN"'] : []),
    "-H 'content-type: application/json'",
    `-d '{"entity":"order:1","fact":"placed","payload":{"total":30}}'`,
  ]
  const advice = !readOnly &&
    session.right !== 'read' && [
      h('p', {}, 'Append the first one, and it will appear here:'),
      h('pre', {}, lines.join(' \\\n  ')),
    ]
  return h('div', { class: 'card' }, nothing('This store has no events yet', advice))
}

/**
 * @param {Stats} stats
 * @param {AbortSignal} signal
 */
async function filled(stats, signal) {
  const ranks = h('div', { class: 'thirds' })
  const rows = h('tbody')
  const showRanks = showing(
    ranks,
    (/** @type {Name[][]} */ [facts = [], scopes = [], tags = []]) => [
      ranking('Facts', 'facts', facts),
      ranking('Scopes', 'scopes', scopes),
      ranking('Tags', 'tags', tags),
    ],
  )
  const showNewest = showing(rows, (/** @type {import('../api.js').StoredEvent[]} */ events) =>
    events.map(eventRow),
  )
  const newestFirst = new URLSearchParams({ backwards: 'true' })
  const first = new URLSearchParams({ limit: String(NAMES_READ) })
  await Promise.all([
    keepCurrent(
      'the newest events',
      async (signal) => showNewest((await getEvents(newestFirst, NEWEST, signal)).events),
      // Keep the rows while the user navigates them by keyboard.
      () => rows.matches(':focus-within'),
      signal,
    ),
    keepCurrent(
      'the most frequent names',
      async (signal) =>
        showRanks(
          await Promise.all([
            getNames('facts', first, signal),
            getNames('scopes', first, signal),
            ownTags(first, signal),
          ]),
        ),
      (ageMs) => ageMs < NAMES_EVERY_MS,
      signal,
    ),
  ])
  const newest = card(
    'Newest events',
    h('a', { href: to('events') }, 'All events'),
    eventTable(rows),
  )
  return h('div', { class: 'stack' }, figures(stats, signal), newest, ranks)
}

/**
 * Reads a part now, and again when the log has changed. A part that fails does not hide the others, which may say why.
 * @param {string} subject
 * @param {import('../fresh.js').Read} read
 * @param {(ageMs: number) => boolean} mayWait Whether new events can wait. A removal never does.
 * @param {AbortSignal} signal
 */
function keepCurrent(subject, read, mayWait, signal) {
  /** @type {{ revision: string, head: number | undefined, time: number } | undefined} */
  let shown
  /** @param {AbortSignal} signal */
  async function readIfChanged(signal) {
    const present = { revision: pulse.revision, head: pulse.stats?.head, time: Date.now() }
    const isCurrent =
      shown?.revision === present.revision &&
      (shown.head === present.head || mayWait(present.time - shown.time))
    if (isCurrent) return
    await read(signal)
    shown = present
  }
  return keepFresh(subject, readIfChanged, signal)()
}

/**
 * Reads the first tags without those of the blind index, which has one for each value and would crowd out all others.
 * @param {URLSearchParams} query
 * @param {AbortSignal} signal
 */
async function ownTags(query, signal) {
  const first = await getNames('tags', query, signal)
  const start = first.findIndex(({ name }) => INDEX_TAG.test(name))
  if (start < 0) return first
  const rest = await getNames('tags', changed(query, { after: AFTER_INDEX_TAGS }), signal)
  return [...first.slice(0, start), ...rest].slice(0, NAMES_READ)
}

/**
 * The counts and plots, which are updated after each poll.
 * @param {Stats} first
 * @param {AbortSignal} signal
 */
function figures(first, signal) {
  const tiles = h('div', { class: 'tiles' })
  const showTiles = showing(tiles, (/** @type {[string, string, string, string?][]} */ all) =>
    all.map(([label, value, note, href]) =>
      h(
        href ? 'a' : 'div',
        { class: 'card tile', href },
        h('span', {}, label),
        h('strong', {}, value),
        h('small', {}, note),
      ),
    ),
  )
  const growth = plot('Events ever appended', about)
  const rate = plot('Events a second', about)
  const bytes = plot('Size', size, 1024)
  /** @type {Point[]} */
  let past = []

  function draw() {
    const { samples, stats = first } = pulse
    const rates = samples.slice(1).map(({ time, head }, nth) => {
      const before = samples[nth] ?? { time: 0, head }
      return /** @type {Point} */ ([time, ((head - before.head) / (time - before.time)) * 1000])
    })
    const now = rates.at(-1)?.[1]
    showTiles([
      ['Events', number(stats.events), `up to position ${stats.head}`, to('events')],
      ['Entities', number(stats.entities), 'each with its history', to('entities')],
      ['Size', size(stats.bytes), `in ${counted(stats.segments, 'segment')}${compressedTo(stats)}`],
      ['Rate', now === undefined ? '…' : about(now), 'events a second', to('live')],
    ])
    rate.draw(rates)
    bytes.draw(samples.map((sample) => [sample.time, sample.bytes]))
    const since = past.at(-1)?.[0]
    if (since === undefined) return
    const later = samples.filter(({ time }) => time > since)
    growth.draw([
      ...past,
      ...later.map(({ time, head }) => /** @type {Point} */ ([time, head + 1])),
    ])
  }
  draw()
  onBeat(draw, signal)
  probe(first, signal).then((points) => {
    past = points
    draw()
  })
  return [tiles, h('div', { class: 'thirds' }, growth.element, rate.element, bytes.element)]
}

/**
 * Returns the growth of the log since its first event. Recorded times never decrease, so a few samples are
 * enough.
 * @param {Stats} stats
 * @param {AbortSignal} signal
 */
async function probe({ head, events, bytes }, signal) {
  const steps = Math.max(
    Math.min(PROBES, head, Math.floor((PROBED_BYTES * events) / (bytes + 1))),
    1,
  )
  /** @type {Point[]} */
  const points = []
  // One at a time, so that the user's next click does not wait behind them.
  for (let step = 0; step <= steps && !signal.aborted; step++) {
    const position = Math.round((head * step) / steps)
    const query = new URLSearchParams(position > 0 ? { after: String(position - 1) } : {})
    const event = (await getEvents(query, 1, signal).catch(() => undefined))?.events[0]
    if (event !== undefined) points.push([Date.parse(event.recordedAt), event.position + 1])
  }
  return points
}

/**
 * @param {string} title
 * @param {'facts' | 'scopes' | 'tags'} kind
 * @param {Name[]} names
 */
function ranking(title, kind, names) {
  if (names.length === 0) return card(title, undefined, nothing(`No ${kind}`))
  const ranked = names.toSorted((one, other) => other.events - one.events).slice(0, RANKED)
  const most = ranked[0]?.events ?? 1
  const items = ranked.map(({ name, events }) =>
    h('li', {}, nameLink(NAME_OF[kind], name), h('span', {}, number(events)), meter(events / most)),
  )
  const isCut = names.length === NAMES_READ
  // The full list of tags also has those of the blind index.
  const hasCount = !isCut && names.length > 1 && kind !== 'tags'
  const all = hasCount ? `All ${number(names.length)} ${kind}` : `All ${kind}`
  return card(
    title,
    h('a', { href: to(kind) }, all),
    h('ol', { class: 'ranking' }, items),
    isCut && h('p', { class: 'card-foot' }, `Among the first ${number(NAMES_READ)} by name.`),
  )
}
