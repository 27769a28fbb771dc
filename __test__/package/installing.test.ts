// Each way to install the package, and then the README's first example, as a new user would.
// @module-tag slow
import {
  copyFileSync,
  cpSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs'
import { createRequire } from 'node:module'
import { join } from 'node:path'
import { afterAll, beforeAll, expect, test, vi } from 'vitest'
import { example, pack, printed, project, removeProjects, root, run, tool } from './projects.js'

vi.setConfig({ testTimeout: 180_000 })

/** A project that has installed the packed file. */
let packed: string
let file: string

beforeAll(async () => {
  file = await pack()
  packed = project()
  await run(packed, 'npm', 'install', file)
}, 180_000)
afterAll(removeProjects, 300_000)

test.each(['example.mjs', 'example.mts'])('the packed file runs %s', async (name) => {
  rmSync(join(packed, 'shop'), { recursive: true, force: true })
  writeFileSync(join(packed, name), example)
  expect(await run(packed, process.execPath, name)).toBe(printed)
})

test.runIf(process.platform === 'linux')(
  'an older Node.js is told which one it needs',
  async () => {
    const node = await tool(`node-linux-${process.arch}`, '24', 'bin/node')
    for (const program of ['example.mjs', 'node_modules/.bin/tetralog'])
      await expect(run(packed, node, program)).rejects.toThrow(
        /Tetralog needs Node\.js 26 or newer, but this is 24\..*ERR_DEPENDENCY/s,
      )
  },
)

test("the manual's Dockerfile installs a packed file that lies in the project", async () => {
  const manual = readFileSync(`${root}docs/reference/hosting.md`, 'utf8')
  const [, steps = ''] = /```dockerfile\n([\s\S]*?)\n```/.exec(manual) ?? []
  const service = project()
  mkdirSync(join(service, 'packages'))
  copyFileSync(file, join(service, 'packages/tetralog.tgz'))
  await run(service, 'npm', 'install', './packages/tetralog.tgz')
  // As .dockerignore says.
  rmSync(join(service, 'node_modules'), { recursive: true })
  const image = project()
  for (const [, step = '', rest = ''] of steps.matchAll(/^(COPY|RUN) (.*)$/gm)) {
    if (step === 'COPY') await run(service, 'sh', '-c', `cp -r ${rest.replace(/\S+$/, image)}`)
    // A new image has no cache, from which npm would take the file.
    else if (rest.startsWith('npm')) await run(image, 'sh', '-c', `${rest} --cache ./cache`)
  }
  expect(await run(image, process.execPath, 'example.mjs')).toBe(printed)
})

test('the packed file has no script that npm would ask to approve', () => {
  const { scripts } = JSON.parse(
    readFileSync(join(packed, 'node_modules/tetralog/package.json'), 'utf8'),
  )
  expect(
    Object.keys(scripts).filter((name) => /^(?:(?:pre|post)?install|prepare)$/.test(name)),
  ).toEqual([])
})

test('the files that a deployment traces are enough for every way to open a store', async () => {
  const tracer = await tool('@vercel/nft', '1', 'out/index.js')
  const { nodeFileTrace } = createRequire(import.meta.url)(tracer)
  writeFileSync(
    join(packed, 'route.mjs'),
    `import { Store } from 'tetralog'
    const store = await Store.open('traced', { shared: true })
    const { url, token } = await store.serve({ port: 0 })
    const client = await Store.connect(url, { token })
    console.log(await client.head(), (await fetch(url + '/console/main.js')).status)
    await client.close()
    await store.close()`,
  )
  const deployed = project()
  const { fileList } = await nodeFileTrace([join(packed, 'route.mjs')], { base: packed })
  for (const file of fileList) cpSync(join(packed, file), join(deployed, file))
  expect(await run(deployed, process.execPath, 'route.mjs')).toBe('-1 200\n')
})

test('the packed file brings the command tetralog', async () => {
  const help = await run(packed, 'npx', '--offline', 'tetralog', 'help')
  expect(help).toMatch(/^ {2}info +shows? what a store holds/m)
})

test('the types for CommonJS have every value that an entry exports, and no other', async () => {
  const folder = project()
  const modules = join(folder, 'node_modules')
  cpSync(join(packed, 'node_modules/tetralog'), join(modules, 'tetralog'), { recursive: true })
  for (const name of ['@types', 'pg', '@nats-io'])
    symlinkSync(join(root, 'node_modules', name), join(modules, name))
  const { exports } = JSON.parse(readFileSync(`${root}package.json`, 'utf8'))
  const entries = Object.keys(exports).filter((path) => exports[path].types !== undefined)
  const checks = entries.map(async (path, nth) => {
    const entry = `tetralog${path.slice(1)}`
    const values = `Object.keys(require('${entry}')).map((name) => name + ': 0').join()`
    const members = await run(folder, process.execPath, '--print', values)
    return `import entry${nth} = require('${entry}')
      export const names${nth}: Record<keyof typeof entry${nth}, 0> = { ${members} }`
  })
  writeFileSync(join(folder, 'main.cts'), (await Promise.all(checks)).join('\n'))
  const flags = ['--strict', '--module', 'node16', '--target', 'esnext', '--types', 'node']
  await run(folder, `${root}node_modules/.bin/tsc`, ...flags, 'main.cts')
})

test('the packed file has the licence notices of the libraries in it', () => {
  const notices = join(packed, 'node_modules/tetralog/THIRD-PARTY-NOTICES.txt')
  expect(readFileSync(notices, 'utf8')).toContain('zstd-sys')
})

test('the journals load with import and require, and have types without those of their clients', async () => {
  const folder = project()
  const modules = join(folder, 'node_modules')
  cpSync(join(packed, 'node_modules/tetralog'), join(modules, 'tetralog'), { recursive: true })
  mkdirSync(join(modules, '@types'))
  const link = (name: string) => symlinkSync(join(root, 'node_modules', name), join(modules, name))
  link('@types/node')
  const program = `import { type Journal, TetralogError } from 'tetralog'
    import { natsJournal } from 'tetralog/nats'
    import { postgresJournal } from 'tetralog/postgres'
    const journal: Journal = postgresJournal({ connectionString: 'postgres://u:p@a,b/db', name: 'shop' })
    try {
      // @ts-expect-error: the types are there.
      natsJournal({ name: 'shop' })
    } catch (error) {
      console.log(journal.label, error instanceof TetralogError)
    }`
  for (const name of ['main.mts', 'main.cts']) writeFileSync(join(folder, name), program)
  const flags = ['--strict', '--module', 'node16', '--target', 'esnext', '--types', 'node']
  await run(folder, `${root}node_modules/.bin/tsc`, ...flags, 'main.mts', 'main.cts')
  for (const client of ['pg', '@nats-io']) link(client)
  for (const name of ['main.mjs', 'main.cjs']) {
    expect(await run(folder, process.execPath, name)).toBe("'shop' at postgres://a,b/db true\n")
  }
})

test('the adapter and the test kit load with import and require, without Emmett', async () => {
  const folder = project()
  const modules = join(folder, 'node_modules')
  cpSync(join(packed, 'node_modules/tetralog'), join(modules, 'tetralog'), { recursive: true })
  symlinkSync(join(root, 'node_modules/@types'), join(modules, '@types'))
  const program = `import { TetralogError } from 'tetralog'
    import { emmettStore } from 'tetralog/emmett'
    import { given } from 'tetralog/testing'
    given()
      .when((store) => emmettStore(store).appendToStream('s', [{ type: 'Added', data: {} }]))
      // @ts-expect-error: the types are there.
      .when((store) => emmettStore(store).readStream('s', { to: 'end' }))
      .rejects(TetralogError)
      .then(() => console.log('passed'))`
  for (const name of ['main.mts', 'main.cts']) writeFileSync(join(folder, name), program)
  const flags = ['--strict', '--module', 'node16', '--target', 'esnext', '--types', 'node']
  await run(folder, `${root}node_modules/.bin/tsc`, ...flags, 'main.mts', 'main.cts')
  for (const name of ['main.mjs', 'main.cjs'])
    expect(await run(folder, process.execPath, name)).toBe('passed\n')
})

test("'tetralog/proof' needs no other file, and has types for import and require", async () => {
  const folder = project()
  const installed = join(folder, 'node_modules/tetralog')
  const filter = (path: string) => !/\.(?:node|m?js)$/.test(path) || path.endsWith('proof/index.js')
  cpSync(join(packed, 'node_modules/tetralog'), installed, { recursive: true, filter })
  const program = `import { type VerifiedHead, verifyHead } from 'tetralog/proof'
    try {
      const head: VerifiedHead = verifyHead('', [])
      // @ts-expect-error: the types are there.
      head.position
    } catch (error) {
      console.log((error as { code: string }).code)
    }`
  for (const name of ['main.mts', 'main.cts']) writeFileSync(join(folder, name), program)
  const flags = ['--strict', '--module', 'node16', '--target', 'esnext']
  await run(folder, `${root}node_modules/.bin/tsc`, ...flags, 'main.mts', 'main.cts')
  for (const name of ['main.mjs', 'main.cjs'])
    expect(await run(folder, process.execPath, name)).toBe('ERR_PROOF\n')
  const entry = readFileSync(join(installed, 'dist/src/proof/index.js'), 'utf8')
  expect(entry).not.toMatch(/^import |\brequire\(/m)
  expect(entry).toContain('The MIT License')
})

test("'tetralog/client' needs no other file, and no types of Node.js", async () => {
  const folder = project()
  const filter = (path: string) =>
    !/\.(?:node|m?js)$/.test(path) || path.endsWith('client/index.js')
  cpSync(join(packed, 'node_modules/tetralog'), join(folder, 'node_modules/tetralog'), {
    recursive: true,
    filter,
  })
  const program = `import { type Client, connect, TetralogError } from 'tetralog/client'
    const client: Client<{ fact: 'paid' }> = connect('http://127.0.0.1:1')
    // @ts-expect-error: the types are there.
    client.append({ entity: 'a', fact: 'payed', id: 'none' }).catch((error) => {
      console.log(error instanceof TetralogError && error.code)
    })`
  for (const name of ['main.mts', 'main.cts']) writeFileSync(join(folder, name), program)
  const flags = ['--strict', '--module', 'node16', '--target', 'es2022']
  await run(folder, `${root}node_modules/.bin/tsc`, ...flags, 'main.mts', 'main.cts')
  for (const name of ['main.mjs', 'main.cjs'])
    expect(await run(folder, process.execPath, name)).toBe('ERR_INVALID_ARGUMENT\n')
})

test("'tetralog/sql' loads with import and require, without pg", async () => {
  const folder = project()
  const modules = join(folder, 'node_modules')
  cpSync(join(packed, 'node_modules/tetralog'), join(modules, 'tetralog'), { recursive: true })
  for (const name of ['@types', 'node-sqlite3-wasm'])
    symlinkSync(join(root, 'node_modules', name), join(modules, name))
  const program = `import sqlite from 'node-sqlite3-wasm'
    import { Store } from 'tetralog'
    import { projectInto } from 'tetralog/sql'
    Store.memory().then(async (store) => {
      await store.append({ entity: 'a', fact: 'f' })
      const projection = await projectInto(store, new sqlite.Database(), {
        remove: 'never',
        name: 'a',
        // @ts-expect-error: the types are there.
        reset: (sql) => sql.query,
        apply: (sql, { fact }) => console.log(fact, sql.inTransaction),
      })
      await projection.unref().upTo()
    })`
  for (const name of ['main.mts', 'main.cts']) writeFileSync(join(folder, name), program)
  const flags = ['--strict', '--module', 'node16', '--target', 'esnext', '--types', 'node']
  await run(folder, `${root}node_modules/.bin/tsc`, ...flags, 'main.mts', 'main.cts')
  for (const name of ['main.mjs', 'main.cjs'])
    expect(await run(folder, process.execPath, name)).toBe('f true\n')
})

test('pnpm installs the packed file', async () => {
  const pnpm = await tool('pnpm', '12', 'bin/pnpm.mjs')
  const folder = project()
  await run(folder, process.execPath, pnpm, 'add', file)
  expect(await run(folder, process.execPath, 'example.mjs')).toBe(printed)
})

test('npm installs the folder', async () => {
  const folder = project()
  await run(folder, 'npm', 'install', root)
  expect(await run(folder, process.execPath, 'example.mjs')).toBe(printed)
})

test('npm 12 installs from git, and builds what is missing', async () => {
  const folder = project()
  const git = (...args: string[]) =>
    run(root, 'git', `--git-dir=${folder}/source.git`, `--work-tree=${root}`, ...args)
  await run(folder, 'git', 'init', '--quiet', '--bare', 'source.git')
  await git('config', 'core.compression', '0')
  await git('add', '--all')
  // The build of the addon takes minutes, so only `npm run test:package` includes it.
  const addons = readdirSync(root).filter((name) => /^tetralog\..*\.node$/.test(name))
  if (process.env.TETRALOG_PACKAGE !== 'full') await git('add', '--force', ...addons)
  const author = ['-c', 'user.name=test', '-c', 'user.email=test@localhost']
  await git(...author, 'commit', '--quiet', '-m', 'All')
  const npm = [await tool('npm', '12', 'bin/npm-cli.js'), 'install']
  const install = (...flags: string[]) =>
    run(folder, process.execPath, ...npm, ...flags, `git+file://${folder}/source.git`)
  await expect(install()).rejects.toThrow('EALLOWGIT')
  await install('--allow-git=root')
  expect(await run(folder, process.execPath, 'example.mjs')).toBe(printed)
}, 1_800_000)
