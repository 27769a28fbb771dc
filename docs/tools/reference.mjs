// @ts-check
// Generates the reference from the built package, so that each fact is written once, beside its code. The results are
// committed: the manual is then complete in the repository, and a change to the public types shows in a pull request's diff.
//
// With `--check` it writes nothing, and fails if a committed file is out of date.
import { existsSync, mkdirSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { parseArgs } from 'node:util'
import { docs, ENTRIES } from './project.mjs'

/** The folders that hold only generated files, so that any other file in them is stale. */
const GENERATED_FOLDERS = ['reference/api', 'api-reports']
const MAX_SHOWN_LINES = 6

const { values } = parseArgs({ options: { check: { type: 'boolean' } } })

if (!ENTRIES.every(({ declarations }) => existsSync(declarations))) {
  console.error('The package is not built: run "npm run build" in the root of the repository.')
  process.exit(1)
}

// These import dist/, so they are loaded only after the check above.
const files = new Map([
  ...(await import('./commands.mjs')).commandPages(),
  ...(await import('./routes.mjs')).routePages(),
  ...(await (await import('./api-pages.mjs')).apiPages()),
  ...(await import('./api-reports.mjs')).apiReports(),
])

const changed = [...files].filter(([path, text]) => committed(path) !== text)
const stale = GENERATED_FOLDERS.filter((folder) => existsSync(join(docs, folder)))
  .flatMap((folder) => readdirSync(join(docs, folder)).map((name) => `${folder}/${name}`))
  .filter((path) => !files.has(path))

if (!values.check) {
  for (const path of stale) rmSync(join(docs, path), { recursive: true })
  for (const [path, text] of changed) {
    mkdirSync(dirname(join(docs, path)), { recursive: true })
    writeFileSync(join(docs, path), text)
  }
  console.log(`${files.size} generated files: ${changed.length} written, ${stale.length} removed.`)
} else if (changed.length + stale.length === 0) {
  console.log(`All ${files.size} generated files are up to date.`)
} else {
  for (const [path, text] of changed) console.error(describeChange(path, text))
  for (const path of stale) console.error(`docs/${path} is no longer generated.`)
  if (changed.some(([path]) => path.startsWith('api-reports/')))
    console.error('\nThe public types have changed. If you intended that, add it to CHANGELOG.md.')
  console.error(
    '\nRun "npm run build" and "npm run reference --prefix docs", and commit the result.',
  )
  process.exitCode = 1
}

/** @param {string} path */
function committed(path) {
  if (!existsSync(join(docs, path))) return undefined
  return readFileSync(join(docs, path), 'utf8').replaceAll('\r\n', '\n')
}

/**
 * Names a file that is out of date, with the first lines that only one of its two versions has.
 *
 * @param {string} path
 * @param {string} text
 */
function describeChange(path, text) {
  const [before, after] = [committed(path)?.split('\n'), text.split('\n')]
  if (before === undefined) return `docs/${path} is missing.`
  /** @type {(sign: string, lines: string[], others: Set<string>) => string[]} */
  const only = (sign, lines, others) =>
    lines
      .filter((line) => !others.has(line))
      .slice(0, MAX_SHOWN_LINES)
      .map((line) => `  ${sign} ${line}`)
  return [
    `docs/${path} is out of date.`,
    ...only('-', before, new Set(after)),
    ...only('+', after, new Set(before)),
  ].join('\n')
}
