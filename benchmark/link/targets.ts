// The targets for several processes and for the network, and whether the results meet them.
import { Results, type Verdict } from '../compare/targets.js'
import { best, type Result } from '../measurement.js'
import { targetCalls } from '../measurements/eventfold.js'
import { nameOfCallers, nameOfGrpc, nameOfScan, wayOfCommand } from './serving.js'
import { callersOfEach, nameOfSharing, nameOfTakeover } from './sharing.js'

export function judgeLink(results: readonly Result[]): Verdict[] {
  const all = new Results(results)
  const besideEmbedded = (name: string, least: number) => {
    const pair = [all.own(name, wayOfCommand), best(all.of(name), 'control')] as const
    return all.quotient(`${name}: remote ÷ embedded`, pair, { least })
  }
  return [
    ...callersOfEach.map(nameOfSharing).map((name) => all.ratio(name, all.own(name), [3, 'peer'])),
    all.atMost(nameOfTakeover, all.own(nameOfTakeover), 1000),
    besideEmbedded(nameOfCallers, 0.6),
    besideEmbedded(nameOfScan, 0.25),
    all.rate(nameOfGrpc, all.own(nameOfGrpc), targetCalls),
  ]
}
