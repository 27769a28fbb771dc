// The program behind `npm run stress damage [-- --json FILE]`. It runs the engine's damage tests on every byte instead of a
// sample. They check that all damage is detected, that no read ends early without an error, that no deleted event returns
// unreported, and that a repair keeps every intact event.
import { cpus, release } from 'node:os'
import { parseArgs } from 'node:util'
import { resultsFile, run, writeResults } from './run.mjs'

const options = { json: { type: 'string', default: resultsFile('damage') } }
const { json } = parseArgs({ options }).values
const counts = {}

/** Collects the counts that the tests print as `counted <what>: <number>`. */
function count(line) {
  const found = /counted (.+): (\d+)$/.exec(line)
  if (found) counts[found[1]] = Number(found[2])
}

const started = Date.now()
const modules = ['every_byte::', 'deletions::', 'salvage::', 'protected::']
const build = ['--release', '-p', 'tetralog-core', '--test', 'engine']
const test = ['test', ...build, '--', '--nocapture', ...modules]
const code = await run('cargo', test, { env: { TETRALOG_STRESS: 'full' }, onLine: count })
writeResults(json, {
  test: 'damage',
  machine: `Linux ${release()} ${process.arch}, ${cpus().length} processors`,
  counts: Object.fromEntries(Object.entries(counts).sort(([a], [b]) => a.localeCompare(b))),
  seconds: Math.round((Date.now() - started) / 1000),
  passed: code === 0,
})
process.exitCode = code
