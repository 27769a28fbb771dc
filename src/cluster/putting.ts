// Puts what waits on a node into the journal, one change at a time, and settles what became of it.
import type { NativeNode, NativeProposal } from '../engine/binding.js'
import { fromNative, hasCode } from '../engine/errors.js'
import { now, wait } from '../platform.js'
import { channels, traced } from '../telemetry.js'
import type { Journal, JournalItem } from '../types.js'
import type { Joining } from './beginning.js'
import { away, shorterThanLog } from './errors.js'
import { bodiesOf, encodeItem } from './items.js'
import type { Replica } from './replica.js'

const ALL = 0xffff_ffff
/** Times that a put is made again when the journal says no, and has nothing in that place. */
const MOST_REFUSALS = 3

/** A change of which an item may be in the journal. */
interface UnderWay {
  readonly proposal: NativeProposal
  readonly bodies: readonly Uint8Array[]
  readonly since: number
  part: number
  /** The item that is being put. It stays the same until it is settled. */
  item?: JournalItem | undefined
}

export class Putting {
  /** Milliseconds that the last put has taken. */
  putMs = 0
  readonly #own: Joining
  readonly #journal: Journal
  readonly #native: NativeNode
  readonly #replica: Replica
  #underWay: UnderWay | undefined
  /** The last item whose put has given true. It confirms all before it. */
  #confirmed = ''
  /** Whether outcomes wait for that, because their item was only found by reading. */
  #isOwing = false

  constructor(own: Joining, replica: Replica) {
    this.#own = own
    this.#journal = own.journal
    this.#native = own.native
    this.#replica = replica
  }

  /** Whether the outcomes of earlier work are still to come from here. */
  get isBusy(): boolean {
    return this.#underWay !== undefined || this.#isOwing
  }

  /** When the change was begun of which nobody knows yet whether the journal has it. */
  get unsettledSince(): number | undefined {
    return this.#underWay?.since
  }

  /** Gives up the change under way, whose callers have had their errors. If it is stored, it comes like any other. */
  drop(): void {
    this.#underWay = undefined
    this.#native.lose()
  }

  /** Puts the next change, or goes on with the one under way. Gives false if another node was faster. */
  async putNext(withAppends: boolean): Promise<boolean> {
    if (this.#underWay === undefined) {
      const proposal = await this.#judge(withAppends)
      if (proposal === undefined) return true
      this.#underWay = { proposal, bodies: bodiesOf(proposal.change), since: now(), part: 0 }
    }
    const underWay = this.#underWay
    for (; underWay.part < underWay.bodies.length; underWay.part++) {
      underWay.item ??= this.#encode(underWay)
      const found = await this.#settle(underWay.item)
      if (typeof found !== 'boolean') {
        this.drop()
        await this.#replica.take(found)
        return false
      }
      await this.#replica.takeOwn(underWay.item, found)
      underWay.item = undefined
      if (found) this.#confirmed = this.#replica.place.hash
      if (underWay.part === underWay.bodies.length - 1) this.#isOwing = !found
    }
    this.#underWay = undefined
    return true
  }

  /** Throws if the log has more than the items that were applied. */
  async checkLog(): Promise<void> {
    await this.#propose(0, 0)
  }

  /** Gives the change to put. Undefined if all outcomes could leave without one. */
  async #judge(withAppends: boolean): Promise<NativeProposal | undefined> {
    let proposal = await this.#propose(withAppends ? ALL : 0, ALL)
    if (this.#needsItem(proposal)) return proposal
    // A refusal counts only if this copy has all that was stored before the call. Callers may be told "not written" meanwhile.
    this.#native.lose()
    await this.#replica.catchUp()
    proposal = await this.#propose(proposal.appends, proposal.decisions)
    if (this.#needsItem(proposal)) return proposal
    this.#native.keep(true)
    return undefined
  }

  /** A receipt of events that were found in the log rests on items that may not be safe yet. A later put confirms them. */
  #needsItem({ isEmpty, hasReceipts }: NativeProposal): boolean {
    return (
      !isEmpty || this.#isOwing || (hasReceipts && this.#confirmed !== this.#replica.place.hash)
    )
  }

  async #propose(appends: number, decisions: number): Promise<NativeProposal> {
    try {
      return await this.#native.propose(appends, decisions)
    } catch (thrown) {
      const error = fromNative(thrown) as Error
      if (!hasCode(error, 'ERR_JOURNAL')) throw error
      throw shorterThanLog(this.#journal, this.#replica.place.n, error.message)
    }
  }

  #encode({ proposal: { hasAppends, expires }, bodies, part }: UnderWay): JournalItem {
    const { journal, chain, n: before } = this.#replica.place
    const kind = part === bodies.length - 1 ? 'change' : 'part'
    const [n, author, body] = [before + 1, this.#own.id, bodies[part] as Uint8Array]
    return {
      n,
      item: encodeItem({ kind, part, n, journal, author, chain, hasAppends, expires, body }),
    }
  }

  /** Gives true if the journal has confirmed the item, false if it was found there, and otherwise the items in its place. */
  async #settle({ n, item }: JournalItem): Promise<boolean | readonly JournalItem[]> {
    for (let refusals = 1; ; refusals++) {
      if (await this.#put(n, item)) return true
      const items = await this.#journal.read(n - 1)
      const [first] = items
      if (first !== undefined)
        return first.n === n && Buffer.compare(first.item, item) === 0 ? false : items
      if (refusals === MOST_REFUSALS)
        throw away(this.#journal, `it refuses item ${n}, and has none in that place`)
      await wait(refusals * 5)
    }
  }

  async #put(n: number, item: Uint8Array): Promise<boolean> {
    const put = (): Promise<boolean> =>
      this.#journal.put(n, item, Buffer.from(this.#replica.place.hash, 'hex'))
    const beganAt = now()
    const trace = { path: this.#own.directory, item: n, bytes: item.length }
    const isStored = await (channels.journal.hasSubscribers
      ? traced(channels.journal, trace, put)
      : put())
    this.putMs = now() - beganAt
    return isStored
  }
}
