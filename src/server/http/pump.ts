// Long answers, at the pace of their readers. When a reader stalls, the read is given up with all that it holds, and
// another one goes on after the last item once the reader is back.
import { answering } from '../../base/loop/turn-budget.js'
import { clearTimeout, setTimeout } from '../../base/platform.js'
import { type Exchange, SLICE_BYTES } from './exchange.js'

/** Time for which a read waits for its reader. */
const PATIENCE_MS = 50

export interface Source<T> {
  /** Begins a read after the last item that `textOf` was given. */
  read(): AsyncIterable<readonly T[]>
  textOf(item: T): string
  /** Gives what stands for a batch without items. */
  textOfNone?(): string
  /** Whether no more items are wanted. */
  isDone?(): boolean
}

/**
 * Writes all items. `begin` is called before the first bytes, and not before the first batch is read, so that the errors
 * of a request still get their status. The answer is not ended.
 */
export async function pump<T>(
  exchange: Exchange,
  source: Source<T>,
  begin: () => void,
): Promise<void> {
  for (;;) {
    const stall = await pumpUntilStall(exchange, source, begin)
    if (stall === undefined) break
    await stall.written
    if (exchange.isAbandoned || source.isDone?.()) return
  }
  if (!exchange.hasBegun && !exchange.isAbandoned) begin()
}

async function pumpUntilStall<T>(
  exchange: Exchange,
  source: Source<T>,
  begin: () => void,
): Promise<{ written: Promise<void> } | undefined> {
  for await (const items of source.read()) {
    if (exchange.isAbandoned) break
    if (!exchange.hasBegun) begin()
    if (exchange.method === 'HEAD') break
    let text = items.length === 0 ? (source.textOfNone?.() ?? '') : ''
    let at = 0
    do {
      while (at < items.length && text.length < SLICE_BYTES / 2 && !source.isDone?.()) {
        text += source.textOf(items[at++] as T)
      }
      const written = exchange.write(text)
      text = ''
      if (!(await isSoon(written))) return { written }
      if (exchange.isAbandoned || source.isDone?.()) return undefined
      if (at < items.length && answering.isSpent()) await answering.nextTurn()
    } while (at < items.length)
  }
  return undefined
}

function isSoon(written: Promise<void>): Promise<boolean> {
  return new Promise((resolve, reject) => {
    const timer = setTimeout(resolve, PATIENCE_MS, false)
    written.then(() => {
      clearTimeout(timer)
      resolve(true)
    }, reject)
  })
}
