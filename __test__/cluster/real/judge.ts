// Compares what callers were told with what the nodes have.
import { isDeepStrictEqual } from 'node:util'
import { eventually } from '../../helpers/journal-servers.js'
import type { Cluster } from './cluster.js'
import type { Copy, Outcome } from './program.js'

export interface Verdict {
  readonly acknowledged: number
  /** Acknowledged appends that are not at the position of their receipt. */
  readonly lost: number
  /** Appends and effects of the consumer that are stored more than once. */
  readonly doubled: number
  /** Appends whose callers were told that they are not stored, and those who were told that nobody knows. */
  readonly refused: number
  readonly unknown: number
  readonly effects: number
  readonly violations: string[]
}

/** The problem that nodes have to report of a journal that was damaged. */
export interface Damage {
  readonly reason: 'shortened' | 'changed'
  readonly item: number
}

const outcomesOf = ({ callers }: Cluster) => callers.flatMap(({ outcomes }) => outcomes)
const copiesOf = ({ nodes }: Cluster) =>
  Promise.all(nodes.map(({ member }) => member.order('copy')))

function compare(outcomes: readonly Outcome[], copies: readonly Copy[]): Verdict {
  const { events } = copies.reduce((a, b) => (b.events.length > a.events.length ? b : a))
  const keys = events.flatMap(({ payload }) => payload.call ?? payload.of ?? [])
  const stored = new Set(keys)
  const those = (is: Outcome['is']) => outcomes.filter((outcome) => outcome.is === is)
  const lost = outcomes.filter(
    (one) => one.is === 'acknowledged' && events[one.position]?.payload.call !== one.call,
  ).length
  const doubled = keys.length - stored.size
  const counts = {
    'acknowledged appends are lost': lost,
    'appends or effects are doubled': doubled,
    'refused appends are stored': those('refused').filter(({ call }) => stored.has(call)).length,
    'events have another version than was expected': events.filter(
      ({ version, payload }) => (payload.version ?? version) !== version,
    ).length,
    'copies fail verify()': copies.filter(({ isSound }) => !isSound).length,
    'copies differ from the longest': copies.filter(
      (copy) => !isDeepStrictEqual(copy.events, events.slice(0, copy.events.length)),
    ).length,
  }
  const violations = [
    ...Object.entries(counts).flatMap(([what, count]) => (count > 0 ? `${count} ${what}` : [])),
    ...new Set(outcomes.flatMap((one) => (one.is === 'unexpected' ? one.message : []))),
  ]
  return {
    acknowledged: those('acknowledged').length,
    lost,
    doubled,
    refused: those('refused').length,
    unknown: those('unknown').length,
    effects: events.filter(({ fact }) => fact === 'done').length,
    violations,
  }
}

/** Ends the load of a cluster whose faults are over. All copies have to be equal, and each event has to have its effect. */
export async function judgeEnd(cluster: Cluster): Promise<Verdict> {
  await cluster.rest()
  for (const order of ['finishEffects', 'sync'] as const)
    await Promise.all(cluster.nodes.map(({ member }) => member.order(order)))
  const copies = await copiesOf(cluster)
  const verdict = compare(outcomesOf(cluster), copies)
  const lengths = copies.map(({ events }) => events.length)
  if (new Set(lengths).size > 1) verdict.violations.push(`the copies have ${lengths} events`)
  const events = copies[0]?.events ?? []
  const done = new Set(events.map(({ payload }) => payload.of))
  const left = events.filter(({ fact, position }) => fact === 'asked' && !done.has(position))
  if (left.length > 0) verdict.violations.push(`${left.length} events have no effect`)
  return verdict
}

/** Every node has to refuse appends and name the item. The copy that is furthest has to have all that was acknowledged. */
export async function judgeStop(cluster: Cluster, { reason, item }: Damage): Promise<Verdict> {
  const said = await Promise.all(
    cluster.nodes.map(async ({ member }, nth) => {
      const failure = await eventually(async () => {
        const failure = await member.order('probe')
        if (failure?.reason === 'away') throw new Error(failure.message)
        return failure
      })
      if (failure === undefined) return [`node ${nth} goes on writing`]
      const { problem } = await member.order('state')
      const named = reason === 'shortened' ? `ends at entry ${item - 1},` : `at entry ${item} `
      const isRight =
        isDeepStrictEqual(
          [failure.code, failure.reason, failure.item],
          ['ERR_JOURNAL', reason, item],
        ) &&
        failure.message.includes(named) &&
        problem?.reason === reason
      return isRight
        ? []
        : [`node ${nth} does not say '${reason}' of item ${item}: ${failure.message}`]
    }),
  )
  await cluster.rest()
  const verdict = compare(outcomesOf(cluster), await copiesOf(cluster))
  verdict.violations.push(...said.flat())
  return verdict
}

/** Gives the longest time without an acknowledgement, from a moment on until the last one. */
export function longestPauseMs(outcomes: readonly Outcome[], from: number): number {
  const times = outcomes.flatMap(({ is, at }) => (is === 'acknowledged' && at > from ? at : []))
  times.sort((a, b) => a - b)
  return times.reduce((most, at, nth) => Math.max(most, at - (times[nth - 1] ?? from)), 0)
}
