// The figures of the README: three rows beside the store that a reader would use instead, and the rivals' best cases.
import { measurementName, productOf, subjects, variants } from '../commands/names.js'
import type { StoredResult } from '../compare/results.js'
import type { Measured } from '../program.js'
import { cellOf, table } from './tables.js'
import { bestRival, TIE, verdict } from './verdict.js'

type Pair = readonly [ours: StoredResult, rival: StoredResult]

/** Finds Tetralog's first result of a measurement, and the best setup of a rival. */
function pairOf({ results }: Measured, name: string, product: RegExp): Pair {
  const all = results.filter(({ measurement }) => measurement === name)
  const ours = all.find(({ kind }) => kind === 'tetralog')
  const rival = bestRival(all.filter(({ contender }) => product.test(productOf(contender))))
  if (ours && rival) return [ours, rival]
  throw new Error(
    `The README needs "${name}" beside ${product}: install that store, and measure again.`,
  )
}

const row = (title: string, name: string, [ours, rival]: Pair) => [
  title,
  cellOf(ours, rival),
  name,
  cellOf(rival, ours),
  verdict(ours, rival),
]

function than(name: string, pair: Pair): string {
  const words = verdict(...pair)
  return `${words} ${words === TIE ? 'with' : 'than'} ${name}`
}

export function headline(commands: Measured, comparison: Measured): string {
  const orders = (way: string, callers: number, product: string) =>
    pairOf(
      commands,
      measurementName(subjects.orders, way, callers),
      new RegExp(`^${product} \\S+$`),
    )
  const hot = pairOf(commands, measurementName(subjects.hot, 'connected', 64), /^PostgreSQL/)
  const cached = pairOf(
    commands,
    measurementName(subjects.orders, 'connected', 64),
    new RegExp(`^Redis .* ${variants.cache}`),
  )
  const appends = pairOf(comparison, 'append, 64 callers, durable', /^better-sqlite3/)
  const rows = [
    row(
      'commands (load, decide, append), as a server',
      'PostgreSQL',
      orders('connected', 64, 'PostgreSQL'),
    ),
    row('commands on one hot entity, as a server', 'PostgreSQL with a cache', hot),
    row('appends, embedded', 'SQLite', appends),
  ]
  return [
    table(
      ['64 callers, synced to disk', 'Tetralog', 'compared with', 'its rate', 'Tetralog is'],
      rows,
    ),
    '',
    `It does not win everywhere. With a single caller, its server is ${than('PostgreSQL', orders('connected', 1, 'PostgreSQL'))} at commands.`,
    `With 64 callers, it is ${than('Redis', orders('connected', 64, 'Redis'))}, and ${than('Redis', cached)} with a cache of states, which Tetralog has built in.`,
    `Embedded, it is ${than('SQLite', orders('embedded', 64, 'better-sqlite3'))} at commands.`,
  ].join('\n')
}
