// @ts-check
// Consumers with their lag, and the events that they have parked.
import { showAgain, to } from '../address.js'
import { getJson, Problem, send } from '../api.js'
import { confirmed } from '../dialog.js'
import { h, say, showing } from '../dom.js'
import { counted, moment, number, visible } from '../format.js'
import { badge, card, heading, messageOf, nothing, table, terms } from '../parts.js'
import { keepFresh } from '../pulse.js'
import { session } from '../session.js'

/** @import { ConsumerInfo, Parked as ParkedEvent } from '../../src/types/consumers.js' */
/** @typedef {Omit<ParkedEvent, 'parkedAt'> & { parkedAt: string }} Parked */
/** @typedef {(action: 'retry' | 'skip', name: string, key?: string) => Promise<void>} Act */

const SHOWN_PARKED = 50
/** Listing what is parked costs the server a count for each, so it is rare while the numbers stay. */
const PARKED_EVERY_MS = 10_000

/** @param {string} name */
const pathOf = (name) => `consumers/${encodeURIComponent(name)}`

/** @type {import('../parts.js').View} */
export function consumers(_query, signal) {
  const note =
    'Programs that work through the log. Lag is the number of positions that they are behind.'
  return { title: 'Consumers', top: heading('Consumers', note), body: read(signal) }
}

/**
 * Returns a notice for each consumer that has parked an event.
 * @param {number} position
 * @param {AbortSignal} signal
 */
export async function parkedNotices(position, signal) {
  /** @type {ConsumerInfo[]} */
  const all = await getJson('consumers', signal)
  const noticeOf = async (/** @type {ConsumerInfo} */ { name }) => {
    /** @type {Parked[]} */
    const events = await getJson(`${pathOf(name)}/parked`, signal)
    const parked = events.find((event) => event.position === position)
    if (parked === undefined) return undefined
    return h(
      'p',
      { class: 'notice bad' },
      'This event is parked by ',
      h('a', { href: to('consumers') }, h('bdi', {}, visible(name))),
      ' since ',
      h('time', {}, moment(parked.parkedAt)),
      `, after ${counted(parked.attempts, 'attempt')}.`,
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
  const showList = showing(list, listOf)
  const showParked = showing(parked, (/** @type {[string, Parked[], number][]} */ all) =>
    all.map(([name, events, count]) => parkedCard(name, events, count, act)),
  )

  let [parkedOf, parkedAt] = ['', 0]

  async function refresh() {
    /** @type {ConsumerInfo[]} */
    const all = await getJson('consumers', signal)
    showList(all)
    const stuck = all.filter((consumer) => consumer.parked > 0)
    const state = JSON.stringify(stuck.map(({ name, parked, error }) => [name, parked, error]))
    if (state === parkedOf && Date.now() < parkedAt + PARKED_EVERY_MS) return
    const events = await Promise.all(
      stuck.map(({ name }) => getJson(`${pathOf(name)}/parked`, signal)),
    )
    ;[parkedOf, parkedAt] = [state, Date.now()]
    showParked(
      stuck.map(({ name }, nth) => [name, events[nth].slice(0, SHOWN_PARKED), events[nth].length]),
    )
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
    // The button is gone with its event.
    if (document.activeElement === document.body)
      document.querySelector('h1')?.focus({ preventScroll: true })
  }

  await refresh()
  keepFresh(refresh, signal)
  return [list, parked]
}

/** @param {ConsumerInfo[]} all */
function listOf(all) {
  if (all.length === 0) {
    const advice = h(
      'p',
      {},
      'One shows here when a program has called ',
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
  return table('Consumers', 'consumers', columns, h('tbody', {}, all.map(rowOf)))
}

/** @param {ConsumerInfo} consumer */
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

/** @param {ConsumerInfo} consumer */
function stateOf({ running, paused }) {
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
        ['Attempts', number(attempts)],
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
    count > events.length &&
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
