// @ts-check
// The program behind `npm run bench`. benchmark/README.md says how each suite measures.
import { runTask } from './tasks.mjs'

/** @type {(about: string, name: string) => import('./tasks.mjs').Task} */
const suite = (about, name) => ({
  about,
  needs: 'release',
  command: [process.execPath, '--expose-gc', `dist/benchmark/${name}/main.js`],
})

/** @type {Record<string, import('./tasks.mjs').Task>} */
const SUITES = {
  compare: suite('appends and reads beside a raw file, better-sqlite3 and lmdb', 'compare'),
  commands: suite('an order service beside better-sqlite3, PostgreSQL and Redis', 'commands'),
  width: suite('every feature and interface, beside what a user would pick instead', 'width'),
  keep: suite('deletions, compaction and backups', 'keep'),
  storage: suite('compression, and the backup to a bucket', 'storage'),
  cold: suite('reads of segments that exist only in the bucket', 'cold'),
  indexes: suite('a declared index beside a tag and better-sqlite3', 'indexes'),
  trust: suite('protected stores and encrypted payloads', 'trust'),
  link: suite('shared directories, and clients of a server', 'link'),
  cluster: suite('nodes over PostgreSQL and NATS', 'cluster'),
  replicas: suite('transactions, reads and empty replicas of a store in PostgreSQL', 'replicas'),
  timers: suite('durable timers, beside the delayed jobs of graphile-worker', 'timers'),
  emmett: suite("the adapter beside Emmett's own stores", 'emmett'),
  growth: suite('stores of growing sizes, and long runs', 'growth'),
  beside: suite('this build beside that of another clone', 'beside'),
  engines: {
    about: 'the engine beside other event stores in Rust',
    command: ['cargo', 'run', '--release', '--manifest-path', 'benchmark/engines/Cargo.toml', '--'],
  },
  report: {
    ...suite('writes the tables and plots from benchmark/results', 'report'),
    needs: 'quick',
  },
}

const USAGE = 'npm run bench SUITE [-- options], or npm run bench all'

/** Measures all published figures. A suite that fails does not stop the others, because they take hours. */
async function runAll() {
  const lines = []
  let exitCode = 0
  for (const name of Object.keys(SUITES).filter((one) => one !== 'beside')) {
    const startedAt = performance.now()
    const code = await runTask(USAGE, SUITES, [name])
    const minutes = ((performance.now() - startedAt) / 60_000).toFixed(1)
    lines.push(`${name}: ${code === 0 ? 'ok' : 'FAILED'} after ${minutes} minutes`)
    exitCode ||= code
  }
  console.log(`\n${lines.join('\n')}`)
  return exitCode
}

const words = process.argv.slice(2)
process.exitCode = await (words.join() === 'all' ? runAll() : runTask(USAGE, SUITES, words))
