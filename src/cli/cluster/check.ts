// Reads a whole journal, and compares copies of its store with it. It writes nothing.
import { crc32 } from 'node:zlib'
import { hasCode } from '../../base/errors.js'
import { wait } from '../../base/platform.js'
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
import type { Journal, JournalItem, Progress } from '../../types/index.js'

/** Reads in a row that may bring nothing although the journal has more, as those of a replica that lags. */
const MAX_EMPTY_READS = 20
/** Offsets in a change; docs/format.md has its layout. */
const [DELETION_EPOCH_AT, LAST_LINK_AT, STRINGS_AT] = [8, 56, 64]
const ID_BYTES = 16

/**
 * How far a log has come. Events count whether they are hidden or not, and `forgettings` (the deletion epoch) counts deletions
 * by people and by rules.
 */
export interface Extent {
  readonly events: number
  readonly forgettings: number
}

/** The facts about a copy. They are read before the journal, so that a node that runs cannot seem to be ahead. */
export interface Copy extends Extent {
  readonly store: string
  readonly appliedIndex: AppliedIndex
  /** The last item that it is known to have applied, which a node that runs may not have saved. */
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
 * - `fits`: it can go on with the journal, as far as that is intact.
 * - `ahead`, `differs`: it has applied what the journal lacks, or has otherwise.
 * - `behind`: the items that it needs are pruned.
 * - `elsewhere`: its applied index is in another journal of the store. `foreign`: it is of another store.
 */
export type Verdict = 'fits' | 'ahead' | 'differs' | 'behind' | 'elsewhere' | 'foreign'

export interface CheckResult {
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
  keyed: KeyedJournal,
  copies: readonly Copy[],
  signal: AbortSignal,
  onProgress: (progress: Progress) => void,
): Promise<CheckResult> {
  const { journal } = keyed
  const last = await journal.last()
  let walk = new Walk(keyed, copies)
  for (let empty = 0, bytes = 0; walk.n < last && walk.fault === undefined; ) {
    signal.throwIfAborted()
    const items = await journal.read(walk.n)
    empty = items.length === 0 ? empty + 1 : 0
    if (empty >= MAX_EMPTY_READS)
      throw unavailable(
        journal,
        `its last entry is ${last}, but it does not return entry ${walk.n + 1}`,
      )
    if (empty > 0) await wait(empty)
    if (await isOvertaken(journal, walk.n, items)) {
      walk = new Walk(keyed, copies)
      continue
    }
    for (const one of items) {
      if (walk.n < last && walk.fault === undefined) walk.take(one)
      bytes += one.item.length
    }
    const share = (walk.n - walk.first) / Math.max(last - walk.first + 1, 1)
    onProgress({ bytes, share: Math.min(share, 1) })
  }
  const verdicts = copies.map((copy) => walk.verdictOf(copy))
  const fault = walk.fault ?? walk.faultBy(copies, verdicts)
  const { first, n, beginning } = walk
  return { first, last: Math.max(last, n), store: beginning?.store, fault, verdicts }
}

/** Whether a gap after item `n` comes from a node that has pruned meanwhile. */
async function isOvertaken(
  journal: Journal,
  n: number,
  [next]: readonly JournalItem[],
): Promise<boolean> {
  if (n === 0 || next === undefined || next.n === n + 1) return false
  const [first] = await journal.read(0, FIRST_ITEM)
  return first !== undefined && first.n > n
}

class Walk {
  first = 0
  /** The last item that was found intact. */
  n = 0
  beginning: BootstrapEntry | undefined
  fault: Fault | undefined
  readonly #journal: KeyedJournal
  readonly #copies: readonly Copy[]
  #chain: Chain | undefined
  /** Whether the first parts of the present change are pruned. */
  #isCut = false
  /** The log after the last change, if one was seen. */
  #extent: Extent | undefined
  /** The first item at which a copy has something else. */
  readonly #differences = new Map<Copy, number>()

  constructor(journal: KeyedJournal, copies: readonly Copy[]) {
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
      if (typeof item !== 'string' && item.part === 0) this.#isCut = false
      const { chain, change } = follow(this.#journal, before, one)
      if (change !== undefined && !this.#isCut) {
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
    this.#isCut = part > 0
    for (const copy of this.#copies) {
      if (copy.appliedIndex.n === n - 1 && copy.appliedIndex.chain !== chain)
        this.#differ(copy, n - 1)
    }
    const parts = Array.from({ length: part }, () => new Uint8Array())
    return { ...chainAt({ journal, n: n - 1, hash: chain, chain }), parts }
  }

  #differ(copy: Copy, n: number): void {
    if (!this.#differences.has(copy)) this.#differences.set(copy, n)
  }

  verdictOf(copy: Copy): Verdict {
    const { beginning } = this
    const { appliedIndex, events, forgettings } = copy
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
    return copy.item > this.n || events > own.events || forgettings > own.forgettings
      ? 'ahead'
      : 'fits'
  }

  /** Returns the fault that only copies show: a journal that was cut off, or went on otherwise, is consistent in itself. */
  faultBy(copies: readonly Copy[], verdicts: readonly Verdict[]): Fault | undefined {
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

export const isSameExtent = (one: Extent, other: Extent): boolean =>
  one.events === other.events && one.forgettings === other.forgettings

/** Whether a copy ends with other events than a change has. No log ends in the middle of one. */
function differs({ events, newest }: Copy, end: End): boolean {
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
interface End extends Extent {
  readonly firstPosition: number
  readonly link: string | undefined
}

/** Returns undefined if the change is damaged. */
function endOf(change: Uint8Array): End | undefined {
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
    forgettings: Number(bytes.readBigUInt64LE(DELETION_EPOCH_AT)) + Number(hasTombstone),
    link: count === 0 ? undefined : bytes.toString('hex', LAST_LINK_AT, STRINGS_AT),
  }
}
