// @ts-check
// The events that consumers have parked, and the buttons that retry or skip them.
import { adminHint, attempt, isAdmin } from '../actions.js'
import { changed, to } from '../address.js'
import { getJson, Problem, send } from '../api.js'
import { confirmed } from '../dialog.js'
import { h, showing } from '../dom.js'
import { counted, moment, number, visible } from '../format.js'
import { keepFresh } from '../fresh.js'
import { card, terms } from '../parts.js'

/** @import { ConsumerInfo, Parked as ParkedEvent } from '../../src/types/consumers.js' */
/** @typedef {Omit<ParkedEvent, 'parkedAt'> & { parkedAt: string }} Parked */
/** @typedef {Pick<ConsumerInfo, 'name' | 'parked'>} Consumer */
/** @typedef {{ name: string, count: number, events: Parked[], isFirst: boolean, hasMore: boolean }} Page */
/**
 * @typedef {object} Controls
 * @property {(action: () => Promise<void>) => unknown} act Runs an action, and then refreshes the view.
 * @property {(name: string, after: string | undefined) => unknown} turn Shows the page after a key.
 */

const PAGE = 50
const DONE = { retry: 'retried', skip: 'skipped' }

/** @param {string} name */
const pathOf = (name) => `consumers/${encodeURIComponent(name)}`

/**
 * @param {string} name
 * @param {import('../address.js').Values} which
 * @param {AbortSignal} signal
 * @returns {Promise<Parked[]>}
 */
const getParked = (name, which, signal) =>
  getJson(`${pathOf(name)}/parked?${changed(undefined, which)}`, signal)

/**
 * Reads the page after a key, or the first page if no events are left there.
 * @param {Consumer} consumer
 * @param {string | undefined} after
 * @param {AbortSignal} signal
 * @returns {Promise<Page>}
 */
export async function readParked(consumer, after, signal) {
  const { name, parked: count } = consumer
  const found = await getParked(name, { limit: PAGE + 1, after }, signal)
  const isFirst = after === undefined
  if (found.length === 0 && !isFirst) return readParked(consumer, undefined, signal)
  return { name, count, events: found.slice(0, PAGE), isFirst, hasMore: found.length > PAGE }
}

/**
 * The notices of the consumers that have parked an event. They fill in later, because they need the writer, which may be
 * unavailable.
 * @param {number} position
 * @param {AbortSignal} signal
 */
export function parkedNotices(position, signal) {
  const place = h('div', { class: 'stack' })
  const show = showing(place, (/** @type {[string, Parked | undefined][]} */ all) =>
    all.map(([name, parked]) => parked && noticeOf(name, parked)),
  )
  /** @param {AbortSignal} signal */
  async function read(signal) {
    /** @type {Consumer[]} */
    const all = await getJson('consumers', signal)
    const names = all.filter(({ parked }) => parked > 0).map(({ name }) => name)
    const found = await Promise.all(names.map((name) => getParked(name, { position }, signal)))
    show(names.map((name, nth) => [name, found[nth]?.[0]]))
  }
  keepFresh('whether this event is parked', read, signal)()
  return place
}

/**
 * @param {string} name
 * @param {Parked} event
 */
function noticeOf(name, { parkedAt, attempts, waiting, error }) {
  return h(
    'p',
    { class: 'notice bad' },
    'This event is parked by ',
    h('a', { href: to('consumers') }, h('bdi', {}, visible(name))),
    ' since ',
    h('time', {}, moment(parkedAt)),
    attempts === 0 ? '. It was never delivered.' : `, after ${counted(attempts, 'attempt')}.`,
    waiting > 0 && ` ${counted(waiting, 'event waits', 'events wait')} behind it.`,
    h('code', { class: 'below' }, visible(error)),
  )
}

/**
 * @param {string} text
 * @param {string} name
 * @param {() => unknown} click
 * @param {Parked} [event]
 */
function button(text, name, click, event) {
  const id = encodeURIComponent(JSON.stringify([text, name, event?.position]))
  const label = event && `${text} event ${event.position}`
  return h('button', { type: 'button', id, click, 'aria-label': label }, text)
}

/**
 * @param {Page} page
 * @param {Controls} controls
 */
export function parkedCard({ name, count, events, isFirst, hasMore }, { act, turn }) {
  const action = isAdmin()
    ? button('Retry all', name, () => act(() => retryAll(name)))
    : adminHint('retry or skip')
  const items = events.map((event) => entry(name, event, act))
  return card(
    ['Parked by ', h('bdi', {}, visible(name))],
    action,
    h('ul', { class: 'parked' }, items),
    (hasMore || !isFirst) &&
      h(
        'div',
        { class: 'card-foot actions' },
        `These are ${isFirst ? 'the first ' : ''}${events.length} of ${number(count)}.`,
        !isFirst && button('First', name, () => turn(name, undefined)),
        hasMore && button('Next', name, () => turn(name, events.at(-1)?.key)),
      ),
  )
}

/**
 * @param {string} name
 * @param {Parked} event
 * @param {Controls['act']} act
 */
function entry(name, event, act) {
  const { key, entity, position, waiting, attempts, error, parkedAt } = event
  // Without an order, as for timers, the key is only the event's position.
  const title = key === String(position) && entity !== undefined ? entity : key
  const retry = () => act(() => release('retry', name, event))
  const skip = async () =>
    (await confirmSkip(name, event)) && act(() => release('skip', name, event))
  const link = { href: to('event', { position }), 'aria-label': `Event ${position}` }
  return h(
    'li',
    {},
    h('h3', {}, h('bdi', {}, visible(title) || 'The whole log')),
    isAdmin() &&
      h(
        'div',
        { class: 'actions' },
        button('Retry', name, retry, event),
        button('Skip', name, skip, event),
      ),
    h('pre', { class: 'error' }, visible(error)),
    terms([
      ['Event', h('a', link, String(position))],
      ['Attempts', attempts === 0 ? 'none, never delivered' : number(attempts)],
      ['Waiting behind it', number(waiting)],
      ['Parked', moment(parkedAt)],
    ]),
  )
}

/**
 * @param {string} name
 * @param {Parked} event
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

/**
 * @param {string} events
 * @param {boolean} isRunning
 */
const retrying = (events, isRunning) =>
  isRunning
    ? `Retrying ${events}. An event that fails again is parked again.`
    : `The consumer is not running. It will retry ${events} when it starts.`

/**
 * Retries or skips this very event. The server refuses if its key has moved on to another.
 * @param {'retry' | 'skip'} action
 * @param {string} name
 * @param {Parked} event
 */
function release(action, name, { key, position }) {
  return attempt(`event ${position}`, DONE[action], async () => {
    try {
      const { running } = await send('POST', `${pathOf(name)}/${action}`, { key, position })
      return action === 'skip'
        ? `Event ${position} is skipped.`
        : retrying(`event ${position}`, running)
    } catch (error) {
      if (!(error instanceof Problem) || error.code !== 'ERR_NOT_PARKED') throw error
      const why =
        error.reason === 'finished'
          ? 'It was already skipped, handled or deleted.'
          : 'It is being retried, or waits for its turn.'
      return `Event ${position} is no longer parked, so nothing was changed. ${why}`
    }
  })
}

/** @param {string} name */
function retryAll(name) {
  return attempt('the whole list', DONE.retry, async () => {
    const { keys, running } = await send('POST', `${pathOf(name)}/retry`, {})
    return keys === 0 ? 'No event is parked any more.' : retrying(counted(keys, 'event'), running)
  })
}
