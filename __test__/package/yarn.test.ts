// The package under Yarn's Plug'n'Play, which has no node_modules, keeps packages in archives, and replaces parts of node:fs.
// @module-tag slow
import { copyFileSync, readdirSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { afterAll, beforeAll, describe, expect, test, vi } from 'vitest'
import { addonOf, ownPlatform } from '../../scripts/platforms/list.mjs'
import { pack, project, removeProjects, root, run, tool } from './projects.js'

vi.setConfig({ testTimeout: 180_000, hookTimeout: 180_000 })

const PEERS = ['pg@8.23.1', '@nats-io/transport-node@3.5.0', '@nats-io/jetstream@3.5.0']
const PRINTED = 'journal true\nconsole 200\nexport true\nrestore placed\nnode 1\n'

afterAll(removeProjects, 300_000)

/** A published release has its addon in another package, and Yarn unpacks by itself only a package that has an addon. */
async function withoutAddons(file: string): Promise<string> {
  const folder = project()
  await run(folder, 'tar', '-xzf', file)
  for (const name of readdirSync(join(folder, 'package')))
    if (name.endsWith('.node')) rmSync(join(folder, 'package', name))
  await run(folder, 'tar', '-czf', 'tetralog.tgz', 'package')
  return join(folder, 'tetralog.tgz')
}

describe.each([
  ['the package file', false],
  ['a published release', true],
])('%s', (_, isPublished) => {
  let yarn: (...args: string[]) => Promise<string>

  beforeAll(async () => {
    const folder = project()
    const program = await tool('@yarnpkg/cli-dist', '4', 'bin/yarn.js')
    const addon = isPublished ? [`TETRALOG_ADDON=${root}${addonOf({ name: ownPlatform() })}`] : []
    yarn = (...args) => run(folder, 'env', ...addon, process.execPath, program, ...args)
    const registry = new URL((await run(folder, 'npm', 'config', 'get', 'registry')).trim())
    const settings = {
      nodeLinker: 'pnp',
      enableTelemetry: false,
      enableImmutableInstalls: false,
      globalFolder: './yarn',
      npmRegistryServer: registry.href,
      unsafeHttpWhitelist: [registry.hostname],
    }
    const files = {
      '.yarnrc.yml': JSON.stringify(settings),
      'yarn.lock': '',
      'events.ndjson': '{ "entity": "order:1", "fact": "placed" }\n',
      'import.mjs': "import { main } from './service.mjs'\nmain((name) => import(name), 'import')",
      'require.cjs': "require('./service.mjs').main(require, 'require')",
    }
    for (const [name, text] of Object.entries(files)) writeFileSync(join(folder, name), text)
    copyFileSync(`${root}__test__/package/yarn-service.mjs`, join(folder, 'service.mjs'))
    const journal = `${root}dist/examples/custom-journal/directory-journal.js`
    copyFileSync(journal, join(folder, 'directory-journal.mjs'))
    const file = await pack()
    await yarn('add', `tetralog@${isPublished ? await withoutAddons(file) : file}`, ...PEERS)
  })

  test.each(['import.mjs', 'require.cjs'])('%s uses every kind of store', async (program) => {
    expect(await yarn('node', program)).toBe(PRINTED)
  })

  test('the command imports, exports and reads', async () => {
    await yarn('tetralog', 'import', 'data', '--create', 'events.ndjson')
    await yarn('tetralog', 'export', 'data', 'copy.ndjson')
    await yarn('tetralog', 'import', 'copy', '--create', 'copy.ndjson')
    expect(JSON.parse(await yarn('tetralog', 'read', 'copy'))).toMatchObject({ entity: 'order:1' })
  })
})
