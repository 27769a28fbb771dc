// @ts-check
// Keeps a click from reaching a button that the user has not seen at its place, such as that of a row which moved up.

/** Long enough to notice a change, and longer than a double click. */
const HOLD_MS = 1500

/** The buttons in an element. Each needs an id that names what it acts on. */
export class SteadyButtons {
  #element
  /** @type {Map<string, number>} The timers of the buttons that have just moved. */
  #held = new Map()
  #isActing = false

  /** @param {HTMLElement} element */
  constructor(element) {
    this.#element = element
    const refuse = (/** @type {Event} */ event) => {
      if (event.target instanceof Element && event.target.closest('[aria-disabled]'))
        event.stopPropagation()
    }
    element.addEventListener('click', refuse, { capture: true })
  }

  /**
   * Changes the page, and disables for a moment the buttons that this has moved or added.
   * @param {() => void} change
   */
  redraw(change) {
    const before = this.#places()
    change()
    for (const [id, place] of this.#element.isConnected ? this.#places() : []) {
      if (before.get(id) === place) continue
      clearTimeout(this.#held.get(id))
      const release = () => this.#held.delete(id) && this.#mark()
      this.#held.set(id, setTimeout(release, HOLD_MS))
    }
    this.#mark()
  }

  /**
   * Disables all buttons while an action runs.
   * @param {() => Promise<void>} action
   */
  async during(action) {
    this.#isActing = true
    this.#mark()
    await action().finally(() => {
      this.#isActing = false
      this.#mark()
    })
  }

  #buttons() {
    return [...this.#element.querySelectorAll('button')]
  }

  #places() {
    return new Map(this.#buttons().map((one) => [one.id, one.getBoundingClientRect().top]))
  }

  /** The attribute `disabled` would take the keyboard focus away. */
  #mark() {
    for (const one of this.#buttons())
      one.ariaDisabled = this.#isActing || this.#held.has(one.id) ? 'true' : null
  }
}
