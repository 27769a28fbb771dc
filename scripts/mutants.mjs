// The program behind `npm run stress mutants [-- NAME …]`. It checks the power-cut simulator: it injects one durability bug
// at a time into a copy of the engine, and the simulator's test for that bug must fail. With `--check` it only verifies
// that the code which each mutant replaces still exists, also for those of the deterministic simulation.
import { spawnSync } from 'node:child_process'
import { cpSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { mutants } from './mutants/crashes.mjs'
import { races } from './mutants/races.mjs'
import { fail, resultsFile, root, writeResults } from './run.mjs'

const copy = `${root}target/mutants/`

/** Copies the Rust sources afresh. The copy's build products stay, so that dependencies are compiled only once. */
function makeCopy() {
  for (const name of ['Cargo.toml', 'Cargo.lock', 'crates']) {
    rmSync(`${copy}${name}`, { recursive: true, force: true })
    const filter = (path) => path !== `${root}crates/fuzz`
    cpSync(`${root}${name}`, `${copy}${name}`, { recursive: true, filter })
  }
}

const sourceIn = (folder, file) => `${folder}crates/core/src/${file}`

function checkApplies({ name, edits }, folder, list) {
  for (const [file, from] of edits) {
    if (readFileSync(`${root}${folder}/${file}`, 'utf8').split(from).length !== 2)
      fail(`Mutant '${name}' no longer matches ${file}: update it in scripts/mutants/${list}.mjs.`)
  }
}

/** Applies a mutant's edits to the copy. Returns each file's path and its text before the edit. */
function inject({ edits }) {
  return edits.map(([file, from, to]) => {
    const path = sourceIn(copy, file)
    const text = readFileSync(path, 'utf8')
    writeFileSync(path, text.split(from).join(to))
    return [path, text]
  })
}

function runTest(test) {
  const args = ['test', '-q', '-p', 'tetralog-stress', '--test', 'simulated', '--', '--exact', test]
  const child = spawnSync('cargo', args, { cwd: copy, encoding: 'utf8', timeout: 600_000 })
  const output = `${child.stdout}${child.stderr}`
  if (child.error) return 'hangs'
  if (/^error(\[|:) (?!test failed)/m.test(output) && !output.includes('test result')) {
    console.error(output)
    return 'does not compile'
  }
  if (!/running 1 test/.test(output)) return 'has no such test'
  return child.status === 0 ? 'passes' : 'fails'
}

const names = process.argv.slice(2)
for (const mutant of mutants) checkApplies(mutant, 'crates/core/src', 'crashes')
for (const race of races) checkApplies(race, 'src', 'races')
if (names.includes('--check')) process.exit()
const selected = mutants.filter(({ name }) => names.length === 0 || names.includes(name))
makeCopy()
// A test that fails even without a mutant proves nothing.
const broken = new Set()
for (const test of new Set(selected.map((mutant) => mutant.test))) {
  const outcome = runTest(test)
  if (outcome === 'passes') continue
  broken.add(test)
  console.log(`BROKEN  ${test} ${outcome} without a mutant`)
}
const rows = []
for (const mutant of selected) {
  const { name, test } = mutant
  const originals = inject(mutant)
  const outcome = runTest(test)
  for (const [path, text] of originals.reverse()) writeFileSync(path, text)
  const caught = !broken.has(test) && (outcome === 'fails' || outcome === 'hangs')
  rows.push({ mutant: name, test, outcome, caught })
  writeResults(resultsFile('mutants'), rows)
  console.log(`${caught ? 'caught ' : 'MISSED '} ${name}: ${test} ${outcome}`)
}
const missed = rows.filter(({ caught }) => !caught).length
console.log(`${rows.length - missed} of ${rows.length} mutants caught`)
process.exitCode = missed === 0 ? 0 : 1
