// @ts-check
// The program behind `npm run stress`: stress tests that take minutes or hours. CONTRIBUTING.md describes them.
import { localCommand, resultsFile } from './run.mjs'
import { runTask } from './tasks.mjs'

/** @import { Task } from './tasks.mjs' */

/** @type {(about: string, name: string, ...options: string[]) => Task} */
const engineTest = (about, name, ...options) => ({
  about,
  command: [
    'cargo',
    ...['run', '--release', '-p', 'tetralog-stress', '--'],
    ...[name, '--json', resultsFile(name), ...options],
  ],
})

/** @type {(about: string, path: string) => Task} */
const longTest = (about, path) => ({
  about,
  needs: 'quick',
  command: [localCommand('vitest'), 'run', path],
  env: { TETRALOG_STRESS: 'full' },
})

/** @type {(about: string, path: string) => Task} */
const script = (about, path) => ({ about, command: [process.execPath, path] })

/** @type {(about: string, path: string) => Task} */
const scriptWithAddon = (about, path) => ({ ...script(about, path), needs: 'quick' })

/** @type {Record<string, Task>} */
const STRESS_TESTS = {
  'power-cut': engineTest('every state in which a power cut can leave a store', 'power-cut'),
  disk: engineTest('power cuts, failing and full disks on a real ext4', 'disk', '--rounds', '150'),
  kill: engineTest('kills during appends and compactions', 'kill', '--rounds', '60'),
  damage: script('damage to every byte of a small store, and its repair', 'scripts/damage.mjs'),
  fuzz: script('fuzzes the decoders', 'scripts/fuzz.mjs'),
  asan: scriptWithAddon('unsafe code under AddressSanitizer', 'scripts/asan.mjs'),
  mutants: script('injected bugs, which the power-cut tests must find', 'scripts/mutants.mjs'),
  races: script('fixed races, which the deterministic simulation must find', 'scripts/races.mjs'),
  node: longTest('terminated threads, exits and a failing disk', '__test__/process'),
  consumers: longTest(
    'kills of a consumer that appends',
    '__test__/process/consumer-kills.test.ts',
  ),
  simulation: longTest('all features at once, compared with a model', '__test__/simulation'),
  nodes: longTest('nodes whose journal loses entries', '__test__/cluster/lost-entries.test.ts'),
  cluster: scriptWithAddon('nodes on real servers that fail', 'dist/__test__/cluster/real/main.js'),
  soak: scriptWithAddon('a server under load, with misbehaving clients', 'scripts/soak.mjs'),
  openapi: scriptWithAddon('the HTTP API against its OpenAPI document', 'scripts/schemathesis.mjs'),
}

const usage = 'npm run stress NAME [-- options]'
process.exitCode = await runTask(usage, STRESS_TESTS, process.argv.slice(2))
