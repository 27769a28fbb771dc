// The program behind `npm run bench width`. It times each feature through each interface, beside what a user would pick
// or write instead.
import { requireOneDisk } from '../commands/rivals.js'
import { printResults, writeResults } from '../compare/results.js'
import { describeRun } from '../machine.js'
import { type Contender, type Result, take } from '../measurement.js'
import { inNewFolder, run } from '../options.js'
import { type Options, readOptions, usage } from './options.js'
import { Processes } from './processes.js'
import { Rivals } from './rivals.js'
import type { Row, Side } from './row.js'
import { allRows } from './rows/index.js'
import { setScale } from './scale.js'
import { leadsOf, summaryOf } from './summary.js'

/** Each side first works for the time of this many rounds. */
const WARM_UP_ROUNDS = 5

async function measure(
  { name, unit, sides }: Row,
  number: number,
  isThere: (side: Side) => boolean,
  processes: Processes,
  { rounds, roundMs, scale }: Options,
): Promise<Result[]> {
  await using cleanup = new AsyncDisposableStack()
  const contenders: Contender[] = []
  for (const [index, side] of sides.entries()) {
    if (!isThere(side)) continue
    const round = await processes.open(side, number, index, cleanup)
    if (!scale.isSmoke) await round(WARM_UP_ROUNDS * roundMs)
    contenders.push({ name: side.name, kind: side.kind, round: () => round(roundMs) })
  }
  const size = `sizes × ${scale.sizes}, payloads × ${scale.payloads}`
  return await take({ name, unit, size, contenders, keepsGarbage: true }, rounds)
}

/** Returns rows with their numbers. Of those that differ only in a size or in their callers, a smoke run takes one. */
function selectedRows({ only, scale }: Options) {
  const rows = [...allRows().entries()].filter(([, { name }]) => only.test(name))
  if (rows.length === 0) throw new Error(`The name of no row matches ${only}.`)
  if (!scale.isSmoke) return rows
  const kinds = Map.groupBy(rows, ([, { name }]) => name.replaceAll(/[\d,]|s\b/g, ''))
  return [...kinds.values()].flatMap((variants) => variants.slice(0, 1))
}

async function measureAll(options: Options, folder: string): Promise<void> {
  const { scale } = options
  if (!scale.isSmoke) requireOneDisk(folder)
  const header = describeRun(folder, options.results)
  const rows = selectedRows(options)

  await using servers = new AsyncDisposableStack()
  // A smoke run installs nothing.
  const rivals = new Rivals(!scale.isSmoke, servers)
  const isThere = ({ needs }: Side) => needs.every((need) => rivals.has(need))
  await using processes = new Processes(folder, rivals)
  const results: Result[] = []
  const failed: string[] = []
  let group: string | undefined
  for (const [number, row] of rows) {
    if (!row.sides.slice(0, 1).every(isThere)) continue
    if (row.group !== group && !scale.isSmoke) await processes.end()
    group = row.group
    try {
      const taken = await measure(row, number, isThere, processes, options)
      printResults(taken)
      results.push(...taken)
    } catch (error) {
      // Once a side has failed, closing it fails too.
      let first = error
      while (first instanceof SuppressedError) first = first.suppressed
      console.error(`\n${row.name} failed. ${first}`)
      failed.push(row.name)
      await processes.end()
    }
  }

  const { missing } = rivals
  const summary = summaryOf(leadsOf(results))
  console.log(`\n${summary.join('\n')}`)
  if (missing.length > 0) console.log(`Sides that need these are left out: ${missing.join(', ')}.`)
  if (failed.length > 0) throw new Error(`These rows have failed: ${failed.join('; ')}.`)
  writeResults(options.results, 'width', { ...header, scale, missing, summary, results })
  console.log(`\nWritten to ${options.results}`)
}

await run(async () => {
  const options = readOptions()
  if (options === undefined) return console.log(usage)
  setScale(options.scale)
  await inNewFolder(options.folder, 'width', (folder) => measureAll(options, folder))
})
