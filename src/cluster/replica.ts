// A node's copy, as far as it has come in the journal. Its calls must not overlap.

import { fromNative, hasCode } from '../base/errors.js'
import { now, parseJson, stringifyJson, wait } from '../base/platform.js'
import type { StateKind } from '../log/writer.js'
import type { NativeNode } from '../native/binding.js'
import type { Journal, JournalItem } from '../types/index.js'
import { type NodeContext, restoredAppliedIndex } from './bootstrap.js'
import { type AppliedIndex, type Chain, type Change, chainAt, follow } from './chain.js'
import { changed, isUnavailable, pruned, shortened, unavailable } from './errors.js'
import { hashOf, isStray } from './items.js'
import { Progress } from './progress.js'
import { FIRST_ITEM } from './timeout-journal.js'

/** Reads in a row that may bring nothing although the journal has more, as those of a replica that lags. */
const MAX_EMPTY_READS = 20
const AGAIN_MS = 100
/** The last item is compared again after this long. */
const COMPARE_MS = 10_000

export type ChangedValues = readonly (readonly [kind: StateKind, name: string])[]

/** Those who have to know what is applied. */
export interface ReplicaListener {
  /** Resolves when what reads the log has had the events that another node's rule is about to hide. */
  beforeExpiry(): Promise<void>
  applied(changes: readonly Change[], values: ChangedValues): Promise<void>
  /** A part of a large change has come. No node can put anything else until the change is complete. */
  part(): void
}

/** A node's applied index as it is saved, with its last compaction. */
export interface Saved extends AppliedIndex {
  /** Returns the last compaction of any node that this one has followed. */
  readonly compacted?: string | undefined
}

interface Step {
  readonly chain: Chain
  readonly change?: Change
}

export class Replica {
  compacted: string | undefined
  /** The highest item that the journal is known to have. */
  known: number
  /** When this copy last had all that the journal had, and when a part of a large change came last. */
  currentAt = now()
  partAt = Number.NEGATIVE_INFINITY
  /** The last item that is on this node's disk for good. */
  saved: number
  /** The node that has put the newest events, and when they came here. */
  writer: { readonly id: string; readonly at: number } | undefined
  /** Bytes of the changes that were applied since the opening. */
  bytes = 0
  readonly progress = new Progress()
  #chain: Chain
  #compared = { n: 0, at: 0 }
  readonly #own: NodeContext
  readonly #journal: Journal
  readonly #native: NativeNode
  readonly #listener: ReplicaListener

  constructor(own: NodeContext, { compacted, ...appliedIndex }: Saved, listener: ReplicaListener) {
    this.#own = own
    this.#journal = own.journal
    this.#native = own.native
    this.#listener = listener
    this.#chain = chainAt(appliedIndex)
    this.compacted = compacted
    this.known = appliedIndex.n
    this.saved = appliedIndex.n
  }

  get appliedIndex(): AppliedIndex {
    return this.#chain.appliedIndex
  }

  /** Whether the last item is a part of a change that is not complete. */
  get isWithinChange(): boolean {
    return this.#chain.parts.length > 0
  }

  /** Applies what the journal has next. Returns whether there was something. */
  async applyNext(): Promise<boolean> {
    const askedAt = now()
    const items = await this.#journal.read(this.appliedIndex.n)
    await this.take(items)
    if (items.length === 0 && this.appliedIndex.n >= this.known) this.currentAt = askedAt
    return items.length > 0
  }

  /** Returns the number of the journal's last item. Throws if this copy has more. */
  async lastIndex(): Promise<number> {
    let last = await this.#journal.last()
    // A server that has just been replaced may answer once more.
    if (last < this.appliedIndex.n) last = await wait(AGAIN_MS).then(() => this.#journal.last())
    if (last < this.appliedIndex.n) throw shortened(this.#journal, last, this.appliedIndex.n)
    return last
  }

  /** Applies all that the journal has at this call. `onStep` is called whenever the copy has come further. */
  async catchUp(onStep?: () => void): Promise<void> {
    const askedAt = now()
    const last = await this.lastIndex()
    this.known = last
    for (let empty = 0; this.appliedIndex.n < last; ) {
      if (await this.applyNext()) {
        empty = 0
        onStep?.()
      } else if (++empty < MAX_EMPTY_READS) await wait(empty)
      else
        throw unavailable(
          this.#journal,
          `it has ${last} entries, but does not return entry ${this.appliedIndex.n + 1}`,
        )
    }
    this.currentAt = Math.max(this.currentAt, askedAt)
  }

  /**
   * Throws if the journal has another item than this copy has applied last. Unless `isDue`, that is not read again and again.
   * Returns false if the journal has given nothing.
   */
  async compare(isDue: boolean): Promise<boolean> {
    const { n, hash } = this.appliedIndex
    if (!isDue && this.#compared.n === n && now() - this.#compared.at < COMPARE_MS) return true
    const [first] = await this.#journal.read(n - 1, FIRST_ITEM)
    if (first !== undefined && first.n > n + 1) throw pruned(this.#journal, n + 1, first.n)
    if (first?.n === n && hashOf(first.item) !== hash) {
      throw changed(
        this.#journal,
        n,
        'its entry there differs from the one that this node has applied',
      )
    }
    this.#compared = { n, at: now() }
    return first !== undefined
  }

  /** Goes on in a journal that was restored from a copy like this one, if that is what it has become. */
  async followRestored(): Promise<boolean> {
    const appliedIndex = await restoredAppliedIndex(this.#own, this.appliedIndex).catch(
      (error: unknown) => {
        if (!isUnavailable(error)) throw error
      },
    )
    if (appliedIndex === undefined) return false
    this.#chain = chainAt(appliedIndex)
    this.known = 1
    this.saved = 1
    return true
  }

  /** Applies items of the journal, as far as they follow. */
  async take(items: readonly JournalItem[]): Promise<void> {
    this.known = Math.max(this.known, items.at(-1)?.n ?? 0)
    if (items[0] !== undefined && isStray(items[0].item)) await this.#beforeStray()
    const steps: Step[] = []
    try {
      for (const item of items) {
        const step = follow(this.#own, steps.at(-1)?.chain ?? this.#chain, item)
        if (step.change?.expires) {
          await this.#apply(steps.splice(0))
          await this.#listener.beforeExpiry()
        }
        if (step.chain.parts.length > 0) this.partAt = now()
        steps.push(step)
      }
    } finally {
      await this.#apply(steps)
    }
    if (items.length > 0 && (this.isWithinChange || this.appliedIndex.n < this.known))
      this.progress.read()
  }

  /** A stray message does not say which item it follows, so the last one has to be seen again. */
  async #beforeStray(): Promise<void> {
    for (let empty = 1; !(await this.compare(true)); await wait(empty++)) {
      if (empty === MAX_EMPTY_READS)
        throw unavailable(this.#journal, `it no longer returns entry ${this.appliedIndex.n}`)
    }
  }

  /** Applies the item that this node has just put. If it ends the engine's proposal, that is kept. */
  async applyOwn(item: JournalItem, isConfirmed: boolean): Promise<void> {
    this.known = Math.max(this.known, item.n)
    await this.#apply([follow(this.#own, this.#chain, item)], isConfirmed)
    if (isConfirmed) this.currentAt = now()
  }

  async #apply(steps: readonly Step[], isConfirmed?: boolean): Promise<void> {
    const chain = steps.at(-1)?.chain
    if (chain === undefined) return
    const changes = steps.flatMap(({ change }) => change ?? [])
    let values: ChangedValues = []
    try {
      if (changes.length > 0) {
        const bytes = changes.map((change) => change.bytes)
        values = parseJson(
          await this.#native.apply(bytes, this.#text(chain), false, isConfirmed),
        ) as ChangedValues
      }
    } catch (thrown) {
      const error = fromNative(thrown) as Error
      if (!hasCode(error, 'ERR_JOURNAL')) throw error
      if (steps.length === 1) throw changed(this.#journal, chain.appliedIndex.n, error.message)
      // One of them fails again, and is named.
      for (const step of steps) await this.#apply([step])
      return
    }
    this.#chain = chain
    if (this.isWithinChange) this.#listener.part()
    for (const change of changes) this.bytes += change.bytes.length
    if (values.length > 0) this.saved = chain.settled.n
    const author = changes.findLast(({ hasAppends }) => hasAppends)?.author
    if (author !== undefined) this.writer = { id: author, at: now() }
    await this.#listener.applied(changes, values)
  }

  /** Saves the applied index, which is otherwise saved with values. */
  async save(): Promise<void> {
    await this.#native.apply([], this.#text(this.#chain), true, undefined)
    this.saved = this.#chain.settled.n
  }

  #text({ settled }: Chain): string {
    return stringifyJson({ ...settled, compacted: this.compacted } satisfies Saved)
  }
}
