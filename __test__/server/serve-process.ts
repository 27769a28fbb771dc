// `tetralog serve` in a process of its own, which is killed when the test ends.
import { readFileSync } from 'node:fs'
import { onTestFinished, vi } from 'vitest'
import { startCommand } from '../helpers/command.js'
import { collected } from './servers.js'

export function startServe(words: readonly string[], deadlineMs?: number) {
  const { process: child, ended } = startCommand(['serve', ...words], deadlineMs)
  const stop = (signal: NodeJS.Signals) => {
    child.kill(signal)
    return ended
  }
  onTestFinished(async () => void (await stop('SIGKILL')))
  const stdout = collected(child.stdout as NodeJS.ReadableStream)
  const stderr = collected(child.stderr as NodeJS.ReadableStream)
  const printed = () => {
    if (stdout() === '') throw new Error(`It has not started: ${stderr()}`)
    const line = JSON.parse(stdout())
    return line.tokenFile ? { ...line, token: readFileSync(line.tokenFile, 'utf8').trim() } : line
  }
  return {
    stop,
    /** Resolves with the line that it prints when it serves, and with its token. */
    started: () => vi.waitFor(printed, { timeout: 50_000, interval: 20 }),
    /** Throws if a line is not JSON. */
    logs: (event?: string) =>
      stderr()
        .split('\n')
        .slice(0, -1)
        .map((line) => JSON.parse(line))
        .filter((line) => event === undefined || line.event === event),
  }
}
