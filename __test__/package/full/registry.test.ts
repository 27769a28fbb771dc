// A release, published to a registry that the test starts, and installed from there.
import { type ChildProcess, spawn } from 'node:child_process'
import { copyFileSync, cpSync, readdirSync, writeFileSync } from 'node:fs'
import { createServer } from 'node:net'
import { basename, join } from 'node:path'
import { afterAll, beforeAll, expect, test, vi } from 'vitest'
import { printed, project, removeProjects, root, run, tool } from '../projects.js'

vi.setConfig({ testTimeout: 300_000 })

let server: ChildProcess
/** A file of settings for npm and pnpm, which names the test's registry and a user there. */
let settings: string
/** The same settings for a program that calls npm. These variables overrule every file of settings. */
let variables: string[]

async function freePort(): Promise<number> {
  const probe = createServer()
  await new Promise<void>((resolve) => probe.listen(0, '127.0.0.1', resolve))
  const address = probe.address()
  await new Promise((resolve) => probe.close(resolve))
  return typeof address === 'object' ? (address?.port ?? 0) : 0
}

/** Starts a registry that knows only what is published to it. */
async function startRegistry() {
  const verdaccio = await tool('verdaccio', '6', 'bin/verdaccio')
  const folder = project()
  const address = `127.0.0.1:${await freePort()}`
  const config = {
    storage: join(folder, 'storage'),
    auth: { htpasswd: { file: join(folder, 'users') } },
    uplinks: {},
    packages: { '**': { access: '$all', publish: '$authenticated' } },
    web: { enable: false },
    log: { type: 'stdout', level: 'warn' },
  }
  writeFileSync(join(folder, 'config.yaml'), JSON.stringify(config))
  server = spawn(process.execPath, [verdaccio, '--config', 'config.yaml', '--listen', address], {
    cwd: folder,
    stdio: 'ignore',
  })
  const registry = `http://${address}/`
  await vi.waitFor(() => fetch(`${registry}-/ping`), { timeout: 60_000, interval: 200 })
  const user = { name: 'test', password: 'only for this test' }
  const response = await fetch(`${registry}-/user/org.couchdb.user:test`, {
    method: 'PUT',
    headers: { 'content-type': 'application/json' },
    body: JSON.stringify(user),
  })
  const { token } = (await response.json()) as { token: string }
  settings = join(folder, 'settings')
  writeFileSync(settings, `registry=${registry}\n//${address}/:_authToken=${token}\naudit=false\n`)
  variables = [`npm_config_registry=${registry}`, `npm_config_userconfig=${settings}`]
}

/** Marks dist/ and the addons of a copy as made for a release of that copy. Addons that are not there become placeholders. */
const MARK = `
import { appendFileSync } from 'node:fs'
import { addonOf, platforms } from './scripts/platforms/list.mjs'
import { addonMark, markDist } from './scripts/sources.mjs'
for (const platform of platforms) appendFileSync(addonOf(platform), addonMark('release'))
markDist()`

/** Copies the files that a release needs, with the addons that are built. */
function releaseFolder() {
  const folder = project()
  const folders = [
    'console',
    'dist',
    'docs',
    'drill',
    'examples',
    'benchmark/results',
    'npm',
    'scripts',
  ]
  const files = [
    'binding.mjs',
    'no-addon.mjs',
    'package.json',
    'README.md',
    'CHANGELOG.md',
    'SECURITY.md',
    'LICENSE',
    'THIRD-PARTY-NOTICES.txt',
  ]
  const built = readdirSync(root).filter((name) => /^tetralog\..*\.node$/.test(name))
  const filter = (path: string) => basename(path) !== 'node_modules'
  for (const name of [...folders, ...files, ...built])
    cpSync(join(root, name), join(folder, name), { recursive: true, filter })
  return folder
}

beforeAll(startRegistry, 180_000)
afterAll(() => {
  server.kill()
  removeProjects()
})

function installed(folder: string): string[] {
  return readdirSync(join(folder, 'node_modules')).filter((name) => name.startsWith('tetralog'))
}

test('a release is installed with the addon for this platform, and without Rust', async () => {
  const folder = releaseFolder()
  const release = () => run(folder, 'env', ...variables, process.execPath, 'scripts/release.mjs')
  await expect(release()).rejects.toThrow('Nothing was published: run "npm run build:all"')
  await run(folder, process.execPath, '--input-type=module', '--eval', MARK)
  await release()
  for (const name of ['aws4', 'jose', 're2js', 'ws'])
    await run(
      folder,
      'env',
      ...variables,
      'npm',
      'publish',
      '--ignore-scripts',
      `${root}node_modules/${name}`,
    )
  expect((await release()).match(/is published already/g)).toHaveLength(8)

  const withNpm = project()
  copyFileSync(settings, join(withNpm, '.npmrc'))
  await run(withNpm, 'npm', 'install', 'tetralog')
  expect(installed(withNpm)).toHaveLength(2)
  for (const name of installed(withNpm))
    expect(readdirSync(join(withNpm, 'node_modules', name))).toContain('THIRD-PARTY-NOTICES.txt')
  expect(readdirSync(join(withNpm, 'node_modules/tetralog'))).not.toContain('scripts')
  expect(await run(withNpm, process.execPath, 'example.mjs')).toBe(printed)
  const drill = ['node_modules/tetralog/drill/main.mjs', 'renamed']
  expect(await run(withNpm, process.execPath, ...drill)).toMatch(/^1 passed, 0 failed$/m)

  const withPnpm = project()
  copyFileSync(settings, join(withPnpm, '.npmrc'))
  const pnpm = await tool('pnpm', '10', 'bin/pnpm.cjs')
  await run(withPnpm, process.execPath, pnpm, 'add', 'tetralog')
  expect(await run(withPnpm, process.execPath, 'example.mjs')).toBe(printed)
})
