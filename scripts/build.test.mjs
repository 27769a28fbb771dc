// Builds and packages must match the current sources. The compilers are replaced by stubs that record their calls.
import { spawnSync } from 'node:child_process'
import {
  cpSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  writeFileSync,
} from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterEach, beforeEach, expect, test } from 'vitest'
import { root } from './run.mjs'

let clone

const put = (name, text) => writeFileSync(join(clone, name), text)

/** Runs a script, and returns its exit status and the compilers that ran. */
function run(script, ...args) {
  rmSync(join(clone, 'ran'), { force: true, recursive: true })
  mkdirSync(join(clone, 'ran'))
  const PATH = `${clone}/node_modules/.bin:${process.env.PATH}`
  const env = { ...process.env, PATH, CARGO_TARGET_DIR: 'target' }
  const options = { cwd: clone, env, encoding: 'utf8' }
  const { status, stderr } = spawnSync(
    process.execPath,
    [`scripts/${script}.mjs`, ...args],
    options,
  )
  return { status, ran: readdirSync(join(clone, 'ran')).sort(), ...(stderr && { stderr }) }
}

beforeEach(() => {
  clone = mkdtempSync(join(tmpdir(), 'tetralog-build-'))
  cpSync(join(root, 'scripts'), join(clone, 'scripts'), { recursive: true })
  cpSync(join(root, 'Cargo.toml'), join(clone, 'Cargo.toml'))
  for (const folder of ['src', 'crates/core/src', 'node_modules/.bin']) {
    mkdirSync(join(clone, folder), { recursive: true })
  }
  const { napi } = JSON.parse(readFileSync(join(root, 'package.json'), 'utf8'))
  put('package.json', JSON.stringify({ exports: {}, napi }))
  put('src/store.ts', '1')
  put('crates/core/src/lib.rs', '1')
  const tool = (name, script) =>
    writeFileSync(join(clone, 'node_modules/.bin', name), `#!/bin/sh\n${script}`, { mode: 0o755 })
  tool('cargo', 'echo 9.9')
  // These arguments are the profile and the output folder.
  tool('napi', 'touch ran/$6; echo "$TETRALOG_BUILT_FROM" > $8/tetralog.node')
  tool('tsc', 'touch ran/tsc; mkdir -p dist && touch dist/index.js')
  tool('rolldown', `echo '{ "path": "dist/index.js" }' > dist/bundles.jsonl`)
})

afterEach(() => rmSync(clone, { recursive: true }))

test('only what is out of date is built again', () => {
  expect(run('build')).toEqual({ status: 0, ran: ['quick', 'tsc'] })
  expect(run('build')).toEqual({ status: 0, ran: [] })
  put('src/store.ts', '2')
  put('dist/gone.js', 'of a source that was removed')
  expect(run('build')).toEqual({ status: 0, ran: ['tsc'] })
  expect(readdirSync(join(clone, 'dist'))).not.toContain('gone.js')
  put('crates/core/src/new.rs', '')
  expect(run('build')).toEqual({ status: 0, ran: ['quick'] })
})

test('a package gets an optimised addon, which the clone then uses too', () => {
  run('build')
  expect(run('prepack')).toEqual({ status: 0, ran: ['release'] })
  expect(run('build')).toEqual({ status: 0, ran: [] })
  expect(run('prepack')).toEqual({ status: 0, ran: [] })
  expect(run('build', '--symbols')).toEqual({ status: 0, ran: ['release'] })
  put('src/store.ts', '2')
  expect(run('prepack')).toEqual({ status: 0, ran: ['release', 'tsc'] })
})

test('an old addon of another system is not packed, and does not keep the clone from working', () => {
  put('tetralog.freebsd-x64.node', 'old')
  expect(run('build').status).toBe(0)
  const stderr = expect.stringMatching(/freebsd-x64\.node: run "npm run build:all"/)
  expect(run('prepack')).toEqual({ status: 1, ran: [], stderr })
})

test('an unknown platform is refused with the list of known ones', () => {
  const stderr = expect.stringMatching(/^There is no platform mac, only linux-x64-gnu, .*\.\n$/)
  expect(run('build-all', 'mac')).toEqual({ status: 1, ran: [], stderr })
})
