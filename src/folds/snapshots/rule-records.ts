// Stores retention rules in the state log.
//
// The log itself records what a rule has hidden, and which states need those events. Older versions recorded only the
// rule's name. For the events that they hid, a rule's record therefore keeps the scope that the rule had then, even
// after the rule is changed or deleted.

import type { Effect } from '../../core/calls/writer.js'
import { isStateLost } from '../../core/errors/errors.js'
import type { CheckedFilter } from '../../core/read/checked-filter.js'
import { admits } from '../../core/read/patterns.js'
import type { Session } from '../../core/read/session.js'
import { decodeRecord, encodeRecord } from '../../core/state/records.js'
import type { StateEntry, StateLog } from '../../core/state/state-log.js'
import type { RetentionRule } from '../../types/index.js'

/** A rule that was validated and copied. */
export interface CheckedRule extends RetentionRule {
  readonly match: readonly CheckedFilter[]
}

/** The properties of a state that determine which hidden events it needs. */
export interface StateDependencies {
  /** The facts that it depends on, or undefined for all. */
  readonly facts?: readonly string[] | undefined
}

type Committer = Pick<Effect, 'commit'>
type RuleScope = Pick<CheckedRule, 'match' | 'behindSnapshot'>

interface SavedRule extends CheckedRule {
  /** Set by older versions if no rule of this name had hidden events with another `match`. */
  readonly isOnly?: true
  /** The scope that the rule had when older versions hid events by it. It is set if the rule has changed since. */
  readonly taking?: RuleScope
  readonly isDeleted?: true
}

const decode = (bytes: Uint8Array): SavedRule => decodeRecord(bytes) as SavedRule

/** Returns the scope with which older versions applied a rule, or undefined if that is unknown. */
const legacyScopeOf = (rule: SavedRule): RuleScope | undefined =>
  rule.taking ?? (rule.isOnly ? rule : undefined)

const withoutLegacyFields = ({ isOnly: _, taking: __, ...rule }: SavedRule): CheckedRule => rule

export const ruleRecords = (session: Session, state: StateLog): RuleRecords =>
  new RuleRecords(state, (name) => session.native.hasExpiredBy(name))

export class RuleRecords {
  readonly #state: StateLog
  /** Whether older versions have hidden events by a rule with this name. */
  readonly #hasLegacyHidden: (name: string) => boolean | Promise<boolean>

  constructor(state: StateLog, hasLegacyHidden: (name: string) => boolean | Promise<boolean>) {
    this.#state = state
    this.#hasLegacyHidden = hasLegacyHidden
  }

  /** Lists the rules, and rejects with ERR_STATE_LOST at the end if some are lost. */
  async *list(): AsyncGenerator<readonly CheckedRule[], void> {
    for await (const page of decoded(this.#state.listAll('retention', ''))) {
      const present = page.filter(({ isDeleted }) => isDeleted === undefined)
      yield present.map(withoutLegacyFields)
    }
  }

  /** Returns the rules that are not lost. */
  async readable(): Promise<CheckedRule[]> {
    const rules: CheckedRule[] = []
    for await (const page of decoded(this.#state.list('retention', '')))
      rules.push(...page.filter(({ isDeleted }) => isDeleted === undefined))
    return rules
  }

  async get(name: string): Promise<CheckedRule | undefined> {
    const rule = await this.#get(name)
    return rule && !rule.isDeleted ? withoutLegacyFields(rule) : undefined
  }

  /** Saves a rule. Returns false if it was already saved unchanged. */
  async set(rule: CheckedRule, effect: Committer): Promise<boolean> {
    const before = (await this.#get(rule.name)) ?? undefined
    const record = encodeRecord({ ...rule, ...(await this.#legacyFields(before)) })
    const isSame = before !== undefined && Buffer.compare(encodeRecord(before), record) === 0
    // If rules with unknown names may be lost, even an unchanged rule is written, because any write clears that
    // condition.
    if (isSame && !(await this.#mayHaveLostUnknownRules())) return false
    await effect.commit([{ kind: 'retention', name: rule.name, value: record, dependsOn: -1 }])
    return true
  }

  /** Removes a rule. Returns true if the rule existed, or may have been lost. */
  async delete(name: string, effect: Committer): Promise<boolean> {
    const before = await this.#get(name)
    if (before === undefined || before?.isDeleted) return false
    const legacy = await this.#legacyFields(before ?? undefined)
    const rest = legacy && encodeRecord({ ...before, ...legacy, isDeleted: true })
    await effect.commit([{ kind: 'retention', name, value: rest, dependsOn: -1 }], true)
    return true
  }

  /**
   * Returns the names of the rules that expire nothing that a state needs. It lists only rules with tombstones from
   * older releases, because those tombstones do not record which facts expired.
   */
  async unrelatedTo({ facts }: StateDependencies): Promise<string[]> {
    const unrelated: string[] = []
    if (facts === undefined) return unrelated
    const isElsewhere = (filter: CheckedFilter): boolean =>
      filter.fact !== undefined && !facts.some((fact) => admits(filter, 'fact', fact))
    for await (const page of decoded(this.#state.list('retention', ''))) {
      for (const rule of page) {
        const taking = legacyScopeOf(rule)
        if (taking === undefined || !(await this.#hasLegacyHidden(rule.name))) continue
        if (taking.match.every(isElsewhere)) unrelated.push(rule.name)
      }
    }
    return unrelated
  }

  async #legacyFields(
    before: SavedRule | undefined,
  ): Promise<Pick<SavedRule, 'taking'> | undefined> {
    const taking =
      before && (await this.#hasLegacyHidden(before.name)) ? legacyScopeOf(before) : undefined
    if (taking === undefined) return undefined
    const { match, behindSnapshot } = taking
    return { taking: { match, ...(behindSnapshot !== undefined && { behindSnapshot }) } }
  }

  /** Returns null for a rule that may be lost. */
  async #get(name: string): Promise<SavedRule | undefined | null> {
    try {
      const bytes = await this.#state.get('retention', name)
      return bytes && decode(bytes)
    } catch (error) {
      if (isStateLost(error)) return null
      throw error
    }
  }

  async #mayHaveLostUnknownRules(): Promise<boolean> {
    for await (const page of this.#state.find('retention', '')) {
      if (page.some(({ name, value }) => name === '' && value === undefined)) return true
    }
    return false
  }
}

async function* decoded(
  pages: AsyncIterable<readonly StateEntry[]>,
): AsyncGenerator<readonly SavedRule[], void> {
  for await (const page of pages) yield page.map(({ value }) => decode(value))
}
