// The package file has exactly the code and the declarations that its entries need.
import { existsSync, readdirSync, readFileSync } from 'node:fs'
import { isBuiltin } from 'node:module'
import { join, posix } from 'node:path'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { bundledPackageFolders } from '../../scripts/shipped.mjs'
import { pack, project, removeProjects, root, run } from './projects.js'

const manifest = JSON.parse(readFileSync(`${root}package.json`, 'utf8'))
const entries = Object.values<{ default: string; types?: object }>(manifest.exports).filter(
  ({ types }) => types !== undefined,
)

let folder: string
beforeAll(async () => {
  const parent = project()
  await run(parent, 'tar', '-xzf', await pack())
  folder = join(parent, 'package')
}, 180_000)
afterAll(removeProjects)

const shipped = (): string[] =>
  readdirSync(join(folder, 'dist'), { recursive: true, withFileTypes: true })
    .filter((entry) => entry.isFile())
    .map((entry) => join(entry.parentPath, entry.name).slice(folder.length + 1))
    .map((path) => path.replaceAll('\\', '/'))

const isDeclaration = (path: string): boolean => /\.d\.c?ts$/.test(path)

/** Follows the imports of files. Returns the files of dist/ that it has reached, and the other packages that they name. */
function reachedFrom(starts: string[]) {
  const files = new Set(starts.map((path) => posix.normalize(path)))
  const packages = new Set<string>()
  for (const file of files) {
    expect(existsSync(join(folder, file)), `${file} is imported`).toBe(true)
    const code = readFileSync(join(folder, file), 'utf8').replace(/^\s*(\/\/|\/?\*).*/gm, '')
    const imports =
      /(?:^(?:import|export|\})[^'"\n]* from |^import |(?<![.\w])import\(|require\()['"]([^'"\n]+)['"]/gm
    for (const [, name = ''] of code.matchAll(imports)) {
      const path = posix.join(file, '..', name)
      if (name.startsWith('.')) files.add(isDeclaration(file) ? path.replace(/js$/, 'd.ts') : path)
      else if (!isBuiltin(name)) packages.add(name)
    }
  }
  return { files: [...files].filter((path) => path.startsWith('dist/')), packages: [...packages] }
}

test('the code is what the entries, the command and the threads load, and needs only the optional peers', () => {
  const threads = readFileSync(`${root}src/threads/starting.ts`, 'utf8').match(/dist\/[\w/-]+\.js/g)
  const { files, packages } = reachedFrom([
    ...entries.map((entry) => entry.default),
    manifest.bin.tetralog,
    ...(threads ?? []),
    'dist/chunks/ws.cjs',
  ])
  const code = shipped().filter((path) => !isDeclaration(path))
  expect(code.sort()).toEqual(files.sort())
  expect(packages.sort()).toEqual(Object.keys(manifest.peerDependencies))
})

test('the declarations are those that the entries import, and need no other package', () => {
  const { files, packages } = reachedFrom(entries.flatMap(({ types = {} }) => Object.values(types)))
  expect(shipped().filter(isDeclaration).sort()).toEqual(files.sort())
  expect(packages).toEqual([])
})

test('the notices name every npm package whose code is in a bundle', () => {
  const names = bundledPackageFolders().map(
    (place) => JSON.parse(readFileSync(join(place, 'package.json'), 'utf8')).name,
  )
  expect(names).toEqual(expect.arrayContaining(['@noble/hashes', 'jose', 'ws']))
  const notices = readFileSync(join(folder, 'THIRD-PARTY-NOTICES.txt'), 'utf8')
  expect(names.filter((name) => !notices.includes(`\n${name} (`))).toEqual([])
})
