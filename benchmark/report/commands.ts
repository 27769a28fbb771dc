// The tables of the suite `commands`. Each other store has a row, with the best of its setups.
import { subjects as allSubjects, productOf, variants } from '../commands/names.js'
import type { StoredResult } from '../compare/results.js'
import { best } from '../measurement.js'
import type { Measured } from '../program.js'
import { byMeasurement, cellOf, describeRun, type Row, table } from './tables.js'
import { bestRival, verdict } from './verdict.js'

/** Builds the table of the measurements whose names begin with one of `subjects`. */
export function commandsTable(
  suite: Measured,
  subjects: readonly string[],
  theirs = 'its rate',
): string {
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
  const names = ['', 'Tetralog', 'compared with', theirs, 'Tetralog is']
  return [describeRun(suite), table(names, rows)].join('\n\n')
}

/** Builds the table of the time that one call takes. A single caller's rate is the inverse of that time's mean. */
export function latencyTable(suite: Measured): string {
  const { orders, cold, coupons, loneCalls } = allSubjects
  const isSingle = ({ measurement }: StoredResult): boolean =>
    measurement.startsWith(loneCalls) || measurement.endsWith(ONE_CALLER)
  const results = suite.results.filter(isSingle).map(asTime)
  return commandsTable({ ...suite, results }, [orders, cold, coupons, loneCalls], 'its time')
}

const ONE_CALLER = ', 1 caller'

export function asTime({ measurement, median, spread, ...rest }: StoredResult): StoredResult {
  return {
    ...rest,
    measurement: measurement.replace(ONE_CALLER, ''),
    unit: 'ms',
    median: 1000 / median,
    ...(spread && { spread: [1000 / spread[1], 1000 / spread[0]] }),
  }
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
