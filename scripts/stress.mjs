// @ts-check
// The program behind `npm run stress`: stress tests that take minutes or hours. CONTRIBUTING.md describes them.
import { localCommand } from './run.mjs'
import { runTask } from './tasks.mjs'

/** @import { Task } from './tasks.mjs' */

/** @type {(about: string, ...words: string[]) => Task} */
const ofEngine = (about, ...words) => ({
  about,
  command: ['cargo', 'run', '--release', '-p', 'tetralog-stress', '--', ...words],
})

/** @type {(about: string, path: string) => Task} */
const longTest = (about, path) => ({
  about,
  needs: 'quick',
  command: [localCommand('vitest'), 'run', path],
  env: { TETRALOG_STRESS: 'full' },
})

/** @type {(about: string, path: string) => Task} */
const script = (about, path) => ({ about, needs: 'quick', command: [process.execPath, path] })

/** @type {Record<string, Task>} */
const PROOFS = {
  'power-cut': ofEngine('every state in which a power cut can leave a store', 'power-cut'),
  disk: ofEngine('power cuts, failing and full disks on a real ext4', 'disk', '--rounds', '150'),
  kill: ofEngine('kills during appends and compactions', 'kill', '--rounds', '60'),
  damage: {
    about: 'every damaged byte of a small store, and its repair',
    command: [process.execPath, 'scripts/damage.mjs'],
  },
  fuzz: script('fuzzes the decoders', 'scripts/fuzz.mjs'),
  asan: script('unsafe code under AddressSanitizer', 'scripts/asan.mjs'),
  mutants: script('seeded bugs, which the tests have to find', 'scripts/mutants.mjs'),
  node: longTest('terminated threads, exits and a failing disk', '__test__/process'),
  consumers: longTest(
    'kills of a consumer that appends',
    '__test__/process/consumer-kills.test.ts',
  ),
  simulation: longTest('all features at once, beside a model', '__test__/simulation'),
  rpc: longTest('an older writer and cut connections, with kills', '__test__/rpc/model.test.ts'),
  nodes: longTest('nodes whose journal loses its end', '__test__/cluster/lost-entries.test.ts'),
  cluster: script('nodes on real servers that fail', 'dist/__test__/cluster/real/proof.js'),
  soak: script('a server under load and bad clients', 'scripts/soak.mjs'),
  openapi: script('the HTTP API against its OpenAPI document', 'scripts/schemathesis.mjs'),
}

process.exitCode = await runTask('npm run stress NAME [-- options]', PROOFS, process.argv.slice(2))
