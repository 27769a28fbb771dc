// @ts-check
// The program behind `.ci/run`. Its steps are the same on every machine, except that a cache saves installing and compiling
// what has not changed. The argument `package` runs only the TypeScript tests, and `engine` everything else.
import { existsSync, readdirSync, readFileSync, rmSync } from 'node:fs'
import { cached, compilerInputs, entryOf, pruneCache } from '../cache.mjs'
import { copyDependencies } from '../dependencies.mjs'
import { root, targetFolder } from '../run.mjs'
import { allOf, partsOf, runSteps, step, stepWithTotals } from '../steps.mjs'
import { runChecks, runPrograms } from './checks.mjs'
import { installPrograms } from './programs.mjs'

const words = process.argv.slice(2)
const parts = partsOf('.ci/run', words)

function clean() {
  const made = /^(dist|node_modules|\.tetralog|.*\.node|.*\.tsbuildinfo)$/
  for (const name of readdirSync(root).filter((one) => made.test(one)))
    rmSync(`${root}${name}`, { recursive: true })
}

/** Returns what decides which dependencies this run compiles, and how. */
function dependencyInputs() {
  const crates = readdirSync(`${root}crates`)
    .map((name) => `crates/${name}/Cargo.toml`)
    .filter((path) => existsSync(root + path))
  const files = ['Cargo.toml', 'Cargo.lock', ...crates].map((name) =>
    readFileSync(root + name, 'utf8'),
  )
  return [parts, ...files, ...compilerInputs()]
}

/** @param {string} folder */
const installTools = (folder) => step(`npm ci in ${folder}`, ['npm', 'ci', '--prefix', folder])

async function test() {
  const options = { showsOnlyFailure: false }
  const quick = await stepWithTotals(
    'npm test',
    ['npm', 'test', '--silent', '--', ...words],
    options,
  )
  const rest = ['node', 'scripts/test.mjs', 'rest', ...words]
  return (await stepWithTotals('The other tests', rest, options)) && quick
}

await runSteps(async () => {
  if (!(await step('Toolchain', ['node', 'scripts/toolchain.mjs']))) return
  clean()
  pruneCache()
  const inputs = dependencyInputs()
  const compiled = entryOf('cargo', inputs)
  if (existsSync(compiled)) copyDependencies(compiled, targetFolder)
  const isReady = await allOf([
    step('npm ci, and the build', ['npm', 'ci']),
    parts.package && installTools('__test__/tools'),
    parts.engine && installTools('docs'),
    ...installPrograms(),
  ])
  if (!isReady) return
  const hasPassed = await allOf([test(), parts.engine && runChecks()])
  if (parts.engine) await runPrograms()
  // After a failure, some dependencies may not have been compiled.
  if (hasPassed) await cached('cargo', inputs, (folder) => copyDependencies(targetFolder, folder))
})
