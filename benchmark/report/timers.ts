// The table of the suite `timers`, with a column for each way to run Tetralog.
import type { StoredResult } from '../compare/results.js'
import { formatWhole } from '../format.js'
import type { Measured } from '../program.js'
import { ways } from '../timers/names.js'
import { byMeasurement, describeRun, type Row, table } from './tables.js'
import { bestRival, boldIfBetter, verdict } from './verdict.js'

/** Rates are compared with the other store's best setup. Lateness has a row for each of its poll intervals. */
export function timersTable(suite: Measured): string {
  const rows = byMeasurement(suite).flatMap(([measurement, results]): Row[] => {
    const of = (way: string) => results.find(({ contender }) => contender === way)
    const ours = [measurement, ...ways.map((way) => figure(of(way)))]
    const [connected, peer] = [of('connected'), bestRival(results)]
    if (connected?.unit === 'events/s' && peer !== undefined) {
      const rates = ways.map((way) =>
        way === 'connected' ? boldIfBetter(figure(connected), connected, peer) : figure(of(way)),
      )
      const theirs = boldIfBetter(figure(peer), peer, connected)
      return [[measurement, ...rates, peer.contender, theirs, verdict(connected, peer)]]
    }
    const others = results.filter(({ kind }) => kind !== 'tetralog')
    if (others.length === 0) return [[...ours, figure(undefined), '', '']]
    return others.map((other, nth) => [
      ...(nth === 0 ? ours : ours.map(() => '')),
      ...[other.contender, figure(other), ''],
    ])
  })
  const names = ['', ...ways, 'compared with', 'its result', 'connected, Tetralog is']
  return [describeRun(suite), table(names, rows)].join('\n\n')
}

function figure(result: StoredResult | undefined): string {
  if (result === undefined) return 'not measured'
  const { median, unit } = result
  if (unit === 'KiB') return `${formatWhole(median / 1024)} MiB`
  if (unit === 'ms') return median < 1 ? 'under 1 ms' : `${formatWhole(median)} ms`
  return `${formatWhole(median)}/s`
}
