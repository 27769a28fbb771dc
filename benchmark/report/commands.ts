// The tables of the suite `commands`. Each other store has a row, with the best of its setups.
import { productOf } from '../commands/names.js'
import type { StoredResult } from '../compare/results.js'
import { formatValue } from '../format.js'
import { best } from '../measurement.js'
import type { Measured } from '../program.js'
import { byMeasurement, describeRun, type Row, table } from './tables.js'

/** The table of the measurements about some subjects. The higher rate of each row is bold. */
export function commandsTable(suite: Measured, subjects: readonly string[]): string {
  const rows = byMeasurement(suite).flatMap(([measurement, results]): Row[] => {
    const ours = best(results, 'tetralog')
    if (ours === undefined || !subjects.some((one) => measurement.startsWith(one))) return []
    const others = bestOfEachProduct(results.filter((result) => result !== ours))
    if (others.length === 0) return [[measurement, rateOf(ours), 'not measured', '', '']]
    return others.map((other, nth) => [
      nth === 0 ? measurement : '',
      rateOf(ours, other),
      other.contender,
      rateOf(other, ours),
      verdict(ours.median, other.median),
    ])
  })
  const names = ['', 'Tetralog', 'beside', 'its rate', 'Tetralog is']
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

/** The higher rate over the lower one, rounded as it is shown. */
const factorOf = (a: number, b: number) => (Math.max(a, b) / Math.min(a, b)).toFixed(1)
const isTie = (a: number, b: number) => factorOf(a, b) === '1.0'

function rateOf({ median, unit }: StoredResult, other?: StoredResult): string {
  const text = `${formatValue(median, unit)} ${unit}`
  const wins = other !== undefined && median > other.median && !isTie(median, other.median)
  return wins ? `**${text}**` : text
}

export function verdict(ours: number, theirs: number): string {
  if (isTie(ours, theirs)) return 'about as fast'
  return `${factorOf(ours, theirs)} times ${ours > theirs ? 'faster' : 'slower'}`
}
