// A release, published to a registry that the test starts, and installed from there.
import { type ChildProcess, spawn } from 'node:child_process'
import { copyFileSync, cpSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { createRequire } from 'node:module'
import { createServer } from 'node:net'
import { join } from 'node:path'
import { afterAll, beforeAll, expect, test, vi } from 'vitest'
import { addonOf, ownPlatform, packageOf, platforms } from '../../../scripts/platforms/list.mjs'
import { pack, printed, project, removeProjects, root, run, tool } from '../projects.js'
import { cloneWith, commit, markAsBuilt, settingsFor, variablesFor } from './releases.js'

vi.setConfig({ testTimeout: 300_000 })

let server: ChildProcess
/** A file of settings for npm and pnpm, which names the test's registry and a user there. */
let settings: string
/** The same settings for a program that calls npm. */
let variables: string[]
let clone: string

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
  settings = settingsFor(registry, token)
  variables = await variablesFor(registry, token)
}

const release = () => run(clone, 'env', ...variables, process.execPath, 'scripts/release.mjs')

beforeAll(async () => {
  await startRegistry()
  const tracked = (await run(root, 'git', 'ls-tree', '--name-only', 'HEAD')).trim().split('\n')
  // Without the Rust sources, no addon counts as built until it is marked.
  const sources = tracked.filter((name) => name !== 'crates')
  clone = cloneWith([...sources, 'dist'])
  const addon = addonOf({ name: ownPlatform() })
  cpSync(join(root, addon), join(clone, 'target/artifacts', addon))
  await commit(clone)
  await expect(release()).rejects.toThrow('Nothing was published: run "npm run build:all"')
  await markAsBuilt(clone)
  await release()
}, 600_000)
afterAll(() => {
  server.kill()
  removeProjects()
})

/** Makes a project, and installs the release in it with this command. */
async function install(command: string, ...args: string[]) {
  const folder = project()
  copyFileSync(settings, join(folder, '.npmrc'))
  await run(folder, 'env', ...variables, command, ...args, 'tetralog')
  return folder
}

test('a finished release can be repeated', async () => {
  expect((await release()).match(/is published already/g)).toHaveLength(8)
})

test('the main package has the files of the package file, except addons and dependencies', async () => {
  const filesIn = async (file: string) =>
    (await run(root, 'tar', '-tf', file)).split('\n').toSorted()
  const folder = project()
  const name = await run(folder, 'env', ...variables, 'npm', 'pack', 'tetralog')
  const expected = (await filesIn(await pack())).filter(
    (path) => !/\.node$|\/node_modules\//.test(path),
  )
  expect(await filesIn(join(folder, name.trim()))).toEqual(expected)
})

test.each(platforms)('$name gets its own addon, and no other', async (platform) => {
  const { os, cpu, libc } = platform
  const system = [`--os=${os}`, `--cpu=${cpu}`, `--libc=${libc === 'musl' ? libc : 'glibc'}`]
  const modules = join(await install('npm', 'install', ...system), 'node_modules')
  const addon = join(modules, packageOf(platform))
  expect(readdirSync(join(addon, '..'))).toEqual([`tetralog-${platform.name}`])
  expect(readdirSync(addon).toSorted()).toEqual([
    ...['LICENSE', 'README.md', 'THIRD-PARTY-NOTICES.txt', 'package.json'],
    addonOf(platform),
  ])
  expect(readFileSync(join(addon, 'README.md'), 'utf8')).toContain('Install `tetralog`')
  const read = (folder: string) => JSON.parse(readFileSync(join(folder, 'package.json'), 'utf8'))
  const { files, ...committed } = read(join(root, 'npm', platform.name))
  expect(read(addon)).toEqual({ ...committed, gitHead: expect.any(String) })
})

test.each(['npm', 'pnpm'])(
  'a release that %s has installed runs without Rust, also in a bundle and from its traced files',
  async (manager) => {
    const folder = await (manager === 'npm'
      ? install('npm', 'install')
      : install(process.execPath, await tool('pnpm', '12', 'bin/pnpm.mjs'), 'add'))
    expect(await run(folder, process.execPath, 'example.mjs')).toBe(printed)
    const drill = ['node_modules/tetralog/drill/main.mjs', 'renamed']
    expect(await run(folder, process.execPath, ...drill)).toMatch(/^1 passed, 0 failed$/m)

    rmSync(join(folder, 'shop'), { recursive: true })
    const bundle = ['example.mjs', '--platform', 'node', '--file', 'out/example.mjs']
    await run(folder, `${root}node_modules/.bin/rolldown`, ...bundle)
    expect(await run(folder, process.execPath, 'out/example.mjs')).toBe(printed)

    const tracer = await tool('@vercel/nft', '1', 'out/index.js')
    const { nodeFileTrace } = createRequire(import.meta.url)(tracer)
    const { fileList } = await nodeFileTrace([join(folder, 'example.mjs')], { base: folder })
    const deployed = project()
    for (const file of fileList)
      cpSync(join(folder, file), join(deployed, file), { verbatimSymlinks: true, recursive: true })
    expect(await run(deployed, process.execPath, 'example.mjs')).toBe(printed)
  },
)
