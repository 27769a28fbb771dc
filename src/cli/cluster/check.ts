// Finds out whether a cluster's journal is intact, and which copies of the store can continue with it. A journal that was
// truncated or rewritten can be consistent in itself, so the check follows its hash chain and also compares it with the nodes
// and backups that the operator names. It writes nothing.
import { crc32 } from 'node:zlib'
import {
  type AppliedIndex,
  type BootstrapEntry,
  bootstrapEntryOf,
  type Chain,
  chainAt,
  follow,
  type KeyedJournal,
} from '../../cluster/chain.js'
import {
  describeMacFault,
  type JournalError,
  refusedFirst,
  unavailable,
} from '../../cluster/errors.js'
import { isMacFault } from '../../cluster/item-macs.js'
import { decodeItem, hashOf } from '../../cluster/items.js'
import { FIRST_ITEM } from '../../cluster/timeout-journal.js'
import { hasCode } from '../../core/errors/errors.js'
import { wait } from '../../core/loop/platform.js'
import type { Journal, JournalItem, Progress } from '../../types/index.js'

/** How many reads in a row may be empty although the journal has more entries, as happens with a lagging replica. */
const MAX_EMPTY_READS = 20
/** Byte offsets within an encoded change. docs/format.md has the layout. */
const [DELETION_EPOCH_AT, LAST_LINK_AT, STRINGS_AT] = [8, 56, 64]
const ID_BYTES = 16

/** How far a log has come. `events` includes hidden events. `tombstones` counts deletions and retention runs. */
export interface LogExtent {
  readonly events: number
  readonly tombstones: number
}

/** The state of a node or backup. It is read before the journal, so that a running node cannot appear to be ahead of it. */
export interface StoreCopy extends LogExtent {
  readonly store: string
  readonly appliedIndex: AppliedIndex
  /** The last entry that it is known to have applied. For a running node this can be later than the saved `appliedIndex`. */
  readonly item: number
  /** Its newest event that is not hidden, with the first 8 bytes of its link in hex. */
  readonly newest: { readonly position: number; readonly link: string } | undefined
}

export interface Fault {
  readonly kind: 'missing' | 'changed' | 'newer'
  readonly item: number
  readonly message: string
}

/**
 * How a copy relates to the journal:
 * - `fits`: it can continue with the journal, as far as that is intact.
 * - `ahead`: it applied entries that the journal has lost.
 * - `differs`: it applied entries that differ from the journal's.
 * - `behind`: the entries that it needs are pruned.
 * - `elsewhere`: it follows another journal of the same store.
 * - `foreign`: it belongs to another store.
 */
export type CopyVerdict = 'fits' | 'ahead' | 'differs' | 'behind' | 'elsewhere' | 'foreign'

export interface CheckResult {
  /** The numbers of the first and the last item; 0 if there are none. */
  readonly first: number
  readonly last: number
  /** The id of the store, unless item 1 is pruned. */
  readonly store: string | undefined
  readonly fault: Fault | undefined
  /** One for each copy. */
  readonly verdicts: readonly CopyVerdict[]
}

export async function checkJournal(
  keyed: KeyedJournal,
  copies: readonly StoreCopy[],
  signal: AbortSignal,
  onProgress: (progress: Progress) => void,
): Promise<CheckResult> {
  const { journal } = keyed
  const last = await journal.last()
  let scan = new JournalScan(keyed, copies)
  for (let empty = 0, bytes = 0; scan.n < last && scan.fault === undefined;) {
    signal.throwIfAborted()
    const items = await journal.read(scan.n)
    empty = items.length === 0 ? empty + 1 : 0
    if (empty >= MAX_EMPTY_READS)
      throw unavailable(
        journal,
        `its last entry is ${last}, but it does not return entry ${scan.n + 1}`,
      )
    if (empty > 0) await wait(empty)
    if (await wasPrunedMeanwhile(journal, scan.n, items)) {
      scan = new JournalScan(keyed, copies)
      continue
    }
    for (const one of items) {
      if (scan.n < last && scan.fault === undefined) scan.take(one)
      bytes += one.item.length
    }
    const share = (scan.n - scan.first) / Math.max(last - scan.first + 1, 1)
    onProgress({ bytes, share: Math.min(share, 1) })
  }
  const verdicts = copies.map((copy) => scan.verdictOf(copy))
  const fault = scan.fault ?? scan.faultBy(copies, verdicts)
  const { first, n, beginning } = scan
  return { first, last: Math.max(last, n), store: beginning?.store, fault, verdicts }
}

/** Whether the gap after entry `n` exists only because a node pruned the journal during the check. */
async function wasPrunedMeanwhile(
  journal: Journal,
  n: number,
  [next]: readonly JournalItem[],
): Promise<boolean> {
  if (n === 0 || next === undefined || next.n === n + 1) return false
  const [first] = await journal.read(0, FIRST_ITEM)
  return first !== undefined && first.n > n
}

/** Follows the journal entry by entry up to the first fault, and records where each copy departs from it. */
class JournalScan {
  first = 0
  /** The last item that was found intact. */
  n = 0
  beginning: BootstrapEntry | undefined
  fault: Fault | undefined
  readonly #journal: KeyedJournal
  readonly #copies: readonly StoreCopy[]
  #chain: Chain | undefined
  /** Whether the first parts of the current change are pruned, so that its checksum cannot be verified. */
  #isChangeIncomplete = false
  /** The log after the last change, if one was seen. */
  #extent: LogExtent | undefined
  /** For each copy that differs from the journal, the first entry at which that showed. */
  readonly #differences = new Map<StoreCopy, number>()

  constructor(journal: KeyedJournal, copies: readonly StoreCopy[]) {
    this.#journal = journal
    this.#copies = copies
  }

  take(one: JournalItem): void {
    this.first ||= one.n
    if (this.n > 0 && one.n !== this.n + 1) {
      const message = `entry ${this.n + 1} is missing: the next one is ${one.n}`
      this.fault = { kind: 'missing', item: this.n + 1, message }
      return
    }
    try {
      this.fault = this.#follow(one)
    } catch (error) {
      if (hasCode(error, 'ERR_KEY')) throw error
      this.fault = faultOf(one, error as JournalError)
    }
    if (this.fault === undefined) this.n = one.n
  }

  #follow(one: JournalItem): Fault | undefined {
    const { n } = one
    if (n === 1) {
      const { beginning, appliedIndex } = bootstrapEntryOf(this.#journal, one.item)
      this.beginning = beginning
      this.#extent = beginning
      this.#chain = chainAt(appliedIndex)
    } else {
      const item = decodeItem(one.item, this.#journal.keys)
      if (this.#chain === undefined && item === 'stray') return undefined
      if (isMacFault(item)) {
        if (this.#chain === undefined) throw refusedFirst(this.#journal.journal, n, item)
        return { kind: 'changed', item: n, message: describeMacFault(n, item) }
      }
      const before = this.#chain ?? this.#anchor(n, item)
      if (typeof item !== 'string' && item.part === 0) this.#isChangeIncomplete = false
      const { chain, change } = follow(this.#journal, before, one)
      if (change !== undefined && !this.#isChangeIncomplete) {
        const end = endOf(change.bytes)
        if (end === undefined) {
          const from = typeof item === 'string' ? n : n - item.part
          const what = from === n ? `entry ${n}` : `one of the entries ${from} to ${n}`
          return {
            kind: 'changed',
            item: from,
            message: `${what} has changed: it does not match its checksum`,
          }
        }
        this.#extent = end
        for (const copy of this.#copies) if (differs(copy, end)) this.#differ(copy, n)
      }
      this.#chain = chain
    }
    for (const copy of this.#copies) {
      if (copy.appliedIndex.n === n && copy.appliedIndex.hash !== hashOf(one.item))
        this.#differ(copy, n)
    }
    return undefined
  }

  /** Returns the chain before the first item of a pruned journal, as that item records it. */
  #anchor(n: number, item: ReturnType<typeof decodeItem>): Chain {
    const { journal = '', chain = '', part = 0 } = typeof item === 'string' ? {} : item
    this.#isChangeIncomplete = part > 0
    for (const copy of this.#copies) {
      if (copy.appliedIndex.n === n - 1 && copy.appliedIndex.chain !== chain)
        this.#differ(copy, n - 1)
    }
    const parts = Array.from({ length: part }, () => new Uint8Array())
    return { ...chainAt({ journal, n: n - 1, hash: chain, chain }), parts }
  }

  #differ(copy: StoreCopy, n: number): void {
    if (!this.#differences.has(copy)) this.#differences.set(copy, n)
  }

  verdictOf(copy: StoreCopy): CopyVerdict {
    const { beginning } = this
    const { appliedIndex, events, tombstones } = copy
    if (beginning !== undefined && beginning.store !== copy.store) return 'foreign'
    if (this.#chain !== undefined && this.#chain.appliedIndex.journal !== appliedIndex.journal) {
      const ofJournal = this.#copies.find(
        (one) => one.appliedIndex.journal === this.#chain?.appliedIndex.journal,
      )
      if (ofJournal !== undefined && ofJournal.store !== copy.store) return 'foreign'
      return beginning?.from === appliedIndex.chain && isSameExtent(beginning, copy)
        ? 'fits'
        : 'elsewhere'
    }
    if (appliedIndex.n + 1 < this.first) return 'behind'
    if (this.#differences.has(copy)) return 'differs'
    const own = this.#extent ?? copy
    return copy.item > this.n || events > own.events || tombstones > own.tombstones
      ? 'ahead'
      : 'fits'
  }

  /** Returns a fault that only the copies reveal: a journal that was truncated or rewritten is consistent in itself. */
  faultBy(copies: readonly StoreCopy[], verdicts: readonly CopyVerdict[]): Fault | undefined {
    const differing = copies.filter((_, nth) => verdicts[nth] === 'differs')
    if (differing.length > 0) {
      const item = Math.min(...differing.map((copy) => this.#differences.get(copy) as number))
      return {
        kind: 'changed',
        item,
        message: `entry ${item} or one before it has changed: a copy has applied a different one`,
      }
    }
    if (!verdicts.includes('ahead')) return undefined
    const item = this.n + 1
    return {
      kind: 'missing',
      item,
      message: `entry ${item} is missing, with all after it: a copy is further ahead`,
    }
  }
}

export const isSameExtent = (one: LogExtent, other: LogExtent): boolean =>
  one.events === other.events && one.tombstones === other.tombstones

/** Whether a copy's log contradicts a change: it ends within the change, which no log does, or with another last event. */
function differs({ events, newest }: StoreCopy, end: ChangeEnd): boolean {
  if (end.firstPosition < events && events < end.events) return true
  return end.link !== undefined && newest?.position === end.events - 1 && newest.link !== end.link
}

function faultOf({ n }: JournalItem, { reason, item = n }: JournalError): Fault {
  if (reason === 'newer') {
    return {
      kind: 'newer',
      item,
      message: `entry ${item} has a format that this version cannot read`,
    }
  }
  const why =
    item < n
      ? `entry ${n} does not follow it, so one of the two was replaced`
      : 'it is damaged, or belongs to another journal'
  return { kind: 'changed', item, message: `entry ${item} has changed: ${why}` }
}

/** The log after a change, with the position of the change's first event, and the link of its last one if it has any. */
interface ChangeEnd extends LogExtent {
  readonly firstPosition: number
  readonly link: string | undefined
}

/** Decodes where a change leaves the log. Returns undefined if its checksum is wrong. */
function endOf(change: Uint8Array): ChangeEnd | undefined {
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
  const skipBytes = (): void => {
    const length = varint()
    at += length
  }
  for (let strings = varint(); strings > 0 && at < end; strings--) skipBytes()
  const count = varint()
  for (let nth = 0; nth < count && at < end; nth++) {
    const tags = bytes[at + 1] ?? 0
    at += 2
    // Entity, fact, scope and content type come before the tags; clock, metadata and payload after the id.
    for (let strings = 4 + tags; strings > 0; strings--) varint()
    at += ID_BYTES
    for (let fields = 3; fields > 0; fields--) skipBytes()
  }
  const hasTombstone = varint() > 0
  const firstPosition = Number(bytes.readBigUInt64LE(0))
  return {
    firstPosition,
    events: firstPosition + count,
    tombstones: Number(bytes.readBigUInt64LE(DELETION_EPOCH_AT)) + Number(hasTombstone),
    link: count === 0 ? undefined : bytes.toString('hex', LAST_LINK_AT, STRINGS_AT),
  }
}
