// Keeps a retention rule from expiring the events that consumers, SQL projections, folds and conditions need. All of
// them are read from the state log, so they hold across processes and restarts. Projections in memory can save their
// states instead, which folds/projections/registry.ts arranges.

import {
  type ConsumerRecord,
  decodeConsumer,
  nullIfLost,
  readRecord,
} from '../../consumers/state/records.js'
import { oldestUnfinished } from '../../consumers/unfinished.js'
import type { Effect, NewValue } from '../../core/calls/writer.js'
import type { Time } from '../../core/loop/time.js'
import type { CheckedFilter } from '../../core/read/checked-filter.js'
import { EVERYTHING } from '../../core/read/filter.js'
import { LogQuery } from '../../core/read/query.js'
import type { Session } from '../../core/read/session.js'
import { querySpec } from '../../core/read/spec.js'
import type { StateLog } from '../../core/state/state-log.js'
import { type ExpiryStep, newestDue, spare } from '../../folds/expiry-step.js'
import type { Need } from '../../folds/needs.js'
import { spareBehindProvisional } from '../../folds/provisional-snapshots.js'
import { type CheckedRule, ruleRecords } from '../../folds/snapshots/rule-records.js'
import { mustReplay } from '../../sql/projection/outdated.js'
import { DeadlineLosses } from '../deadline-losses.js'
import { filterOf, holdNameOf, NeedRecords } from './need-records.js'

/** The name of the hold for folds that may have no record yet. */
const UNKNOWN_FOLDS = 'unknown-folds'
const ENTITIES_AT_ONCE = 8192

/** The matching events after a position. */
interface Held {
  readonly filters: readonly CheckedFilter[]
  readonly after: number
}

export class Holds {
  readonly needs: NeedRecords
  readonly losses: DeadlineLosses
  readonly #session: Session
  readonly #state: StateLog
  readonly #time: Time

  constructor(session: Session, state: StateLog, time: Time) {
    this.needs = new NeedRecords(session, state, time)
    this.losses = new DeadlineLosses(session, state)
    this.#session = session
    this.#state = state
    this.#time = time
  }

  /**
   * Returns the time until which rules wait for the records of folds. Call it before a rule is stored, because a rule
   * that precedes the first call must be from a release without those records.
   */
  waitsUntil(): Promise<number> {
    const rules = ruleRecords(this.#session, this.#state)
    return this.needs.incompleteUntil(async () => (await rules.readable()).length > 0)
  }

  /** Spares the due events that are held. Call it last, because sparing one event keeps its entity from expiring whole. */
  async spare(step: ExpiryStep, rule: CheckedRule): Promise<void> {
    if (step.isDeadline) return this.losses.announce(step)
    const source = { session: this.#session, state: this.#state }
    if (rule.behindSnapshot !== undefined)
      await spareBehindProvisional(source, step, rule.behindSnapshot)
    // Nothing is spared until all have been asked, so that each of several holds on an event is reported.
    const ofConsumers = await this.#ofConsumers(step)
    const needs = (await this.needs.list()).filter(
      ({ by, fold }) => by !== 'stream' || fold === undefined || fold !== rule.behindSnapshot,
    )
    for (const need of needs) await this.#report(step, need)
    if (await this.#isWaiting(step)) return spare(step, EVERYTHING, -1)
    for (const { filters, after } of ofConsumers) await spare(step, filters, after)
    for (const need of needs) if (!letsEntitiesEnd(need)) await spare(step, [filterOf(need)], -1)
    for (const need of needs.filter(letsEntitiesEnd)) await step.expiry.spareLasting(specOf(need))
  }

  /** Ends the hold of a fold or condition, or the wait for their records. Returns whether there was one. */
  async release(name: string, effect: Effect): Promise<boolean> {
    const commit = (value: NewValue) => effect.commit([value], true)
    if (name !== UNKNOWN_FOLDS) return this.needs.remove(name, commit)
    if ((await this.waitsUntil()) <= this.#time.now()) return false
    await this.needs.endWait(commit)
    return true
  }

  async #isWaiting(step: ExpiryStep): Promise<boolean> {
    const until = await this.waitsUntil()
    if (until <= this.#time.now()) return false
    step.report({
      name: UNKNOWN_FOLDS,
      reason: `the store may not know all folds that need them, after an upgrade or a loss of state/. It waits until ${new Date(until).toISOString()} for your programs to use their folds and start their consumers. Once they all have, you can call retention.release('${UNKNOWN_FOLDS}').`,
      isCurrent: async () => (await this.waitsUntil()) > this.#time.now(),
    })
    return true
  }

  async #report(step: ExpiryStep, need: Need): Promise<void> {
    const { expiry } = step
    const spec = specOf(need)
    const held = await (letsEntitiesEnd(need) ? expiry.newestOfLasting(spec) : expiry.newest(spec))
    if (held === null) return
    const name = holdNameOf(need)
    step.report({ name, reason: reasonOf(need, name), isCurrent: () => this.needs.has(need) })
  }

  /** Reports the consumers that hold due events, and returns what to spare for them. */
  async #ofConsumers(step: ExpiryStep): Promise<Held[]> {
    const held: Held[] = []
    for await (const page of this.#state.find('consumer', '')) {
      for (const { name, value } of page) {
        // Lost records whose names are unknown are covered by the wait.
        if (name === '') continue
        const record = value && decodeConsumer(value)
        const given = record?.filters ?? EVERYTHING
        // A field may have been renamed since the consumer last ran.
        const filters = this.#session.withOtherNames(given)
        if (record && awaitsFirstTimer(record))
          held.push(...(await this.#ofFirstTimers(step, name, record, filters)))
        const newest = await newestDue(step, filters, { after: -1 })
        if (newest === undefined) continue
        const after = (await this.#oldestNeeded(name, record ?? null)) - 1
        if (newest.position <= after) continue
        held.push({ filters, after })
        const isCurrent = async () => {
          const present = await readRecord(this.#state, name).catch(nullIfLost)
          return (await this.#oldestNeeded(name, present, newest.position)) <= newest.position
        }
        step.report({ name, reason: reasonOfConsumer(name, record), isCurrent })
      }
    }
    return held
  }

  /** Like `#ofConsumers()`, for the entities that a handler which has never run may load. */
  async #ofFirstTimers(
    step: ExpiryStep,
    name: string,
    record: ConsumerRecord,
    filters: readonly CheckedFilter[],
  ): Promise<Held[]> {
    const window = { after: (await this.#oldestNeeded(name, record)) - 1, decrypt: false }
    const entities = new Set<string>()
    for await (const events of new LogQuery(this.#session, filters, window).batches())
      for (const { entity } of events) entities.add(entity)
    const all = Array.from(entities, (exact) => ({ exact }))
    const held: Held[] = []
    for (let at = 0; at < all.length; at += ENTITIES_AT_ONCE) {
      const some = [{ entity: all.slice(at, at + ENTITIES_AT_ONCE) }]
      if (await newestDue(step, some, { after: -1 })) held.push({ filters: some, after: -1 })
    }
    const isCurrent = async () => {
      const present = await readRecord(this.#state, name).catch(nullIfLost)
      return present === null || (present !== undefined && awaitsFirstTimer(present))
    }
    if (held.length > 0) step.report({ name, reason: reasonOfFirstTimers(name), isCurrent })
    return held
  }

  /** `record` is null if it is lost, and undefined if the consumer was removed. */
  async #oldestNeeded(
    name: string,
    record: ConsumerRecord | null | undefined,
    enough?: number,
  ): Promise<number> {
    if (!record) return record === null ? 0 : Infinity
    if (record.isExternal && (await mustReplay(this.#session, record))) return 0
    return oldestUnfinished(this.#state, name, record, enough)
  }
}

/** A fold fails for an entity that has expired whole, so that is no silent loss. A condition would just pass. */
const letsEntitiesEnd = ({ by, kind }: Need): boolean => kind !== undefined && by !== 'condition'

/** The folds in the handler of such a consumer have no records yet, and its first timer may be weeks away. */
const awaitsFirstTimer = ({ due, waiting }: ConsumerRecord): boolean =>
  due !== undefined && !waiting?.successes

const reasonOfFirstTimers = (name: string): string =>
  `the consumer '${name}' has timers for their entities, and has handled none yet, so the store does not know which events its handler needs. Let its first timer fire, or remove it with consumers.delete('${name}').`

const specOf = (need: Need): Uint8Array => querySpec([filterOf(need)], {}, undefined)

function reasonOfConsumer(name: string, record: ConsumerRecord | undefined): string {
  const remove = `remove it with consumers.delete('${name}').`
  if (record === undefined)
    return `the record of the consumer '${name}' is lost. Reset it with consumers.reset(), or ${remove}`
  return record.isExternal
    ? `the SQL projection '${name}' has not applied them. Run it, or ${remove}`
    : `the consumer '${name}' has not finished them, or an earlier event. Run it, let its timers fire, and retry or skip its dead letters, or ${remove}`
}

function reasonOf({ by, fold, kind, facts }: Need, name: string): string {
  const title = fold === undefined ? 'a fold without a name or snapshots' : `the fold '${fold}'`
  const who = { stream: title, query: `${title} over a query`, condition: "an append's condition" }
  const listed = facts?.map((fact) => `'${typeof fact === 'string' ? fact : fact.glob}'`).join(', ')
  const events = `${listed === undefined ? 'all facts' : `the facts ${listed}`} of ${kind ? `'${kind}*'` : 'any entity'}`
  const remedies = [
    by === 'stream' && fold !== undefined && `add behindSnapshot: '${fold}' to the rule`,
    by === 'condition' ? 'name only the facts that it needs' : 'list only the facts that it needs',
  ].filter(Boolean)
  return `${who[by]} needs ${events}. If it can do without them, ${remedies.join(', or ')}. Once no program needs them any more, call retention.release('${name}').`
}
