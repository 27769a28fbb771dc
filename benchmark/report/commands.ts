// The tables of the suite `commands`. Each other store has a row, with the best of its setups.
import { productOf } from '../commands/names.js'
import type { StoredResult } from '../compare/results.js'
import { best } from '../measurement.js'
import type { Measured } from '../program.js'
import { byMeasurement, cellOf, describeRun, type Row, table } from './tables.js'
import { verdict } from './verdict.js'

/** Builds the table of the measurements whose names begin with one of `subjects`. */
export function commandsTable(suite: Measured, subjects: readonly string[]): string {
  const rows = byMeasurement(suite).flatMap(([measurement, results]): Row[] => {
    const ours = best(results, 'tetralog')
    if (ours === undefined || !subjects.some((one) => measurement.startsWith(one))) return []
    const others = bestOfEachProduct(results.filter((result) => result !== ours))
    if (others.length === 0) return [[measurement, cellOf(ours), 'not measured', '', '']]
    return others.map((other, nth) => [
      nth === 0 ? measurement : '',
      cellOf(ours, other),
      other.contender,
      cellOf(other, ours),
      verdict(ours, other),
    ])
  })
  const names = ['', 'Tetralog', 'compared with', 'its rate', 'Tetralog is']
  return [describeRun(suite), table(names, rows)].join('\n\n')
}

function bestOfEachProduct(results: readonly StoredResult[]): StoredResult[] {
  const byProduct = new Map<string, StoredResult>()
  for (const result of results) {
    const product = productOf(result.contender)
    if (result.median > (byProduct.get(product)?.median ?? -1)) byProduct.set(product, result)
  }
  return [...byProduct.values()]
}
