// The command `tetralog`: within this process, or in one of its own from the built package.
import { type ChildProcess, spawn } from 'node:child_process'
import { PassThrough, Readable } from 'node:stream'
import { text } from 'node:stream/consumers'
import { fileURLToPath } from 'node:url'
import { run } from '../../src/cli/run.js'
import type { StandardStreams } from '../../src/cli/terminal.js'
import type { Ended } from './child.js'

/** Runs a command here, to its end. */
export async function tetralog(
  args: readonly string[],
  input: string | Buffer = '',
): Promise<Omit<Ended, 'signal'>> {
  const [stdout, stderr] = [new PassThrough(), new PassThrough()]
  const streams = { stdin: Readable.from([Buffer.from(input)]), stdout, stderr }
  const written = Promise.all([text(stdout), text(stderr)])
  const code = await run(args, streams as unknown as StandardStreams, new AbortController())
  stdout.end()
  stderr.end()
  const [out, err] = await written
  return { code, stdout: out, stderr: err }
}

/** Returns a temporary path as the advice of a command shows it. The backslashes of Windows need quotes. */
export const shown = (path: string): string => (process.platform === 'win32' ? `'${path}'` : path)

const main = fileURLToPath(new URL('../../dist/src/cli/main.js', import.meta.url))
const DEADLINE_MS = 60_000

export interface Running {
  readonly process: ChildProcess
  readonly ended: Promise<Ended>
}

/** Starts a command in a process of its own, whose input stays open. */
export function startCommand(args: readonly string[], deadlineMs = DEADLINE_MS): Running {
  const child = spawn(process.execPath, [main, ...args], { stdio: ['pipe', 'pipe', 'pipe'] })
  // A process that is killed does not read the rest of its input.
  child.stdin.on('error', () => {})
  const written = { stdout: '', stderr: '' }
  for (const name of ['stdout', 'stderr'] as const) {
    child[name].setEncoding('utf8').on('data', (chunk: string) => {
      written[name] += chunk
    })
  }
  const deadline = setTimeout(() => child.kill('SIGKILL'), deadlineMs)
  const ended = new Promise<Ended>((resolve) => {
    child.on('close', (code, signal) => {
      clearTimeout(deadline)
      resolve({ code, signal, ...written })
    })
  })
  return { process: child, ended }
}
