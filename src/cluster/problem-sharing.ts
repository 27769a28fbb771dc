// Shares a node's problems with the other nodes, as part of its report.

import { type Condition, type Conditions, MAX_CONDITIONS } from '../core/health/conditions.js'
import { stringifyJson } from '../core/loop/platform.js'
import type { Problem, ProblemCode } from '../types/index.js'
import type { Members, Report } from './members.js'
import type { Replica } from './replica.js'

/** What every node finds in its own copy of the store, and what has ended by the time that a report can be written. */
const NOT_REPORTED: readonly ProblemCode[] = [
  'BASE_MISSING',
  'CONSUMER_PAUSED_MANUALLY',
  'CONSUMER_STOPPED',
  'DEAD_LETTERS',
  'EVENTS_MISSED',
  'JOURNAL_FAILING',
  'JOURNAL_NEEDS_BACKUP',
  'PROJECTION_OUTDATED',
  'PROJECTION_STOPPED',
  'RETENTION_HELD',
  'UNKNOWN',
]

/** An erasure's entry has a name only if it is about one node's bucket. */
const isFoundByAll = ({ code, name }: Problem): boolean =>
  NOT_REPORTED.includes(code) || (code === 'ERASURE_INCOMPLETE' && name === undefined)

type View = Pick<Replica, 'currentAt' | 'appliedIndex'>

export class NodeConditions {
  readonly #members: Members
  readonly #conditions: Conditions
  #reported: string | undefined
  #rollCalls = 0
  #answered = 0

  constructor(members: Members, conditions: Conditions) {
    this.#members = members
    this.#conditions = conditions
  }

  #own(): Condition[] | undefined {
    const own = this.#conditions
      .list()
      .filter((one) => one.scope !== 'store' || !isFoundByAll(one))
      .slice(0, MAX_CONDITIONS)
    return own.length > 0 ? own : undefined
  }

  /** Whether the node's problems differ from those in its last report, or a roll call has come since. */
  get hasNews(): boolean {
    return this.#answered < this.#rollCalls || stringifyJson(this.#own()) !== this.#reported
  }

  noteRollCall(): void {
    this.#rollCalls++
    this.#members.noteRollCall()
  }

  async report(write: (conditions: Condition[] | undefined) => Promise<void>): Promise<void> {
    const [own, rollCalls] = [this.#own(), this.#rollCalls]
    await write(own)
    this.#answered = rollCalls
    this.#reported = stringifyJson(own)
  }

  /** Takes over the problems of the nodes that are still reporting. One without a name is about that node itself. */
  hearOthers(view: View): void {
    const heard = this.#others(view, false).flatMap(([node, { host, conditions = [] }]) =>
      conditions.map((one) => {
        if (one.name !== undefined) return one
        const message = `On the node ${node} (${host}): ${one.message}`
        return { ...one, id: `${node} ${one.id}`, message, scope: undefined }
      }),
    )
    this.#conditions.hear(heard)
  }

  ofSilentNodes(view: View): Problem[] {
    // A temporary node that has ended is about to be removed.
    const silent = this.#others(view, true).filter(
      ([, { isTemporary, run }]) => !(isTemporary && this.#members.ended.has(run)),
    )
    return silent.map(([node, { host, at }]) => ({
      code: 'UNKNOWN',
      name: `node ${node}`,
      message: `The node ${node} (${host}) has not reported since ${new Date(at).toISOString()}, so its problems are unknown. Check that it runs and reaches the journal. If it is gone for good, remove it with removeNode().`,
    }))
  }

  #others({ currentAt, appliedIndex }: View, areSilent: boolean): [string, Report][] {
    return [...this.#members.reports].filter(
      ([node, { isClosed, journal }]) =>
        node !== this.#members.id &&
        !isClosed &&
        journal === appliedIndex.journal &&
        this.#members.isSilent(node, currentAt) === areSilent,
    )
  }
}
