// Decides whether a directory may become the writer of a prefix. A writer's garbage collection deletes whatever its own
// history does not name, so admitting the wrong directory destroys data. See docs/internals/bucket.md.
//
// The rule is that a change of writer must lose nothing. Three things could be lost:
//
// 1. What the prefix holds. The directory must have all of it, which cannot be shown if the history is unreadable, and
//    must not take cold segments away from the directory that reads them.
// 2. What the directory holds. The prefix must have its cold segments, and must not be an unmounted disk.
// 3. What an operator has decided. A rollback must not be undone, and only a service may choose a store's prefix.
//
// A directory that fails the first test has nothing to lose if it is exactly as it was when another one continued its
// history. It is then outdated rather than diverged, and open/bucket/update.ts replaces its files.
import { basename } from 'node:path'
import { bucketError } from '../core/errors/errors.js'
import { dateNow } from '../core/loop/platform.js'
import type { BucketReason } from '../types/index.js'
import { timeAt } from './clock.js'
import { unlistedColdSegment } from './files.js'
import { digestOf, type HistorySpan, isOfStateLog, type Point, type StoredFile } from './format.js'
import { type BucketHistory, endsBefore, type Head } from './history.js'
import { leaseOf } from './keys.js'
import type { BucketLease, Holder } from './lease.js'
import type { Moment } from './source.js'
import { ignoreMissing } from './work.js'

/** How many of a store's former directories can be brought up to date. */
const MAX_HANDOVERS = 32

/** The part of the history from which a directory was restored, and the lease that was taken for the restore. */
export interface RestoreOrigin extends HistorySpan {
  readonly lease: string
}

/** Describes a directory that asks to become the writer of a prefix. */
export interface PrefixClaim {
  readonly holder: Holder
  /** The URL of the last prefix that has accepted this directory, or the original if this directory is a copy. */
  readonly recorded: string | undefined
  readonly origin: RestoreOrigin | undefined
  /** Whether `Store.restore()` has created the directory. */
  readonly isRestored: boolean
  /** Whether the directory was opened by a maintenance command, rather than by the store's service. */
  readonly isCommand: boolean
  /** A node's state log is not compared with the bucket's: each node has its own, and the journal has the values. */
  readonly isNode: boolean
  /** The numbers of the segments from which repairs have dropped events since the last upload, if they are known. */
  readonly salvaged?: readonly number[] | undefined
  /** Whether the store has held the lease at any time since it was opened. */
  readonly hasHeld?: boolean
}

/** A refusal that `tetralog takeover` can override. */
export interface Objection {
  readonly reason: BucketReason
  /** A sentence that says what could be lost. */
  readonly problem: string
  readonly advice: string
}

const CHOOSE =
  "To continue with this copy, move it to an empty prefix. To continue with the bucket's history, open an empty directory, which gets none of this copy's later writes and deletions."

const diverged = (problem: string, advice = CHOOSE): Objection => ({
  reason: 'diverged',
  problem,
  advice,
})

/** Compares the contents of a prefix with one directory, to decide whether that directory may write there. */
export class PrefixCheck {
  /** The last restore point that can be read. */
  readonly head: Head | undefined
  /** If the lease has this permit, the directory may override all objections. Any new manifest invalidates it. */
  readonly permit: string
  readonly #history: BucketHistory
  readonly #claim: PrefixClaim
  readonly #lease: BucketLease | undefined
  readonly #hasManifest: boolean
  /** Whether objects that are newer than `head` are damaged or missing. */
  #isDamaged = false
  /** Whether `objections()` has found that the directory has the same state log as the newest point. */
  #continuesValues = false

  private constructor(
    history: BucketHistory,
    claim: PrefixClaim,
    lease: BucketLease | undefined,
    newest: string | undefined,
    head: Head | undefined,
  ) {
    this.head = head
    this.permit = `${claim.holder.directory} ${newest}`
    this.#history = history
    this.#claim = claim
    this.#lease = lease
    this.#hasManifest = newest !== undefined
  }

  /** `lease` is the lease that was the greatest before the directory took its own. */
  static async read(
    history: BucketHistory,
    claim: PrefixClaim,
    lease: BucketLease | undefined,
  ): Promise<PrefixCheck> {
    const { origin } = claim
    try {
      const newest = await history.newest()
      // Ignore what the previous writer uploaded after this directory's restore started. It was never confirmed.
      const isLate = newest && origin && leaseOf(newest.key) < origin.lease
      const manifest = (isLate && (await history.manifest(origin.manifest, origin.end))) || newest
      return new PrefixCheck(
        history,
        claim,
        lease,
        newest?.key,
        manifest && (await history.headOf(manifest)),
      )
    } catch (error) {
      ignoreMissing(error)
      const intact = await history.newestIntact()
      const head = intact && (await history.headOf(intact, ignoreMissing))
      const admission = new PrefixCheck(history, claim, lease, await history.newestKey(), head)
      admission.#isDamaged = true
      return admission
    }
  }

  /** Whether the directory has held the last lease, or put the last manifest. */
  get #wasWriter(): boolean {
    return [this.#lease?.directory, this.head?.manifest.directory].includes(
      this.#claim.holder.directory,
    )
  }

  get #coldFiles(): StoredFile[] {
    return this.head?.manifest.files.filter(({ cold }) => cold) ?? []
  }

  /** The newest point that is known to have been uploaded, even if its objects are lost or not visible yet. */
  get point(): Point | undefined {
    const end = this.#lease?.end
    return (end && endsBefore(this.head, end) ? end : this.head)?.point
  }

  get #label(): string {
    return this.#history.bucket.label
  }

  get #isRecorded(): boolean {
    return this.#claim.recorded === this.#label || this.#claim.hasHeld === true
  }

  get #isPermitted(): boolean {
    return this.#lease?.permit === this.permit
  }

  /**
   * Returns the `handovers` for an admitted directory's manifests. A takeover clears them, because the history then no
   * longer descends from the earlier points.
   */
  get handovers(): readonly string[] {
    if (this.head === undefined || this.#isPermitted) return []
    const { handovers = [], directory } = this.head.manifest
    if (directory === this.#claim.holder.directory) return handovers
    // An update replaces a former directory's files, which is safe only if its values are known to be preserved.
    if (!this.#continuesValues) return []
    return [...handovers, digestOf(this.head.point)].slice(-MAX_HANDOVERS)
  }

  /** Whether the directory is the store's former writer, and holds exactly an ancestor of the newest point. */
  isOutdated({ point: own }: Moment): boolean {
    const { head } = this
    if (this.#claim.isCommand || this.#claim.isNode || !this.#isRecorded) return false
    if (head === undefined || head.point !== this.point || this.#isDamaged || this.#isPermitted)
      return false
    // If a later repair has dropped events, this directory may have the only copy of them.
    if (head.point.lost !== own.lost) return false
    const digest = digestOf(own)
    return digest !== digestOf(head.point) && head.manifest.handovers?.includes(digest) === true
  }

  /** Returns what is wrong with the prefix until an admitted directory has uploaded to it, if anything is. */
  problem(): string | undefined {
    const { head, point } = this
    if (this.#isDamaged || (head?.point !== point && (head || this.#isRecorded)))
      return `The newest objects in ${this.#label} are missing or damaged, so the store uploads its files again. Make sure that no lifecycle rule deletes objects there.`
    if (
      this.#wasWriter ||
      this.#coldFiles.length === 0 ||
      this.#claim.isRestored ||
      !this.#lease?.host
    )
      return undefined
    return `This directory takes over ${this.#label} from another one on ${this.#lease.host}. If it is only a copy, stop it now: that prefix has the only copy of the original's cold events.`
  }

  async throwIfRefused(moment: Moment): Promise<void> {
    const [objection] = await this.objections(moment)
    if (objection === undefined || this.#isPermitted) return
    const { reason, problem, advice } = objection
    throw bucketError(
      reason,
      `${problem} ${advice} If this directory is meant to have the prefix anyway, run 'tetralog takeover DIR --bucket URL'.`,
    )
  }

  /** Returns the reasons for refusing the directory. Rejects if there is one that a takeover cannot override. */
  async objections(moment: Moment): Promise<Objection[]> {
    const { point } = this
    if (point !== undefined && point.store !== moment.point.store) {
      const message = `${this.#label} has the backup of another store, with the id ${point.store}. Use an empty prefix for this store, or open an empty directory to restore that one.`
      throw bucketError('diverged', message)
    }
    if (this.isOutdated(moment))
      return [
        diverged(
          `Another directory has continued this store in ${this.#label}.`,
          'Opening the store again brings this directory up to date, unless something is written to it first, it owes the bucket a purge, or a part of it is on another volume. Otherwise open an empty directory with this bucket.',
        ),
      ]
    this.#continuesValues =
      point !== undefined && !this.#claim.isNode && moment.hasStateLogOf(point)
    const isEmpty = !this.#hasManifest && !(await this.#history.hasData())
    const lack = point && (await this.#lacksBackedUpData(point, moment))
    await this.#refuseLostColdSegments(moment, lack)
    return [
      this.#commandTakesPrefix(isEmpty),
      lack ?? this.#undoesRollback(moment),
      isEmpty ? this.#mayBeUnmounted() : this.#overwritesUnreadableHistory(),
      this.#takesColdSegments(moment),
    ].filter((one) => one !== undefined)
  }

  /**
   * A maintenance command may not take a prefix from another directory, because commands are often run
   * on a copy of the store, or with the service's environment variables.
   */
  #commandTakesPrefix(isEmpty: boolean): Objection | undefined {
    const { isCommand, holder } = this.#claim
    if (!isCommand) return undefined
    const { directory, boot, lock } = this.#lease ?? {}
    const isSnapshot =
      directory === holder.directory && boot === holder.boot && lock !== holder.lock
    if (isEmpty || (this.#wasWriter && !isSnapshot)) return undefined
    const cold =
      this.#coldFiles.length > 0 ? " It has the only copy of that directory's cold events." : ''
    return diverged(
      `${this.#label} is the backup of another directory, which would lose it to this one.${cold}`,
      'To change only this copy, pass --no-bucket instead. If the store has moved here, start its service first.',
    )
  }

  async #lacksBackedUpData(point: Point, moment: Moment): Promise<Objection | undefined> {
    let lack: Awaited<ReturnType<Moment['lacks']>> | 'values' = await moment.lacks(point)
    if (lack === 'lost' && (await this.#hasLostSameSegments(moment))) lack = undefined
    // State logs are dated by this machine's clock, so the point's time is converted from the server's.
    const at = point.at + dateNow() - timeAt(this.#history.bucket)
    const wasHolder = this.#lease === undefined || this.#wasWriter
    if (
      lack === undefined &&
      (this.#claim.isNode || (await moment.hasValuesOf({ ...point, at }, wasHolder)))
    )
      return undefined
    const what = {
      events: `events that this copy of the store lacks: ${point.log.events > moment.point.log.events ? `it ends at position ${point.log.events - 1}, and this copy at ${moment.point.log.events - 1}` : 'their histories differ'}`,
      deletions: 'deletions that this copy of the store lacks',
      values: 'values, consumer checkpoints or a compaction that this copy of the store lacks',
      lost: 'events that a repair of this store has given up',
    }[lack ?? 'values']
    return diverged(`${this.#label} has ${what}.`)
  }

  /**
   * Until something is appended to a history that was rolled back, the old directory looks as if it were merely ahead
   * of its backup. Only the lease shows that its later events were dropped on purpose.
   */
  #undoesRollback(moment: Moment): Objection | undefined {
    const cutTo = this.#lease?.cutTo
    if (cutTo === undefined || cutTo !== this.point?.log.events) return undefined
    if (moment.point.log.events <= cutTo || this.#wasWriter || this.#claim.isNode) return undefined
    return diverged(
      `${this.#label} was rolled back to position ${cutTo - 1}, and this directory would upload the later events again.`,
      'Start with an empty directory, or with the one that has used the prefix since.',
    )
  }

  /** Whether the bucket has also lost every segment from which a repair has dropped events in this directory. */
  async #hasLostSameSegments(moment: Moment): Promise<boolean> {
    const { salvaged } = this.#claim
    // A compaction also replaces segments, for example by merging a salvaged one with its intact neighbour.
    const replaced = filesMissingFrom(moment, this.head?.manifest.files ?? []).filter(
      ({ name }) =>
        !isOfStateLog(name) && (salvaged?.includes(Number.parseInt(basename(name), 10)) ?? true),
    )
    for (const object of replaced.flatMap(({ objects }) => objects))
      if (await this.#history.object(object).catch(ignoreMissing)) return false
    return replaced.length > 0 && replaced.every(({ sealed }) => sealed)
  }

  /** Without its disk, a mount point is an empty folder. A backup made there would be hidden by the next mount. */
  #mayBeUnmounted(): Objection | undefined {
    const isFolder = this.#history.bucket.server === undefined
    if (!isFolder || this.#lease !== undefined || !this.#isRecorded || this.#claim.hasHeld)
      return undefined
    const problem = `The store has uploaded to ${this.#label} before, but that folder is now missing or empty.`
    return { reason: 'refused', problem, advice: 'Mount its disk, or put the folder back.' }
  }

  /** Without a readable history, the objects may belong to any store, and may be the only copy of cold segments. */
  #overwritesUnreadableHistory(): Objection | undefined {
    const isKnown = this.#isRecorded && this.#lease?.end !== undefined
    if ((this.head && !this.#isDamaged) || this.#wasWriter || isKnown) return undefined
    if (this.#claim.hasHeld && this.#lease === undefined) return undefined
    return diverged(
      `${this.#label} has the files of a store, but its history is incomplete, and this directory is not known to have written them.`,
      "Finish the copy to that prefix, open that store's own directory, or use an empty prefix.",
    )
  }

  /** Cold segments belong to the directory that has offloaded them, and to directories restored as its successors. */
  #takesColdSegments(moment: Moment): Objection | undefined {
    const { isNode, isRestored, holder } = this.#claim
    const coldFiles = this.#coldFiles
    const ownsThem =
      moment.files().some(({ isCold }) => isCold) ||
      this.head?.manifest.directory === holder.directory ||
      // A node's recorded URL alone proves nothing, because version 0.2.0 recorded it even if the prefix refused.
      (this.#isRecorded && (!isNode || this.#wasWriter)) ||
      (isRestored && filesMissingFrom(moment, coldFiles).length === 0)
    if (coldFiles.length === 0 || ownsThem) return undefined
    return diverged(
      `${this.#label} has the only copy of cold segments of another directory, which could no longer read them.`,
      'Give each copy of a store, and each node, a prefix of its own.',
    )
  }

  /** A cold segment cannot be uploaded again, so the prefix must have its object, or a manifest that lists it. */
  async #refuseLostColdSegments(moment: Moment, lack: Objection | undefined): Promise<void> {
    const listed = new Map(
      this.head?.manifest.files.map(({ name, objects }) => [name, objects[0]?.key]),
    )
    let stored: Set<string | null> | undefined
    for (const [name, key] of await moment.coldKeys()) {
      if (key === null ? listed.has(name) : listed.get(name) === key) continue
      stored ??= new Set(await this.#history.keysIn('files/'))
      if (stored.has(key)) continue
      if (lack !== undefined)
        throw bucketError(
          'diverged',
          `${lack.problem} It no longer has this copy's cold segment ${name}. Open an empty directory to continue with the bucket's history.`,
        )
      // If the prefix has no backup at all, its disk may only be unmounted, and that must not stop appends.
      throw unlistedColdSegment(
        this.#history.bucket,
        name,
        this.head ? 'diverged' : 'refused',
        this.#claim.recorded,
      )
    }
  }
}

function filesMissingFrom(moment: Moment, files: readonly StoredFile[]): StoredFile[] {
  const salts = new Map(moment.files().map(({ name, salt }) => [name, salt]))
  return files.filter(({ name, salt }) => salts.get(name) !== salt)
}
