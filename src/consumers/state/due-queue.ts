// A priority queue of (due time, position) pairs, which lives in the state log and may be far larger than memory.
//
// It is a small LSM tree. New entries collect in a heap. A save writes them as a sorted run, merged with the runs of a
// similar size, so a million entries make only a few runs. A run is split into pages, and only the page at its front is
// ever in memory.
//
// The queue writes nothing itself. Its owner stores `unsavedPages` and `snapshot()`, together with whatever must be
// atomic with them. Calls of the async methods must not overlap.
import TinyQueue from 'tinyqueue'
import { randomUUID } from '../../core/loop/platform.js'
import { SIZES } from '../../core/sizes.js'

export type DueEntry = readonly [dueAt: number, position: number]

interface SavedRun {
  readonly id: string
  readonly length: number
  /** The index of the first entry that is still in the queue, and its due time. */
  next: number
  dueAt: number
  /** The lowest position among the remaining entries. */
  minPosition: number
}

interface Run extends SavedRun {
  /** The page that holds the entry `next`, once it has been loaded. */
  page?: Float64Array | undefined
}

export interface SavedQueue {
  readonly runs: readonly SavedRun[]
  /** The entries that are in no run yet. */
  readonly entries: readonly DueEntry[]
}

/**
 * Each page starts with one pair that describes the later pages of its run: their first due time and lowest position.
 */
const HEADER = 2
const MAX_HEAP_ENTRIES = 65_536
/** Runs are not merged beyond this size, which limits a save to 4 MiB of pages. */
const MAX_RUN_ENTRIES = 262_144

const compare = (one: DueEntry, other: DueEntry): number => one[0] - other[0] || one[1] - other[1]
const remaining = (run: Run): number => run.length - run.next
const offsetOf = (index: number): number => HEADER + 2 * (index % SIZES.pageEntries)
const pairAt = (pairs: Float64Array, at: number): DueEntry => [
  pairs[at] as number,
  pairs[at + 1] as number,
]

export class DueQueue {
  /** The pages that the next save has to write, by name. An undefined value removes the page. */
  readonly unsavedPages = new Map<string, Uint8Array | undefined>()
  readonly #prefix: string
  readonly #readPage: (name: string) => Promise<Uint8Array>
  #heap = new TinyQueue([], compare)
  #runs: Run[]
  #minPosition: number | undefined

  /** The names of the queue's pages begin with `prefix`. */
  constructor(
    prefix: string,
    readPage: (name: string) => Promise<Uint8Array>,
    saved: SavedQueue | undefined,
  ) {
    this.#prefix = prefix
    this.#readPage = readPage
    this.#runs = saved?.runs.map((run) => ({ ...run })) ?? []
    for (const entry of saved?.entries ?? []) this.#heap.push(entry)
  }

  get size(): number {
    return this.#runs.reduce((sum, run) => sum + remaining(run), this.#heap.length)
  }

  /** Infinity if the queue is empty. */
  get nextDueAt(): number {
    let dueAt = this.#heap.peek()?.[0] ?? Infinity
    for (const run of this.#runs) dueAt = Math.min(dueAt, run.dueAt)
    return dueAt
  }

  /** The lowest position in the queue, or Infinity. */
  get minPosition(): number {
    this.#minPosition ??= this.#heap.data.reduce(
      (min, [, position]) => Math.min(min, position),
      Math.min(...this.#runs.map(minPositionOf)),
    )
    return this.#minPosition
  }

  /** Whether so much is unsaved that the owner should save before it adds more. */
  get isFull(): boolean {
    return this.unsavedPages.size * SIZES.pageEntries > 2 * MAX_RUN_ENTRIES
  }

  hasPage(name: string): boolean {
    return this.#runs.some(({ id }) => name.startsWith(`${this.#prefix}${id}/`))
  }

  push(entry: DueEntry): void {
    this.#heap.push(entry)
    this.#minPosition = undefined
    if (this.#heap.length === MAX_HEAP_ENTRIES) this.#addRun(this.#drainHeap())
  }

  /**
   * Moves due entries to `taken`, earliest first, until it has `limit` items. No entry is lost if reading a page fails.
   */
  async takeDue(now: number, taken: DueEntry[], limit: number): Promise<void> {
    while (taken.length < limit) {
      let [entry, from]: [DueEntry | undefined, Run | undefined] = [this.#heap.peek(), undefined]
      const unread = this.#runs.find((run) => run.page === undefined && run.dueAt <= now)
      if (unread !== undefined) {
        unread.page = await this.#pageOf(unread, unread.next)
        continue
      }
      for (const run of this.#runs) {
        const front = run.page && pairAt(run.page, offsetOf(run.next))
        if (front && (entry === undefined || compare(front, entry) < 0))
          [entry, from] = [front, run]
      }
      if (entry === undefined || entry[0] > now) return
      taken.push(entry)
      this.#minPosition = undefined
      if (from === undefined) this.#heap.pop()
      else this.#advance(from)
    }
  }

  #advance(run: Run): void {
    const page = run.page as Float64Array
    const offset = offsetOf(run.next++) + 2
    if (offset < page.length) {
      run.dueAt = page[offset] as number
      return
    }
    this.unsavedPages.set(this.#nameOf(run, run.next - 1), undefined)
    ;[run.dueAt, run.minPosition] = pairAt(page, 0)
    run.page = undefined
    if (remaining(run) === 0) this.#runs = this.#runs.filter((other) => other !== run)
  }

  /** Counts the entries that are due, with a binary search in each run. */
  async countDue(now: number): Promise<number> {
    let count = this.#heap.data.filter(([dueAt]) => dueAt <= now).length
    for (const run of this.#runs.filter(({ dueAt }) => dueAt <= now)) {
      let [low, high] = [run.next + 1, run.length]
      while (low < high) {
        const middle = Math.floor((low + high) / 2)
        const page = await this.#pageOf(run, middle)
        if ((page[offsetOf(middle)] as number) <= now) low = middle + 1
        else high = middle
      }
      count += low - run.next
    }
    return count
  }

  clear(): void {
    for (const run of [...this.#runs]) this.#removeRun(run)
    this.#heap = new TinyQueue([], compare)
    this.#minPosition = undefined
  }

  /**
   * Removes the entries whose positions `select` returns. This reads the whole queue, and calls `select` once for each
   * run and once for the heap.
   */
  async remove(select: (positions: number[]) => Promise<ReadonlySet<number>>): Promise<void> {
    const without = async (pairs: Float64Array): Promise<Float64Array> => {
      const removed = await select([...pairs.filter((_, at) => at % 2 === 1)])
      return pairs.filter((_, at) => !removed.has(pairs[at | 1] as number))
    }
    for (const run of [...this.#runs]) {
      const left = await without(await this.#restOf(run))
      if (left.length === 2 * remaining(run)) continue
      this.#removeRun(run)
      this.#addRun(left)
    }
    const left = await without(this.#drainHeap())
    for (let at = 0; at < left.length; at += 2) this.#heap.push(pairAt(left, at))
    this.#minPosition = undefined
  }

  /** Turns the new entries into a run. Call it before `snapshot()`. */
  async flush(): Promise<void> {
    let size = this.#heap.length
    if (size <= SIZES.inlineEntries) return
    const merged = new Map<Run, Float64Array>()
    for (const run of this.#runs.toSorted((one, other) => remaining(one) - remaining(other))) {
      if (remaining(run) > 2 * size || size + remaining(run) > MAX_RUN_ENTRIES) break
      size += remaining(run)
      merged.set(run, await this.#restOf(run))
    }
    for (const run of merged.keys()) this.#removeRun(run)
    this.#addRun([...merged.values()].reduce(merge, this.#drainHeap()))
  }

  snapshot(): SavedQueue {
    return {
      runs: this.#runs.map((run) => {
        const { id, length, next, dueAt } = run
        return { id, length, next, dueAt, minPosition: minPositionOf(run) }
      }),
      entries: [...this.#heap.data],
    }
  }

  /** Records that the owner has stored these pages. */
  saved(pages: Iterable<readonly [name: string, page: Uint8Array | undefined]>): void {
    for (const [name, page] of pages)
      if (this.unsavedPages.get(name) === page) this.unsavedPages.delete(name)
  }

  #drainHeap(): Float64Array {
    const entries = this.#heap.data.sort(compare)
    this.#heap = new TinyQueue([], compare)
    const pairs = new Float64Array(2 * entries.length)
    let at = 0
    for (const entry of entries) {
      pairs[at++] = entry[0]
      pairs[at++] = entry[1]
    }
    return pairs
  }

  #addRun(pairs: Float64Array): void {
    const [id, length] = [randomUUID().replaceAll('-', '').slice(0, 12), pairs.length / 2]
    if (length === 0) return
    const run: Run = { id, length, next: 0, dueAt: Infinity, minPosition: Infinity }
    // The pages are built from last to first, because each header describes the pages after it.
    for (
      let index = length - 1 - ((length - 1) % SIZES.pageEntries);
      index >= 0;
      index -= SIZES.pageEntries
    ) {
      const own = pairs.subarray(2 * index, 2 * (index + SIZES.pageEntries))
      const page = new Float64Array(HEADER + own.length)
      page.set([run.dueAt, run.minPosition])
      page.set(own, HEADER)
      this.unsavedPages.set(this.#nameOf(run, index), new Uint8Array(page.buffer))
      run.dueAt = own[0] as number
      run.minPosition = minPositionOf({ ...run, page })
    }
    this.#runs.push(run)
  }

  #removeRun(run: Run): void {
    for (const index of pageStarts(run)) this.unsavedPages.set(this.#nameOf(run, index), undefined)
    this.#runs = this.#runs.filter((other) => other !== run)
  }

  async #restOf(run: Run): Promise<Float64Array> {
    const pairs = new Float64Array(2 * remaining(run))
    const read = async (index: number): Promise<void> => {
      const page = await this.#pageOf(run, index)
      pairs.set(page.subarray(offsetOf(index)), 2 * (index - run.next))
    }
    await Promise.all(pageStarts(run).map(read))
    return pairs
  }

  /** Returns the page that holds an entry. */
  async #pageOf(run: Run, index: number): Promise<Float64Array> {
    const name = this.#nameOf(run, index)
    if (run.page !== undefined && name === this.#nameOf(run, run.next)) return run.page
    // Copy the bytes, because a Float64Array needs an aligned buffer of its own.
    const bytes = new Uint8Array(this.unsavedPages.get(name) ?? (await this.#readPage(name)))
    return new Float64Array(bytes.buffer)
  }

  #nameOf({ id }: Run, index: number): string {
    return `${this.#prefix}${id}/${Math.floor(index / SIZES.pageEntries)}`
  }
}

/** Returns the index of the first remaining entry in each page of a run. */
function pageStarts({ next, length }: Run): number[] {
  const starts: number[] = []
  for (let at = next; at < length; at += SIZES.pageEntries - (at % SIZES.pageEntries))
    starts.push(at)
  return starts
}

function minPositionOf({ page, next, minPosition }: Run): number {
  if (page === undefined) return minPosition
  let min = page[1] as number
  for (let at = offsetOf(next) + 1; at < page.length; at += 2)
    min = Math.min(min, page[at] as number)
  return min
}

function merge(one: Float64Array, other: Float64Array): Float64Array {
  const pairs = new Float64Array(one.length + other.length)
  for (let [at, inOne, inOther] = [0, 0, 0]; at < pairs.length;) {
    const takesOne =
      inOther === other.length ||
      (inOne < one.length && compare(pairAt(one, inOne), pairAt(other, inOther)) <= 0)
    pairs[at++] = (takesOne ? one[inOne++] : other[inOther++]) as number
    pairs[at++] = (takesOne ? one[inOne++] : other[inOther++]) as number
  }
  return pairs
}
