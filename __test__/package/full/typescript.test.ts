// The package's types under every module setting of each TypeScript from 5.7 on, in a CommonJS project.
import { mkdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { afterAll, beforeAll, expect, test, vi } from 'vitest'
import { pack, project, removeProjects, run } from '../projects.js'

/** The settings in docs/reference/platforms.md, beside the module setting. */
const settings: Record<string, object> = {
  ...{ commonjs: {}, preserve: {}, node16: {}, node18: {}, node20: {}, nodenext: {} },
  es2015: { moduleResolution: 'bundler' },
  es2020: { moduleResolution: 'bundler' },
  es2022: { moduleResolution: 'bundler' },
  esnext: { moduleResolution: 'bundler' },
  amd: { moduleResolution: 'node10' },
  umd: { moduleResolution: 'node10' },
  system: { moduleResolution: 'node10' },
}
const program = `import { Store, TetralogError } from 'tetralog'
export async function version(): Promise<number> {
  const store: Store<{ fact: 'b' }> = await Store.memory()
  return (await store.append({ entity: 'a', fact: 'b' })).version
}
export const isLocked = (error: unknown) =>
  error instanceof TetralogError && error.code === 'ERR_LOCKED'
// @ts-expect-error: the types are there.
Store.nothing()
`

vi.setConfig({ testTimeout: 600_000, hookTimeout: 180_000 })

let file: string
beforeAll(async () => {
  file = await pack()
})
afterAll(removeProjects)

/** The settings that each version refuses, because it does not have them yet or no longer. */
const versions: [version: string, refused: string[]][] = [
  ['5.7', ['node18', 'node20']],
  ['5.8', ['node20']],
  ['5.9', []],
  ['6.0', ['amd', 'system', 'umd']],
  ['7.0', ['amd', 'system', 'umd']],
  ['7.1', ['amd', 'system', 'umd']],
]

test.each(versions)('TypeScript %s', async (version, refused) => {
  const folder = project()
  const tools = [`typescript@~${version}.0`, '@types/node@26']
  await run(folder, 'npm', 'install', '--ignore-scripts', file, ...tools)
  for (const [module, more] of Object.entries(settings)) {
    mkdirSync(join(folder, module))
    writeFileSync(join(folder, module, 'app.ts'), program)
    // Checking all declarations takes most of the time, and is the same for each.
    const skipLibCheck = module !== 'nodenext'
    const options = { module, target: 'es2022', types: ['node'], noEmit: true, skipLibCheck }
    const config = { compilerOptions: { ...options, ...more } }
    writeFileSync(join(folder, module, 'tsconfig.json'), JSON.stringify(config))
  }
  const tsc = join(folder, 'node_modules/.bin/tsc')
  const modules = Object.keys(settings)
  const output = await run(folder, tsc, '--build', '--pretty', 'false', ...modules).catch(String)
  const complaints = output.split('\n').filter((line) => /\(\d+,\d+\): error TS/.test(line))
  const ofSettings = complaints.filter((line) => /^\w+\/tsconfig\.json/.test(line))
  const folders = new Set(ofSettings.map((line) => line.split('/')[0]))
  expect([...folders].sort()).toEqual(refused)
  expect(complaints.filter((line) => !folders.has(line.split('/')[0]))).toEqual([])
})
