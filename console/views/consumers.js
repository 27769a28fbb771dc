// @ts-check
// Consumers with their lag, filters, timers and workers, and the events that they have parked.
import { getJson } from '../api.js'
import { dueText, duration, filterLines } from '../consumer-text.js'
import { h, showing } from '../dom.js'
import { moment, number, visible } from '../format.js'
import { keepFresh } from '../fresh.js'
import { badge, heading, nothing, table, terms } from '../parts.js'
import { pulse } from '../pulse.js'
import { session } from '../session.js'
import { SteadyButtons } from '../steady.js'
import { missedText } from './missed.js'
import { parkedCard, readParked } from './parked.js'
import { pauseButton } from './pausing.js'
import { isOfConsumer, watchProblems } from './problems.js'

/** @import { ConsumerInfo, WorkerInfo } from '../../src/types/consumers.js' */
/** @import { Problem } from '../../src/types/problems.js' */
/** @typedef {Omit<ConsumerInfo, 'nextDueAt' | 'pausedAt'> & { nextDueAt?: string, pausedAt?: string }} Consumer */
/** @typedef {Consumer & { next: ReturnType<typeof nextOf>, problems: string[], isExpanded: boolean }} Row */

/** What a row shows until it is expanded. */
const SHOWN_WORKERS = 4
const SHOWN_FILTER_LINES = 3
const SHOWN_FILTER_CHARACTERS = 160
/** A busy consumer always has a timer that has just become due. */
const OVERDUE_MS = 5000
/** Listing parked events costs the server a count for each, so it is done rarely while the totals are unchanged. */
const PARKED_EVERY_MS = 10_000

/** @type {import('../parts.js').View} */
export function consumers(_query, signal) {
  const note =
    'Programs that work through the log. Lag is the number of positions that they are behind, plus their timers that are due.'
  return { title: 'Consumers', top: heading('Consumers', note), body: read(signal) }
}

/** @param {AbortSignal} signal */
async function read(signal) {
  const list = h('div', { class: 'card' })
  const parked = h('div', { class: 'stack' })
  const buttons = new SteadyButtons(parked)
  /** @type {Consumer[]} */
  let all = []
  /** @type {Problem[]} */
  let problems = []
  /** @type {Set<string>} The list is redrawn whenever a number changes, so its elements cannot hold this. */
  const expanded = new Set()
  /** @type {Map<string, string | undefined>} The key after which each consumer's page of parked events begins. */
  const pages = new Map()
  let [parkedOf, parkedAt] = ['', 0]

  const showRows = showing(list, (/** @type {Row[]} */ rows) => listOf(rows, toggle, act))
  const showParked = showing(parked, (/** @type {import('./parked.js').Page[]} */ cards) =>
    cards.map((page) => parkedCard(page, { act, turn })),
  )
  function showList() {
    const rows = all.map((one) => ({
      ...one,
      next: nextOf(one),
      problems: problemsOf(one, problems),
      isExpanded: expanded.has(one.name),
    }))
    buttons.redraw(() => showRows(rows))
  }
  /** @param {string} name */
  function toggle(name) {
    if (!expanded.delete(name)) expanded.add(name)
    showList()
  }

  /** @param {AbortSignal} signal */
  async function readAll(signal) {
    const { revision } = pulse
    all = await getJson('consumers', signal)
    showList()
    const stuck = all.filter((consumer) => consumer.parked > 0)
    // An error may quote an event, and goes when that is redacted.
    const state = JSON.stringify([
      revision,
      stuck.map(({ name, parked, error }) => [name, parked, error]),
    ])
    if (state === parkedOf && Date.now() < parkedAt + PARKED_EVERY_MS) return
    const cards = await Promise.all(
      stuck.map((one) => readParked(one, pages.get(one.name), signal)),
    )
    ;[parkedOf, parkedAt] = [state, Date.now()]
    for (const name of pages.keys())
      if (cards.find((card) => card.name === name)?.isFirst !== false) pages.delete(name)
    buttons.redraw(() => showParked(cards))
  }

  /** @param {() => Promise<void>} action */
  async function act(action) {
    await buttons.during(async () => {
      await action()
      parkedAt = 0
      await refresh()
    })
    // The focused button was removed together with its event.
    if (document.activeElement === document.body)
      document.querySelector('h1')?.focus({ preventScroll: true })
  }
  /** @type {import('./parked.js').Controls['turn']} */
  const turn = (name, after) => act(async () => void pages.set(name, after))

  await readAll(signal)
  const refresh = keepFresh('the consumers', readAll, signal)
  watchProblems((found) => {
    problems = found
    showList()
  }, signal)
  return [list, parked]
}

/**
 * Returns what is wrong with a consumer, apart from what its row shows anyway: that it is not running, is paused, or has parked events.
 * @param {Consumer} consumer
 * @param {Problem[]} all
 */
function problemsOf({ name, problem, running }, all) {
  const own = all.filter(
    (one) =>
      running && one.name === name && isOfConsumer(one) && one.code !== 'CONSUMER_PAUSED_MANUALLY',
  )
  return own.length === 0 && problem !== undefined ? [problem] : own.map(({ message }) => message)
}

/**
 * @param {Row[]} all
 * @param {(name: string) => void} toggle
 * @param {import('./parked.js').Controls['act']} act
 */
function listOf(all, toggle, act) {
  if (all.length === 0) {
    const advice = h(
      'p',
      {},
      'A consumer appears here once a program has called ',
      h('code', {}, 'store.consume()'),
      '.',
    )
    return nothing('No consumers', advice)
  }
  /** @type {[string, string][]} */
  const columns = [
    ['Consumer', ''],
    ['State', 'state'],
    ['Position', 'count'],
    ['Lag', 'count'],
    ['Unfinished', 'count'],
    ['Parked', 'count'],
  ]
  const rows = all.map((one) => [rowOf(one), detailsOf(one, columns.length, toggle, act)])
  return table('Consumers', 'consumers', columns, h('tbody', {}, rows))
}

/** @param {Row} consumer */
function rowOf(consumer) {
  const { name, position, lag, unfinished, parked, error } = consumer
  /** @type {(label: string, text: string, tone?: string) => HTMLElement} */
  const cell = (label, text, tone = '') =>
    h('td', { class: `count ${text === '0' ? 'faint' : tone}`, 'data-label': label }, text)
  return h(
    'tr',
    {},
    h(
      'th',
      { scope: 'row' },
      h('bdi', {}, visible(name)),
      error && h('p', { class: 'error' }, visible(error)),
    ),
    h('td', { class: 'state' }, stateOf(consumer)),
    cell('Position', position < 0 ? '–' : String(position)),
    cell('Lag', number(lag), 'strong'),
    cell('Unfinished', number(unfinished)),
    cell('Parked', number(parked), 'strong error'),
  )
}

/**
 * Says how far off the next timer is.
 * @param {Consumer} consumer
 */
function nextOf({ nextDueAt, lag }) {
  if (nextDueAt === undefined) return undefined
  const ms = Date.parse(nextDueAt) - Date.now()
  // The browser's clock may be ahead. By the server's clock, nothing is due while there is no lag.
  if (ms < -OVERDUE_MS && lag > 0) return { text: `${duration(-ms)} overdue`, isOverdue: true }
  return { text: ms < 1000 ? 'now' : `in ${duration(ms)}`, isOverdue: false }
}

/**
 * The row below a consumer's numbers.
 * @param {Row} consumer
 * @param {number} colspan
 * @param {(name: string) => void} toggle
 * @param {import('./parked.js').Controls['act']} act
 */
function detailsOf(consumer, colspan, toggle, act) {
  const { name, filters, due, pausedAt, problems, workers, isExpanded } = consumer
  const filter = filterLines(filters).map(visible)
  const whole = filter.join('\n')
  const start = filter.slice(0, SHOWN_FILTER_LINES).join('\n')
  const cut = [...start].slice(0, SHOWN_FILTER_CHARACTERS).join('')
  // Cut at a space, because a truncated name or number could be mistaken for another one.
  const short = cut === start ? cut : cut.replace(/\s\S*$/, '')
  const hasMore = short !== whole || workers.length > SHOWN_WORKERS
  const more = {
    type: 'button',
    id: encodeURIComponent(JSON.stringify(['expand', name])),
    'aria-expanded': String(isExpanded),
    'aria-label': `${isExpanded ? 'Show less' : 'Show all'} of ${visible(name)}`,
    click: () => toggle(name),
  }
  const details = terms([
    problems.length > 0 && ['Problem', visible(problems.join('\n'))],
    pausedAt !== undefined && [
      'Paused',
      ['since ', h('time', { datetime: pausedAt }, moment(pausedAt))],
    ],
    consumer.missed > 0 && ['Missed', missedText(consumer, act)],
    ['Filter', isExpanded || short === whole ? whole : `${short} …`],
    due !== undefined && ['Due', visible(dueText(due))],
    due !== undefined && ['Timers', timersOf(consumer)],
    workers.length > 0 && ['Workers', workersOf(workers, isExpanded)],
  ])
  const button = hasMore && h('button', more, isExpanded ? 'Show less' : 'Show all')
  return h(
    'tr',
    { class: 'details' },
    h('td', { colspan }, details, button, pauseButton(consumer, act)),
  )
}

/** @param {Row} consumer */
function timersOf({ scheduled, nextDueAt, next }) {
  if (nextDueAt === undefined || next === undefined) return 'none scheduled'
  return [
    `${number(scheduled)} scheduled, next due `,
    h('time', { datetime: nextDueAt }, moment(nextDueAt)),
    ' ',
    badge(next.text, next.isOverdue ? 'warning' : 'plain'),
  ]
}

/**
 * Lists the failing workers first, so that they are among those that are always shown.
 * @param {readonly WorkerInfo[]} workers
 * @param {boolean} isExpanded
 */
function workersOf(workers, isExpanded) {
  const failing = workers.filter((worker) => worker.failing).length
  const shown = workers
    .toSorted(
      (a, b) =>
        Number(b.failing) - Number(a.failing) ||
        a.host.localeCompare(b.host, 'en', { numeric: true }) ||
        a.pid - b.pid,
    )
    .slice(0, isExpanded ? undefined : SHOWN_WORKERS)
  const items = shown.map(({ host, pid, failing }) =>
    h(
      'li',
      { class: failing ? 'worker bad' : 'worker' },
      h('bdi', {}, visible(host)),
      `, pid ${pid}${failing ? ', failing' : ''}`,
    ),
  )
  const hidden = workers.length - shown.length
  return [
    `${number(workers.length)} attached`,
    failing > 0 && [', ', h('span', { class: 'strong error' }, `${number(failing)} failing`)],
    h('ul', {}, items, hidden > 0 && h('li', {}, `and ${number(hidden)} more`)),
  ]
}

/** @param {Row} consumer */
function stateOf({ running, paused, pausedAt, problems }) {
  if (pausedAt !== undefined) return badge('Paused', 'warning')
  // A server that only reads the files cannot see what runs in the writer.
  if (session.readOnly && !running) return badge('Unknown', 'plain')
  if (paused) return badge('Failing', 'bad')
  if (!running) return badge('Not running', 'plain')
  return problems.length > 0 ? badge('Held up', 'warning') : badge('Running', 'good')
}
