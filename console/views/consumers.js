// @ts-check
// Consumers with their lag, filters, timers and workers, and the events that they have parked.
import { showAgain, to } from '../address.js'
import { getJson, Problem, send } from '../api.js'
import { dueText, duration, filterLines } from '../consumer-text.js'
import { confirmed } from '../dialog.js'
import { h, say, showing } from '../dom.js'
import { counted, moment, number, visible } from '../format.js'
import { badge, card, heading, messageOf, nothing, table, terms } from '../parts.js'
import { keepFresh } from '../pulse.js'
import { session } from '../session.js'

/** @import { ConsumerInfo, Parked as ParkedEvent, WorkerInfo } from '../../src/types/consumers.js' */
/** @typedef {Omit<ParkedEvent, 'parkedAt'> & { parkedAt: string }} Parked */
/** @typedef {Omit<ConsumerInfo, 'nextDueAt'> & { nextDueAt?: string }} Consumer */
/** @typedef {Consumer & { next: { text: string, isOverdue: boolean } | undefined, isExpanded: boolean }} Row */
/** @typedef {(action: 'retry' | 'skip', name: string, key?: string) => Promise<void>} Act */

const SHOWN_PARKED = 50
/** How many parked events of each consumer are searched for the event that is shown. */
const SEARCHED_PARKED = 500
/** What a row shows until it is expanded. */
const SHOWN_WORKERS = 4
const SHOWN_FILTER_LINES = 3
const SHOWN_FILTER_CHARACTERS = 160
/** A busy consumer always has a timer that has just become due. */
const OVERDUE_MS = 5000
/** Listing parked events costs the server a count for each, so it is done rarely while the totals are unchanged. */
const PARKED_EVERY_MS = 10_000

/** @param {string} name */
const pathOf = (name) => `consumers/${encodeURIComponent(name)}`

/**
 * @param {string} name
 * @param {number} limit
 * @param {AbortSignal} signal
 * @returns {Promise<Parked[]>}
 */
const firstParked = (name, limit, signal) =>
  getJson(`${pathOf(name)}/parked?limit=${limit}`, signal)

/** @type {import('../parts.js').View} */
export function consumers(_query, signal) {
  const note =
    'Programs that work through the log. Lag is the number of positions that they are behind, plus their timers that are due.'
  return { title: 'Consumers', top: heading('Consumers', note), body: read(signal) }
}

/**
 * Returns a notice for each consumer that has parked an event, or has parked too many to tell.
 * @param {number} position
 * @param {AbortSignal} signal
 */
export async function parkedNotices(position, signal) {
  /** @type {Consumer[]} */
  const all = await getJson('consumers', signal)
  const noticeOf = async (/** @type {Consumer} */ { name, parked: count }) => {
    const events = await firstParked(name, SEARCHED_PARKED, signal)
    const parked = events.find((event) => event.position === position)
    const link = h('a', { href: to('consumers') }, h('bdi', {}, visible(name)))
    if (parked === undefined) {
      const rest = ` has parked ${number(count)} events. This one is not among the first ${SEARCHED_PARKED}; the others were not searched.`
      return count > SEARCHED_PARKED && h('p', { class: 'faint' }, link, rest)
    }
    return h(
      'p',
      { class: 'notice bad' },
      'This event is parked by ',
      link,
      ' since ',
      h('time', {}, moment(parked.parkedAt)),
      parked.attempts === 0
        ? '. It was never delivered.'
        : `, after ${counted(parked.attempts, 'attempt')}.`,
      parked.waiting > 0 && ` ${counted(parked.waiting, 'event waits', 'events wait')} behind it.`,
      h('code', { class: 'below' }, visible(parked.error)),
    )
  }
  return Promise.all(all.filter(({ parked }) => parked > 0).map(noticeOf))
}

/** @param {AbortSignal} signal */
async function read(signal) {
  const list = h('div', { class: 'card' })
  const parked = h('div', { class: 'stack' })
  /** @type {Consumer[]} */
  let all = []
  /** @type {Set<string>} The list is redrawn whenever a number changes, so its elements cannot hold this. */
  const expanded = new Set()
  const showRows = showing(list, (/** @type {Row[]} */ rows) => listOf(rows, toggle))
  const showList = () =>
    showRows(all.map((one) => ({ ...one, next: nextOf(one), isExpanded: expanded.has(one.name) })))
  /** @param {string} name */
  function toggle(name) {
    if (!expanded.delete(name)) expanded.add(name)
    showList()
  }
  const showParked = showing(parked, (/** @type {[string, Parked[], number][]} */ cards) =>
    cards.map(([name, events, count]) => parkedCard(name, events, count, act)),
  )

  let [parkedOf, parkedAt] = ['', 0]

  async function refresh() {
    all = await getJson('consumers', signal)
    showList()
    const stuck = all.filter((consumer) => consumer.parked > 0)
    const state = JSON.stringify(stuck.map(({ name, parked, error }) => [name, parked, error]))
    if (state === parkedOf && Date.now() < parkedAt + PARKED_EVERY_MS) return
    const events = await Promise.all(
      stuck.map(({ name }) => firstParked(name, SHOWN_PARKED, signal)),
    )
    ;[parkedOf, parkedAt] = [state, Date.now()]
    showParked(stuck.map(({ name, parked }, nth) => [name, events[nth] ?? [], parked]))
  }

  /** @type {Act} */
  async function act(action, name, key) {
    try {
      await send('POST', `${pathOf(name)}/${action}`, { key })
      say(
        action === 'skip'
          ? 'The event is skipped.'
          : 'Retrying. Events that fail again are parked again.',
      )
    } catch (error) {
      say(`That did not work. ${messageOf(error)}`)
      if (error instanceof Problem && error.code === 'ERR_FORBIDDEN') {
        session.right = undefined
        return showAgain()
      }
    }
    parkedAt = 0
    await refresh().catch(() => {})
    // The focused button was removed together with its event.
    if (document.activeElement === document.body)
      document.querySelector('h1')?.focus({ preventScroll: true })
  }

  await refresh()
  keepFresh(refresh, signal)
  return [list, parked]
}

/**
 * @param {Row[]} all
 * @param {(name: string) => void} toggle
 */
function listOf(all, toggle) {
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
  const rows = all.map((one) => [rowOf(one), detailsOf(one, columns.length, toggle)])
  return table('Consumers', 'consumers', columns, h('tbody', {}, rows))
}

/** @param {Consumer} consumer */
function rowOf(consumer) {
  const { name, position, lag, unfinished, parked, missed, error } = consumer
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
      missed > 0 &&
        h('p', { class: 'error' }, `${counted(missed, 'event')} expired before it reached them.`),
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
 */
function detailsOf(consumer, colspan, toggle) {
  const { name, filters, due, problem, workers, isExpanded } = consumer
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
    problem !== undefined && ['Problem', visible(problem)],
    ['Filter', isExpanded || short === whole ? whole : `${short} …`],
    due !== undefined && ['Due', visible(dueText(due))],
    due !== undefined && ['Timers', timersOf(consumer)],
    workers.length > 0 && ['Workers', workersOf(workers, isExpanded)],
  ])
  const button = hasMore && h('button', more, isExpanded ? 'Show less' : 'Show all')
  return h('tr', { class: 'details' }, h('td', { colspan }, details, button))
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

/** @param {Consumer} consumer */
function stateOf({ running, paused }) {
  // A server that only reads the files cannot see what runs in the writer.
  if (session.readOnly && !running) return badge('Unknown', 'plain')
  if (paused) return badge('Failing', 'bad')
  return running ? badge('Running', 'good') : badge('Not running', 'plain')
}

/**
 * @param {string} name
 * @param {Parked[]} events
 * @param {number} count
 * @param {Act} act
 */
function parkedCard(name, events, count, act) {
  const isAdmin = session.right === 'admin' && !session.readOnly
  /** @type {(text: string, click: () => unknown, key?: string) => HTMLElement} */
  const button = (text, click, key) => {
    const id = encodeURIComponent(JSON.stringify([text, name, key]))
    return h(
      'button',
      { type: 'button', id, click, 'aria-label': key ? `${text} ${key}` : undefined },
      text,
    )
  }
  const items = events.map((event) => {
    const { key, position, waiting, attempts, error, parkedAt } = event
    const skip = async () => (await confirmSkip(name, event)) && act('skip', name, key)
    return h(
      'li',
      {},
      h('h3', {}, h('bdi', {}, visible(key) || 'The whole log')),
      isAdmin &&
        h(
          'div',
          { class: 'actions' },
          button('Retry', () => act('retry', name, key), key),
          button('Skip', skip, key),
        ),
      h('pre', { class: 'error' }, visible(error)),
      terms([
        [
          'Event',
          h(
            'a',
            { href: to('event', { position }), 'aria-label': `Event ${position}` },
            String(position),
          ),
        ],
        ['Attempts', attempts === 0 ? 'none, never delivered' : number(attempts)],
        ['Waiting behind it', number(waiting)],
        ['Parked', moment(parkedAt)],
      ]),
    )
  })
  const action = isAdmin
    ? button('Retry all', () => act('retry', name))
    : h(
        'a',
        { href: to('sign-in', { next: to('consumers') }) },
        'Sign in as admin to retry or skip',
      )
  return card(
    ['Parked by ', h('bdi', {}, visible(name))],
    !session.readOnly && action,
    h('ul', { class: 'parked' }, items),
    events.length === SHOWN_PARKED &&
      count > SHOWN_PARKED &&
      h('p', { class: 'card-foot' }, `These are the first ${events.length} of ${number(count)}.`),
  )
}

/**
 * @param {string} name
 * @param {Parked} event
 * @returns {Promise<boolean>}
 */
function confirmSkip(name, { position }) {
  return confirmed(
    `Skip event ${position}?`,
    ['Keep it parked', 'Skip the event'],
    h(
      'p',
      {},
      'The consumer ',
      h('bdi', {}, visible(name)),
      ' will not handle it, and continues with the events after it. The event stays in the log.',
    ),
  )
}
