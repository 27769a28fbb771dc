// Streams the items of a read into an HTTP response, at the client's pace and within the server's memory budget.

import { stringifyJson } from '../../core/loop/platform.js'
import { resultBudget } from '../../core/loop/turn-budget.js'
import { bytesOf, type Piece, sizeOf } from '../../transfer/lines.js'
import { type IsTaken, sendWithBackpressure } from '../core/backpressure.js'
import { type HttpExchange, SLICE_BYTES } from './exchange.js'

/** How long a read from the store is kept open for a client that is not reading. */
const STALLED_MS = 50

export interface PumpSource<T> {
  /** Begins a read after the last item that was passed to `textOf`. */
  read(): AsyncIterable<readonly T[]>
  textOf(item: T): Piece
  /** Estimates the size of an item's text. Only needed for items that may be large. */
  bytesOf?(item: T): number
  /** Returns the text for a batch without items. */
  textOfNone?(): string
  /** Whether no more items are wanted. */
  isDone?(): boolean
}

/**
 * Writes all items, but does not end the response. `begin` sends the headers. It is called only after the first batch was read,
 * so that an invalid request still gets its error status.
 */
export async function pump<T>(
  exchange: HttpExchange,
  source: PumpSource<T>,
  begin: () => void,
): Promise<void> {
  await sendWithBackpressure({
    stalledMs: STALLED_MS,
    async send(isTaken) {
      while (!exchange.isAbandoned) {
        const needed = await pumpUntilStall(exchange, source, begin, isTaken)
        if (needed === undefined) return
        await exchange.untilRoomFor(needed)
      }
    },
    isOver: () => exchange.isAbandoned || source.isDone?.() === true,
  })
  if (!exchange.hasBegun && !exchange.isAbandoned) begin()
}

/**
 * Writes until the items end or the client stalls. If it stops for lack of memory instead, it returns the size of the next
 * item.
 */
async function pumpUntilStall<T>(
  exchange: HttpExchange,
  source: PumpSource<T>,
  begin: () => void,
  isTaken: IsTaken,
): Promise<number | undefined> {
  for await (const items of source.read()) {
    if (exchange.isAbandoned) break
    if (!exchange.hasBegun) begin()
    if (exchange.method === 'HEAD') break
    let at = 0
    do {
      const pieces: Piece[] = items.length === 0 ? [source.textOfNone?.() ?? ''] : []
      for (let size = 0; at < items.length && size < SLICE_BYTES / 2 && !source.isDone?.();) {
        const bytes = source.bytesOf?.(items[at] as T) ?? 0
        if (!exchange.hasRoomFor(bytes)) {
          if (size === 0) return bytes
          break
        }
        const piece = source.textOf(items[at++] as T)
        pieces.push(piece)
        size += sizeOf(piece)
      }
      const written = exchange.write(bytesOf(pieces))
      if (written !== undefined && !(await isTaken(written))) return undefined
      if (exchange.isAbandoned || source.isDone?.()) return undefined
      if (at < items.length && resultBudget.isSpent()) await resultBudget.nextTurn(exchange.turns)
    } while (at < items.length)
  }
  return undefined
}

/** Responds with a JSON list, for items whose read cannot be resumed in the middle. */
export async function sendList<T>(
  exchange: HttpExchange,
  items: AsyncIterable<T> | Iterable<T>,
  textOf: (item: T) => string = stringifyJson,
): Promise<void> {
  const headers = { 'content-type': 'application/json' }
  let [text, count] = ['[', 0]
  for await (const item of items) {
    if (exchange.isAbandoned) return
    text += `${count++ === 0 ? '' : ','}${textOf(item)}`
    if (text.length < SLICE_BYTES / 2) continue
    if (!exchange.hasBegun) exchange.begin(200, headers)
    if (exchange.method === 'HEAD') return exchange.end()
    await exchange.write(text)
    text = ''
    if (resultBudget.isSpent()) await resultBudget.nextTurn(exchange.turns)
  }
  if (exchange.hasBegun) exchange.end(`${text}]\n`)
  else exchange.send(200, `${text}]\n`, headers)
}
