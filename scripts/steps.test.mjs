// Whatever goes wrong in a step must reach the last line and the exit code of the run.
import { spawnSync } from 'node:child_process'
import { expect, test } from 'vitest'

const STEPS = new URL('steps.mjs', import.meta.url)

/** Runs a program of steps, in which `node()` makes a command. */
function run(body) {
  const source = `import { allOf, inLanes, runSteps, step, stepWithTotals } from '${STEPS}'
    const node = (script) => [process.execPath, '--eval', script]
    await runSteps(async () => { ${body} })`
  const args = ['--input-type=module', '--eval', source]
  const { status, stdout } = spawnSync(process.execPath, args, { encoding: 'utf8' })
  return { status, stdout, last: stdout.trim().split('\n').at(-1) }
}

test('a step that passes prints only its times, and nested totals are added', () => {
  const ended = run(`await step('One', node('console.log("noise")'))
    await stepWithTotals('Two', node('console.log("9 passed, 9 failed"); console.log("3 passed, 0 failed, 1 skipped")'))`)
  expect(ended).toMatchObject({ status: 0, last: '3 passed, 0 failed, 1 skipped' })
  const times = process.platform === 'win32' ? '\\d+ s wall' : '\\d+ s wall, \\d+ s processor'
  expect(ended.stdout).toMatch(new RegExp(`^== One: ok \\(${times}\\)\n== Two: 3 passed`))
})

test('a step that fails shows its output and advice, and the others still run', () => {
  const ended = run(`await inLanes(1, [
    () => step('One', node('console.log("the reason"); process.exitCode = 3'), { advice: 'Fix it.' }),
    () => stepWithTotals('Two', node('console.log("3 passed, 0 failed")')),
  ])`)
  expect(ended).toMatchObject({ status: 1, last: '3 passed, 1 failed' })
  expect(ended.stdout).toMatch(/^the reason\n== One: FAILED.*\nFailed: One\. Fix it\.\n/s)
})

test.each([
  ['is missing', `await step('One', ['no-such-program'])`],
  ['is killed', `await step('One', node('process.kill(process.pid, "SIGKILL")'))`],
  ['prints no totals', `await stepWithTotals('One', node('console.log("done")'))`],
  [
    'contradicts its totals',
    `await stepWithTotals('One', node('console.log("1 passed, 0 failed"); process.exitCode = 1'))`,
  ],
  ['throws', `await allOf([Promise.reject(new Error('no')), step('One', node('0'))])`],
])('a step that %s fails the run', (_, body) => {
  expect(run(body)).toMatchObject({
    status: 1,
    last: expect.stringMatching(/^\d passed, 1 failed$/),
  })
})
