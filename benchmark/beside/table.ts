// The table of this build beside another one.

import { formatShort } from '../format.js'
import { median } from '../measurement.js'
import { type Row, table } from '../report/tables.js'
import type { Row as Pair } from './pair.js'

/** A row whose median ratio is below this has become slower. */
const LEAST = 0.95

export function besideTable(program: string, commit: string, pairs: readonly Pair[]): string {
  const rows = pairs.map(({ measurement, contender, unit, now, before, ratios }): Row => {
    const sorted = ratios.toSorted((one, other) => one - other)
    const quartile = (share: number): string =>
      (sorted[Math.round((sorted.length - 1) * share)] ?? 0).toFixed(2)
    const ratio = median(ratios).toFixed(2)
    const figures = [`${formatShort(now)} ${unit}`, formatShort(before)]
    return [
      `${program}: ${measurement}`,
      contender,
      ...figures,
      Number(ratio) < LEAST ? `**${ratio}**` : ratio,
      `${quartile(0.25)} to ${quartile(0.75)}`,
      `${ratios.length}`,
    ]
  })
  const names = [
    '',
    '',
    'this build',
    `\`${commit}\``,
    'times as good',
    'middle half of the rounds',
    'rounds',
  ]
  return table(names, rows)
}
