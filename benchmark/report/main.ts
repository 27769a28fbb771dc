// The program behind `npm run bench report`. It writes the plots, and the tables of README.md, docs/performance.md and
// the pages in benchmark/, from the data in benchmark/results. With --check it only checks that they are up to date.
import { existsSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { parseArgs } from 'node:util'
import { subjects } from '../commands/names.js'
import type { Comparison } from '../compare/results.js'
import type { EntitiesResult, Growth, OverTime } from '../growth/results.js'
import { inProject, resultsFolder, run } from '../options.js'
import type { Measured } from '../program.js'
import { commandsTable, latencyTable } from './commands.js'
import { headline, summary } from './headline.js'
import { overTimeTable } from './over-time.js'
import { type Drawings, growthPlots } from './plots.js'
import { fillSection } from './sections.js'
import {
  aloneTable,
  comparisonTable,
  entitiesTable,
  growthTable,
  holdsTable,
  suiteTable,
} from './tables.js'
import { timersTable } from './timers.js'
import { type Width, widthTable } from './width.js'

const usage = `Usage: npm run bench report [-- options]

  --check  writes nothing, and fails if a table or a plot does not match the results`

const pathOf = (name: string): string => join(resultsFolder, `${name}.json`)

function read<T>(name: string): T {
  const path = pathOf(name)
  try {
    return JSON.parse(readFileSync(path, 'utf8'))
  } catch (cause) {
    throw new Error(`${path} is missing or damaged: restore it with git, or measure again.`, {
      cause,
    })
  }
}

/** Builds the contents of the files, by path. */
function makeReport(): Map<string, string> {
  const commands = read<Measured>('commands')
  const timers = read<Measured>('timers')
  const comparison = read<Comparison>('compare')
  const growth = read<Growth>('growth')
  const entities = read<EntitiesResult>('entities')
  const overTime = read<OverTime>('over-time')
  const width = read<Width>('width')
  const suite = (name: string, repeated?: string) => suiteTable(read<Measured>(name), repeated)
  const { orders, hot, cold, turns, coupons } = subjects
  const overview = {
    commands: commandsTable(commands, [orders, hot, cold, turns, coupons]),
    latency: latencyTable(commands),
    comparison: comparisonTable(comparison),
    link: suite('link', 'embedded'),
    cluster: suite('cluster', 'no journal'),
    replicas: suite('replicas'),
    timers: timersTable(timers),
    emmett: suite('emmett'),
    keep: suite('keep'),
    storage: suite('storage'),
    cold: suite('cold'),
    indexes: suite('indexes'),
    trust: suite('trust', 'plain'),
    width: widthTable(width),
  }
  const details = {
    alone: aloneTable(comparison),
    holds: holdsTable(comparison),
    growth: growthTable(growth),
    plots: images(growthPlots(growth)),
    entities: entitiesTable(entities),
    'over-time': overTimeTable(overTime),
    'by-hand': commandsTable(commands, [subjects.byHand]),
  }
  const drawings = [...growthPlots(growth)]
  const files = drawings.map(([name, svg]) => [join(resultsFolder, name), svg] as const)
  const pages = [
    fillPage('README.md', { speed: headline(commands, comparison, width) }),
    fillPage('docs/performance.md', { summary: summary(commands, comparison) }),
    fillPage('benchmark/results/README.md', overview),
    fillPage('benchmark/README.md', details),
  ]
  return new Map([...pages, ...files])
}

/** Returns a page's path, and its text with the generated sections replaced. */
function fillPage(name: string, sections: Readonly<Record<string, string>>) {
  const path = inProject(name)
  let text = readFileSync(path, 'utf8')
  let lastRun = ''
  for (const [section, content] of Object.entries(sections)) {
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
  const flag = { type: 'boolean' } as const
  const { values } = parseArgs({ options: { check: flag, help: flag } })
  if (values.help) return console.log(usage)
  for (const [path, content] of makeReport()) {
    const isCurrent = existsSync(path) && readFileSync(path, 'utf8') === content
    if (isCurrent) continue
    if (values.check)
      throw new Error(`${path} does not match the results: run "npm run bench report".`)
    writeFileSync(path, content)
    console.log(`Written: ${path}`)
  }
})
