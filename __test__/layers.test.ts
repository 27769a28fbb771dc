// Every import points down, in the package and in the engine. The tables are those of docs/internals/README.md.
import { readdirSync, readFileSync } from 'node:fs'
import { posix } from 'node:path'
import { expect, test } from 'vitest'

const page = readFileSync('docs/internals/README.md', 'utf8')

/** Returns the row of each part in the table under a heading. The top row is 0. */
function rowsUnder(heading: string): Map<string, number> {
  const section = page.split(`\n### ${heading}\n`)[1]?.split(/(?<=\|)\n\n/)[0] ?? ''
  const cells = [...section.matchAll(/^\| (`.*?) \|/gm)].map(([, cell = '']) => cell)
  return new Map(
    cells.flatMap((cell, row) =>
      [...cell.matchAll(/`(.*?)`/g)].map(([, part = '']) => [part, row]),
    ),
  )
}

const filesIn = (folder: string, ending: string): string[] =>
  readdirSync(folder, { recursive: true })
    .map((path) => String(path).replaceAll('\\', '/'))
    .filter((path) => path.endsWith(ending))

interface Import {
  readonly file: string
  readonly from: string
  readonly to: string
}

/** Lists the imports that point up or sideways, or involve a part that the table lacks. */
const violations = (rows: Map<string, number>, imports: Import[]): string[] =>
  imports
    .filter(({ from, to }) => from !== to && !((rows.get(from) ?? NaN) < (rows.get(to) ?? NaN)))
    .map(({ file, to }) => `${file} imports ${to}`)

function packageImports(parts: string[]): Import[] {
  const partOf = (path: string): string =>
    parts
      .filter((part) => (part.endsWith('/') ? path.startsWith(part) : path === part))
      .sort((one, other) => other.length - one.length)[0] ?? path.replace('../', '')
  return [...filesIn('src', '.ts'), '../index.ts'].flatMap((file) => {
    const text = readFileSync(posix.join('src', file), 'utf8')
    return [...text.matchAll(/(?:from |import |import\()'(\.[^']*)\.js'/g)].map(([, path]) => {
      const target = posix.relative('src', posix.join('src', file, '..', `${path}.ts`))
      return { file, from: partOf(file), to: partOf(target) }
    })
  })
}

/** Returns the first names of the paths that follow `crate::`, also of `crate::{a::b, c}`. */
function namesAfterCrate(text: string): string[] {
  return [...text.matchAll(/\bcrate::(\w+|\{[^;]*;)/g)].flatMap(([, path = '']) => {
    let flat = path.replace(/^\{/, '')
    while (/\{[^{}]*\}/.test(flat)) flat = flat.replace(/\{[^{}]*\}/g, '')
    return flat.split(',').flatMap((one) => /\w+/.exec(one) ?? [])
  })
}

function engineImports(): Import[] {
  const files = filesIn('crates/core/src', '.rs').filter((file) => file !== 'lib.rs')
  return files.flatMap((file) => {
    const text = readFileSync(`crates/core/src/${file}`, 'utf8').replace(/\/\/.*/g, '')
    const [from = ''] = file.split(/[/.]/)
    const up = 'super::'.repeat(file.replace('/mod.rs', '').split('/').length)
    const [code = ''] = text.split(/^#\[cfg\(test\)\]\nmod tests \{/m)
    const absolute = code.replaceAll(new RegExp(`^use ${up}`, 'gm'), 'use crate::')
    return namesAfterCrate(absolute).map((to) => ({ file, from, to }))
  })
}

test('every import of the package points down', () => {
  const rows = rowsUnder('The package')
  const imports = packageImports([...rows.keys()])
  expect(violations(rows, imports)).toEqual([])
  expect(new Set(imports.flatMap(({ from, to }) => [from, to]))).toEqual(new Set(rows.keys()))
  const ofCore = imports.filter(({ from }) => from === 'core/').map(({ to }) => to)
  expect(new Set(ofCore)).toEqual(new Set(['core/', 'types/']))
})

/** Returns the files that loading a file loads. Types are not loaded, and the main entry is a bundle of its own. */
function loadedBy(entry: string): Set<string> {
  const loaded = new Set([entry])
  for (const file of loaded) {
    const text = readFileSync(posix.join('src', file), 'utf8')
    for (const [, path] of text.matchAll(
      /^(?:import|export) (?!type )[^']*?from '(\.[^']*)\.js'/gm,
    )) {
      const target = posix.join(file, '..', `${path}.ts`)
      if (target !== '../index.ts') loaded.add(target)
    }
  }
  return loaded
}

test.each([
  ...['client', 'emmett', 'proof', 'sql', 'testing'].map((name) => `${name}/index.ts`),
  ...['nats', 'postgres'].map((name) => `cluster/journals/${name}.ts`),
])('the separate entry %s loads no second copy of the store', (entry) => {
  const ofStore = ['store.ts', 'core/addon/binding.ts', 'core/context.ts']
  expect(loadedBy('store.ts').isSupersetOf(new Set(ofStore))).toBe(true)
  expect([...loadedBy(entry)].filter((file) => ofStore.includes(file))).toEqual([])
})

test('every part that has a part.ts is listed, and that file says what the part does', () => {
  const listed = readFileSync('src/open/parts.ts', 'utf8')
  const parts = filesIn('src', '/part.ts').filter((file) => file !== 'core/part.ts')
  expect(parts).toContain('folds/part.ts')
  for (const file of parts) {
    expect(listed).toContain(`'../${file.replace(/ts$/, 'js')}'`)
    expect(readFileSync(`src/${file}`, 'utf8')).toMatch(/^\/\/ \w/)
  }
})

test('the files of the package import each other without a cycle', () => {
  const folder = 'src'
  const importsOf = (file: string): string[] =>
    [...readFileSync(posix.join(folder, file), 'utf8').matchAll(/from '(\.[^']*)\.js'/g)].map(
      ([, path]) => posix.join(file, '..', `${path}.ts`),
    )
  const left = new Map(filesIn(folder, '.ts').map((file) => [file, importsOf(file)]))
  // Only the files that lead into a cycle are never removed.
  for (let size = Infinity; left.size < size;) {
    size = left.size
    for (const [file, imports] of left) if (!imports.some((one) => left.has(one))) left.delete(file)
  }
  expect([...left.keys()]).toEqual([])
})

test('each exported type of the package has a name of its own', () => {
  // binding.ts must declare the types of the addon's classes again, because it exports their constructors.
  const classes = /^export type (\w+) = generated\.\1$/gm
  const names = filesIn('src', '.ts').flatMap((file) => {
    const text = readFileSync(posix.join('src', file), 'utf8').replace(classes, '')
    const declarations = text.matchAll(/^export (?:abstract )?(?:interface|type|class) (\w+)/gm)
    return [...declarations].map(([, name]) => name)
  })
  expect(names).toContain('Store')
  expect(names.filter((name, index) => names.indexOf(name) !== index)).toEqual([])
})

test('every import of the engine points down', () => {
  const rows = rowsUnder('The engine')
  const imports = engineImports()
  expect(violations(rows, imports)).toEqual([])
  expect(new Set(imports.flatMap(({ from, to }) => [from, to]))).toEqual(new Set(rows.keys()))
})
