// @ts-check
// Builds, runs tests, and ends with the line "N passed, N failed". The first argument selects the tests: `quick` for
// `npm test`, `rest` for all others, and `all` for both, as in `npm run test:all`. A second argument, `package` or `engine`,
// limits them to TypeScript or to Rust.
import { fail } from './run.mjs'
import { partsOf, runSteps, step } from './steps.mjs'
import { runQuickTests } from './tests/quick.mjs'
import { runOtherTests } from './tests/rest.mjs'

const [selection = '', ...words] = process.argv.slice(2)
if (!['quick', 'rest', 'all'].includes(selection))
  fail('Usage: node scripts/test.mjs quick | rest | all [package | engine]')
const parts = partsOf(selection === 'quick' ? 'npm test' : 'npm run test:all', words)

await runSteps(async () => {
  console.log('Building and testing. The first time, compiling takes some minutes.')
  if (!(await step('Build', [process.execPath, 'scripts/build.mjs']))) return
  if (selection !== 'rest') await runQuickTests(parts)
  if (selection === 'quick')
    console.log(
      '"npm run test:all" adds the slow tests, disk faults, the repeats over RPC and the simulations.',
    )
  else await runOtherTests(parts)
})
