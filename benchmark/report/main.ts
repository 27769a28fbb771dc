// The program behind `npm run bench:report`. It writes the plots, and the tables of docs/performance.md and
// benchmark/README.md, from the data in benchmark/results. With --check it only says whether they fit the data.
import { existsSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { parseArgs } from 'node:util'
import type { Beside } from '../beside/main.js'
import { judgeCluster } from '../cluster/targets.js'
import type { Comparison } from '../compare/results.js'
import type { EntitiesResult, Growth, OverTime } from '../growth/results.js'
import { judgeLink } from '../link/targets.js'
import { inProject, resultsFolder, run } from '../options.js'
import type { Profiles } from '../profile/main.js'
import type { Measured } from '../program.js'
import { besideTable } from './beside.js'
import { overTimeTable, stallsTable } from './over-time.js'
import { type Drawings, growthPlots, overTimePlots } from './plots.js'
import { fillSection } from './sections.js'
import {
  aloneTable,
  comparisonTable,
  entitiesTable,
  growthTable,
  holdsTable,
  linkTable,
  profilesTable,
  targetsTable,
} from './tables.js'

function read<T>(name: string): T | undefined {
  const path = join(resultsFolder, `${name}.json`)
  return existsSync(path) ? JSON.parse(readFileSync(path, 'utf8')) : undefined
}

/** Makes the contents of the files, by path. Where data is missing, a sentence says so. */
function makeReport(): Map<string, string> {
  const comparison = read<Comparison>('compare')
  const growth = read<Growth>('growth')
  const entities = read<EntitiesResult>('entities')
  const overTime = read<OverTime>('over-time')
  const profiles = read<Profiles>('profile')
  const link = read<Measured>('link')
  const cluster = read<Measured>('cluster')
  const beside = read<Beside>('beside')
  const overview = {
    comparison: comparison && comparisonTable(comparison),
    link: link && linkTable(link),
    cluster: cluster && linkTable(cluster),
  }
  const details = {
    targets: comparison && targetsTable(comparison),
    'link-targets': link && targetsTable({ verdicts: judgeLink(link.results) }),
    'cluster-targets': cluster && targetsTable({ verdicts: judgeCluster(cluster.results) }),
    alone: comparison && aloneTable(comparison),
    holds: comparison && holdsTable(comparison),
    beside: beside && besideTable(beside),
    growth: growth && growthTable(growth),
    plots: growth && images(growthPlots(growth)),
    entities: entities && entitiesTable(entities),
    'over-time':
      overTime && [overTimeTable(overTime), images(overTimePlots(overTime))].join('\n\n'),
    stalls: overTime && stallsTable(overTime),
    profiles: profiles && profilesTable(profiles),
  }
  const drawings = [
    ...(growth ? growthPlots(growth) : []),
    ...(overTime ? overTimePlots(overTime) : []),
  ]
  const files = drawings.map(([name, svg]) => [join(resultsFolder, name), svg] as const)
  const pages = [
    fillPage('docs/performance.md', overview),
    fillPage('benchmark/README.md', details),
  ]
  return new Map([...pages, ...files])
}

/** Gives a page's path, and its text with new sections. */
function fillPage(name: string, sections: Readonly<Record<string, string | undefined>>) {
  const path = inProject(name)
  let text = readFileSync(path, 'utf8')
  for (const [section, content] of Object.entries(sections)) {
    text = fillSection(text, section, content ?? 'Not measured yet.')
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
      throw new Error(`${path} is not what the data gives: run "npm run bench:report".`)
    writeFileSync(path, content)
    console.log(`Written: ${path}`)
  }
})
