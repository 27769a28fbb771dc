// The table of the suite `width`: each row beside its best rival, or beside a control if it has none.
import { best } from '../measurement.js'
import type { Measured } from '../program.js'
import { byMeasurement, cellOf, describeRun, type Row, table } from './tables.js'
import { bestRival, verdict } from './verdict.js'

export interface Width extends Measured {
  readonly summary: readonly string[]
  /** The packages and servers whose sides were left out. */
  readonly missing: readonly string[]
}

export function widthTable(suite: Width): string {
  const rows = byMeasurement(suite).flatMap(([measurement, results]): Row[] => {
    const ours = best(results, 'tetralog')
    const other = bestRival(results) ?? best(results, 'control')
    if (ours === undefined) return []
    const beside = other
      ? [other.contender, cellOf(other, ours), verdict(ours, other)]
      : ['not measured', '', '']
    return [[measurement, cellOf(ours, other), ...beside]]
  })
  const totals = suite.summary.slice(0, 2)
  if (suite.missing.length > 0) totals.push(`Left out: ${suite.missing.join(', ')}.`)
  const names = ['', 'Tetralog', 'compared with', 'its result', 'Tetralog is']
  return [describeRun(suite), totals.join(' '), table(names, rows)].join('\n\n')
}
