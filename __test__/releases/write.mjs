// Lets a built release write the fixtures that it does not have yet. See ../fixtures/README.md.
//
//   node __test__/releases/write.mjs path/to/the/release [name]
import { spawnSync } from 'node:child_process'
import { existsSync, mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { syncBuiltinESMExports } from 'node:module'
import os from 'node:os'
import { join, resolve } from 'node:path'
import { fileURLToPath, pathToFileURL } from 'node:url'
import { pack } from './archive.mjs'
import { featuresOf } from './features.mjs'
import { HISTORIES } from './writing/histories.mjs'
import { STORES } from './writing/stores.mjs'

/** Formats readings with one line for each item of a list. */
function textOf(readings) {
  const members = Object.entries(readings).map(([name, value]) =>
    Array.isArray(value) && value.length > 0
      ? `"${name}": [\n${value.map((item) => `  ${JSON.stringify(item)}`).join(',\n')}\n]`
      : `"${name}": ${JSON.stringify(value)}`,
  )
  return `{\n${members.join(',\n')}\n}\n`
}

async function write(path, givenName) {
  // A lease must never seem to belong to a process of the machine that runs the tests.
  os.hostname = () => 'fixture.invalid'
  syncBuiltinESMExports()

  const { version, exports } = JSON.parse(readFileSync(join(path, 'package.json'), 'utf8'))
  const importFile = (file) => import(pathToFileURL(resolve(path, file)).href)
  const name = givenName ?? version
  const release = {
    ...(await importFile('dist/index.js')),
    entry: resolve(path, 'dist/index.js'),
    has: featuresOf(name),
    load: (entry) => importFile(exports[`./${entry}`].default),
  }
  const target = fileURLToPath(new URL(`../fixtures/releases/${name}`, import.meta.url))
  mkdirSync(target, { recursive: true })
  const own = [
    ...STORES.filter(([, feature]) => release.has(feature)),
    ...HISTORIES.filter(([, writer]) => writer === name),
  ]
  for (const [fill] of own) {
    const file = join(
      target,
      fill.name.replace(/[A-Z]/g, (one) => `-${one.toLowerCase()}`),
    )
    if (existsSync(`${file}.br`)) continue
    const [folder, scratch] = [0, 1].map(() => mkdtempSync(join(os.tmpdir(), 'tetralog-fixture-')))
    writeFileSync(`${file}.json`, textOf((await fill(folder, { ...release, scratch })) ?? {}))
    writeFileSync(`${file}.br`, pack(folder))
    for (const one of [folder, scratch]) rmSync(one, { recursive: true })
    console.log(`Wrote ${name}/${fill.name}.`)
  }
}

const [path, name] = process.argv.slice(2)
if (path === undefined) throw new Error('Pass the folder of a built release.')
if (process.env.FAKETIME) await write(path, name)
else {
  // The release runs in 2020, so that its timers, retries and leases are long overdue on any day that a test runs.
  const command = [
    '2020-01-01 00:00:00 UTC',
    process.execPath,
    '--no-warnings',
    ...process.argv.slice(1),
  ]
  const { status, error } = spawnSync('faketime', ['-m', '--exclude-monotonic', ...command], {
    stdio: 'inherit',
  })
  if (error)
    throw new Error('The command faketime is needed, from the package of that name.', {
      cause: error,
    })
  process.exitCode = status ?? 1
}
