// The targets for nodes with a journal, and whether the results meet them.
import { Results, type Verdict } from '../compare/targets.js'
import { best, type Result } from '../measurement.js'
import { namesOfReads } from './reading.js'
import { nameOfMany, wayOfOneNode } from './writing.js'

export function judgeCluster(results: readonly Result[]): Verdict[] {
  const all = new Results(results)
  const appends = [all.own(nameOfMany, wayOfOneNode), best(all.of(nameOfMany), 'peer')] as const
  return [
    all.quotient(`${nameOfMany}: a node ÷ a table of the same PostgreSQL`, appends, { least: 3 }),
    ...namesOfReads.map((name) => {
      const pair = [all.own(name), best(all.of(name), 'control')] as const
      return all.quotient(`${name}: a node ÷ no journal`, pair, { least: 0.95 })
    }),
  ]
}
