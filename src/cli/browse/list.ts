// A list that loads its items as the user scrolls.
import { Mutex } from '../../core/loop/mutex.js'
import { aligned, type Cell } from '../table.js'

/** The number of items that are loaded at a time. */
const PAGE = 200

export interface ListItem {
  readonly cells: readonly Cell[]
}

export abstract class List<T extends ListItem> {
  readonly #headings: readonly string[]
  #items: T[] = []
  #hasBefore = false
  #hasAfter = true
  #selected = 0
  /** The first item that is shown. */
  #top = 0
  #height = 1
  readonly #loading = new Mutex()

  constructor(headings: readonly string[]) {
    this.#headings = headings
  }

  /** Whether the last items can be loaded without those before them. */
  protected readonly canBeginAtEnd: boolean = true

  /** Loads up to `count` items before or after `of`, in list order. Without `of`, it loads the last or the first items. */
  protected abstract load(
    direction: 'before' | 'after',
    of: T | undefined,
    count: number,
  ): Promise<T[]>

  get selected(): T | undefined {
    return this.#items[this.#selected]
  }

  show(height: number, width: number): { lines: string[]; selected: number } {
    this.#height = height - 1
    const last = this.#selected - this.#height + 1
    this.#top = Math.max(0, Math.min(Math.max(this.#top, last), this.#selected))
    const shown = this.#items.slice(this.#top, this.#top + this.#height)
    const lines = aligned([this.#headings, ...shown.map(({ cells }) => cells)], width)
    return { lines, selected: this.#selected - this.#top + 1 }
  }

  move(by: number): Promise<void> {
    return this.#exclusively(async () => {
      if (Number.isFinite(by)) this.#selected += by
      else if (by < 0 && this.#hasBefore) await this.#jump('after')
      else if (by > 0 && this.#hasAfter && this.canBeginAtEnd) await this.#jump('before')
      else this.#selected = by < 0 ? 0 : this.#items.length - 1
      if (this.#selected < this.#height && this.#hasBefore) await this.#extend('before')
      if (this.#selected >= this.#items.length - this.#height && this.#hasAfter)
        await this.#extend('after')
      this.#selected = Math.max(0, Math.min(this.#selected, this.#items.length - 1))
    })
  }

  /** Loads new items, if the end of the list is loaded. If the last item was selected, the selection follows the end. */
  refresh(): Promise<void> {
    return this.#exclusively(async () => {
      if (this.#hasAfter) return
      const isLast = this.#selected >= this.#items.length - 1
      await this.#extend('after')
      if (isLast) this.#selected = Math.max(0, this.#items.length - 1)
    })
  }

  /** Runs changes one at a time, because key presses and new events arrive concurrently. */
  #exclusively(change: () => Promise<void>): Promise<void> {
    return this.#loading.run(change)
  }

  /** Replaces the loaded items with the first page (`after`) or the last (`before`). */
  async #jump(direction: 'before' | 'after'): Promise<void> {
    this.#items = await this.load(direction, undefined, PAGE)
    this.#hasBefore = direction === 'before' && this.#items.length === PAGE
    this.#hasAfter = direction === 'after' && this.#items.length === PAGE
    this.#selected = direction === 'after' ? 0 : this.#items.length - 1
  }

  async #extend(direction: 'before' | 'after'): Promise<void> {
    const of = direction === 'before' ? this.#items[0] : this.#items.at(-1)
    const more = await this.load(direction, of, PAGE)
    if (direction === 'after') {
      this.#hasAfter = more.length === PAGE
      this.#items = [...this.#items, ...more]
      return
    }
    this.#hasBefore = more.length === PAGE
    this.#items = [...more, ...this.#items]
    this.#selected += more.length
    this.#top += more.length
  }
}
