// @ts-check
// The live tail: the newest events, as they are appended.
import { changed, filtersOf, LIVE_FILTERS, to } from '../address.js'
import { eventOf, getEvents, isOutage, needsToken, problemOf } from '../api.js'
import { fill, h } from '../dom.js'
import { eventRow, eventTable } from '../event-list.js'
import { filterForm } from '../filter-form.js'
import { counted } from '../format.js'
import { afterRemovals } from '../fresh.js'
import { badge, failure, heading, nothing, step } from '../parts.js'
import { poll, pulse, readStats } from '../pulse.js'
import { session } from '../session.js'

const KEPT = 200
const INITIAL_EVENTS = 20
/** Events are buffered and drawn together, after this time or once they have this many characters. */
const [DRAW_MS, WAITING_CHARACTERS] = [200, 16_000_000]
const RECONNECT_MS = 2000

/** @type {import('../parts.js').View} */
export function live(query, signal) {
  const filters = filtersOf(query, LIVE_FILTERS)
  const note = `Events as they are appended. The newest ${KEPT} stay on the page.`
  const top = [
    heading('Live', note, step('Older events', to('events', {}, filters))),
    filterForm('live', LIVE_FILTERS, filters, signal),
  ]
  return { title: 'Live', top, body: new Tail(filters, signal).start() }
}

class Tail {
  #filters
  #signal
  #following = new AbortController()
  #isPaused = false
  /** @type {string[]} */
  #waiting = []
  #waitingCharacters = 0
  #drawing = 0
  #arrived = 0
  #revision = pulse.revision
  #rows = h('tbody')
  /** @type {WeakMap<Element, number>} */
  #positions = new WeakMap()
  #state = h('span', { role: 'status' })
  #count = h('span', { class: 'faint' })
  #button = h(
    'button',
    { type: 'button', id: 'pause', click: () => this.#pause(!this.#isPaused) },
    'Pause',
  )
  #nothing = nothing('Waiting for events', h('p', {}, 'None has matched so far.'))
  #element = h('div', { class: 'card live' })

  /**
   * @param {URLSearchParams} filters
   * @param {AbortSignal} signal
   */
  constructor(filters, signal) {
    this.#filters = filters
    this.#signal = signal
    signal.addEventListener('abort', () => this.#stop())
    // All tabs of a browser share six connections to a server, so background tabs release theirs.
    document.addEventListener('visibilitychange', () => this.#adjust(), { signal })
    // Pause, so that rows do not disappear while the user navigates them by keyboard.
    this.#rows.addEventListener('focusin', ({ target }) => {
      if (target instanceof Element && target.matches(':focus-visible')) this.#pause(true)
    })
  }

  async start() {
    const state = h('div', { class: 'actions' }, this.#state, this.#count)
    const top = h('div', { class: 'card-top' }, state, this.#button)
    fill(this.#element, top, eventTable(this.#rows), this.#nothing)
    await this.#connect(INITIAL_EVENTS, this.#following.signal)
    afterRemovals('these events', (signal) => this.#readAgain(signal), this.#signal, this.#revision)
    return this.#element
  }

  /**
   * Shows the newest events, and follows from there. It never resumes: after a long pause, this is cheaper than catching
   * up, and after a lost connection the server may have another log.
   * @param {number} count
   * @param {AbortSignal} signal
   */
  async #connect(count, signal) {
    const head = session.isLimited ? -1 : (await readStats(signal)).head
    const newest = changed(this.#filters, { backwards: 'true' })
    const { events } = await getEvents(newest, count, signal)
    if (signal.aborted) return
    fill(
      this.#rows,
      events.map((event) => this.#rowOf(event)),
    )
    this.#nothing.hidden = events.length > 0
    const last = Math.max(head, events[0]?.position ?? -1)
    this.#showStatus('Connecting…', 'plain')
    const source = new EventSource(
      `events?${changed(this.#filters, { after: last < 0 ? undefined : last })}`,
    )
    signal.addEventListener('abort', () => source.close())
    source.onopen = () => this.#showStatus('Following', 'good')
    source.onmessage = ({ data }) => this.#take(data)
    source.addEventListener('problem', ({ data }) => this.#recover(problemOf(data)))
    // An EventSource does not say why it failed. The reads of the next attempt do.
    source.onerror = () => this.#recover(undefined)
  }

  /** @param {import('../api.js').StoredEvent} event */
  #rowOf(event) {
    const row = eventRow(event)
    this.#positions.set(row, event.position)
    return row
  }

  /**
   * Replaces the rows with what the store has at their positions now, also while the view is paused.
   * @param {AbortSignal} signal
   */
  async #readAgain(signal) {
    this.#draw()
    const shown = [...this.#rows.children]
    const [newest, oldest] = [shown.at(0), shown.at(-1)].map(
      (row) => row && this.#positions.get(row),
    )
    if (newest === undefined || oldest === undefined) return
    // Backwards, `after` would be a second upper bound, so the older events are left out here.
    const range = { backwards: 'true', before: newest + 1 }
    const { events } = await getEvents(changed(this.#filters, range), KEPT, signal)
    const rows = events.filter((one) => one.position >= oldest).map((event) => this.#rowOf(event))
    const textOf = (/** @type {Element[]} */ all) => all.map((row) => row.textContent).join('\n')
    if (textOf(rows) === textOf(shown)) return
    const newer = [...this.#rows.children].filter((row) => (this.#positions.get(row) ?? 0) > newest)
    fill(this.#rows, [...newer, ...rows].slice(0, KEPT))
    this.#nothing.hidden = this.#rows.hasChildNodes()
  }

  #stop() {
    this.#following.abort()
    this.#waiting = []
    this.#waitingCharacters = 0
  }

  /** @param {boolean} isPaused */
  #pause(isPaused) {
    if (isPaused === this.#isPaused) return
    this.#isPaused = isPaused
    fill(this.#button, isPaused ? 'Resume' : 'Pause')
    this.#adjust()
  }

  #adjust() {
    this.#stop()
    if (this.#isPaused || document.hidden || this.#signal.aborted)
      return this.#showStatus('Paused', 'plain')
    this.#following = new AbortController()
    const { signal } = this.#following
    this.#connect(KEPT, signal).catch((error) => signal.aborted || this.#recover(error))
  }

  /** @param {unknown} error Undefined if the reason is not known. */
  #recover(error) {
    if (needsToken(error)) void poll()
    if (error !== undefined && !isOutage(error)) return this.#fail(error)
    this.#draw()
    this.#stop()
    this.#showStatus('Reconnecting…', 'warning')
    this.#following = new AbortController()
    const { signal } = this.#following
    setTimeout(() => signal.aborted || this.#adjust(), RECONNECT_MS)
  }

  /** @param {string} line */
  #take(line) {
    this.#arrived++
    this.#waiting.push(line)
    this.#waitingCharacters += line.length
    if (this.#waiting.length > KEPT) this.#waitingCharacters -= this.#waiting.shift()?.length ?? 0
    if (this.#waitingCharacters > WAITING_CHARACTERS) this.#draw()
    else this.#drawing ||= setTimeout(() => this.#draw(), DRAW_MS)
  }

  #draw() {
    clearTimeout(this.#drawing)
    this.#drawing = 0
    if (this.#waiting.length === 0) return
    for (const line of this.#waiting) {
      const row = this.#rowOf(eventOf(line))
      row.classList.add('new')
      this.#rows.prepend(row)
    }
    this.#waiting = []
    this.#waitingCharacters = 0
    while (this.#rows.childElementCount > KEPT) this.#rows.lastElementChild?.remove()
    this.#nothing.hidden = true
    fill(this.#count, `${counted(this.#arrived, 'event')} came in`)
  }

  /**
   * @param {string} text
   * @param {Parameters<typeof badge>[1]} tone
   */
  #showStatus(text, tone) {
    if (this.#state.textContent !== text) fill(this.#state, badge(text, tone))
  }

  /** @param {unknown} error */
  #fail(error) {
    this.#pause(true)
    fill(this.#rows)
    this.#element.replaceWith(failure(error))
  }
}
