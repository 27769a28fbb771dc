// Proposes a node's pending changes to the journal, one at a time, and settles their outcomes.

import { fromNative, hasCode } from '../base/errors.js'
import { now, wait } from '../base/platform.js'
import { channels, traced } from '../base/telemetry.js'
import type { NativeNode, NativeProposal } from '../native/binding.js'
import type { Journal, JournalItem } from '../types/index.js'
import { BatchSize } from './batch-size.js'
import type { NodeContext } from './bootstrap.js'
import { shorterThanLog, unavailable } from './errors.js'
import { bodyAt, encodeItem, ITEM_MAX_BYTES } from './items.js'
import type { Progress } from './progress.js'
import type { Replica } from './replica.js'

const ALL = 0xffff_ffff
/** How often a put is retried when the journal refuses it but has no item with that number. */
const MAX_REFUSALS = 3
/** A refusal that comes sooner says nothing about the speed of the line. */
const REFUSAL_MS = 1000
/** The largest item until the speed of the line is known. */
const FIRST_ITEM_BYTES = 65_536

/** A change of which an item may be in the journal. */
interface UnderWay {
  readonly proposal: NativeProposal
  /** When the change began, or its last part was stored. */
  since: number
  part: number
  /** The number of the change's bytes that are stored. */
  offset: number
  /** The item that is being put, and where its body ends in the change. It stays the same until it is settled. */
  next?: { readonly item: JournalItem; readonly end: number } | undefined
}

export class Proposer {
  /** Milliseconds that the last put has taken. */
  putMs = 0
  readonly #own: NodeContext
  readonly #journal: Journal
  readonly #native: NativeNode
  readonly #replica: Replica
  readonly #progress: Progress
  readonly #itemSize: BatchSize
  #underWay: UnderWay | undefined
  /** The last item whose put has given true. It confirms all before it. */
  #confirmed = ''
  /** Whether outcomes wait for that, because their item was only found by reading. */
  #isOwing = false

  constructor(own: NodeContext, replica: Replica, progress: Progress) {
    this.#progress = progress
    this.#itemSize = new BatchSize(FIRST_ITEM_BYTES, own.journal.maxItemBytes ?? ITEM_MAX_BYTES)
    this.#own = own
    this.#journal = own.journal
    this.#native = own.native
    this.#replica = replica
  }

  /** Whether the outcomes of earlier work are still to come from here. */
  get isBusy(): boolean {
    return this.#underWay !== undefined || this.#isOwing
  }

  /** Since when nobody knows whether the journal has the item under way. */
  get unsettledSince(): number | undefined {
    return this.#underWay?.since
  }

  /** Gives up the change under way, whose callers have had their errors. If it is stored, it comes like any other. */
  drop(): void {
    if (this.#underWay?.part) this.#progress.setBack('uploads')
    this.#underWay = undefined
    this.#native.lose()
  }

  /** Puts the next change, or goes on with the one under way. Returns false if another node was faster. */
  async putNext(withAppends: boolean): Promise<boolean> {
    if (this.#underWay === undefined) {
      const proposal = await this.#validate(withAppends)
      if (proposal === undefined) return true
      this.#underWay = { proposal, since: now(), part: 0, offset: 0 }
    }
    const underWay = this.#underWay
    for (;;) {
      // The bytes of an item that is sent again bring nobody further.
      const onProgress = underWay.next === undefined ? this.#progress.uploaded : undefined
      underWay.next ??= this.#encode(underWay)
      const { item, end } = underWay.next
      const found = await this.#settle(item, onProgress)
      if (typeof found !== 'boolean') {
        this.drop()
        await this.#replica.take(found)
        return false
      }
      await this.#replica.applyOwn(item, found)
      if (found) this.#confirmed = this.#replica.appliedIndex.hash
      if (end === underWay.proposal.change.length) {
        this.#isOwing = !found
        this.#underWay = undefined
        this.#progress.reset()
        return true
      }
      Object.assign(underWay, {
        next: undefined,
        part: underWay.part + 1,
        offset: end,
        since: now(),
      })
      this.#progress.uploaded()
    }
  }

  /** Throws if the log has more than the items that were applied. */
  async checkLog(): Promise<void> {
    await this.#propose(0, 0)
  }

  /** Returns the change to put. Undefined if all outcomes could leave without one. */
  async #validate(withAppends: boolean): Promise<NativeProposal | undefined> {
    let proposal = await this.#propose(withAppends ? ALL : 0, ALL)
    if (this.#needsItem(proposal)) return proposal
    // A refusal counts only if this copy has all that was stored before the call. Callers may receive "not written" meanwhile.
    this.#native.lose()
    await this.#replica.catchUp()
    proposal = await this.#propose(proposal.appends, proposal.decisions)
    if (this.#needsItem(proposal)) return proposal
    this.#native.keep(true)
    return undefined
  }

  /** A receipt of events that were found in the log depends on items that may not be safe yet. A later put confirms them. */
  #needsItem({ isEmpty, hasReceipts }: NativeProposal): boolean {
    return (
      !isEmpty ||
      this.#isOwing ||
      (hasReceipts && this.#confirmed !== this.#replica.appliedIndex.hash)
    )
  }

  async #propose(appends: number, decisions: number): Promise<NativeProposal> {
    try {
      return await this.#native.propose(appends, decisions)
    } catch (thrown) {
      const error = fromNative(thrown) as Error
      if (!hasCode(error, 'ERR_JOURNAL')) throw error
      throw shorterThanLog(this.#journal, this.#replica.appliedIndex.n, error.message)
    }
  }

  #encode({ proposal: { change, hasAppends, expires }, part, offset }: UnderWay) {
    const { journal, chain, n: before } = this.#replica.appliedIndex
    const { keys } = this.#own
    const body = bodyAt(change, offset, this.#itemSize.bytes, keys)
    const [n, author, end] = [before + 1, this.#own.id, offset + body.length]
    const kind = end === change.length ? 'change' : 'part'
    const item = encodeItem(
      { kind, part, n, journal, author, chain, hasAppends, expires, body },
      keys,
    )
    return { item: { n, item }, end }
  }

  /**
   * Returns true if the journal has confirmed the item, false if it was found there, and otherwise the items that took its
   * number.
   */
  async #settle(
    { n, item }: JournalItem,
    onProgress: (() => void) | undefined,
  ): Promise<boolean | readonly JournalItem[]> {
    for (let refusals = 1; ; refusals++) {
      if (await this.#put(n, item, onProgress)) return true
      const items = await this.#journal.read(n - 1)
      const [first] = items
      if (first !== undefined)
        return first.n === n && Buffer.compare(first.item, item) === 0 ? false : items
      if (refusals === MAX_REFUSALS)
        throw unavailable(this.#journal, `it refuses entry ${n}, but has no entry with that number`)
      await wait(refusals * 5)
    }
  }

  async #put(n: number, item: Uint8Array, onProgress: (() => void) | undefined): Promise<boolean> {
    const put = (): Promise<boolean> =>
      this.#journal.put(n, item, Buffer.from(this.#replica.appliedIndex.hash, 'hex'), {
        onProgress,
      })
    const beganAt = now()
    const trace = { path: this.#own.directory, item: n, bytes: item.length }
    const isStored = await (channels.journal.hasSubscribers
      ? traced(channels.journal, trace, put)
      : put()
    ).catch((error) => {
      this.#itemSize.shrink()
      throw error
    })
    this.putMs = now() - beganAt
    if (isStored || this.putMs > REFUSAL_MS) this.#itemSize.record(item.length, this.putMs)
    return isStored
  }
}
