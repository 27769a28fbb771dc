// The tables of the suite `commands`. Each other store has a row, with the best of its setups.
import { productOf, variants } from '../commands/names.js'
import type { StoredResult } from '../compare/results.js'
import { best } from '../measurement.js'
import type { Measured } from '../program.js'
import { byMeasurement, cellOf, describeRun, type Row, table } from './tables.js'
import { bestRival, verdict } from './verdict.js'

/** Builds the table of the measurements whose names begin with one of `subjects`. */
export function commandsTable(suite: Measured, subjects: readonly string[]): string {
  const rows = byMeasurement(suite).flatMap(([measurement, results]): Row[] => {
    const guided = results.find(({ contender }) => contender.endsWith(variants.guided))
    const rest = results.filter((result) => result !== guided)
    const ours = best(rest, 'tetralog')
    if (ours === undefined || !subjects.some((one) => measurement.startsWith(one))) return []
    const others = bestOfEachProduct(rest.filter((result) => result !== ours))
    const plain = { ...ours, contender: 'plain Tetralog' }
    return [
      ...rowsOf(measurement, ours, others),
      ...(guided ? rowsOf(`${measurement}, ${variants.guided}`, guided, [plain]) : []),
    ]
  })
  const names = ['', 'Tetralog', 'compared with', 'its rate', 'Tetralog is']
  return [describeRun(suite), table(names, rows)].join('\n\n')
}

function rowsOf(title: string, ours: StoredResult, others: readonly StoredResult[]): Row[] {
  if (others.length === 0) return [[title, cellOf(ours), 'not measured', '', '']]
  return others.map((other, nth) => [
    nth === 0 ? title : '',
    cellOf(ours, other),
    other.contender,
    cellOf(other, ours),
    verdict(ours, other),
  ])
}

function bestOfEachProduct(results: readonly StoredResult[]): StoredResult[] {
  const products = new Set(results.map(({ contender }) => productOf(contender)))
  return [...products].flatMap((product) => {
    const setups = results.filter(({ contender }) => productOf(contender) === product)
    // A control, such as the hand-written handler, is not a rival and has only one setup.
    return bestRival(setups) ?? setups
  })
}
