// @ts-check
// The live tail: the newest events, as they are appended.
import { changed, filtersOf, LIVE_FILTERS, to } from '../address.js'
import { eventOf, getEvents, isOutage } from '../api.js'
import { fill, h } from '../dom.js'
import { eventRow, eventTable } from '../event-list.js'
import { filterForm } from '../filter-form.js'
import { counted } from '../format.js'
import { badge, failure, heading, nothing, step } from '../parts.js'
import { readStats } from '../pulse.js'
import { session } from '../session.js'
import { follow } from '../tail.js'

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
  #rows = h('tbody')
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
    return this.#element
  }

  /**
   * Shows the newest events, and follows from there: after a long pause, that is cheaper than catching up.
   * @param {number} count
   * @param {AbortSignal} signal
   */
  async #connect(count, signal) {
    const head = session.isLimited ? -1 : (await readStats(signal)).head
    const newest = changed(this.#filters, { backwards: 'true' })
    const { events } = await getEvents(newest, count, signal)
    if (signal.aborted) return
    fill(this.#rows, events.map(eventRow))
    this.#nothing.hidden = events.length > 0
    const last = Math.max(head, events[0]?.position ?? -1)
    this.#showStatus('Connecting…', 'plain')
    follow(
      {
        filters: this.#filters,
        after: last < 0 ? undefined : String(last),
        onEvent: (line) => this.#take(line),
        onConnection: (isConnected) =>
          isConnected
            ? this.#showStatus('Following', 'good')
            : this.#showStatus('Reconnecting…', 'warning'),
        onRefusal: (error) => this.#fail(error),
      },
      signal,
    )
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
    this.#connect(KEPT, signal).catch((error) => {
      if (signal.aborted) return
      if (!isOutage(error)) return this.#fail(error)
      this.#showStatus('Reconnecting…', 'warning')
      setTimeout(() => signal.aborted || this.#adjust(), RECONNECT_MS)
    })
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
      const row = eventRow(eventOf(line))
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
    this.#element.replaceWith(failure(error))
  }
}
