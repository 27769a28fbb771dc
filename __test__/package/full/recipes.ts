// Takes the files of a framework's project from the manual, and runs its server.
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { readFileSync } from 'node:fs'
import { onTestFinished, vi } from 'vitest'
import { freePort } from '../../helpers/journal-servers.js'
import { environment, root } from '../projects.js'

const page = readFileSync(`${root}docs/guides/frameworks.md`, 'utf8')

/** Returns the text below a heading of the guide, with its subsections. */
export const section = (heading: string): string =>
  page.split(/^## /m).find((text) => text.startsWith(`${heading}\n`)) ?? ''

/** Returns the code blocks of a section whose first line is a comment with the name of a file. */
export function filesOf(heading: string): Record<string, string> {
  const blocks = section(heading).matchAll(/^```\w+\n\/\/ (\S+)\n(.*?)^```/gms)
  return Object.fromEntries([...blocks].map(([, name, code]) => [name, code]))
}

/** Starts a program that listens on `HOSTNAME` and `PORT`, and waits until it answers. */
export async function serve(folder: string, storePath: string, ...args: string[]) {
  const port = await freePort()
  const env = { ...environment, HOSTNAME: '127.0.0.1', PORT: `${port}`, STORE_PATH: storePath }
  const child = spawn(process.execPath, args, { cwd: folder, env })
  const closed = once(child, 'close')
  let output = ''
  for (const stream of [child.stdout, child.stderr])
    stream.setEncoding('utf8').on('data', (text: string) => {
      output += text
    })
  /** Sends SIGTERM, and gives all that the program has printed. */
  const stop = async (): Promise<string> => {
    child.kill()
    await closed
    return output
  }
  onTestFinished(async () => void (await stop()))
  const url = `http://127.0.0.1:${port}`
  await vi
    .waitFor(() => fetch(`${url}/missing`), { timeout: 120_000, interval: 200 })
    .catch(() => Promise.reject(new Error(`The server does not answer:\n${output}`)))
  async function request(method: string, path: string): Promise<string> {
    const response = await fetch(url + path, { method })
    if (!response.ok) throw new Error(`${method} ${path}: ${response.status}\n${output}`)
    return response.text()
  }
  return { request, stop, output: () => output }
}

export type Server = Awaited<ReturnType<typeof serve>>
