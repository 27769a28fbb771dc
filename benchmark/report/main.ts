// The program behind `npm run bench report`. It writes the plots, and the tables of README.md, docs/performance.md and
// benchmark/README.md, from the data in benchmark/results. With --check it only checks that they are up to date.
import { existsSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { parseArgs } from 'node:util'
import { subjects } from '../commands/names.js'
import type { Comparison } from '../compare/results.js'
import type { EntitiesResult, Growth, OverTime } from '../growth/results.js'
import { inProject, resultsFolder, run } from '../options.js'
import type { Measured } from '../program.js'
import { REBUILD } from '../sql/names.js'
import { commandsTable } from './commands.js'
import { headline } from './headline.js'
import { overTimeTable } from './over-time.js'
import { type Drawings, growthPlots } from './plots.js'
import { fillSection } from './sections.js'
import { ownWritesTable } from './sql.js'
import {
  aloneTable,
  comparisonTable,
  entitiesTable,
  growthTable,
  holdsTable,
  suiteTable,
} from './tables.js'
import { timersTable } from './timers.js'

function read<T>(name: string): T | undefined {
  const path = join(resultsFolder, `${name}.json`)
  return existsSync(path) ? JSON.parse(readFileSync(path, 'utf8')) : undefined
}

/** Builds the contents of the files, by path. A section without data says "Not measured yet." */
function makeReport(): Map<string, string> {
  const commands = read<Measured>('commands')
  const timers = read<Measured>('timers')
  const sql = read<Measured>('sql')
  const comparison = read<Comparison>('compare')
  const growth = read<Growth>('growth')
  const entities = read<EntitiesResult>('entities')
  const overTime = read<OverTime>('over-time')
  const suite = (name: string, repeated?: string): string | undefined => {
    const measured = read<Measured>(name)
    return measured && suiteTable(measured, repeated)
  }
  const { orders, hot, cold, turns, coupons } = subjects
  const overview = {
    commands: commands && commandsTable(commands, [orders, hot, cold, turns, coupons]),
    comparison: comparison && comparisonTable(comparison),
    link: suite('link', 'embedded'),
    cluster: suite('cluster', 'no journal'),
    workers: suite('workers'),
    timers: timers && timersTable(timers),
    sql: sql && commandsTable(sql, [REBUILD]),
    'own-writes': sql && ownWritesTable(sql),
    kurrent: suite('kurrent'),
    emmett: suite('emmett'),
    keep: suite('keep'),
    storage: suite('storage'),
    cold: suite('cold'),
    indexes: suite('indexes'),
    trust: suite('trust', 'plain'),
  }
  const details = {
    alone: comparison && aloneTable(comparison),
    holds: comparison && holdsTable(comparison),
    growth: growth && growthTable(growth),
    plots: growth && images(growthPlots(growth)),
    entities: entities && entitiesTable(entities),
    'over-time': overTime && overTimeTable(overTime),
    'by-hand': commands && commandsTable(commands, [subjects.byHand]),
    'lone-calls': commands && commandsTable(commands, [subjects.loneCalls]),
  }
  const drawings = growth ? [...growthPlots(growth)] : []
  const files = drawings.map(([name, svg]) => [join(resultsFolder, name), svg] as const)
  const pages = [
    fillPage('README.md', { speed: commands && comparison && headline(commands, comparison) }),
    fillPage('docs/performance.md', overview),
    fillPage('benchmark/README.md', details),
  ]
  return new Map([...pages, ...files])
}

/** Returns a page's path, and its text with the generated sections replaced. */
function fillPage(name: string, sections: Readonly<Record<string, string | undefined>>) {
  const path = inProject(name)
  let text = readFileSync(path, 'utf8')
  let lastRun = ''
  for (const [section, content = 'Not measured yet.'] of Object.entries(sections)) {
    // The line "Measured on…" is omitted if it would repeat that of the previous table.
    const [run = '', ...rest] = content.split('\n\n')
    text = fillSection(text, section, lastRun.startsWith(run) ? rest.join('\n\n') : content)
    if (run.startsWith('Measured on')) lastRun = run
  }
  return [path, text] as const
}

function images(drawings: Drawings): string {
  const names = [...drawings.keys()]
  return names.map((name) => `![${name}](results/${name})`).join('\n\n')
}

await run(async () => {
  const { values } = parseArgs({ options: { check: { type: 'boolean', default: false } } })
  for (const [path, content] of makeReport()) {
    const isCurrent = existsSync(path) && readFileSync(path, 'utf8') === content
    if (isCurrent) continue
    if (values.check)
      throw new Error(`${path} does not match the results: run "npm run bench report".`)
    writeFileSync(path, content)
    console.log(`Written: ${path}`)
  }
})
