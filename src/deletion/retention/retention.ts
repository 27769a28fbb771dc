// Implements `store.retention`: stores the rules, and schedules their runs. The engine finds the events that a rule
// expires.

import { isDeepStrictEqual } from 'node:util'
import { bucketDurability } from '../../bucket/store/durability.js'
import type { NativeExpiry } from '../../core/addon/binding.js'
import type { Effect } from '../../core/calls/writer.js'
import type { StoreContext, WriterContext } from '../../core/context.js'
import { perStore } from '../../core/context.js'
import {
  fromNative,
  invalidArgument,
  isOutdatedDecision,
  isStateLost,
} from '../../core/errors/errors.js'
import { channels, traced } from '../../core/health/telemetry.js'
import type { StoreInfo } from '../../core/info.js'
import { Mutex } from '../../core/loop/mutex.js'
import { now, setTimeout } from '../../core/loop/platform.js'
import { isTemporary, Task } from '../../core/loop/task.js'
import { type Time, within } from '../../core/loop/time.js'
import { TIMEOUTS } from '../../core/loop/timeouts.js'
import { EVERYTHING } from '../../core/read/filter.js'
import { Listing } from '../../core/read/listing.js'
import { refuseInvalidFilters } from '../../core/read/query.js'
import type { Session } from '../../core/read/session.js'
import { querySpec } from '../../core/read/spec.js'
import { writtenFilters } from '../../core/read/written-filters.js'
import type { StateLog } from '../../core/state/state-log.js'
import { boolean, readFields } from '../../core/validate/options.js'
import { wellFormed } from '../../core/validate/text.js'
import type { ExpiryStep, Hold } from '../../folds/expiry-step.js'
import { programNeeds } from '../../folds/needs.js'
import { ownProjections } from '../../folds/projections/own.js'
import type { ProjectionRegistry } from '../../folds/projections/registry.js'
import { projectionRegistry } from '../../folds/projections/registry.js'
import {
  type CheckedRule,
  type RuleRecords,
  ruleRecords,
} from '../../folds/snapshots/rule-records.js'
import { knownDeclarations, personalData } from '../../personal/hook.js'
import type { Problem, Retention } from '../../types/index.js'
import { DELETE_RULE, RELEASE_HOLD, RULE_DRY_RUN, SET_RULE } from '../calls.js'
import { ExpiredSpace } from './expired-space.js'
import { Holds } from './holds.js'
import { retentionRule, ruleName } from './options.js'
import { spareVault } from './spare-vault.js'

/** The delay before the first run, so that neither opening nor a short-lived program waits for it. */
const FIRST_RUN_MS = 1000
const MINUTE_MS = 60_000
const HOUR_MS = 60 * MINUTE_MS
/** How many times a rule runs within its `maxAgeMs`. */
const RUNS_PER_MAX_AGE = 10
/** A rule that has failed runs again after this time, however long its interval is. */
const RETRY_MS = 10_000
const RULES_LOST =
  'Retention rules may be lost, because state/ is damaged or older than the log, and are not applied: set them again. Store.repair() says which. A declaration of personal data may be lost too, so start the program that makes it before any other appends.'

/** Keeps the rules alive for as long as their session is, even if only a subscription still refers to the store. */
const inUse = new WeakMap<Session, RetentionRules>()

const VAULT: Hold = {
  name: 'vault',
  reason:
    'they are the keys or erasures of a vault, which never expire. Delete the rule from the vault, and use erase() to destroy a key.',
  isCurrent: () => true,
}

export function retentionOf(context: StoreContext): Retention {
  const { session, state, writer, order } = context
  /** Programs set their rules at every start, so only a rule that has changed waits for the bucket. */
  function change<T>(name: string, call: () => Promise<T>): Promise<T> {
    if (bucketDurability(context).level !== 'default') return order.run(call)
    // A rule that cannot be read equals no other, and so counts as changed.
    const read = () =>
      ruleRecords(session, state)
        .get(name)
        .catch(() => Symbol())
    let hasChanged = true
    const compared = async (): Promise<T> => {
      const before = await read()
      const result = await call()
      hasChanged = !isDeepStrictEqual(before, await read())
      return result
    }
    return bucketDurability(context).afterChange(
      () => order.run(compared),
      () => hasChanged,
    )
  }
  async function set(rule: unknown, options: unknown): Promise<unknown> {
    const named = retentionRule(rule)
    const stored = session.toKeep(named.match, 'rule.match')
    const match = personalData(session)?.forWriter(
      stored,
      'rule.match',
      'a retention rule',
      'waits',
    )
    const checked = { ...named, match: match ?? stored }
    // `map()` and `forEach()` pass an index as the second argument.
    const given = options === undefined || Number.isInteger(options) ? {} : options
    const { dryRun = false } = readFields(given, 'options', ['dryRun'])
    refuseInvalidFilters(session, checked.match)
    const whenChecked = () => knownDeclarations(session).whenChecked(checked.match, 'rule.match')
    if (boolean(dryRun, 'options.dryRun')) {
      await order.run(async () => whenChecked())
      return { events: await writer.call(RULE_DRY_RUN, checked) }
    }
    // The rule must take into account projections that are still starting.
    const begun = Promise.allSettled([...ownProjections(context)].map(({ begun }) => begun))
    return change(checked.name, () =>
      begun.then(whenChecked).then(() => writer.call(SET_RULE, checked)),
    )
  }
  return {
    set: set as Retention['set'],
    list: () =>
      new Listing(session, 'retention rules', async function* () {
        for await (const page of ruleRecords(session, state).list())
          yield page.map((rule) => ({ ...rule, match: writtenFilters(rule.match) }))
      }),
    async delete(name) {
      const checked = ruleName(name, 'name')
      return change(checked, () => writer.call(DELETE_RULE, checked))
    },
    async release(name) {
      const checked = wellFormed(name, 'name')
      programNeeds(context).forget()
      return bucketDurability(context).afterChange(() =>
        order.run(() => writer.call(RELEASE_HOLD, checked)),
      )
    },
  }
}

/** Runs the retention rules in the process that writes the store. */
export class RetentionRules {
  /**
   * Set on a node. Returns whether the node may apply rules, for which it must have caught up and have a reliable
   * clock.
   */
  isFit: (() => Promise<boolean>) | undefined
  readonly holds: Holds
  readonly #session: Session
  readonly #info: StoreInfo
  readonly #records: RuleRecords
  readonly #projections: ProjectionRegistry
  /** What held back each rule in its last run, by the names of the rule and of the hold. */
  readonly #heldBy = new Map<string, ReadonlyMap<string, Hold>>()
  readonly #task: Task
  /**
   * Counts changes to the rules. Expiry cannot be undone, so a rule that was read before a change must not run after
   * it.
   */
  #changes = 0
  /** Serialises changes to the rules with their runs. */
  readonly #mutex = new Mutex()
  #pauseTimer: NodeJS.Timeout | undefined
  readonly #space: ExpiredSpace
  /** The steps that failed when they last ran. */
  readonly #failing = new Set<string>()
  /** Rules that were stored by a call which then failed to apply them. Setting such a rule again applies it. */
  readonly #unapplied = new Set<string>()

  constructor(
    session: Session,
    state: StateLog,
    info: StoreInfo,
    time: Time,
    projections: ProjectionRegistry,
  ) {
    this.#session = session
    this.#info = info
    this.#projections = projections
    this.holds = new Holds(session, state, time)
    this.#records = ruleRecords(session, state)
    this.#space = new ExpiredSpace(session, state)
    inUse.set(session, this)
    const text = 'Could not read the retention rules, and will try again:'
    const waiting = { text }
    const backoff = [RETRY_MS, RETRY_MS] as const
    this.#task = new Task({
      time,
      kind: 'maintenance',
      keeps: 'nothing',
      backoff,
      waiting,
      listedIn: session.health.conditions,
    })
    void this.#task.run(() => this.#applyAll(), Infinity)
  }

  set(checked: CheckedRule, effect: Effect): Promise<void> {
    refuseInvalidFilters(this.#session, checked.match)
    return this.whilePaused(async () => {
      const { name } = checked
      await this.holds.waitsUntil()
      const isChanged = await this.#records.set(checked, effect)
      if (isChanged || this.#unapplied.has(name) || this.#heldBy.has(name))
        await this.#applyNew(checked)
    })
  }

  /** Ends a hold, and applies the rules that it has held back. Returns whether it existed. */
  release(name: string, effect: Effect): Promise<boolean> {
    return this.whilePaused(async () => {
      if (!(await this.holds.release(name, effect)) && !(await this.#projections.release(name)))
        return false
      this.begin()
      // The hold is gone whether or not this succeeds, and the next run reports a failure.
      const rules = await this.#records.readable().catch(() => [])
      for (const rule of rules) await this.#applyNew(rule).catch(() => {})
      return true
    })
  }

  /** Makes rules wait for the records of folds, which the release that has used the store until now did not keep. */
  async noteUpgrade(): Promise<void> {
    const noted = this.holds.needs.incompleteUntil(() => true).catch(() => {})
    await within(TIMEOUTS.needRecord, noted, undefined)
  }

  /** Lists what keeps rules from expiring events that are due. */
  async problems(): Promise<Problem[]> {
    const problems: Problem[] = []
    for (const [rule, holds] of [...this.#heldBy]) {
      if ((await this.#records.get(rule)) === undefined) continue
      for (const { name, reason, isCurrent } of holds.values()) {
        const message = `The retention rule '${rule}' keeps events that are due to expire, because ${reason}`
        if (await isCurrent()) problems.push({ code: 'RETENTION_HELD', name, message })
      }
    }
    return problems
  }

  /** Counts the events that are due to expire by a rule, whether or not something holds them. */
  async count(rule: CheckedRule, signal: AbortSignal | undefined): Promise<number> {
    try {
      const expiry = await this.#search(rule)
      for (let events = 0; ;) {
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

  #search({ match, ageOf, legalDeadline: _, ...limits }: CheckedRule): Promise<NativeExpiry> {
    return this.#session.addon.expire(this.#session.specOf(match), {
      ...limits,
      byClock: ageOf === 'clock',
    })
  }

  /** Applies the named rule, if it exists. An earlier attempt to set it may have stored it without applying it. */
  apply(name: string): Promise<void> {
    return this.whilePaused(async () => {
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
    return this.whilePaused(() => this.#records.delete(name, effect))
  }

  /**
   * In a protected store, writes an anchor for the rules to the event log, so that a rollback of the state log is
   * detected. A crash or version 0.1.0 may have left the rules without one. See docs/internals/state.md.
   */
  async anchor(): Promise<void> {
    await this.#session.addon.anchorRules().catch((error) => Promise.reject(fromNative(error)))
  }

  /** Schedules a run of all rules after a delay, unless one is due sooner. Each run schedules the next. */
  begin(ms = FIRST_RUN_MS): void {
    this.#task.wake(ms)
  }

  /**
   * Runs a change to the rules, or to what they depend on, while no rule is running. A background run stops after its
   * current step, and restarts later.
   */
  whilePaused<T>(change: () => Promise<T>): Promise<T> {
    this.#changes++
    this.#pauseTimer?.ref()
    return this.#mutex.run(change)
  }

  /** Records that another node has changed a rule, or something that rules depend on. */
  noteChange(): void {
    this.#changes++
    this.begin()
  }

  /** Records that a rule on any node has expired events. */
  noteExpiry(): void {
    this.#space.grow()
  }

  close(): void {
    this.#task.stop()
  }

  /** Applies all rules, and returns the time until the next run. */
  async #applyAll(): Promise<number> {
    if (this.#info.readOnly) return Infinity
    if (this.isFit !== undefined && !(await this.isFit())) return MINUTE_MS
    const startedAt = now()
    const changes = this.#changes
    const isOutdated = () => this.#changes !== changes
    let pause: number | undefined
    const obsolete = new Set(this.#failing)
    const run = (step: string, work: () => Promise<unknown>) => {
      obsolete.delete(step)
      return this.#runOrList(step, work)
    }
    const noting = 'note the retention rules in the log'
    await run(noting, () => this.anchor())
    try {
      for await (const rules of this.#records.list()) {
        for (const rule of rules) {
          pause = Math.min(pause ?? Number.POSITIVE_INFINITY, intervalOf(rule))
          const task = `apply the retention rule '${rule.name}'`
          await run(task, async () => {
            await this.#mutex.run(() => this.#apply(rule, isOutdated))
            this.#refuseIfEncrypted(rule)
          })
          if (this.#failing.has(task)) pause = Math.min(pause, RETRY_MS)
        }
      }
    } catch (error) {
      if (pause === undefined && isTemporary(error)) throw error
      // `retention.list()` reports why some rules cannot be read. The readable ones keep running.
      pause ??= HOUR_MS
      if (isStateLost(error)) {
        obsolete.delete(RULES_LOST)
        this.#setStatus(RULES_LOST, RULES_LOST)
      }
    }
    const marking = 'record that consumers have missed events'
    await run(marking, () => this.holds.losses.confirm())
    if (this.#failing.has(noting) || this.#failing.has(marking))
      pause = Math.min(pause ?? RETRY_MS, RETRY_MS)
    const took = now() - startedAt
    // Reclaiming space is not awaited, because it may take long and must not delay the next run.
    const task = 'remove from the files what retention rules have hidden'
    void run(task, () => this.#space.reclaim())
    for (const step of obsolete) this.#setStatus(step, undefined)
    // The interval counts from the start of this run. A slow run is followed by an equally long pause, so rules take at
    // most half the time.
    return isOutdated() ? FIRST_RUN_MS : Math.max((pause ?? Infinity) - took, took)
  }

  /** Encrypted values can turn up after a rule was set, as through an import. The rule would keep those events for ever. */
  #refuseIfEncrypted({ match }: CheckedRule): void {
    const field = personalData(this.#session)?.encryptedFieldOf(match)
    if (field === undefined) return
    const problem = `misses the events that have '${field}' encrypted. Change the rule so that it does not test that field, or delete it`
    throw invalidArgument('rule.match', problem)
  }

  /** Applies one rule. A background run passes `isOutdated`, pauses between steps, and stops when the rules change. */
  async #apply(rule: CheckedRule, isOutdated?: () => boolean): Promise<void> {
    if (isOutdated?.()) return
    this.#session.conversions.checkStored(rule.match, 'rule.match')
    const trace = { path: this.#session.path, name: rule.name, events: 0 }
    await traced(channels.retention, trace, (trace) => this.#hideExpired(rule, trace, isOutdated))
  }

  async #hideExpired(
    rule: CheckedRule,
    trace: { events: number },
    isOutdated?: () => boolean,
  ): Promise<void> {
    try {
      // The wait for the records of folds begins with the first run, even if nothing is due yet.
      await this.holds.waitsUntil()
      const expiry = await this.#search(rule)
      const held = new Map<string, Hold>()
      const isDeadline = rule.legalDeadline === true
      const report = (hold: Hold): void => void (isDeadline || held.set(hold.name, hold))
      const step: ExpiryStep = { session: this.#session, expiry, isDeadline, report }
      for (;;) {
        if (isOutdated?.()) return
        const found = await expiry.search()
        if (found && (await spareVault(this.#session, expiry))) held.set(VAULT.name, VAULT)
        if (found === 0) return this.#noteHeld(rule, held)
        if (this.isFit !== undefined && isOutdated?.()) return
        const spareHeld = () => this.holds.spare(step, rule)
        const hidden = found === null ? 0 : await this.#projections.hide(step, spareHeld)
        trace.events += hidden
        if (hidden > 0) this.#space.grow()
        // Each run of all rules tries again, and lists a failure.
        await this.holds.losses.confirm().catch(() => this.begin(RETRY_MS))
        if (isOutdated?.() === false) await this.#pause()
      }
    } catch (error) {
      // A change on another node came first, so the rules are read again.
      if (!isOutdatedDecision(fromNative(error))) throw fromNative(error)
      this.noteChange()
    }
  }

  /** Waits briefly, so that other work can use the threads, and the process can exit if nothing else keeps it alive. */
  #pause(): Promise<void> {
    return new Promise((resolve) => {
      this.#pauseTimer = setTimeout(resolve, 1).unref()
    })
  }

  #noteHeld({ name }: CheckedRule, held: ReadonlyMap<string, Hold>): void {
    if (held.size > 0) this.#heldBy.set(name, held)
    else this.#heldBy.delete(name)
  }

  /** Runs a step, which is listed as a problem until it succeeds in a later run of the rules. */
  async #runOrList(step: string, work: () => Promise<unknown>): Promise<void> {
    try {
      await work()
      this.#setStatus(step, undefined)
    } catch (error) {
      this.#setStatus(step, `Could not ${step}, and will try again: ${(error as Error).message}`)
    }
  }

  #setStatus(step: string, message: string | undefined): void {
    const { conditions } = this.#session.health
    if (message === undefined) {
      this.#failing.delete(step)
      conditions.end(step)
    } else if (!this.#task.isStopped) {
      this.#failing.add(step)
      conditions.raise(step, { code: 'TASK_FAILING', message })
    }
  }
}

/** Returns the interval between two runs of a rule. */
function intervalOf({ maxAgeMs = RUNS_PER_MAX_AGE * HOUR_MS }: CheckedRule): number {
  return Math.min(Math.max(maxAgeMs / RUNS_PER_MAX_AGE, MINUTE_MS), 24 * HOUR_MS)
}

export const retentionRules = perStore((context: WriterContext) => {
  const { session, state, info, time } = context
  return new RetentionRules(session, state, info, time, projectionRegistry(context))
})
