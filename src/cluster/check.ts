// Walks a whole journal, and compares copies of its store with it. It puts nothing.
import { crc32 } from 'node:zlib'
import { wait } from '../platform.js'
import type { Journal, JournalItem, Progress } from '../types.js'
import { type Beginning, beginningOf, type Chain, chainAt, follow, type Place } from './chain.js'
import { away, type JournalError } from './errors.js'
import { decodeItem, hashOf } from './items.js'

/** Reads in a row that may bring nothing although the journal has more, as those of a replica that lags. */
const MOST_EMPTY_READS = 20
/** Offsets in a change; docs/format.md has its layout. */
const [LAST_LINK_AT, STRINGS_AT] = [56, 64]

/** The facts about a copy. They are read before the journal, so that a node that runs cannot seem to be ahead. */
export interface Copy {
  readonly store: string
  readonly place: Place
  /** The last item that it is known to have applied, which a node that runs may not have saved. */
  readonly item: number
  /** Its events, hidden or not, and the newest that is not, with the first 8 bytes of its link in hex. */
  readonly events: number
  readonly newest: { readonly position: number; readonly link: string } | undefined
}

export interface Fault {
  readonly kind: 'missing' | 'changed' | 'newer'
  readonly item: number
  readonly message: string
}

/**
 * - `fits`: it can go on with the journal, as far as that is whole.
 * - `ahead`, `differs`: it has applied what the journal lacks, or has otherwise.
 * - `behind`: the items that it needs are pruned.
 * - `elsewhere`: its place is in another journal of the store. `foreign`: it is of another store.
 */
export type Verdict = 'fits' | 'ahead' | 'differs' | 'behind' | 'elsewhere' | 'foreign'

export interface Checked {
  /** The numbers of the first and the last item; 0 if there are none. */
  readonly first: number
  readonly last: number
  /** The id of the store, unless item 1 is pruned. */
  readonly store: string | undefined
  readonly fault: Fault | undefined
  /** One for each copy. */
  readonly verdicts: readonly Verdict[]
}

export async function checkJournal(
  journal: Journal,
  copies: readonly Copy[],
  signal: AbortSignal,
  onProgress: (progress: Progress) => void,
): Promise<Checked> {
  const last = await journal.last()
  const walk = new Walk(journal, copies)
  for (let empty = 0, bytes = 0; walk.n < last && walk.fault === undefined; ) {
    signal.throwIfAborted()
    const items = await journal.read(walk.n)
    empty = items.length === 0 ? empty + 1 : 0
    if (empty >= MOST_EMPTY_READS)
      throw away(journal, `it has ${last} items, but does not give item ${walk.n + 1}`)
    if (empty > 0) await wait(empty)
    for (const one of items) {
      if (one.n <= last && walk.fault === undefined) walk.take(one)
      bytes += one.item.length
    }
    onProgress({ bytes, share: Math.min((walk.n - walk.first) / (last - walk.first + 1), 1) })
  }
  const verdicts = copies.map((copy) => walk.verdictOf(copy))
  const fault = walk.fault ?? walk.faultBy(copies, verdicts)
  return { first: walk.first, last, store: walk.beginning?.store, fault, verdicts }
}

class Walk {
  first = 0
  /** The last item that was found whole. */
  n = 0
  beginning: Beginning | undefined
  fault: Fault | undefined
  readonly #journal: Journal
  readonly #copies: readonly Copy[]
  #chain: Chain | undefined
  /** Whether the first parts of the present change are pruned. */
  #isCut = false
  /** The events of the log after the last change, if one was seen. */
  #events: number | undefined
  /** The first item at which a copy has something else. */
  readonly #differences = new Map<Copy, number>()

  constructor(journal: Journal, copies: readonly Copy[]) {
    this.#journal = journal
    this.#copies = copies
  }

  take(one: JournalItem): void {
    this.first ||= one.n
    if (this.n > 0 && one.n !== this.n + 1) {
      const message = `item ${this.n + 1} is missing: the next one is ${one.n}`
      this.fault = { kind: 'missing', item: this.n + 1, message }
      return
    }
    try {
      this.fault = this.#follow(one)
    } catch (error) {
      this.fault = faultOf(one, error as JournalError)
    }
    if (this.fault === undefined) this.n = one.n
  }

  #follow(one: JournalItem): Fault | undefined {
    const { n } = one
    if (n === 1) {
      const { beginning, place } = beginningOf(this.#journal, one.item)
      this.beginning = beginning
      this.#events = beginning.events
      this.#chain = chainAt(place)
    } else {
      const item = decodeItem(one.item)
      if (this.#chain === undefined && item === 'stray') return undefined
      const before = this.#chain ?? this.#anchor(n, item)
      if (typeof item !== 'string' && item.part === 0) this.#isCut = false
      const { chain, change } = follow(this.#journal, before, one)
      if (change !== undefined && !this.#isCut) {
        const end = endOf(change.bytes)
        if (end === undefined) {
          const from = typeof item === 'string' ? n : n - item.part
          const what = from === n ? `item ${n}` : `one of the items ${from} to ${n}`
          return {
            kind: 'changed',
            item: from,
            message: `${what} has changed: it does not match its checksum`,
          }
        }
        this.#events = end.events
        for (const copy of this.#copies) {
          const { newest } = copy
          if (
            end.link !== undefined &&
            newest?.position === end.events - 1 &&
            newest.link !== end.link
          )
            this.#differ(copy, n)
        }
      }
      this.#chain = chain
    }
    for (const copy of this.#copies) {
      if (copy.place.n === n && copy.place.hash !== hashOf(one.item)) this.#differ(copy, n)
    }
    return undefined
  }

  /** Gives the chain before the first item of a pruned journal, as that item tells it. */
  #anchor(n: number, item: ReturnType<typeof decodeItem>): Chain {
    const { journal = '', chain = '', part = 0 } = typeof item === 'string' ? {} : item
    this.#isCut = part > 0
    for (const copy of this.#copies) {
      if (copy.place.n === n - 1 && copy.place.chain !== chain) this.#differ(copy, n - 1)
    }
    const parts = Array.from({ length: part }, () => new Uint8Array())
    return { ...chainAt({ journal, n: n - 1, hash: chain, chain }), parts }
  }

  #differ(copy: Copy, n: number): void {
    if (!this.#differences.has(copy)) this.#differences.set(copy, n)
  }

  verdictOf(copy: Copy): Verdict {
    const { beginning } = this
    const { place, events } = copy
    if (beginning !== undefined && beginning.store !== copy.store) return 'foreign'
    if (this.#chain !== undefined && this.#chain.place.journal !== place.journal) {
      const ofJournal = this.#copies.find((one) => one.place.journal === this.#chain?.place.journal)
      if (ofJournal !== undefined && ofJournal.store !== copy.store) return 'foreign'
      return beginning?.from === place.chain && beginning.events === events ? 'fits' : 'elsewhere'
    }
    if (place.n + 1 < this.first) return 'behind'
    if (this.#differences.has(copy)) return 'differs'
    return copy.item > this.n || events > (this.#events ?? events) ? 'ahead' : 'fits'
  }

  /** Gives the fault that only copies show: a journal that was cut off, or went on otherwise, is whole in itself. */
  faultBy(copies: readonly Copy[], verdicts: readonly Verdict[]): Fault | undefined {
    const differing = copies.filter((_, nth) => verdicts[nth] === 'differs')
    if (differing.length > 0) {
      const item = Math.min(...differing.map((copy) => this.#differences.get(copy) as number))
      return {
        kind: 'changed',
        item,
        message: `item ${item} or one before it has changed: a copy has applied another one`,
      }
    }
    if (!verdicts.includes('ahead')) return undefined
    const item = this.n + 1
    return {
      kind: 'missing',
      item,
      message: `item ${item} is missing, with all after it: a copy has come further`,
    }
  }
}

function faultOf({ n }: JournalItem, { reason, item = n }: JournalError): Fault {
  if (reason === 'newer') {
    return {
      kind: 'newer',
      item,
      message: `item ${item} has a format that this version cannot read`,
    }
  }
  const why =
    item < n
      ? `item ${n} does not follow it, so one of the two is another one`
      : 'it is damaged, or of another journal'
  return { kind: 'changed', item, message: `item ${item} has changed: ${why}` }
}

/** Gives the events of the log after a change, and the link of its last one if it has any; undefined if it is damaged. */
function endOf(change: Uint8Array): { events: number; link: string | undefined } | undefined {
  const bytes = Buffer.from(change.buffer, change.byteOffset, change.length)
  const end = bytes.length - 4
  if (end < STRINGS_AT || crc32(bytes.subarray(0, end)) !== bytes.readUInt32LE(end))
    return undefined
  let at = STRINGS_AT
  const varint = (): number => {
    for (let value = 0, scale = 1; ; scale *= 128) {
      const byte = bytes[at++] ?? 0
      value += (byte & 127) * scale
      if (byte < 128) return value
    }
  }
  for (let strings = varint(); strings > 0 && at < end; strings--) {
    const length = varint()
    at += length
  }
  const count = varint()
  const link = count === 0 ? undefined : bytes.toString('hex', LAST_LINK_AT, STRINGS_AT)
  return { events: Number(bytes.readBigUInt64LE(0)) + count, link }
}
