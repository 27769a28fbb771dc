// `tetralog import --from` migrates a running KurrentDB server, so that its clients find every event at the same revision
// afterwards. It copies $all and saves a checkpoint, from which an interrupted import resumes. $all does not always match what
// a client sees in a stream, so it then compares the doubtful streams with the source.
//
// source.ts is the gRPC client, target.ts writes to the store, and compare.ts compares one stream.
import { unlessAborted } from '../../core/loop/abort.js'
import { wait } from '../../core/loop/platform.js'
import { END, type EventRecord, type Position, textOf } from '../../kurrent/messages/shared.js'
import type { KurrentReadOptions } from '../../kurrent/messages/streams.js'
import { limitsIn } from '../../kurrent/metadata.js'
import {
  baseOf,
  isMetastream,
  isStreamName,
  metastreamOf,
  POLICY_STREAMS,
  quoted,
} from '../../kurrent/names.js'
import { KurrentStreamState } from '../../kurrent/stream-state.js'
import type { Store } from '../../store.js'
import type { EntityInfo } from '../../types/index.js'
import { counted, type Terminal } from '../terminal.js'
import { type Comparison, compare, type StreamCheck } from './compare.js'
import { isSubstitute } from './copy.js'
import { ImportFindings } from './findings.js'
import { DIFFERING } from './scavenge.js'
import { callForEach, type KurrentSource, SourceError, unlessRefused } from './source.js'
import { Target, type TargetOptions } from './target.js'

const CHECKPOINT = 'kurrent-import'
const RETRY_MS = 1000
/** How often a stream that keeps changing is compared before it is reported as unchecked. */
const MAX_ROUNDS = 4
/** Older servers can leave the events of a transaction out of $all. */
const COMPLETE_SINCE = '23.10.2'

/** Selects the streams that can hold access rules. */
const ACCESS_RULES = { stream: { prefixes: ['$$', '$settings', ...POLICY_STREAMS] }, window: 4096 }

interface ImportOptions extends Omit<TargetOptions, 'findings'> {
  /** Whether to copy a source that has access rules. Otherwise it is refused. */
  readonly ignoresAcls: boolean
}

/** The last event of the source that was handled. */
interface Checkpoint extends Position {
  readonly id: string
}

export class KurrentImport {
  readonly #store: Store
  readonly #source: KurrentSource
  readonly #target: Target
  readonly #terminal: Terminal
  readonly #signal: AbortSignal
  readonly #findings = new ImportFindings()
  /** A line for each stream that differs from the source. */
  readonly #differing: string[] = []
  /** The commit position up to which the source's access rules need no further check. */
  #checkedUpTo: number
  #compared = 0
  #checkpoint: Checkpoint | undefined
  #bytes = 0

  constructor(
    store: Store,
    source: KurrentSource,
    terminal: Terminal,
    { ignoresAcls, ...options }: ImportOptions,
  ) {
    this.#store = store
    this.#source = source
    this.#terminal = terminal
    this.#signal = options.signal
    this.#checkedUpTo = ignoresAcls ? Number.POSITIVE_INFINITY : -1
    this.#target = new Target(store, source, { ...options, findings: this.#findings })
  }

  /**
   * Copies what the source has now. It reads instead of subscribing, because only newer servers report when a subscription has
   * caught up. Returns whether all streams that it has compared are the same as at the source.
   */
  async catchUp(): Promise<boolean> {
    const newest = await this.#source.readOne({ all: { end: true }, backwards: true })
    if (!this.#source.isLeader)
      this.#terminal.note('The leader cannot be reached, so this copies a node that may lag')
    const isAllComplete = await this.#isAllComplete()
    this.#checkpoint = await this.#savedCheckpoint()
    await this.#checkAccessRules(newest?.commit ?? -1)
    // An earlier run may have been killed between writing and deleting them.
    await this.#target.deleteGaps()
    try {
      await this.#copy({ count: END }, newest?.commit)
      for await (const entities of this.#store.entities({ signal: this.#signal }).batches())
        await this.#check(await this.#streamsToCheck(entities, isAllComplete))
      await this.#store.meta.set(DIFFERING, this.#differing.length || undefined)
      await this.#findGroups()
    } finally {
      this.#report()
    }
    this.#summarize()
    return this.#differing.length === 0
  }

  /** Copies new events until it is stopped, also across restarts of the source. */
  async follow(): Promise<never> {
    this.#terminal.note('Following the source: stop with ^C')
    for (let lastMessage: string | undefined; ;) {
      try {
        await this.#copy({ subscription: true })
      } catch (error) {
        if (!(error instanceof SourceError && error.isTransient)) throw error
        if (error.message !== lastMessage)
          this.#terminal.note(`Trying again, because ${error.message}`)
        lastMessage = error.message
      } finally {
        this.#report()
      }
      await unlessAborted(wait(RETRY_MS), this.#signal)
    }
  }

  /** Returns the saved checkpoint, but only if the source has its event: it may come from an import of another server. */
  async #savedCheckpoint(): Promise<Checkpoint | undefined> {
    const saved = await this.#store.meta.get<Checkpoint>(CHECKPOINT)
    if (saved === undefined) return undefined
    const event = await this.#source.readOne({ all: { position: saved } }).catch(unlessRefused)
    if (event !== undefined && isAt(saved, event)) return saved
    this.#terminal.note(
      'The source does not have the event that was imported last: beginning at its start',
    )
    return undefined
  }

  /** Looks for access rules before anything is copied, because a stream's events may precede the rule that closes it. */
  async #checkAccessRules(end: number): Promise<void> {
    if (end <= this.#checkedUpTo) return
    const [found, position] = [new ImportFindings(), this.#checkpoint]
    const all = position ? { position } : { start: true as const }
    for await (const records of this.#source.read({ all, count: END, filter: ACCESS_RULES }))
      for (const record of records)
        if (position === undefined || !isAt(position, record)) found.inspect(record)
    found.refuseAccessRules()
    this.#checkedUpTo = end
  }

  async #copy(how: KurrentReadOptions, end = Number.POSITIVE_INFINITY): Promise<void> {
    const position = this.#checkpoint
    for await (const records of this.#source.read({
      ...how,
      all: position ? { position } : { start: true },
    })) {
      const fresh = records.filter((record) => position === undefined || !isAt(position, record))
      const unchecked = new ImportFindings()
      for (const record of fresh)
        if ((record.commit ?? 0) > this.#checkedUpTo) unchecked.inspect(record)
      unchecked.refuseAccessRules()
      for (const record of fresh) {
        this.#bytes += record.data?.length ?? 0
        this.#findings.inspect(record)
      }
      // System streams are not copied. They hold links of projections, statistics and password hashes.
      await this.#target.write(fresh.filter(({ stream = '' }) => !baseOf(stream).startsWith('$')))
      const { commit = 0, prepare = 0, id } = records.at(-1) as EventRecord
      this.#checkpoint = { commit, prepare, id: textOf(id) }
      await this.#store.meta.set(CHECKPOINT, this.#checkpoint)
      this.#terminal.progress({
        events: this.#target.counts.events,
        bytes: this.#bytes,
        share: Math.min(commit / end, 1),
      })
    }
  }

  async #isAllComplete(): Promise<boolean> {
    const version = await this.#source.version()
    if (version && version.localeCompare(COMPLETE_SINCE, 'en', { numeric: true }) >= 0) return true
    this.#terminal.note(
      `The source is older than ${COMPLETE_SINCE}, so its $all may lack events of transactions. The end of every stream is checked, but a stream that $all lacks completely is not found: upgrade the source if it has such streams`,
    )
    return false
  }

  async #findGroups(): Promise<void> {
    try {
      for (const group of await this.#source.groups()) this.#findings.add('groups', group)
    } catch (error) {
      if (!(error instanceof SourceError)) throw error
      this.#findings.add('unlisted', error.message)
    }
  }

  /**
   * Selects the streams whose copy cannot be trusted from $all alone: those with metadata or a gap, and all if $all may be
   * incomplete.
   */
  async #streamsToCheck(
    entities: readonly EntityInfo[],
    isAllComplete: boolean,
  ): Promise<StreamCheck[]> {
    const copied = entities.filter(({ entity }) => {
      const stream = baseOf(entity)
      return isStreamName(stream) && !stream.startsWith('$') && !isSubstitute(stream)
    })
    const described = copied
      .filter(({ entity }) => isMetastream(entity))
      .map(({ entity }) => ({ stream: baseOf(entity), isWhole: true }))
    const others = copied
      .filter(({ entity }) => !isMetastream(entity))
      .map(({ entity, events, version }) => ({ stream: entity, isWhole: events <= version }))
      .filter(({ isWhole }) => isWhole || !isAllComplete)
    const metas = await this.#store.latest(others.map(({ stream }) => metastreamOf(stream)))
    return [...described, ...others.filter((_, index) => metas[index] === undefined)]
  }

  /** Compares streams with the source, and copies what is missing at their ends. */
  async #check(checks: readonly StreamCheck[]): Promise<void> {
    let pending = checks
    for (let round = 0; round < MAX_ROUNDS && pending.length > 0; round++) {
      const comparisons = await callForEach(pending, (one) =>
        compare(this.#store, this.#source, one),
      )
      // Catch up first, so that events written since the last read of $all are not mistaken for differences or scavenged
      // events.
      if (comparisons.some(({ differences }) => differences?.length))
        await this.#copy({ count: END })
      const again: StreamCheck[] = []
      const lastRevisions = new Map<string, number>()
      for (const comparison of comparisons) {
        const { stream, isWhole, state, last, differences } = comparison
        if (!differences?.length) this.#conclude(comparison)
        else if (await this.#hasChanged(comparison)) again.push({ stream, isWhole })
        else if (last > state.last && !state.isTombstoned) {
          lastRevisions.set(stream, last)
          again.push({ stream, isWhole })
        } else this.#conclude(comparison)
      }
      await this.#target.extend(lastRevisions)
      pending = again
    }
    for (const { stream } of pending) this.#findings.add('busy', stream)
  }

  async #hasChanged({ stream, state }: Comparison): Promise<boolean> {
    const { last, metaVersion } = await KurrentStreamState.of(this.#store, stream)
    return last !== state.last || metaVersion !== state.metaVersion
  }

  #conclude({ stream, state, differences }: Comparison): void {
    if (differences === undefined) this.#findings.add('unreadable', stream)
    else this.#compared++
    if (differences?.length) this.#differing.push(`  ${quoted(stream)}: ${differences.join('; ')}`)
    if (state.isTombstoned || state.metaVersion < 0) return
    if (limitsIn(state.metadata) === undefined) this.#findings.add('ignored', stream)
    if (state.first > state.last + 1) this.#findings.add('truncated', stream)
  }

  #report(): void {
    for (const sentence of this.#findings.take()) this.#terminal.note(sentence)
  }

  #summarize(): void {
    const { events, skipped, gaps } = this.#target.counts
    const before = skipped === 0 ? '' : `, ${counted(skipped, 'was', 'were')} stored already`
    const missing =
      gaps === 0
        ? ''
        : `, ${counted(gaps, 'revision was', 'revisions were')} scavenged at the source`
    this.#terminal.note(`${counted(events, 'event is', 'events are')} new${before}${missing}`)
    if (this.#compared === 0) return
    const { length } = this.#differing
    const verdict =
      length === 0
        ? 'none differs'
        : `${counted(length, 'differs', 'differ')}. Look into that before you scavenge, or switch the source off:`
    this.#terminal.note(
      `${counted(this.#compared, 'stream was', 'streams were')} compared with the source, and ${verdict}`,
    )
    for (const line of this.#differing) this.#terminal.note(line)
  }
}

const isAt = (checkpoint: Checkpoint, { commit = 0, prepare = 0, id }: EventRecord): boolean =>
  checkpoint.commit === commit && checkpoint.prepare === prepare && checkpoint.id === textOf(id)
