import { readFileSync } from 'node:fs'
import { availableParallelism } from 'node:os'
import { fileURLToPath } from 'node:url'
import { defineConfig, type ViteUserConfig } from 'vitest/config'
import { SCALE } from './__test__/helpers/seeded.js'
import BENCHMARKS from './benchmark/vitest.config.js'
import { TAGS } from './scripts/tests/selection.mjs'
import { testFiles } from './scripts/tests/vitest.mjs'

const ALL = testFiles()

/**
 * Mocks and open sockets belong to the whole process. So do the messages of EventStoreDB's client, which replace those of
 * KurrentDB's client in one global variable.
 */
const NEEDS_OWN_PROCESS = /vi\.mock\(|getActiveResourcesInfo|from '@eventstore\/db-client'/

/** Test files share processes, because loading the package takes longer than most of them. These get one each. */
const ISOLATED = ALL.filter(
  (path) =>
    path.startsWith('__test__/package/') ||
    NEEDS_OWN_PROCESS.test(readFileSync(new URL(path, import.meta.url), 'utf8')),
)

/**
 * The simulation runs last, and alone. Its processes work for as long as a run lasts, so beside other tests its stores
 * grow until single steps exceed their time limit.
 */
const SIMULATION = '__test__/simulation/simulation.test.ts'

const filesOf = (byPart: Record<string, string>): string[] =>
  Object.entries(byPart).flatMap(([part, names]) =>
    names.split(/\s+/).map((name) => `__test__/${part}/${name}.test.ts`),
  )

/** The store's tests that run again over RPC. The others concern files, opening, or a single process. */
const WRITING_TESTS = filesOf({
  consumers: `consumer-effects consumer-omissions consumer-options consumer-restarts consumer-signs consuming
    dead-letters failing-events own-consumer pausing pull-consumers timers workers`,
  core: 'as-of call-order checkpoints globs long-numbers meta missed shared-reads subscribing system-events up-to used-ids',
  deletion: `compacting compressing deleting erasing-states holds redacting-tags removal-warnings retention
    undoing`,
  folds: `decision-locks executing fold-mistakes loading projecting projection-deletions read-models snapshots
    trusted-states`,
  indexes: 'indexes',
  lineage: 'lineage',
  personal: `changed-declarations clear-data declarations encrypted-retention encrypted-states encrypting
    erasing-subjects erasure-order erasure-proof hidden-fields personal saved-errors searching
    undecryptable`,
  problems: 'lasting-problems problems',
  schemas: 'missing-fields',
  sql: 'batches projections replays',
  transfer: 'import-old-shapes lines',
})
const OVER_RPC = {
  shared: [
    ...WRITING_TESTS,
    ...filesOf({
      core: 'waking',
      deletion: 'erasing',
    }),
  ],
  connected: [
    ...WRITING_TESTS,
    ...filesOf({
      core: 'append-conditions appending date-bounds event-values latest query reading values',
      folds: 'after-compaction facts',
      schemas: 'schemas upcasting',
      transfer: 'cloud-events import-objects transfer',
    }),
  ],
}

const folderOf = (name: string): string =>
  fileURLToPath(new URL(name, import.meta.url)).replaceAll('\\', '/')

/**
 * Redirects imports of src/ to dist/, because Node.js loads and runs that faster than through Vitest's loader. Only
 * the test commands enable this, because they have just built dist/. The test kit and the adapter then use the bundle, as for users.
 */
const FROM_DIST: ViteUserConfig = {
  plugins: [
    {
      name: 'from-dist',
      enforce: 'pre',
      async resolveId(path, importer) {
        const [, name] = (await this.resolve(path, importer))?.id.split(folderOf('src/')) ?? []
        // These entries are bundled in dist/, so they would have classes of their own.
        if (name === undefined || /^(proof|client)\/index.ts$/.test(name)) return undefined
        return folderOf('dist/src/') + name.replace(/\.ts$/, '.js')
      },
    },
  ],
}
const LOADING = process.env.TETRALOG_TEST_DIST === undefined ? {} : FROM_DIST

/** A larger heap needs fewer garbage collections, and no core is free to help with them. */
const V8_FLAGS = [
  '--single-threaded-gc',
  ...['--min-semi-space-size=16', '--initial-old-space-size=256', '--no-flush-bytecode'],
]

/**
 * Syncs and new processes take many times as long on macOS and Windows as on Linux. `npm run test:systems` sets the
 * variable for emulators, because the flag --hookTimeout does not reach projects.
 */
const timeout =
  Number(process.env.TETRALOG_TEST_TIMEOUT) ||
  (process.platform === 'linux' ? 30_000 : 120_000) * SCALE

export default defineConfig({
  test: {
    projects: [
      {
        ...LOADING,
        test: { name: 'default', include: ALL, exclude: [...ISOLATED, SIMULATION], isolate: false },
      },
      { test: { name: 'isolated', include: ISOLATED } },
      {
        ...LOADING,
        test: { name: 'simulation', include: [SIMULATION], sequence: { groupOrder: 1 } },
      },
      ...Object.entries(OVER_RPC).map(([name, files]) => ({
        ...LOADING,
        test: { name, include: files, isolate: false, env: { TETRALOG_WAY: name } },
      })),
      { ...BENCHMARKS, extends: false },
    ],
    benchmark: { include: [] },
    tags: TAGS,
    server: { deps: { external: [/\/dist\/src\//] } },
    setupFiles: ['__test__/helpers/setup.ts'],
    // `npm run test:package` runs these: they install bundlers, compilers and a registry.
    exclude: process.env.TETRALOG_PACKAGE === 'full' ? [] : ['__test__/package/full/**'],
    // A crash in the addon must not take the whole run with it.
    pool: 'forks',
    execArgv: V8_FLAGS,
    // Many tests wait for timers and other processes, so two cores take three files at a time.
    maxWorkers: availableParallelism() + 1,
    expect: { poll: { timeout: 10_000 * SCALE } },
    testTimeout: timeout,
    hookTimeout: timeout,
  },
})
