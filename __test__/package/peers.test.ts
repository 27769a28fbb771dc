// The optional peer dependencies: any version may be in a project, and only the feature that needs one checks it.
// @module-tag slow
import { mkdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { afterAll, beforeAll, beforeEach, expect, test, vi } from 'vitest'
import { bin, pack, printed, project, projectWith, removeProjects, root, run } from './projects.js'

vi.setConfig({ testTimeout: 180_000, hookTimeout: 180_000 })

const AWS = '@aws-sdk/credential-provider-node'
const [TRANSPORT, JETSTREAM] = ['@nats-io/transport-node', '@nats-io/jetstream']
const PEERS = Object.keys(JSON.parse(readFileSync(`${root}package.json`, 'utf8')).peerDependencies)

let file: string
let folder: string
beforeAll(async () => {
  file = await pack()
  folder = await projectWith(file, [])
})
beforeEach(() => {
  for (const name of PEERS)
    rmSync(join(folder, 'node_modules', name), { recursive: true, force: true })
})
afterAll(removeProjects, 300_000)

/** Writes a package that hides its manifest, and has another one beside its code, as many do. */
function writePackage(place: string, name: string, version: string, code = '') {
  mkdirSync(join(place, 'lib'), { recursive: true })
  const manifest = { name, version, exports: './lib/index.js' }
  writeFileSync(join(place, 'package.json'), JSON.stringify(manifest))
  writeFileSync(join(place, 'lib/package.json'), '{ "type": "commonjs" }')
  writeFileSync(join(place, 'lib/index.js'), code)
}

const install = (name: string, version: string, code?: string) =>
  writePackage(join(folder, 'node_modules', name), name, version, code)

/** Gives the code and the message with which an expression rejects. */
const outcomeOf = (expression: string): Promise<string> =>
  run(
    folder,
    process.execPath,
    '--eval',
    `${expression}.then(() => 'loaded', (error) => error.code + ' ' + error.message).then(console.log)`,
  )

test('npm installs the package beside an old version of every peer', async () => {
  const service = project()
  for (const name of PEERS) {
    const place = project()
    writePackage(place, name, '1.0.0')
    await run(place, 'npm', 'pack', '--pack-destination', service)
  }
  await run(service, 'sh', '-c', 'npm install ./*.tgz')
  await run(service, 'npm', 'install', '--legacy-peer-deps=false', file)
  expect(await run(service, process.execPath, 'example.mjs')).toBe(printed)
})

test.each(['7.18.2', '8.9.0', '8.15.6', '9.16.0'])('pg %s is refused', async (version) => {
  install('pg', version, "throw new Error('It must not be loaded.')")
  expect(await outcomeOf("import('tetralog/postgres')")).toContain(
    `ERR_DEPENDENCY A journal in PostgreSQL needs pg 8.16.0 or a later 8, but ${version} is installed: run 'npm install pg@8'`,
  )
})

test.each(['8.16.0', '8.17.0-beta.1', '8.100.0'])('pg %s is accepted', async (version) => {
  install('pg', version)
  expect(await outcomeOf("import('tetralog/postgres')")).toBe('loaded\n')
})

test('a missing client is named, also by the command, and a broken one keeps its error', async () => {
  const advice = "needs the package pg, which is not installed: run 'npm install pg@8'"
  expect(await outcomeOf("import('tetralog/postgres')")).toContain(
    `ERR_DEPENDENCY A journal in PostgreSQL ${advice}`,
  )
  const journal = ['--journal', 'postgres://127.0.0.1:1/db', '--journal-name', 'shop']
  await expect(
    bin(folder, 'tetralog', 'serve', 'node', '--create', '--port', '0', ...journal),
  ).rejects.toThrow(advice)
  install('pg', '8.16.0', "require('a-part-of-pg')")
  expect(await outcomeOf("import('tetralog/postgres')")).toContain(
    "MODULE_NOT_FOUND Cannot find module 'a-part-of-pg'",
  )
})

test('both packages of NATS are checked', async () => {
  const load = () => outcomeOf("import('tetralog/nats')")
  install(TRANSPORT, '3.4.0')
  expect(await load()).toContain(
    `ERR_DEPENDENCY A journal in NATS needs the package ${JETSTREAM}, which is not installed: run 'npm install ${TRANSPORT}@3 ${JETSTREAM}@3'`,
  )
  install(JETSTREAM, '3.3.9')
  expect(await load()).toContain(`${JETSTREAM} 3.4.0 or a later 3, but 3.3.9 is installed`)
  install(JETSTREAM, '3.4.0')
  expect(await load()).toBe('loaded\n')
  install(TRANSPORT, '3.0.2')
  expect(await load()).toContain(`${TRANSPORT} 3.4.0 or a later 3, but 3.0.2 is installed`)
})

test("a bucket with auth=aws checks AWS's provider", async () => {
  const url = 's3://acme/shop?auth=aws&region=local&endpoint=http://127.0.0.1:1'
  const open = () =>
    outcomeOf(`require('tetralog').Store.open('data', { bucket: { url: '${url}' } })`)
  expect(await open()).toMatch(
    new RegExp(`^ERR_BUCKET .*not installed: run 'npm install ${AWS}@3'`),
  )
  install(AWS, '3.972.96')
  expect(await open()).toMatch(
    /^ERR_BUCKET .* 3\.972\.97 or a later 3, but 3\.972\.96 is installed/,
  )
})
