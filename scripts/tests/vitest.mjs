// @ts-check
// Turns a selection of TypeScript tests into a call of vitest on some system, and reads its report.
import { readdirSync, readFileSync } from 'node:fs'
import { root } from '../run.mjs'
import { leftOutOn } from '../systems/left-out.mjs'
import { withTests } from '../totals.mjs'
import { TAGS } from './selection.mjs'

/**
 * @typedef {object} Selection
 * @property {readonly string[]} projects
 * @property {readonly string[]} [files] Parts of the paths of test files.
 * @property {boolean} [tagged] Selects only the tests with a tag, or only those without one.
 */

/** Returns the paths of all test files, relative to the project's root. */
export const testFiles = () =>
  ['__test__', 'benchmark', 'examples', 'scripts']
    .flatMap((folder) =>
      readdirSync(root + folder, { recursive: true, encoding: 'utf8' }).map(
        (name) => `${folder}/${name.replaceAll('\\', '/')}`,
      ),
    )
    .filter((path) => /\.test\.(ts|mjs)$/.test(path) && !path.includes('/node_modules/'))

/**
 * Lists the files that remain, because vitest's flag --exclude does not reach projects.
 *
 * @param {readonly string[]} selected
 * @param {readonly string[]} excluded
 */
function filesWithout(selected, excluded) {
  if (excluded.length === 0) return selected
  const remaining = testFiles()
    .filter((path) => selected.length === 0 || selected.some((part) => path.includes(part)))
    .filter((path) => !excluded.includes(path))
  // Without any filter, vitest would run every file.
  return remaining.length > 0 ? remaining : ['no-such-file']
}

/**
 * Returns the arguments of Node.js that run the selected tests, without those that are left out on a system.
 *
 * @param {string} system
 * @param {Selection} selection
 * @param {string} report The path to which vitest writes its report.
 */
export function vitestArguments(system, { projects, files = [], tagged }, report) {
  const leftOut = leftOutOn(system)
  const anyTag = `(${TAGS.map(({ name }) => name).join(' or ')})`
  const tagFilters = [
    ...(tagged === undefined ? [] : [tagged ? anyTag : `not ${anyTag}`]),
    ...leftOut.flatMap(({ tags = [] }) => tags.map((tag) => `not ${tag}`)),
  ]
  const excluded = leftOut.flatMap(({ files = [] }) => files)
  const names = leftOut.flatMap(({ tests = [] }) => tests)
  const anyName = names.map((name) => name.replace(/[^\w ]/g, '\\$&')).join('|')
  return [
    ...['node_modules/vitest/vitest.mjs', 'run', ...filesWithout(files, excluded)],
    ...projects.map((name) => `--project=${name}`),
    ...(tagFilters.length > 0 ? [`--tags-filter=${tagFilters.join(' and ')}`] : []),
    ...(names.length > 0 ? [`--testNamePattern=^(?!.*(${anyName}))`] : []),
    ...['--reporter=json', `--outputFile.json=${report}`],
  ]
}

/**
 * Reads a report without the tests that the selection's tags exclude, which vitest reports as skipped.
 *
 * @param {string} path
 * @param {Selection} selection
 */
export function readReport(path, { tagged }) {
  /** @param {{ tags: string[] }} test */
  const isSelected = ({ tags }) => tagged === undefined || tagged === tags.length > 0
  return withTests(JSON.parse(readFileSync(path, 'utf8')), isSelected)
}
