// The detail view of one event.

import { printable } from '../../core/errors/printable.js'
import { indented } from '../../transfer/json-text.js'
import { writeLine } from '../../transfer/lines.js'
import type { RecordedEvent } from '../../types/index.js'
import { wrap } from '../text.js'
import type { BrowserPage } from './view.js'

export class Detail implements BrowserPage {
  readonly title: string
  readonly help = ''
  readonly filter = undefined
  readonly #text: readonly string[]
  #top = 0
  #last = 0

  constructor(event: RecordedEvent) {
    this.title = `${event.fact}, event ${event.version} of ${event.entity}`
    this.#text = indented(writeLine(event)).split('\n')
  }

  show(height: number, width: number): { lines: string[] } {
    const lines = this.#text.flatMap((line) => wrap(printable(line), width))
    this.#last = Math.max(0, lines.length - height)
    this.#top = Math.min(this.#top, this.#last)
    return { lines: lines.slice(this.#top, this.#top + height) }
  }

  async move(by: number): Promise<void> {
    this.#top = Math.max(0, Math.min(this.#top + by, this.#last))
  }

  async open(): Promise<undefined> {}

  async filtered(): Promise<BrowserPage> {
    return this
  }

  close(): void {}
}
