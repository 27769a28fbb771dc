// The table of the suite `sql` that shows how long a process waits for its own write.
import { formatValue } from '../format.js'
import type { Measured } from '../program.js'
import { REBUILD } from '../sql/names.js'
import { byMeasurement, describeRun, table } from './tables.js'

export function ownWritesTable(suite: Measured): string | undefined {
  const found = byMeasurement(suite).find(([name]) => !name.startsWith(REBUILD))
  if (found === undefined) return undefined
  const [name, results] = found
  const names = results.map(({ contender }) => contender)
  const times = results.map(({ median, unit }) => `${formatValue(median, unit)} ${unit}`)
  return [describeRun(suite), table(['', ...names], [[name, ...times]])].join('\n\n')
}
