// @ts-check
// Decides which files of dist/ are in the package: the bundles, and the type declarations that the public entries import.
// The compiled modules beside them are only for tests, benchmarks and the manual's tools.
import { appendFileSync, readFileSync, writeFileSync } from 'node:fs'
import { dirname, join, relative, resolve } from 'node:path'
import { root } from './run.mjs'

/** @import { Plugin } from 'rolldown' */

/** Has a line of JSON for each bundle. */
const RECORD = `${root}dist/bundles.jsonl`

/**
 * Records each file that the bundler writes, and the modules whose code it contains.
 *
 * @type {Plugin}
 */
export const recordBundles = {
  name: 'record',
  writeBundle({ dir, file = '' }, outputs) {
    for (const output of Object.values(outputs)) {
      const path = resolve(dir ?? dirname(file), output.fileName)
      const modules = Object.entries(output.type === 'chunk' ? output.modules : {})
        .filter(([, { renderedLength }]) => renderedLength > 0)
        .map(([id]) => relative(root, id))
      appendFileSync(RECORD, `${JSON.stringify({ path: relative(root, path), modules })}\n`)
    }
  },
}

/** @returns {{ path: string, modules: string[] }[]} */
const bundles = () =>
  readFileSync(RECORD, 'utf8')
    .trim()
    .split('\n')
    .map((line) => JSON.parse(line))

/** Returns the folders of the npm packages whose code is in a bundle. */
export function bundledPackageFolders() {
  const folders = bundles()
    .flatMap(({ modules }) => modules)
    .flatMap((path) => /^.*node_modules\/(?:@[^/]+\/)?[^/]+/.exec(path.replaceAll('\\', '/')) ?? [])
  return [...new Set(folders)].map((folder) => join(root, folder))
}

/** Returns the declarations of the public entries, and all that those import. */
function publicDeclarations() {
  const { exports } = JSON.parse(readFileSync(`${root}package.json`, 'utf8'))
  const entries = Object.values(exports).flatMap(({ types = {} }) => Object.values(types))
  const paths = new Set(entries.map((path) => join(root, path)))
  for (const path of paths) {
    const imports = readFileSync(path, 'utf8').matchAll(
      /\b(?:from |import[ (])['"](\.[^'"]*)\.js['"]/g,
    )
    for (const [, name] of imports) paths.add(join(dirname(path), `${name}.d.ts`))
  }
  return [...paths]
}

/** Writes dist/.npmignore, which leaves out every file that it does not name. */
export function writeShippedList() {
  const paths = [...bundles().map(({ path }) => join(root, path)), ...publicDeclarations()]
  const lines = paths.map((path) => `!/${relative(`${root}dist`, path).replaceAll('\\', '/')}`)
  writeFileSync(`${root}dist/.npmignore`, `${['*', '!*/', ...lines.sort()].join('\n')}\n`)
}
