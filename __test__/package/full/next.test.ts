// The recipe for Next.js in docs/guides/frameworks.md.
import { existsSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { afterAll, beforeAll, expect, test, vi } from 'vitest'
import { bin, pack, project, projectWith, removeProjects, run } from '../projects.js'
import { filesOf, type Server, serve } from './recipes.js'

vi.setConfig({ testTimeout: 600_000, hookTimeout: 600_000 })

const PROVIDER = '@aws-sdk/credential-provider-node'
const TOOLS = [
  ...['next@16.5.3', 'react@19.3.1', 'react-dom@19.3.1'],
  ...['typescript@7.1.2', '@types/node@26.6.13', '@types/react@19.3.5'],
  `${PROVIDER}@3.973.8`,
]
const NEXT = 'node_modules/next/dist/bin/next'
const recipe = filesOf('Next.js')

/** Returns the recipe's configuration with further settings. */
const configWith = (settings: string): string =>
  recipe['next.config.ts']?.replace('{', `{ ${settings},`) ?? ''

let folder: string
beforeAll(async () => {
  const files = {
    ...recipe,
    // create-next-app sets this.
    'next.config.ts': configWith('cacheComponents: true'),
    'app/layout.jsx': 'export default ({ children }) => <html><body>{children}</body></html>',
  }
  // create-next-app sets no type.
  folder = await projectWith(await pack(), TOOLS, files, { type: undefined })
})
afterAll(removeProjects, 300_000)

const newStore = (): string => join(project(), 'store')

/** Places an order through the route, and gives the number of orders on the page. */
async function order({ request }: Server): Promise<number> {
  await request('POST', '/orders')
  return Number(/Orders: (?:<!-- -->)?(\d+)/.exec(await request('GET', '/'))?.[1])
}

test('a page and a route share a store in a production build', async () => {
  await bin(folder, 'next', 'build')
  const server = await serve(folder, newStore(), NEXT, 'start', '--hostname', '127.0.0.1')
  expect([await order(server), await order(server)]).toEqual([1, 2])
})

test('they keep it across a hot reload', async () => {
  const server = await serve(folder, newStore(), NEXT, 'dev', '--hostname', '127.0.0.1')
  expect(await order(server)).toBe(1)
  const reloaded = `${recipe['lib/store.ts']}\nconsole.log('reloaded')`
  writeFileSync(join(folder, 'lib/store.ts'), reloaded)
  await vi.waitFor(
    async () => {
      await server.request('GET', '/')
      expect(server.output()).toContain('reloaded')
    },
    { timeout: 60_000, interval: 500 },
  )
  expect(await order(server)).toBe(2)
})

test('a standalone server refuses a store that the next build would delete, and no other', async () => {
  writeFileSync(join(folder, 'next.config.ts'), configWith("output: 'standalone'"))
  async function orderIn(path: string) {
    const server = await serve(folder, path, '.next/standalone/server.js')
    const orders = await order(server)
    await server.stop()
    return orders
  }
  const outside = newStore()
  await bin(folder, 'next', 'build')
  expect(await orderIn(outside)).toBe(1)
  const refusing = await serve(folder, './data', '.next/standalone/server.js')
  await expect(order(refusing)).rejects.toThrow()
  expect(await refusing.stop()).toMatch(/Next\.js deletes .* no store is written/)
  expect(existsSync(join(folder, '.next/standalone/data'))).toBe(false)

  await bin(folder, 'next', 'build')
  // The server must not find what it lacks in the project's own packages.
  rmSync(join(folder, 'node_modules'), { recursive: true })
  expect(await orderIn(outside)).toBe(2)
  // Only the bucket's thread imports this package, and Turbopack does not follow the imports of threads.
  const installed = join(folder, '.next/standalone/node_modules/tetralog')
  const program = `import('${PROVIDER}').then((it) => console.log(typeof it.defaultProvider))`
  expect(await run(installed, process.execPath, '--eval', program)).toBe('function\n')
})
