// @ts-check
// Where the generators find the package, and its entry points.
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'

export const root = fileURLToPath(new URL('../..', import.meta.url))
export const docs = join(root, 'docs')

/** @typedef {Map<string, string>} Files The text of generated files, by their paths below docs/. */

/** @type {{ name: string, exports: Record<string, string | { types?: { default: string } }> }} */
const manifest = JSON.parse(readFileSync(join(root, 'package.json'), 'utf8'))

/** The entry points of package.json, with the main one first: `name` is what users import, and `id` names its files. */
export const ENTRIES = Object.entries(manifest.exports).flatMap(([subpath, target]) => {
  if (typeof target === 'string' || target.types === undefined) return []
  const name = manifest.name + subpath.slice(1)
  return [{ name, id: name.replace(/.*\//, ''), declarations: join(root, target.types.default) }]
})

/** The settings with which TypeDoc and API Extractor read the built declarations. */
export const COMPILER_OPTIONS = {
  target: 'esnext',
  module: 'nodenext',
  lib: ['esnext'],
  types: ['node'],
  strict: true,
  skipLibCheck: true,
}
