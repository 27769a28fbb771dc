// The recipe for NestJS in docs/guides/frameworks.md, in a CommonJS project like that of `nest new`.
import { join } from 'node:path'
import { afterAll, beforeAll, expect, test, vi } from 'vitest'
import { bin, pack, project, projectWith, removeProjects, run } from '../projects.js'
import { filesOf, section, serve } from './recipes.js'

vi.setConfig({ testTimeout: 600_000, hookTimeout: 600_000 })

const TOOLS = [
  ...['common', 'core', 'platform-express', 'testing'].map((name) => `@nestjs/${name}@12.9.0`),
  ...['reflect-metadata@0.2.2', 'rxjs@7.8.2', '@types/node@26.6.13'],
  // ts-jest does not work with TypeScript 7.
  'typescript@6.0',
  ...['jest@30.5.2', 'ts-jest@29.4.16', '@types/jest@30.0.1'],
]

const compilerOptions = {
  module: 'nodenext',
  moduleResolution: 'nodenext',
  resolvePackageJsonExports: true,
  target: 'ES2023',
  types: ['node', 'jest'],
  rootDir: '.',
  outDir: 'dist',
  isolatedModules: true,
  esModuleInterop: true,
  emitDecoratorMetadata: true,
  experimentalDecorators: true,
  skipLibCheck: true,
  strict: true,
}

const main = `
  import { Controller, Module, Post } from '@nestjs/common'
  import { NestFactory } from '@nestjs/core'
  import { Store } from 'tetralog'
  import { StoreModule } from './store.module'

  @Controller('orders')
  class Orders {
    constructor(private readonly store: Store) {}

    @Post()
    async place() {
      return (await this.store.append({ entity: 'order:1', fact: 'placed' })).position
    }
  }

  @Module({ imports: [StoreModule], controllers: [Orders] })
  class AppModule {
    constructor(store: Store) {
      const close = store.close.bind(store)
      store.close = () => close().then(() => console.log('The store is closed.'))
    }
  }

  NestFactory.create(AppModule).then((app) =>
    app.enableShutdownHooks().listen(process.env.PORT!, process.env.HOSTNAME!),
  )`

/** Jest has spies and fake timers of its own, and runs each test file in a realm of its own. */
const doubles = `
  import { Store } from 'tetralog'
  import { given } from 'tetralog/testing'

  const paid = { name: 'paid', initial: () => ({ until: new Date(0) }), apply() {} }
  const started = () => ({ fact: 'started' })

  test.each(['store', 'prototype'])('execute is spied on in the %s', async (where) => {
    const store = await Store.memory()
    const spy = jest.spyOn(where === 'store' ? store : Store.prototype, 'execute')
    spy.mockRejectedValueOnce(new Error('planned'))
    await expect(store.execute(paid, 'a', started)).rejects.toThrow('planned')
    await store.execute(paid, 'a', started)
    spy.mockRestore()
    const { execute } = store
    expect((await execute(paid, 'a', started)).version).toBe(1)
    await store.close()
  })

  test('a date of fake timers is a date', async () => {
    const real = new Date(0)
    jest.useFakeTimers()
    const store = await Store.memory()
    await store.execute(paid, 'a', () => ({ fact: 'started', clock: new Date(5) }))
    expect(await store.query({ clock: { from: real, to: new Date(5) } }).count()).toBe(1)
    await store.close()
    await given({ entity: 'a', fact: 'started' }).folds(paid, 'a', { until: real })
    jest.useRealTimers()
  })`

let folder: string
beforeAll(async () => {
  folder = await projectWith(await pack(), TOOLS, {
    ...filesOf('NestJS'),
    'tsconfig.json': JSON.stringify({ compilerOptions, include: ['src'] }),
    'src/main.ts': main,
    'test/store.e2e-spec.ts':
      filesOf('NestJS')['src/store.spec.ts']?.replace('./store', '../src/store') ?? '',
    'src/doubles.spec.ts': doubles,
  })
})
afterAll(removeProjects, 300_000)

test('the built service keeps its events, and closes its store when it shuts down', async () => {
  await bin(folder, 'tsc')
  const path = join(project(), 'store')
  for (const position of ['0', '1']) {
    const { request, stop } = await serve(folder, path, 'dist/src/main.js')
    expect(await request('POST', '/orders')).toBe(position)
    expect(await stop()).toContain('The store is closed.')
  }
})

const command = /^node (.*jest\.js)$/m.exec(section('NestJS'))?.[1]?.split(' ') ?? []

/** Runs Jest with the settings that `nest new` writes, and gives its report. */
async function jest(settings = {}) {
  const config = { testRegex: 'spec\\.ts$', transform: { '^.+\\.(t|j)s$': 'ts-jest' }, ...settings }
  const flags = ['--runInBand', '--json', '--config', JSON.stringify(config)]
  return JSON.parse(await run(folder, process.execPath, ...command, ...flags))
}

test("ts-jest needs only the manual's flag", async () => {
  expect(await jest()).toMatchObject({ numPassedTestSuites: 3 })
})

test('the package may be loaded after the fake timers', async () => {
  const report = await jest({ fakeTimers: { enableGlobally: true } })
  expect(report).toMatchObject({ numPassedTestSuites: 3 })
})
