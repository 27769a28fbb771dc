// @ts-check
// The causes and effects of an event. Each event has at most one cause, so the graph is drawn as trees.
import { getJson } from './api.js'
import { fill, h } from './dom.js'
import { number } from './format.js'
import { current } from './fresh.js'
import { card, messageOf, nameLink, positionLink } from './parts.js'
import { session } from './session.js'

/** @typedef {Pick<import('./api.js').StoredEvent, 'position' | 'entity' | 'fact' | 'version'>} Member */
/** @typedef {{ events: Member[], edges: [cause: number, effect: number][] }} Lineage */

const SHOWN = 40
const SHOWN_CAUSES = 12
const TIMEOUT_MS = 120_000

/** @param {import('./dom.js').Child[]} text */
const note = (...text) => h('p', { class: 'faint' }, text)
/** @param {string} text */
const code = (text) => h('code', {}, text)

const howToLink = () =>
  note(
    ['Events are linked by ', code('correlationId'), ' and ', code('causationId')],
    ' in their metadata, which are not set by default. Set both when you append, or give a consumer the option ',
    [code('lineage: true'), '.'],
  )

/**
 * Returns at once, and fills the card later: without indexes, the server scans the log.
 * @param {number} position
 * @param {AbortSignal} signal
 */
export function lineageCard(position, signal) {
  const content = h('div', { class: 'lineage' }, note('Searching the log…'))
  /** @param {AbortSignal} signal */
  const read = (signal) =>
    getJson(
      `events/${position}/lineage`,
      AbortSignal.any([signal, AbortSignal.timeout(TIMEOUT_MS)]),
    )
  current('the causes and effects', read, (lineage) => graphOf(lineage, position), signal).then(
    (graph) => fill(content, graph),
    (error) => fill(content, h('p', { class: 'error' }, messageOf(error))),
  )
  return card('Causes and effects', undefined, content)
}

/**
 * Selects what is drawn: an event's causes, then its effects, then the oldest of the rest.
 * @param {Lineage} lineage
 * @param {Map<number, number>} causes
 * @param {number} position
 */
function selected({ events, edges }, causes, position) {
  const [up, down] = [new Set([position]), new Set([position])]
  for (const one of up) if (up.size <= SHOWN_CAUSES) up.add(causes.get(one) ?? one)
  for (const one of down) {
    for (const [cause, effect] of edges) if (cause === one && down.size < SHOWN) down.add(effect)
  }
  const ranked = new Set([...up, ...down, ...events.map((event) => event.position)])
  const shown = new Set([...ranked].slice(0, SHOWN))
  return events.filter((event) => shown.has(event.position))
}

/**
 * @param {Lineage} lineage
 * @param {number} own
 */
function graphOf(lineage, own) {
  const count = lineage.events.length
  if (count < 2) {
    const among = session.isLimited ? ', among those that your token may read' : ''
    return [note(`No other event is correlated with this one${among}.`), howToLink()]
  }
  const causes = new Map(lineage.edges.map(([cause, effect]) => [effect, cause]))
  const events = selected(lineage, causes, own)
  const left = new Set(events.map(({ position }) => position))

  /** @type {(event: Member) => HTMLElement[]} */
  const treeOf = ({ position, fact, entity, version }) => {
    if (!left.delete(position)) return []
    const effects = events
      .filter((other) => causes.get(other.position) === position)
      .flatMap(treeOf)
    const row = h(
      'div',
      { 'aria-current': position === own && 'true' },
      positionLink(position),
      nameLink('fact', fact),
      nameLink('entity', entity),
      h('span', { class: 'faint', title: 'Version' }, `v${version}`),
    )
    const label = `Effects of event ${position}`
    return [h('li', {}, row, effects.length > 0 && h('ul', { 'aria-label': label }, effects))]
  }
  const roots = events.filter(({ position }) => !left.has(causes.get(position) ?? -1))
  return [
    // A cycle has no root, and begins at its oldest event.
    h('ul', {}, [...roots, ...events].flatMap(treeOf)),
    causes.size === 0 &&
      note('These events are correlated, but none names another as its ', code('causationId'), '.'),
    count > events.length &&
      note(
        `These are ${events.length} of ${number(count)} correlated events. Open one to see its own causes and effects.`,
      ),
  ]
}
