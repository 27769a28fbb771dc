// A stale or unfinished cache must never make a run pass.
import { execFileSync } from 'node:child_process'
import {
  existsSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  utimesSync,
  writeFileSync,
} from 'node:fs'
import { tmpdir } from 'node:os'
import { dirname, join } from 'node:path'
import { afterEach, beforeEach, expect, test, vi } from 'vitest'
import { cached, compilerInputs, pruneCache } from './cache.mjs'
import { copyDependencies } from './dependencies.mjs'

let home

beforeEach(() => {
  home = mkdtempSync(join(tmpdir(), 'tetralog-cache-'))
  vi.stubEnv('XDG_CACHE_HOME', home)
})

afterEach(() => {
  vi.unstubAllEnvs()
  rmSync(home, { recursive: true })
})

const fillWith = (text) => (folder) => writeFileSync(join(folder, 'file'), text)
const contentOf = async (entry) => readFileSync(join(await entry, 'file'), 'utf8')

test('an entry is used again only for the same inputs', async () => {
  expect(await contentOf(cached('tool', ['1.0'], fillWith('first')))).toBe('first')
  expect(await contentOf(cached('tool', ['1.0'], fillWith('second')))).toBe('first')
  expect(await contentOf(cached('tool', ['1.1'], fillWith('third')))).toBe('third')
})

test("the compiler's flags are inputs", () => {
  const before = compilerInputs()
  vi.stubEnv('RUSTFLAGS', '-Copt-level=1')
  expect(compilerInputs()).not.toEqual(before)
})

test('an entry that failed halfway is not kept', async () => {
  const failing = cached('tool', [], (folder) => {
    fillWith('half')(folder)
    throw new Error('no space')
  })
  await expect(failing).rejects.toThrow('no space')
  expect(readdirSync(join(home, 'tetralog'))).toEqual([])
  expect(await contentOf(cached('tool', [], fillWith('whole')))).toBe('whole')
})

test('an entry that has lost a file is filled again', async () => {
  rmSync(join(await cached('tool', [], fillWith('first')), 'file'))
  expect(await contentOf(cached('tool', [], fillWith('second')))).toBe('second')
})

test('two runs that fill one entry both get the one that was finished first', async () => {
  const slower = cached('tool', [], async (folder) => {
    await cached('tool', [], fillWith('faster'))
    fillWith('slower')(folder)
  })
  expect(await contentOf(slower)).toBe('faster')
})

test('only entries that have not been used for long are removed', async () => {
  const entries = [await cached('used', [], () => {}), await cached('unused', [], () => {})]
  for (const entry of entries) utimesSync(entry, 0, 0)
  await cached('used', [], () => {})
  pruneCache()
  expect(entries.map(existsSync)).toEqual([true, false])
})

test('Cargo reuses copied dependencies, but compiles our crates even if their sources look older', {
  tags: 'slow',
}, () => {
  const put = (path, text) => {
    mkdirSync(dirname(join(home, path)), { recursive: true })
    writeFileSync(join(home, path), text)
    utimesSync(join(home, path), 1, 1)
  }
  const manifest = (name) => `[package]\nname = "${name}"\nedition = "2024"\n`
  put('library/Cargo.toml', manifest('library'))
  put('library/src/lib.rs', '')
  put('own/Cargo.toml', `${manifest('tetralog-own')}[dependencies]\nlibrary.path = "../library"`)
  put('own/src/lib.rs', '')
  const compiledIn = (target) => {
    const args = [
      'check',
      '--offline',
      '--quiet',
      '--message-format=json',
      '--target-dir',
      join(home, target),
    ]
    const lines = execFileSync('cargo', args, { cwd: join(home, 'own'), encoding: 'utf8' })
      .trim()
      .split('\n')
    return lines
      .map((line) => JSON.parse(line))
      .flatMap(({ fresh, target }) => (fresh === false ? target.name : []))
  }
  expect(compiledIn('first')).toEqual(['library', 'tetralog_own'])
  copyDependencies(join(home, 'first'), join(home, 'second'))
  expect(compiledIn('second')).toEqual(['tetralog_own'])
})
