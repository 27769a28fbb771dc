// `tetralog browse` lets an operator explore a store without composing filters. The browser is a stack of views (entities,
// events, one event): Enter pushes a view, and Esc pops it. This file has the stack and the key bindings.

import { printable } from '../../core/errors/printable.js'
import type { Store } from '../../store.js'
import { cut } from '../text.js'
import { Entities } from './entities.js'
import { EventList } from './events.js'
import type { BrowserPage } from './view.js'

export interface Screen {
  readonly rows: number
  readonly columns: number
  /** Shows lines from the top. `selected` is the index of one that is highlighted. */
  draw(lines: readonly string[], selected: number | undefined): void
}

/** A key as node:readline returns it. */
export interface Keypress {
  readonly name?: string | undefined
  readonly sequence?: string | undefined
  readonly ctrl?: boolean | undefined
}

/** The keys that move the selection, and by how many lines. */
const MOVES: Readonly<Record<string, number>> = {
  up: -1,
  k: -1,
  down: 1,
  j: 1,
  home: Number.NEGATIVE_INFINITY,
  g: Number.NEGATIVE_INFINITY,
  end: Number.POSITIVE_INFINITY,
}

export class Browser {
  readonly #store: Store
  readonly #screen: Screen
  readonly #views: BrowserPage[] = []
  /** The text of the filter line, while it is typed. */
  #typed: string | undefined
  #message = ''

  constructor(store: Store, screen: Screen) {
    this.#store = store
    this.#screen = screen
  }

  get #view(): BrowserPage {
    return this.#views.at(-1) as BrowserPage
  }

  async start(): Promise<void> {
    await this.#push(new Entities(this.#store))
    this.draw()
  }

  draw(): void {
    const { rows, columns } = this.#screen
    const { lines, selected } = this.#view.show(rows - 2, columns)
    const space = Array.from({ length: Math.max(0, rows - 2 - lines.length) }, () => '')
    const title = cut(printable(this.#view.title), columns)
    const last = cut(this.#statusLine(), columns)
    this.#screen.draw(
      [title, ...lines, ...space, last],
      selected === undefined ? undefined : selected + 1,
    )
  }

  #statusLine(): string {
    if (this.#typed !== undefined) return `/${printable(this.#typed)}`
    return this.#message || [this.#view.help, 'Esc: back  q: quit'].filter(Boolean).join('  ')
  }

  /** Handles a key press. Returns false if the user quits. */
  async press(key: Keypress): Promise<boolean> {
    this.#message = ''
    try {
      if (this.#typed !== undefined) await this.#editFilter(key, this.#typed)
      else if (key.name === 'q') return false
      else await this.#runKey(key)
    } catch (error) {
      this.#message = printable(error instanceof Error ? error.message : String(error))
    }
    this.draw()
    return true
  }

  async #runKey({ name = '', sequence }: Keypress): Promise<void> {
    const page = this.#screen.rows - 3
    const lines =
      name === 'pageup' ? -page : name === 'pagedown' || name === 'space' ? page : MOVES[name]
    if (lines !== undefined) await this.#view.move(lines)
    else if (name === 'return' || name === 'right') await this.#push(await this.#view.open())
    else if (name === 'escape' || name === 'left' || name === 'backspace') this.#pop()
    else if (name === 'a') await this.#push(new EventList(this.#store))
    else if (sequence === '/') this.#typed = this.#view.filter
  }

  async #editFilter({ name, sequence = '', ctrl }: Keypress, text: string): Promise<void> {
    if (name === 'escape') this.#typed = undefined
    else if (name === 'backspace') this.#typed = [...text].slice(0, -1).join('')
    else if (name !== 'return') this.#typed = ctrl ? text : text + sequence
    else {
      this.#typed = undefined
      const view = await this.#view.filtered(text)
      if (this.#views.length > 1) this.#pop()
      await this.#push(view)
    }
  }

  async #push(view: BrowserPage | undefined): Promise<void> {
    if (view === undefined) return
    this.#views.push(view)
    if (!(view instanceof EventList)) return view.move(0)
    await view.move(Number.POSITIVE_INFINITY)
    view
      .follow(() => this.#view === view && this.draw())
      .catch((error: unknown) => {
        // Following ends with an abort when the view is closed.
        if (this.#view === view) this.#message = String(error)
      })
  }

  #pop(): void {
    if (this.#views.length > 1) this.#views.pop()?.close()
  }

  close(): void {
    for (const view of this.#views) view.close()
  }
}
