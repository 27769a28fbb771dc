// Keeps the whole store in the journal's database: one node at a time renews the base, and the journal is pruned up to
// it. See docs/internals/home.md.

import { rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import type { WriterContext } from '../core/context.js'
import { invalidArgument } from '../core/errors/errors.js'
import { logLeftBehind } from '../core/health/conditions.js'
import { dateNow } from '../core/loop/platform.js'
import { Task } from '../core/loop/task.js'
import { within } from '../core/loop/time.js'
import { TIMEOUTS } from '../core/loop/timeouts.js'
import { SIZES } from '../core/sizes.js'
import { deletionReading } from '../deletion/deletions.js'
import type { Problem } from '../types/index.js'
import { BaseUpload, readBase, type StoredBase } from './base.js'
import type { AppliedIndex, KeyedJournal } from './chain.js'
import { isAhead, unavailable } from './errors.js'
import { AHEAD_FILE, setAsideProblem } from './interface/former-copies.js'
import type { JournalHome } from './interface/journal-home.js'
import { decodeItem } from './items.js'
import type { LeaseManager } from './leases.js'
import type { Members } from './members.js'
import type { Node } from './node.js'
import { backedUpTo, beginBases, noteBase, type PruningSchedule, pruneToBase } from './pruning.js'
import type { Purges } from './purges.js'
import type { Replica } from './replica.js'
import { savedIndexIn } from './saved-index.js'
import { type StartingPoint, startingPointOf } from './starting-point.js'
import { FIRST_ITEM } from './timeout-journal.js'

/** How often a node checks the base, at most. While there is none to start from, it checks more often. */
const CHECK_MS = { usual: 10_000, whileMissing: 1000 } as const
/** A new base is due once an empty node would have to replay this many bytes. */
const REPLAY_BYTES = 64 << 20
/** The node that has made the base can reuse most of it, so the others wait this much longer before they make one. */
const OTHERS_WAIT = 1.25
/** Closing waits this long for a running upload, or processes that run only briefly would never finish one. */
const CLOSING_MS = 5000
/** How long opening and `problems()` wait for a read that tells whether the base is missing. */
const FIRST_LOOK_MS = 2000

/** What a `Home` needs of its cluster. */
export interface HomeCluster {
  readonly node: Node
  readonly replica: Replica
  readonly members: Members
  readonly leases: LeaseManager
  readonly purges: Purges
  report(): Promise<void>
}

export class Home {
  readonly schedule: PruningSchedule
  readonly #cluster: HomeCluster
  readonly #context: WriterContext
  readonly #keyed: KeyedJournal
  readonly #home: JournalHome
  readonly #task: Task
  readonly #mayMaintain: boolean
  #checking: Promise<void> | undefined
  /** Whether the database cannot fill an empty node. It is undefined until the first check. */
  #isMissing: boolean | undefined
  #isRenewing = false
  #hasEnded = false
  #isMarked = false
  #prunedBelow = 0
  /** The newest base that this node has seen, and how many bytes it had applied by then. */
  #seen: { readonly n: number; readonly bytes: number } | undefined

  constructor(
    cluster: HomeCluster,
    context: WriterContext,
    keyed: KeyedJournal,
    home: JournalHome,
    mayMaintain: boolean,
  ) {
    this.#mayMaintain = mayMaintain
    this.#cluster = cluster
    this.#context = context
    this.#keyed = keyed
    this.#home = home
    const { keepMs } = home
    const everyMs = Math.min(keepMs / 2, CHECK_MS.usual)
    this.schedule = {
      keptMs: Math.max(keepMs, TIMEOUTS.nodeStart),
      sampleMs: 1.5 * keepMs,
      everyMs: everyMs + TIMEOUTS.report,
      forgetMs: keepMs,
    }
    this.#task = new Task({
      backoff: [CHECK_MS.whileMissing, CHECK_MS.usual],
      waiting: { text: 'The node could not renew the base in the database, and will try again:' },
      listedIn: context.session.health.conditions,
    })
    const step = async (): Promise<number> => {
      await this.#check().catch((error: unknown) => {
        // That the node cannot follow its journal is a problem of its own.
        if (cluster.node.failure === undefined) throw error
      })
      return this.#isMissing === false ? everyMs : Math.min(everyMs, CHECK_MS.whileMissing)
    }
    void this.#task.run(step, CHECK_MS.whileMissing)
  }

  /** Whether the cluster has a base. It has none if any node has a bucket, because the store may then be too large. */
  get isInUse(): boolean {
    return this.#cluster.members.allUseBase
  }

  /**
   * Makes the first check, once the node has caught up. If this node has started the journal from an existing store, its
   * directory is the only copy until there is a base. So it waits for that, also if an earlier attempt was interrupted.
   */
  async start(isFirstStart: boolean): Promise<void> {
    const { node } = this.#cluster
    const mayBeOnlyCopy =
      this.isInUse &&
      node.failure === undefined &&
      (isFirstStart || (node.hasCaughtUp && (await this.#hasStartedJournal())))
    if (mayBeOnlyCopy && (await this.#look()).start === undefined) {
      await this.#cluster.report()
      await this.#checking?.catch(() => {})
      await this.#check()
    }
    this.#task.wake()
  }

  /** An existing directory also opens during an outage, so a failure counts as no. */
  async #hasStartedJournal(): Promise<boolean> {
    const reading = this.#keyed.journal.read(0, FIRST_ITEM).catch(() => [])
    const [first] = await within(FIRST_LOOK_MS, reading, [])
    const item = first?.n === 1 ? decodeItem(first.item, this.#keyed.keys) : undefined
    return typeof item === 'object' && item.author === this.#cluster.members.id
  }

  async stop(): Promise<void> {
    this.#task.stop()
    this.keepIfAhead()
    const checked = this.#checking?.catch(() => {})
    if (checked && this.#isRenewing) await within(CLOSING_MS, checked, undefined)
    this.#hasEnded = true
  }

  async problems(): Promise<Problem[]> {
    const isFollowing = this.#cluster.node.failure === undefined
    if (this.#isMissing === undefined && isFollowing)
      await within(
        FIRST_LOOK_MS,
        this.#look().catch(() => {}),
        undefined,
      )
    if (this.#isMissing === undefined && isFollowing) {
      const message = 'The node has not found out yet whether the database holds the whole store.'
      return [{ code: 'UNKNOWN', name: 'base', message }]
    }
    const message =
      "The database does not hold the whole store yet, so a node with an empty disk cannot start, and a backup of the database is incomplete. A node is uploading its copy: keep the nodes' directories until this problem has ended."
    return this.#isMissing ? [{ code: 'BASE_MISSING', message }] : []
  }

  /** Marks a temporary directory that may have the only copy of acknowledged writes, so that it is not deleted. */
  keepIfAhead(): void {
    const { node, members } = this.#cluster
    const { directory, session, shutdown, info } = this.#context
    if (!members.traits.isTemporary || directory === undefined) return
    // The journal may later be pruned past the node, which hides that it was ahead. One that has never reported has no writes.
    const mustKeep =
      node.failure !== undefined &&
      (this.#isMarked || (members.hasReported && isAhead(node.failure)))
    if (mustKeep === this.#isMarked) return
    try {
      if (mustKeep) writeFileSync(join(directory, AHEAD_FILE), info.id)
      else rmSync(join(directory, AHEAD_FILE), { force: true })
      this.#isMarked = mustKeep
    } catch {
      // The next call tries again.
    }
    const problem = mustKeep ? setAsideProblem(directory) : undefined
    if (problem && shutdown.isClosing) logLeftBehind(problem)
    else session.health.conditions.set(AHEAD_FILE, problem)
  }

  /** A node without a directory starts from the base, which a cluster with a bucket does not have. */
  async refuseMixedNodes(): Promise<void> {
    const { members, node } = this.#cluster
    const { isTemporary, usesBase } = members.traits
    if ((usesBase && !isTemporary) || !this.#mayMaintain) return
    await node.catchUp()
    for (const [id, other] of members.reports) {
      if (isTemporary && other.protocol !== undefined && !other.usesBase)
        throw invalidArgument(
          'path',
          `is needed, because the node ${id} (${other.host}) has a bucket, so the database does not hold the whole store. Give every node a directory, or remove that node with removeNode()`,
        )
      if (!usesBase && other.isTemporary && !members.isAway(id))
        throw invalidArgument(
          'options.bucket',
          `cannot be used, because a node on ${other.host} has no directory, and needs the whole store in the database. Back up the database instead, and open this node with bucket: false`,
        )
    }
  }

  /** Removes the base of a cluster that has got a bucket, once a backup has all that it has. No compaction would reach it. */
  async removeIfBackedUp(): Promise<void> {
    const { list, base } = await readBase(this.#keyed.journal, this.#home)
    const { journal, n, hash } = this.#cluster.replica.appliedIndex
    const isOnlyCopy =
      base?.entry.journal === journal &&
      base.entry.n > (await backedUpTo(this.#context.state, journal))
    if (isOnlyCopy || (list.length === 0 && (await this.#home.pieces()).length === 0)) return
    await this.#home.publish(list, new Uint8Array(), { pieces: [], n, hash })
  }

  get #mayWork(): boolean {
    const { node, members } = this.#cluster
    return this.isInUse && node.failure === undefined && node.hasCaughtUp && members.hasReported
  }

  async #look(): Promise<{ stored: StoredBase; start: StartingPoint | undefined }> {
    const stored = await readBase(this.#keyed.journal, this.#home)
    const start = await startingPointOf(this.#keyed, this.#home, stored.base)
    this.#isMissing = start === undefined
    return { stored, start }
  }

  /** Concurrent calls share one check. */
  #check(): Promise<void> {
    this.#checking ??= this.#maintain().finally(() => {
      this.#checking = undefined
      this.#isRenewing = false
    })
    return this.#checking
  }

  async #maintain(): Promise<void> {
    if (!this.#mayWork) return
    const { members, replica } = this.#cluster
    let { stored, start } = await this.#look()
    if (!this.#mayMaintain) return
    if (this.#isDue(start) && (await this.#renew(stored))) ({ stored, start } = await this.#look())
    if (members.isClockOff || start?.base?.entry.journal !== replica.appliedIndex.journal) return
    await pruneToBase(
      (below) => this.#prune(stored, below),
      this.#context.state,
      members,
      start.entry,
      this.schedule,
      dateNow(),
    )
  }

  /** The database removes nothing once another base has replaced this one. */
  async #prune({ list }: StoredBase, below: number): Promise<boolean> {
    if (below <= this.#prunedBelow) return true
    await this.#home.prune(list, below)
    const [first] = await this.#keyed.journal.read(0, FIRST_ITEM)
    this.#prunedBelow = first?.n ?? 0
    return below <= this.#prunedBelow
  }

  #isDue(start: StartingPoint | undefined): boolean {
    if (start === undefined) return true
    const { replica, members } = this.#cluster
    const { n } = start.entry
    // What a node has applied while it opened is what the next one would have to replay.
    if (n !== this.#seen?.n) this.#seen = { n, bytes: this.#seen ? replica.bytes : 0 }
    const share = Math.max(
      members.isClockOff ? 0 : Math.abs(dateNow() - start.at) / this.#home.keepMs,
      (replica.appliedIndex.n - n) / SIZES.baseReplayEntries,
      (replica.bytes - this.#seen.bytes) / REPLAY_BYTES,
    )
    const isOfOther = start.base !== undefined && members.isOtherRunning(start.base.run)
    return share >= (isOfOther ? OTHERS_WAIT : 1)
  }

  /** The lease only saves work. The database itself refuses a base that does not replace the one that was seen. */
  async #renew(before: StoredBase): Promise<boolean> {
    const { leases, members, replica } = this.#cluster
    const { state, addon } = this.#context
    const { journal } = this.#keyed
    // Taking the lease applies every earlier entry, so the base has all that was written and purged before this time.
    const at = dateNow()
    if (this.#task.isStopped) return false
    this.#isRenewing = true
    const lease = await leases.take('base')
    if (lease === undefined) return false
    try {
      const isOutdated = async () => Buffer.compare(await this.#home.list(), before.list) !== 0
      if (await isOutdated()) return true
      await this.#cluster.purges.follow()
      const purgedEpoch = await this.#purgedEpoch()
      await beginBases(state, replica.appliedIndex.journal, purgedEpoch)
      // The last report of a closing node must stay its last.
      if (this.#hasEnded) return false
      // A report saves the applied index. That is read before the pin, so it is a lower bound of what the files have.
      await this.#cluster.report()
      const { journal: id, n, hash, chain } = (await savedIndexIn(state)) as AppliedIndex
      const origin = { run: members.run, at, entry: { journal: id, n, hash, chain } }
      const pin = await addon.pin()
      const isPublished = await new BaseUpload(this.#home, before, pin, origin)
        .run(() => replica.appliedIndex)
        .finally(() => pin.release())
      if (isPublished) await noteBase(state, id, [at, n, purgedEpoch], this.schedule)
      else if (!(await isOutdated())) throw unavailable(journal, 'it has lost a part of the upload')
      return true
    } finally {
      await lease.release()
    }
  }

  /** Returns the deletion epoch before the first deletion that this node's files still have the events of. */
  async #purgedEpoch(): Promise<number> {
    const { deletionEpoch } = this.#context.addon
    const all = await deletionReading(this.#context).toArray()
    const deletions = all.filter(({ kind }) => kind !== 'retention')
    const first = deletions.findIndex(({ compacted }) => !compacted)
    return Math.max(first < 0 ? deletionEpoch : deletionEpoch - (deletions.length - first), 0)
  }
}
