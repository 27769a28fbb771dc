// The string table at the end of a self-contained batch, which makes its events independent of their store.
import { STRING_ROW, STRING_TABLE } from '../addon/layouts.js'
import type { Texts } from './texts.js'

const PART_LINK_BYTES = 8

/** Returns the offset at which the string table of a self-contained batch begins. */
export function stringTableAt(view: DataView): number {
  return view.getUint32(view.byteLength - STRING_TABLE.bytes + STRING_TABLE.start, true)
}

/** Returns the first bytes of the link at which a `BatchPart` ends, from which that part's checkpoint is made. */
export function partLink(view: DataView, part: number): Uint8Array {
  const at = view.byteOffset + stringTableAt(view) + part * PART_LINK_BYTES
  return new Uint8Array(view.buffer, at, PART_LINK_BYTES)
}

/** The strings of a self-contained batch. Each is decoded when it is first asked for. */
export class StringTable implements Texts {
  readonly #view: DataView
  readonly #count: number
  readonly #rowsAt: number
  readonly #decoded: (string | undefined)[]
  #buffer: Buffer | undefined

  constructor(view: DataView) {
    this.#view = view
    this.#count = view.getUint32(
      view.byteLength - STRING_TABLE.bytes + STRING_TABLE.stringCount,
      true,
    )
    this.#rowsAt = view.byteLength - STRING_TABLE.bytes - this.#count * STRING_ROW.bytes
    this.#decoded = new Array(this.#count)
  }

  /** Finds a string by its segment's serial number, and its reference within that segment. */
  get(serial: number, reference: number): string | undefined {
    const view = this.#view
    for (let low = 0, high = this.#count; low < high;) {
      const middle = (low + high) >>> 1
      const row = this.#rowsAt + middle * STRING_ROW.bytes
      const order =
        view.getUint32(row + STRING_ROW.serial, true) - serial ||
        view.getUint32(row + STRING_ROW.reference, true) - reference
      if (order === 0) return this.#decoded[middle] ?? this.#decode(middle, row)
      if (order < 0) low = middle + 1
      else high = middle
    }
    return undefined
  }

  #decode(index: number, row: number): string {
    const view = this.#view
    this.#buffer ??= Buffer.from(view.buffer, view.byteOffset, view.byteLength)
    const start = view.getUint32(row + STRING_ROW.offset, true)
    const text = this.#buffer.toString(
      'utf8',
      start,
      start + view.getUint32(row + STRING_ROW.length, true),
    )
    this.#decoded[index] = text
    return text
  }
}
