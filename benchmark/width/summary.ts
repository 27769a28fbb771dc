// Sums up a run: Tetralog beside the best rival of each row.
import { best, type Result } from '../measurement.js'

export interface Lead {
  readonly row: string
  readonly rival: string
  /** Above 1, Tetralog wins, also where less is better. */
  readonly lead: number
}

/** Returns the leads of the rows that have a rival, the worst first. */
export function leadsOf(results: readonly Result[]): Lead[] {
  const rows = [...Map.groupBy(results, ({ measurement }) => measurement)]
  const leads = rows.flatMap(([row, sides]) => {
    const [ours, rival] = [best(sides, 'tetralog'), best(sides, 'peer')]
    if (ours === undefined || rival === undefined) return []
    const ratio = ours.median / rival.median
    return [{ row, rival: rival.contender, lead: ours.unit.endsWith('/s') ? ratio : 1 / ratio }]
  })
  return leads.sort((one, other) => one.lead - other.lead)
}

export const meanOf = (leads: readonly Lead[]): number =>
  Math.exp(leads.reduce((sum, { lead }) => sum + Math.log(lead), 0) / leads.length)

export function summaryOf(leads: readonly Lead[]): string[] {
  if (leads.length === 0) return ['No row had a rival.']
  const atLeast = (least: number) => leads.filter(({ lead }) => lead >= least).length
  const belowHalf = leads.filter(({ lead }) => lead < 0.5)
  return [
    `Rows with a rival: ${leads.length}. Geometric mean: ${meanOf(leads).toFixed(2)}.`,
    `Level or ahead: ${atLeast(1)}. Twice as fast: ${atLeast(2)}. Below half: ${belowHalf.length}.`,
    ...belowHalf.map(({ row, rival, lead }) => `  ${lead.toFixed(3)}  ${row}, beside ${rival}`),
  ]
}
