// The package with bundlers and test runners. Their settings are in docs/reference/platforms.md.

import { copyFileSync, cpSync, readdirSync } from 'node:fs'
import { join } from 'node:path'
import { afterAll, beforeAll, expect, test, vi } from 'vitest'
import { bin, pack, printed, project, projectWith, removeProjects, run } from '../projects.js'

vi.setConfig({ testTimeout: 600_000, hookTimeout: 180_000 })

let file: string
beforeAll(async () => {
  file = await pack()
})
afterAll(removeProjects)

test('a CommonJS program requires it', async () => {
  const folder = await projectWith(file, [])
  const program = `const { Store } = require('tetralog')
    Store.memory()
      .then((store) => store.append({ entity: 'a', fact: 'b' }))
      .then(({ version }) => console.log(version))`
  expect(await run(folder, process.execPath, '--eval', program)).toBe('0\n')
})

const bundlers: [tools: string, command: string, output: string][] = [
  [
    'esbuild@0.28',
    'esbuild example.mjs --bundle --platform=node --format=esm --outfile=out/example.mjs',
    'example.mjs',
  ],
  [
    'rolldown@1',
    'rolldown example.mjs --platform node --format esm --file out/example.mjs',
    'example.mjs',
  ],
  ['vite@8', 'vite build --ssr example.mjs --outDir out', 'example.mjs'],
  [
    'webpack@5 webpack-cli@8',
    'webpack --entry ./example.mjs --target node --mode production --output-path out',
    'main.js',
  ],
]

test.each(bundlers)('%s bundles a program', async (tools, command, output) => {
  const folder = await projectWith(file, tools.split(' '), {
    // Without it, vite leaves packages out of the bundle.
    'vite.config.mjs': 'export default { ssr: { noExternal: true } }',
  })
  const [name = '', ...args] = command.split(' ')
  expect(await bin(folder, name, ...args)).not.toMatch(/warning/i)
  expect(await run(folder, process.execPath, `out/${output}`)).toBe(printed)

  const elsewhere = project()
  cpSync(join(folder, 'out'), elsewhere, { recursive: true })
  await expect(run(elsewhere, process.execPath, `./${output}`)).rejects.toThrow('ERR_ADDON')
  const installed = join(folder, 'node_modules/tetralog')
  for (const addon of readdirSync(installed).filter((file) => file.endsWith('.node')))
    copyFileSync(join(installed, addon), join(elsewhere, addon))
  expect(await run(elsewhere, process.execPath, `./${output}`)).toBe(printed)
})

test('vite leaves the package out of a bundle by default', async () => {
  const folder = await projectWith(file, ['vite@8'])
  await bin(folder, 'vite', 'build', '--ssr', 'example.mjs', '--outDir', 'out')
  expect(await run(folder, process.execPath, 'out/example.mjs')).toBe(printed)
})

const testProgram = `
  import { Store } from 'tetralog'
  test('appends', async () => {
    const store = await Store.memory()
    expect((await store.append({ entity: 'a', fact: 'b' })).version).toBe(0)
    await store.close()
  })`

test('Jest runs tests with it', async () => {
  const folder = await projectWith(file, ['jest@30'], { 'a.test.mjs': testProgram })
  const jest = join(folder, 'node_modules/jest/bin/jest.js')
  const options = ['--testMatch', '**/*.test.mjs']
  await run(folder, process.execPath, '--experimental-vm-modules', jest, ...options)
})

test('vitest runs tests with it', async () => {
  const folder = await projectWith(file, ['vitest@5'], { 'a.test.mjs': testProgram })
  await bin(folder, 'vitest', 'run', '--globals')
})
