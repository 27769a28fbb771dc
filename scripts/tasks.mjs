// @ts-check
// Runs one of several named tasks, as `npm run bench SUITE` and `npm run stress NAME` do.
import { build } from './build.mjs'
import { run } from './run.mjs'

/**
 * @typedef {object} Task
 * @property {string} about
 * @property {import('./sources.mjs').Profile} [needs] The build that is made first.
 * @property {readonly [string, ...string[]]} command
 * @property {NodeJS.ProcessEnv} [env]
 */

/**
 * Runs the task that the first argument names, and passes the other arguments on. Resolves with the exit code.
 *
 * @param {string} usage
 * @param {Readonly<Record<string, Task>>} tasks
 * @param {readonly string[]} words
 */
export async function runTask(usage, tasks, [name = '--help', ...rest]) {
  const task = Object.hasOwn(tasks, name) ? tasks[name] : undefined
  if (task === undefined) {
    const lines = Object.entries(tasks).map(([one, { about }]) => `  ${one.padEnd(11)}${about}`)
    const help = `Usage: ${usage}\n\n${lines.join('\n')}`
    if (name === '--help') console.log(help)
    else console.error(`There is no "${name}". ${help}`)
    return name === '--help' ? 0 : 1
  }
  if (task.needs !== undefined && !(await build(task.needs))) return 1
  const [command, ...args] = task.command
  return run(command, [...args, ...rest], task.env && { env: task.env })
}
