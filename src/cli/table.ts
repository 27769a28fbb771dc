// Human-readable tables. If a row is too long for the terminal, the widest cells are truncated, so that every column stays.

import { printable } from '../core/errors/printable.js'
import { stringifyJson } from '../core/loop/platform.js'
import type { Terminal } from './terminal.js'
import { cut, pad, widthOf } from './text.js'

const FIRST_ROWS = 50
const GAP = '  '
/** The smallest width to which a text cell is truncated. */
const MIN_TEXT_WIDTH = 4

/** Numbers and times are never cut. Numbers are right-aligned. */
export type Cell = string | number | Date

/** Returns a cell as one line of printable text. */
export function textOf(cell: Cell): string {
  return cell instanceof Date ? cell.toISOString() : printable(String(cell))
}

/** The widths of the columns of a table. */
class Columns {
  readonly #terminalWidth: number
  /** The width of the widest cell in each column so far. */
  readonly #needed: number[] = []
  /** The columns with numbers or times, which are never truncated. */
  readonly #unbreakable = new Set<number>()
  #widths: readonly number[] = []

  constructor(terminalWidth: number) {
    this.#terminalWidth = terminalWidth
  }

  /** Widens the columns to fit more rows. */
  add(rows: readonly (readonly Cell[])[]): void {
    let isWider = false
    for (const row of rows) {
      row.forEach((cell, nth) => {
        if (typeof cell !== 'string') this.#unbreakable.add(nth)
        const width = widthOf(textOf(cell))
        if (width <= (this.#needed[nth] ?? -1)) return
        this.#needed[nth] = width
        isWider = true
      })
    }
    if (isWider) this.#widths = this.#fit()
  }

  /**
   * Divides the width that numbers and times leave among the text columns. What a narrow column does not need goes to the
   * wider ones.
   */
  #fit(): number[] {
    const widths = [...this.#needed]
    const isText = (nth: number): boolean => !this.#unbreakable.has(nth)
    let left = this.#terminalWidth - GAP.length * (widths.length - 1)
    for (const [nth, width] of widths.entries()) if (!isText(nth)) left -= width
    const texts = [...widths.keys()].filter(isText)
    texts.sort((a, b) => (widths[a] as number) - (widths[b] as number))
    texts.forEach((nth, before) => {
      const share = Math.floor(left / (texts.length - before))
      widths[nth] = Math.min(widths[nth] as number, Math.max(share, MIN_TEXT_WIDTH))
      left -= widths[nth] as number
    })
    return widths
  }

  line(row: readonly Cell[]): string {
    const cells = row.map((cell, nth) => {
      const [text, width] = [textOf(cell), this.#widths[nth] as number]
      if (typeof cell === 'number') return text.padStart(width)
      return pad(cell instanceof Date ? text : cut(text, width), width)
    })
    return cut(cells.join(GAP).trimEnd(), this.#terminalWidth)
  }
}

/** Returns rows as the lines of a table. */
export function aligned(rows: readonly (readonly Cell[])[], width: number): string[] {
  const columns = new Columns(width)
  columns.add(rows)
  return rows.map((row) => columns.line(row))
}

/** A table that is printed as its rows arrive, so that a long list needs little memory. */
export class Table {
  readonly #terminal: Terminal
  readonly #columns: Columns
  /** The first rows, which are held back to choose the column widths. */
  #first: (readonly Cell[])[] | undefined

  constructor(terminal: Terminal, headings: readonly string[]) {
    this.#terminal = terminal
    this.#columns = new Columns(terminal.width)
    this.#first = [headings]
  }

  async add(row: readonly Cell[]): Promise<void> {
    if (this.#first === undefined) return this.#write([row])
    if (this.#first.push(row) > FIRST_ROWS) await this.flush()
  }

  /** Prints the rows that were held back. */
  async flush(): Promise<void> {
    const first = this.#first ?? []
    this.#first = undefined
    await this.#write(first)
    await this.#terminal.flush()
  }

  async #write(rows: readonly (readonly Cell[])[]): Promise<void> {
    this.#columns.add(rows)
    for (const row of rows) await this.#terminal.line(this.#columns.line(row))
  }
}

/** Prints a list as a table, or as one line of JSON per item. */
export async function writeList<T>(
  terminal: Terminal,
  headings: readonly string[],
  items: AsyncIterable<T>,
  cellsOf: (item: T) => readonly Cell[],
): Promise<void> {
  const table = new Table(terminal, headings)
  for await (const item of items) {
    if (terminal.isTable) await table.add(cellsOf(item))
    else await terminal.line(stringifyJson(item))
  }
  if (terminal.isTable) await table.flush()
}
