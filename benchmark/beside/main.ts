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
  --program NAME    only this one of compare, follow, keep, trust, link, cluster and engines
  --only TEXT       only measurements whose names contain it, of compare or of --program (not engines)
  --rounds N        rounds of each measurement (default: 9)
  --runs N          how often both programs are started, with that many rounds each time (default: 1)`

/** The sizes are smaller than those of the programs alone, because many short rounds tell more than few long ones. */
const PROGRAMS = {
  compare: ['--events', '200000', '--entities', '1000000'],
  follow: ['--events', '200000'],
  keep: ['--events', '200000'],
  trust: ['--events', '200000'],
  link: ['--events', '20000'],
  cluster: ['--events', '20000'],
  engines: [],
} as const
type Name = keyof typeof PROGRAMS

/** Puts a folder of this clone beside its namesake in the other one, where it finds that one's engine. */
function copyTo(clone: string, path: string): string {
  const copy = join(clone, `${path}-beside`)
  rmSync(copy, { recursive: true, force: true })
  cpSync(inProject(path), copy, { recursive: true, filter: (from) => !from.endsWith('target') })
  return copy
}

function buildEngines(source: string, program: string): string {
  const target = inProject('benchmark/engines/target')
  const words = ['--release', '--manifest-path', join(source, 'Cargo.toml'), '--target-dir', target]
  execFileSync('cargo', ['build', '--quiet', ...words], { stdio: 'inherit' })
  cpSync(join(target, 'release/tetralog-engines'), program)
  return program
}

function commandsOf(
  name: Name,
  clone: string,
  folder: string,
  words: readonly string[],
): [string[], string[]] {
  if (name === 'engines') {
    const rounds = words[words.indexOf('--rounds') + 1] as string
    const before = buildEngines(copyTo(clone, 'benchmark/engines'), join(folder, 'engines-before'))
    const now = buildEngines(inProject('benchmark/engines'), join(folder, 'engines-now'))
    return [
      [now, rounds],
      [before, rounds],
    ]
  }
  const command = (benchmark: string): string[] => [
    ...[process.execPath, '--expose-gc', join(benchmark, name, 'main.js'), ...PROGRAMS[name]],
    ...[...words, '--results', folder, '--folder', folder],
  ]
  return [command(inProject('dist/benchmark')), command(copyTo(clone, 'dist/benchmark'))]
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
