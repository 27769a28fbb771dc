// The targets for nodes with a journal, and whether the results meet them.
import { Results, type Verdict } from '../compare/targets.js'
import { best, type Result } from '../measurement.js'
import { namesOfReads } from './reading.js'
import { nameOfLone, nameOfMany, wayOfLinked, wayOfOneNode } from './writing.js'

export function judgeCluster(results: readonly Result[]): Verdict[] {
  const all = new Results(results)
  const besideTable = (name: string, least: number) => {
    const pair = [all.own(name, wayOfOneNode), best(all.of(name), 'peer')] as const
    return all.quotient(`${name}: a node ÷ a table of the same PostgreSQL`, pair, { least })
  }
  const nodes = [all.own(nameOfMany, wayOfLinked), all.own(nameOfMany, wayOfOneNode)] as const
  return [
    besideTable(nameOfMany, 3),
    besideTable(nameOfLone, 0.7),
    all.quotient(`${nameOfMany}: three linked nodes ÷ one`, nodes, { least: 0.6 }),
    ...namesOfReads.map((name) => {
      const pair = [all.own(name), best(all.of(name), 'control')] as const
      return all.quotient(`${name}: a node ÷ no journal`, pair, { least: 0.95 })
    }),
  ]
}
