// @ts-check
// The program behind `npm run check`: the lints, the types and the tests that are most likely to fail for a change, in a
// few minutes. Arguments are paths of tests, which run instead of the store's.

import { spawnSync } from 'node:child_process'
import { existsSync } from 'node:fs'
import { fail, root } from './run.mjs'
import { allOf, runSteps, step } from './steps.mjs'
import { PROJECTS, STORE_TESTS, UNIT_TESTS } from './tests/selection.mjs'
import {
  checkPlatform,
  testRust,
  testTypeScript,
  testTypes,
  unitTests,
  unoptimised,
} from './tests/suites.mjs'

/** @param {string[]} args */
const git = (...args) =>
  spawnSync('git', args, { cwd: root, encoding: 'utf8' }).stdout.split('\n').filter(Boolean)

/** Returns the files that differ from the main branch, committed or not. */
function changedFiles() {
  const [base = 'HEAD'] = ['origin/main', 'main'].flatMap((main) => git('merge-base', 'HEAD', main))
  return [...git('diff', '--name-only', base), ...git('ls-files', '--others', '--exclude-standard')]
}

const changed = changedFiles()
const named = process.argv.slice(2)
const unknown = named.find((path) => !existsSync(root + path))
if (unknown !== undefined)
  fail(`There is no ${unknown}: name files or folders of tests, such as __test__/bucket.`)
/** @param {RegExp} pattern */
const hasChanged = (pattern) => changed.some((path) => pattern.test(path))

function testFiles() {
  const own = changed.filter((path) => /\.test\.(ts|mjs)$/.test(path) && existsSync(root + path))
  const store = named.length === 0 && hasChanged(/^(src\/|index\.ts)/) ? STORE_TESTS : []
  return [UNIT_TESTS, '__test__/layers', ...store, ...named, ...own]
}

async function checkPackage() {
  if (!(await step('Build', [process.execPath, 'scripts/build.mjs']))) return
  await allOf([
    step('TypeScript formatting and lints', ['npx', 'biome', 'check', '.']),
    step('Types of the small projects', ['npm', 'run', 'typecheck:small']),
    testTypes(),
    checkPlatform(),
  ])
  await testTypeScript('TypeScript tests', {
    projects: [...PROJECTS.main, ...PROJECTS.simulation],
    files: testFiles(),
  })
}

async function checkEngine() {
  await step('Rust formatting and lints', ['npm', 'run', 'lint:rust'])
  await testRust('Rust tests: units', unitTests())
  const modules = changed
    .filter((path) => existsSync(root + path))
    .flatMap((path) => /^crates\/core\/tests\/engine\/(?!main\.rs)(\w+)/.exec(path)?.[1] ?? [])
  if (modules.length === 0) return
  const filters = modules.map((name) => `${name}::`)
  await testRust('Rust tests: changed', [...unoptimised(), '--test', 'engine', '--', ...filters])
}

await runSteps(() => allOf([checkPackage(), hasChanged(/^(crates\/|Cargo\.)/) && checkEngine()]))
