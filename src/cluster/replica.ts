// Applies journal entries to a node's copy of the store, and tracks how far it has got. Calls must not overlap.

import type { NativeNode } from '../core/addon/binding.js'
import type { StateKind } from '../core/calls/writer.js'
import { fromNative, hasCode } from '../core/errors/errors.js'
import { now, parseJson, stringifyJson, wait } from '../core/loop/platform.js'
import { TIMEOUTS } from '../core/loop/timeouts.js'
import { mayRecordConversions } from '../personal/read/declaration-history.js'
import type { Journal, JournalItem } from '../types/index.js'
import { type NodeContext, restoredAppliedIndex } from './bootstrap.js'
import { type AppliedIndex, type Chain, type Change, chainAt, follow } from './chain.js'
import { changed, isUnavailable, pruned, shortened, unavailable } from './errors.js'
import { hashOf, isStray } from './items.js'
import { JournalProgress } from './progress.js'
import { FIRST_ITEM } from './timeout-journal.js'

/**
 * How many reads in a row may return nothing although the journal has more entries, as reads from a lagging server do.
 */
const MAX_EMPTY_READS = 20
const RETRY_MS = 100

export type ChangedValues = readonly (readonly [kind: StateKind, name: string])[]

/** Receives notifications from a `Replica`. */
export interface ReplicaListener {
  /** Called before an expiry is applied. Must resolve once projections have received the events that it will hide. */
  beforeExpiry(): Promise<void>
  applied(changes: readonly Change[], values: ChangedValues): Promise<void>
  /** Called when a part of a split change has arrived. No node can report until that change is complete. */
  part(): void
}

/** The applied index as it is saved in the state log. */
export interface SavedIndex extends AppliedIndex {
  /** Identifies the latest compaction, by any node, that this node has carried out too. */
  readonly compacted?: string | undefined
}

interface Step {
  readonly chain: Chain
  readonly change?: Change
}

export class Replica {
  compacted: string | undefined
  /** The highest entry that the journal is known to have. */
  known: number
  /** When this copy was last up to date with the journal. */
  currentAt = now()
  /** When a part of a split change last arrived. */
  partAt = Number.NEGATIVE_INFINITY
  /** The last entry that is durable on this node's disk. */
  saved: number
  /** The node that appended the newest events, and when they were applied here. */
  writer: { readonly id: string; readonly at: number } | undefined
  /** The total size of the changes applied since the store was opened. */
  bytes = 0
  readonly progress = new JournalProgress()
  #chain: Chain
  #isNotifying = false
  #compared = { n: 0, at: 0 }
  readonly #context: NodeContext
  readonly #journal: Journal
  readonly #native: NativeNode
  readonly #listener: ReplicaListener

  constructor(
    context: NodeContext,
    { compacted, ...appliedIndex }: SavedIndex,
    listener: ReplicaListener,
  ) {
    this.#context = context
    this.#journal = context.journal
    this.#native = context.native
    this.#listener = listener
    this.#chain = chainAt(appliedIndex)
    this.compacted = compacted
    this.known = appliedIndex.n
    this.saved = appliedIndex.n
  }

  get appliedIndex(): AppliedIndex {
    return this.#chain.appliedIndex
  }

  /** Whether the copy has applied an entry, and the rest of the store has been told of its changes. */
  hasReached(item: number): boolean {
    return !this.#isNotifying && item <= this.appliedIndex.n
  }

  /** Whether the last entry is part of an incomplete change. */
  get isWithinChange(): boolean {
    return this.#chain.parts.length > 0
  }

  /** Reads and applies the next batch of entries. Returns whether there were any. */
  async applyNext(): Promise<boolean> {
    const askedAt = now()
    const items = await this.#journal.read(this.appliedIndex.n)
    await this.take(items)
    if (items.length === 0 && this.appliedIndex.n >= this.known) this.currentAt = askedAt
    return items.length > 0
  }

  /** Returns the number of the journal's last entry. Throws if this copy has applied more than that. */
  async lastIndex(): Promise<number> {
    let last = await this.#journal.last()
    // Ask twice, because a server that has just been replaced may give one last stale answer.
    if (last < this.appliedIndex.n) last = await wait(RETRY_MS).then(() => this.#journal.last())
    if (last < this.appliedIndex.n) throw shortened(this.#journal, last, this.appliedIndex.n)
    return last
  }

  /** Applies everything that the journal has at the time of the call, and calls `onStep` after each batch. */
  async catchUp(onStep?: () => void): Promise<void> {
    const askedAt = now()
    const last = await this.lastIndex()
    this.known = last
    for (let empty = 0; this.appliedIndex.n < last;) {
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
   * Throws if the last applied entry differs from the journal's entry with that number. A recent comparison of the same
   * entry is not repeated, unless `force` is set. Returns false if the journal returned no entry.
   */
  async compare(force: boolean): Promise<boolean> {
    const { n, hash } = this.appliedIndex
    if (!force && this.#compared.n === n && now() - this.#compared.at < TIMEOUTS.compareJournal)
      return true
    const [first] = await this.#journal.read(n - 1, FIRST_ITEM)
    if (first !== undefined && first.n > n + 1) throw pruned(this.#journal, n + 1, first.n)
    if (first?.n === n && hashOf(first.item) !== hash) {
      throw changed(this.#journal, n, 'its entry there differs from the one that this node applied')
    }
    this.#compared = { n, at: now() }
    return first !== undefined
  }

  /**
   * Switches to the journal's new history if it was restored from a copy identical to this one. Returns whether it was.
   */
  async followRestored(): Promise<boolean> {
    const appliedIndex = await restoredAppliedIndex(this.#context, this.appliedIndex).catch(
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

  /** Applies entries in order. If one does not follow its predecessor, it applies those before it and throws. */
  async take(items: readonly JournalItem[]): Promise<void> {
    this.known = Math.max(this.known, items.at(-1)?.n ?? 0)
    if (items[0] !== undefined && isStray(items[0].item)) await this.#beforeStray()
    const steps: Step[] = []
    try {
      for (const item of items) {
        const step = follow(this.#context, steps.at(-1)?.chain ?? this.#chain, item)
        if (step.change?.expires) {
          await this.#apply(steps.splice(0))
          await this.#listener.beforeExpiry()
        }
        if (step.chain.parts.length > 0) this.partAt = now()
        steps.push(step)
        // Running readers must learn of a rename before they see the events that follow it.
        if (step.change && mayRecordConversions(step.change.bytes))
          await this.#apply(steps.splice(0))
      }
    } finally {
      await this.#apply(steps)
    }
    if (items.length > 0 && (this.isWithinChange || this.appliedIndex.n < this.known))
      this.progress.read()
  }

  /** A stray message has no hash of its predecessor, so verify the last applied entry against the journal instead. */
  async #beforeStray(): Promise<void> {
    for (let empty = 1; !(await this.compare(true)); await wait(empty++)) {
      if (empty === MAX_EMPTY_READS)
        throw unavailable(this.#journal, `it no longer returns entry ${this.appliedIndex.n}`)
    }
  }

  /** Applies the entry that this node has just put. If it completes the engine's proposal, the proposal is accepted. */
  async applyOwn(item: JournalItem, isConfirmed: boolean): Promise<void> {
    this.known = Math.max(this.known, item.n)
    await this.#apply([follow(this.#context, this.#chain, item)], isConfirmed)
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
          await this.#native.apply(bytes, this.#encodeIndex(chain), false, isConfirmed),
        ) as ChangedValues
      }
    } catch (thrown) {
      const error = fromNative(thrown) as Error
      if (!hasCode(error, 'ERR_JOURNAL')) throw error
      if (steps.length === 1) throw changed(this.#journal, chain.appliedIndex.n, error.message)
      // Apply them one by one, so that the error names the entry that fails.
      for (const step of steps) await this.#apply([step])
      return
    }
    this.#chain = chain
    if (this.isWithinChange) this.#listener.part()
    for (const change of changes) this.bytes += change.bytes.length
    if (values.length > 0) this.saved = chain.settled.n
    const author = changes.findLast(({ hasAppends }) => hasAppends)?.author
    if (author !== undefined) this.writer = { id: author, at: now() }
    this.#isNotifying = true
    try {
      await this.#listener.applied(changes, values)
    } finally {
      this.#isNotifying = false
    }
  }

  /** Saves the applied index now. Otherwise it is saved only together with state values. */
  async save(): Promise<void> {
    await this.#native.apply([], this.#encodeIndex(this.#chain), true, undefined)
    this.saved = this.#chain.settled.n
  }

  #encodeIndex({ settled }: Chain): string {
    return stringifyJson({ ...settled, compacted: this.compacted } satisfies SavedIndex)
  }
}
