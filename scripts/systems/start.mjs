// @ts-check
// Runs a program with the Node.js of a system.
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { closeSync, mkdtempSync, openSync, readFileSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'

/**
 * Shows the output of a program as it comes, and resolves with it and the exit code. The output goes through a file, because
 * Node.js in wine cannot write to a pipe of Linux.
 *
 * @param {import('./list.mjs').Node} node
 * @param {readonly string[]} args
 * @param {string} cwd
 */
export async function start({ command: [command = '', ...first], env }, args, cwd) {
  const folder = mkdtempSync(join(tmpdir(), 'tetralog-output-'))
  const path = join(folder, 'output')
  const file = openSync(path, 'a')
  let shown = 0
  const show = () => {
    const bytes = readFileSync(path)
    process.stdout.write(bytes.subarray(shown))
    shown = bytes.length
    return bytes
  }
  const timer = setInterval(show, 250)
  try {
    const child = spawn(command, [...first, ...args], {
      cwd,
      env: { ...process.env, NO_COLOR: '1', FORCE_COLOR: undefined, ...env },
      stdio: ['ignore', file, file],
    })
    const [code] = /** @type {[number | null]} */ (await once(child, 'exit'))
    return { code: code ?? 1, output: show().toString() }
  } finally {
    clearInterval(timer)
    closeSync(file)
    rmSync(folder, { recursive: true })
  }
}
