// The program behind `npm run bench beside`. It runs the benchmarks of this clone with this build and with that of another
// clone, in alternating rounds, and prints what has become slower.
import { execFileSync } from 'node:child_process'
import { cpSync, rmSync } from 'node:fs'
import { join, resolve } from 'node:path'
import { parseArgs } from 'node:util'
import { inNewFolder, inProject, run, storesFolder, wholeNumber } from '../options.js'
import { runPair } from './pair.js'
import { besideTable } from './table.js'

const usage = `Usage: npm run bench beside -- --with CLONE [options]

  --with CLONE      another clone, after "npm ci && npm run build -- --release" there
  --program NAME    only this one of compare, keep, trust, link and cluster
  --only TEXT       only measurements whose names contain it, of compare or of --program
  --rounds N        rounds of each measurement (default: 9)
  --runs N          how often both programs are started, with that many rounds each time (default: 1)`

/** The sizes are smaller than those of the programs alone, because many short rounds tell more than few long ones. */
const PROGRAMS = {
  compare: ['--alone', '--events', '200000', '--entities', '1000000'],
  keep: ['--events', '200000'],
  trust: ['--events', '200000'],
  link: ['--events', '20000'],
  cluster: ['--events', '20000'],
} as const
type Name = keyof typeof PROGRAMS

/** Puts the compiled benchmarks beside those of the other clone, where they find that one's package. */
function copyTo(clone: string): string {
  const copy = join(clone, 'dist/benchmark-beside')
  rmSync(copy, { recursive: true, force: true })
  cpSync(inProject('dist/benchmark'), copy, { recursive: true })
  return copy
}

function commandsOf(
  name: Name,
  clone: string,
  folder: string,
  words: readonly string[],
): [string[], string[]] {
  const command = (benchmark: string): string[] => [
    ...[process.execPath, '--expose-gc', join(benchmark, name, 'main.js'), ...PROGRAMS[name]],
    ...[...words, '--results', folder, '--folder', folder],
  ]
  return [command(inProject('dist/benchmark')), command(copyTo(clone))]
}

await run(async () => {
  const text = { type: 'string' } as const
  const { values } = parseArgs({
    options: {
      with: text,
      program: text,
      only: text,
      rounds: text,
      runs: text,
      help: { type: 'boolean' },
    },
  })
  if (values.help || values.with === undefined) return console.log(usage)
  const { only, program = only === undefined ? undefined : 'compare' } = values
  const names = (Object.keys(PROGRAMS) as Name[]).filter((name) => name === (program ?? name))
  if (names.length === 0) throw new Error(`There is no program "${program}".`)
  const clone = resolve(values.with)
  const commit = execFileSync('git', ['-C', clone, 'rev-parse', '--short=7', 'HEAD'], {
    encoding: 'utf8',
  }).trim()
  const words = [
    '--rounds',
    `${wholeNumber('--rounds', values.rounds ?? '9')}`,
    ...(only === undefined ? [] : ['--only', only]),
  ]
  const runs = wholeNumber('--runs', values.runs ?? '1')
  for (const name of names) {
    await inNewFolder(storesFolder, 'beside', async (folder) => {
      const rows = await runPair(...commandsOf(name, clone, folder, words), runs)
      console.log(`\n${besideTable(name, commit, rows)}`)
    })
  }
})
