// The figures of the README and of docs/performance.md: a few rows beside the store that a reader would use instead.
import { measurementName, productOf, subjects, variants } from '../commands/names.js'
import type { StoredResult } from '../compare/results.js'
import type { Result } from '../measurement.js'
import type { Measured } from '../program.js'
import { leadsOf, meanOf } from '../width/summary.js'
import { asTime } from './commands.js'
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
    `The summary needs "${name}" beside ${product}: install that store, and measure again.`,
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
  return words === TIE ? `tied with ${name}` : words.replace(/ times \w+/, `$& than ${name}`)
}

const CACHED = ` ${variants.cache}`
const APPENDS = 'append, 64 callers, durable'

/** Finds the orders of a way to run, beside a product with or without a cache. */
function ordersOf(commands: Measured, way: string, callers: number, rival: string): Pair {
  const product = rival.replace('SQLite', 'better-sqlite3').replace(CACHED, '')
  const pattern = new RegExp(`^${product} \\S+${rival.endsWith(CACHED) ? CACHED : ''}$`)
  return pairOf(commands, measurementName(subjects.orders, way, callers), pattern)
}

/** The rows of 64 callers that both pages have. */
function busyRows(commands: Measured, comparison: Measured): string[][] {
  const hot = pairOf(commands, measurementName(subjects.hot, 'connected', 64), /^PostgreSQL/)
  const orders = (title: string, rival: string) =>
    row(title, rival, ordersOf(commands, 'connected', 64, rival))
  return [
    orders('commands, as a server, 64 callers', 'PostgreSQL'),
    orders('', `PostgreSQL${CACHED}`),
    row('commands on one hot entity, as a server, 64 callers', `PostgreSQL${CACHED}`, hot),
    row('appends, embedded, 64 callers', 'SQLite', pairOf(comparison, APPENDS, /^better-sqlite3/)),
  ]
}

function meanRow({ results }: Measured): string[] {
  const leads = leadsOf(results as readonly Result[])
  const mean = meanOf(leads)
  const factor = `${Math.max(mean, 1 / mean).toFixed(1)} times ${mean < 1 ? 'slower' : 'faster'}`
  return [
    `${leads.length} common tasks, geometric mean`,
    mean.toFixed(2),
    'the best rival at each',
    '1',
    factor,
  ]
}

export function headline(commands: Measured, comparison: Measured, width: Measured): string {
  const orders = (way: string, callers: number, rival: string) =>
    than(rival, ordersOf(commands, way, callers, rival))
  const names = ['', 'Tetralog', 'compared with', 'its rate', 'Tetralog is']
  return [
    table(names, [...busyRows(commands, comparison), meanRow(width)]),
    '',
    'A command loads a state, decides and appends, and its write is synced to disk. Tetralog has a cache of states built in, so the rows with a cache are like for like.',
    `It does not win everywhere. With a single caller, its server is ${orders('connected', 1, `PostgreSQL${CACHED}`)}.`,
    `With 64 callers, it is ${orders('connected', 64, 'Redis')}, but ${orders('connected', 64, `Redis${CACHED}`)}.`,
    `Embedded, it is ${orders('embedded', 64, 'SQLite')}, but ${orders('embedded', 64, `SQLite${CACHED}`)}.`,
  ].join('\n')
}

export function summary(commands: Measured, comparison: Measured): string {
  const busy = (title: string, rival: string) =>
    row(title, rival, ordersOf(commands, 'embedded', 64, rival))
  const single = (title: string, way: string, rival: string) => {
    const [ours, theirs] = ordersOf(commands, way, 1, rival)
    return row(title, rival, [asTime(ours), asTime(theirs)])
  }
  const read = (title: string, measurement: string) =>
    row(title, 'LMDB', pairOf(comparison, measurement, /^lmdb/))
  return table(
    ['', 'Tetralog', 'compared with', 'its result', 'Tetralog is'],
    [
      ...busyRows(commands, comparison),
      busy('commands, embedded, 64 callers', 'SQLite'),
      busy('', `SQLite${CACHED}`),
      single('a command, as a server, 1 caller', 'connected', `PostgreSQL${CACHED}`),
      single('a command, embedded, 1 caller', 'embedded', `SQLite${CACHED}`),
      read('a stream of 50 events, embedded', 'stream of a random entity'),
      read('a scan of the log, embedded', 'scan, position and payload'),
    ],
  )
}
