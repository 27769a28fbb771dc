// @ts-check
// What `.ci/run` checks besides the tests.
import { availableParallelism } from 'node:os'
import { join } from 'node:path'
import { root } from '../run.mjs'
import { inLanes, scratch, step } from '../steps.mjs'
import { workspace } from '../tests/suites.mjs'

const LOCKFILES = ['.', 'docs', 'benchmark/peers', '__test__/tools'].map(
  (folder) => `${folder}/package-lock.json`,
)

/** @param {string} folder */
const lockedMetadata = (folder) =>
  `cargo metadata --quiet --locked --format-version 1 --manifest-path ${folder}/Cargo.toml >/dev/null`

/**
 * Each has a title, a shell command, and advice if the command's own output gives none. The build has checked the types of
 * the sources, and `npm test` checks those of the tests.
 *
 * @type {readonly [string, string, string?][]}
 */
const CHECKS = [
  ['TypeScript formatting and lints', 'npx biome check .', 'Run "npm run format".'],
  ['No lockfile names a registry', `grep -l '"resolved"' ${LOCKFILES.join(' ')}; test $? = 1`],
  [
    'Lockfiles of other workspaces',
    ['crates/fuzz', 'benchmark/engines'].map(lockedMetadata).join(' && '),
  ],
  ['Versions', 'node scripts/check-versions.mjs'],
  ['Mutants match the code', 'node scripts/mutants.mjs --check'],
  ['Licence notices', 'node scripts/notices.mjs --check'],
  // Advisories have to be downloaded from GitHub, so only .github/workflows/ci.yml checks them.
  ['Rules for crates', 'cargo-deny --locked check licenses bans sources'],
  ['Workflows', 'actionlint'],
  [
    'Tables of measurements',
    'node dist/benchmark/report/main.js --check',
    'Run "npm run bench report".',
  ],
  ['Types of the small projects', 'npm run typecheck:small && npm run --prefix docs typecheck'],
  ['Reference and API reports', 'npm run --prefix docs check'],
  ['Rust formatting and lints', 'npm run lint:rust'],
  ['Rust lints without injectable faults', 'cargo clippy --workspace --all-targets -- -D warnings'],
  ['Types of the addon', 'node scripts/addon-types.mjs --check'],
]

/** Runs the checks that have no timeouts, in the time in which tests wait. */
export const runChecks = () =>
  inLanes(
    1,
    CHECKS.map(
      ([title, command, advice]) =>
        () =>
          step(title, ['sh', '-c', command], { isInBackground: true, ...(advice && { advice }) }),
    ),
  )

const BENCHMARKS =
  'width cluster replicas compare link growth commands keep storage trust indexes timers cold'

/** @type {(title: string, script: string) => () => Promise<boolean>} */
const inScratch = (title, script) => () => step(title, ['sh', '-ec', script, scratch])

/** Runs the examples, and each benchmark with tiny sizes. Their figures do not count, so several run at a time. */
export function runPrograms() {
  const history = 'node dist/examples/git-history/main.js . --store "$0/history"'
  return inLanes(availableParallelism() + 1, [
    () => step('Benchmarks of the engine', ['cargo', 'test', ...workspace(), '--bench', 'engine']),
    inScratch('Benchmarks of the API', 'TETRALOG_BENCH=smoke npx vitest bench'),
    ...BENCHMARKS.split(' ').map((name) =>
      inScratch(`Benchmark: ${name}`, `node dist/benchmark/${name}/main.js --smoke --results "$0"`),
    ),
    inScratch(
      'The example of npm start, twice',
      `${history}; ${history} >"$0/second.txt"; cat "$0/second.txt"; grep -q 'nothing is new' "$0/second.txt"`,
    ),
    () =>
      step('The quickstart', [
        'sh',
        '-c',
        'cd "$0" && node "$1"',
        scratch,
        join(root, 'dist/examples/quickstart.js'),
      ]),
  ])
}
