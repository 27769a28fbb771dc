// store.retention: the rules, and when they are applied. The engine finds what a rule hides.

import { fromNative, isOutdatedDecision, isStateLost } from '../../base/errors.js'
import { Mutex } from '../../base/loop/mutex.js'
import type { Time, Timer } from '../../base/loop/time.js'
import { now, setTimeout } from '../../base/platform.js'
import { channels, traced } from '../../base/telemetry.js'
import { boolean, readFields } from '../../base/validate/options.js'
import { warn } from '../../base/warnings.js'
import type { StoreContext } from '../../log/context.js'
import type { StoreInfo } from '../../log/info.js'
import { EVERYTHING } from '../../log/read/filter.js'
import { Listing } from '../../log/read/listing.js'
import { refuseInvalid } from '../../log/read/query.js'
import type { Session } from '../../log/read/session.js'
import { querySpec } from '../../log/read/spec.js'
import { type CheckedRule, type RuleRecords, ruleRecords } from '../../log/state/rule-records.js'
import type { StateLog } from '../../log/state/state-log.js'
import type { Effect } from '../../log/writer.js'
import type { NativeExpiry } from '../../native/binding.js'
import type { Retention } from '../../types/index.js'
import { warnOfTimers } from '../consumers/due.js'
import { DELETE_RULE, RULE_DRY_RUN, SET_RULE } from './calls.js'
import { ExpiredSpace } from './expired-space.js'
import { retentionRule, ruleName } from './retention-options.js'

/** Time from the opening to the first application, so that neither opening nor short programs wait for it. */
const BEGIN_MS = 1000
const MINUTE_MS = 60_000
const HOUR_MS = 60 * MINUTE_MS
/** A rule is applied this many times in the greatest age of its events. */
const TIMES_AN_AGE = 10

/** The rules of each store that is in use, which may be by a subscription alone. */
const inUse = new WeakMap<Session, RetentionRules>()

/** What needs events before a rule hides them. */
export interface Readers {
  /** Hides the events that a rule has found and that nobody needs any more. Returns their number. */
  hide(rule: string, expiry: NativeExpiry): Promise<number>
}

export function retentionOf(context: StoreContext): Retention {
  const { session, state, writer, order, ownModels } = context
  async function set(rule: unknown, options: unknown): Promise<unknown> {
    const checked = retentionRule(rule)
    // map() and forEach() pass an index.
    const given = options === undefined || Number.isInteger(options) ? {} : options
    const { dryRun = false } = readFields(given, 'options', ['dryRun'])
    refuseInvalid(session, checked.match)
    session.personal?.refuseSearch(checked.match, 'rule.match', 'a retention rule')
    if (boolean(dryRun, 'options.dryRun')) {
      await order.run(async () => {})
      return { events: await writer.call(RULE_DRY_RUN, checked) }
    }
    // The rule must know of read models that are about to begin.
    const begun = Promise.allSettled([...ownModels].map(({ begun }) => begun))
    const result = await order.run(() => begun.then(() => writer.call(SET_RULE, checked)))
    // The rule is set, even if the store has closed since.
    await warnOfTimers(context, checked).catch(() => {})
    return result
  }
  return {
    set: set as Retention['set'],
    list: () => new Listing('retention rules', () => ruleRecords(session, state).list()),
    async delete(name) {
      const checked = ruleName(name, 'name')
      return order.run(() => writer.call(DELETE_RULE, checked))
    },
  }
}

/** The rules where the store is written. */
export class RetentionRules {
  /** Set on a node. Returns whether it may apply rules now. */
  isFit: (() => Promise<boolean>) | undefined
  readonly #session: Session
  readonly #info: StoreInfo
  readonly #time: Time
  readonly #records: RuleRecords
  readonly #readers: Readers
  #next: { readonly timer: Timer; readonly dueAt: number } | undefined
  #isClosed = false
  /** Number of changes. What rules hide is lost, so one that was read before a change must not be applied after it. */
  #changes = 0
  /** Changes and applications, one after the other. */
  readonly #mutex = new Mutex()
  #resting: NodeJS.Timeout | undefined
  readonly #space: ExpiredSpace
  readonly #failed = new Set<string>()
  /** The rules that were stored by a call that then failed to apply them. */
  readonly #unapplied = new Set<string>()
  #hasWarnedOfLost = false

  constructor(session: Session, state: StateLog, info: StoreInfo, time: Time, readers: Readers) {
    this.#session = session
    this.#info = info
    this.#time = time
    this.#readers = readers
    this.#records = ruleRecords(session, state)
    this.#space = new ExpiredSpace(session, state)
    inUse.set(session, this)
  }

  set(checked: CheckedRule, effect: Effect): Promise<void> {
    refuseInvalid(this.#session, checked.match)
    return this.whileAtRest(async () => {
      const isChanged = await this.#records.set(checked, effect)
      if (isChanged || this.#unapplied.has(checked.name)) await this.#applyNew(checked)
    })
  }

  /** Counts the events that a rule would hide now. */
  async count(rule: CheckedRule, signal: AbortSignal | undefined): Promise<number> {
    try {
      const expiry = await this.#search(rule)
      for (let events = 0; ; ) {
        signal?.throwIfAborted()
        const found = await expiry.search()
        if (found === 0) return events
        events += found ?? 0
        if (found !== null) await expiry.spare(querySpec(EVERYTHING, {}, undefined))
      }
    } catch (error) {
      if (!isOutdatedDecision(fromNative(error))) throw error
      return this.count(rule, signal)
    }
  }

  #search({ match, ageOf, ...limits }: CheckedRule): Promise<NativeExpiry> {
    return this.#session.addon.expire(querySpec(match, {}, undefined), {
      ...limits,
      byClock: ageOf === 'clock',
    })
  }

  /** Applies the rule of a name, if there is one. An earlier attempt to set it may have ended before that was done. */
  apply(name: string): Promise<void> {
    return this.whileAtRest(async () => {
      const rule = await this.#records.get(name)
      if (rule !== undefined) await this.#applyNew(rule)
    })
  }

  async #applyNew(rule: CheckedRule): Promise<void> {
    this.begin()
    this.#unapplied.add(rule.name)
    if (this.isFit === undefined || (await this.isFit())) await this.#apply(rule)
    this.#unapplied.delete(rule.name)
  }

  delete(name: string, effect: Effect): Promise<boolean> {
    return this.whileAtRest(() => this.#records.delete(name, effect))
  }

  /** Makes the log of a protected store vouch for its rules, if an earlier release or a crash has left that undone. */
  async anchor(): Promise<void> {
    await this.#session.addon.anchorRules()
  }

  /** Applies all rules after a delay, if that is not to happen earlier, and then from time to time. */
  begin(ms = BEGIN_MS): void {
    const dueAt = this.#time.now() + ms
    if (this.#isClosed || (this.#next !== undefined && this.#next.dueAt <= dueAt)) return
    this.#next?.timer.cancel()
    const timer = this.#time.after(ms, RetentionRules.#weakly(new WeakRef(this)), 'maintenance')
    timer.unref()
    this.#next = { timer, dueAt }
  }

  /** Timers must not keep the rules. Otherwise an abandoned store could not be collected. */
  static #weakly(rules: WeakRef<RetentionRules>): () => void {
    return () => {
      const kept = rules.deref()
      if (kept !== undefined) kept.#time.during(kept.#applyAll())
    }
  }

  /**
   * Changes what rules depend on, while none is applied. An application in the background ends after its step, and begins again
   * later.
   */
  whileAtRest<T>(change: () => Promise<T>): Promise<T> {
    this.#changes++
    this.#resting?.ref()
    return this.#mutex.run(change)
  }

  /** Notes that another node has changed a rule, or what rules depend on. */
  noteChange(): void {
    this.#changes++
    this.begin()
  }

  /** Notes that a rule of any node has hidden events. */
  noteExpiry(): void {
    this.#space.grow()
  }

  close(): void {
    this.#isClosed = true
    this.#next?.timer.cancel()
  }

  async #applyAll(): Promise<void> {
    this.#next = undefined
    if (this.#info.readOnly) return
    if (this.isFit !== undefined && !(await this.isFit())) return this.begin(MINUTE_MS)
    const startedAt = now()
    const changes = this.#changes
    const isOutdated = () => this.#changes !== changes
    let pause: number | undefined
    await this.#try('note the retention rules in the log', () => this.anchor())
    try {
      for await (const rules of this.#records.list()) {
        for (const rule of rules) {
          pause = Math.min(pause ?? Number.POSITIVE_INFINITY, pauseOf(rule))
          const task = `apply the retention rule '${rule.name}'`
          await this.#try(task, () => this.#mutex.run(() => this.#apply(rule, isOutdated)))
        }
      }
    } catch (error) {
      // Whoever asks for the rules learns why not all can be read. The others are applied as before.
      pause ??= HOUR_MS
      if (isStateLost(error)) this.#warnOfLostRules()
    }
    const took = now() - startedAt
    if (isOutdated()) this.begin()
    // Counted from the start of this application. One that takes long leaves half of the time to others.
    else if (pause !== undefined) this.begin(Math.max(pause - took, took))
    // Not awaited, because it may take long. The next application is not to wait for it.
    void this.#giveBackSpace()
  }

  #giveBackSpace(): Promise<void> {
    const task = 'remove from the files what retention rules have hidden'
    return this.#try(task, () => this.#space.giveBack())
  }

  /** Applies a rule. In the background it rests between two steps, and ends when rules are changed. */
  async #apply(rule: CheckedRule, isOutdated?: () => boolean): Promise<void> {
    if (isOutdated?.()) return
    const trace = { path: this.#session.path, name: rule.name, events: 0 }
    await traced(channels.retention, trace, (trace) => this.#hideExpired(rule, trace, isOutdated))
  }

  async #hideExpired(
    rule: CheckedRule,
    trace: { events: number },
    isOutdated?: () => boolean,
  ): Promise<void> {
    try {
      const expiry = await this.#search(rule)
      for (;;) {
        if (isOutdated?.()) return
        const found = await expiry.search()
        if (found === 0 || (this.isFit !== undefined && isOutdated?.())) return
        const hidden = found === null ? 0 : await this.#readers.hide(rule.name, expiry)
        trace.events += hidden
        if (hidden > 0) this.#space.grow()
        if (isOutdated?.() === false) await this.#rest()
      }
    } catch (error) {
      // Another node was faster with something. The rules are read again.
      if (!isOutdatedDecision(fromNative(error))) throw fromNative(error)
      this.noteChange()
    }
  }

  /** Lets others have the threads, and the process end if nothing else keeps it alive. */
  #rest(): Promise<void> {
    return new Promise((resolve) => {
      this.#resting = setTimeout(resolve, 1).unref()
    })
  }

  /** Warns once that rules may be lost, because most programs never ask for them. */
  #warnOfLostRules(): void {
    if (this.#isClosed || this.#hasWarnedOfLost) return
    this.#hasWarnedOfLost = true
    warn(
      'TETRALOG_STATE_LOST',
      'Retention rules may be lost, because state/ is damaged or older than the log, and are not applied: set them again. Store.repair() says which.',
    )
  }

  /** Does a task. The first time that it fails, a warning says so. It is done again with the next application. */
  async #try(task: string, work: () => Promise<unknown>): Promise<void> {
    try {
      await work()
    } catch (error) {
      if (this.#isClosed || this.#failed.has(task)) return
      this.#failed.add(task)
      warn(
        'TETRALOG_RETENTION_FAILED',
        `Could not ${task}, and will try again: ${(error as Error).message}`,
      )
    }
  }
}

/** Returns the time after which a rule is applied again. */
function pauseOf({ maxAgeMs = TIMES_AN_AGE * HOUR_MS }: CheckedRule): number {
  return Math.min(Math.max(maxAgeMs / TIMES_AN_AGE, MINUTE_MS), 24 * HOUR_MS)
}
