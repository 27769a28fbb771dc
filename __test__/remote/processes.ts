// Other processes of a store, which are killed when the test ends.
import { readdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { fileURLToPath, pathToFileURL } from 'node:url'
import { expect } from 'vitest'
import { type ConnectOptions, Store } from '../../index.js'
import { type Program, start } from '../helpers/child.js'
import { atEnd } from '../helpers/cleanup.js'
import { temporaryFolder, withQuickVault } from '../helpers/stores.js'
import { eventually } from '../server/servers.js'

const root = fileURLToPath(new URL('../..', import.meta.url))
const DEADLINE_MS = 3_600_000

/** The built package. */
export const MAIN = pathToFileURL(join(root, 'dist/index.js')).href

/** Starts a program, which has its arguments in `given`. */
export function program(source: string, given: object = {}): Program {
  const started = start(`const given = ${JSON.stringify(given)}\n${source}`, [], [], DEADLINE_MS)
  started.process.stdin?.on('error', () => {})
  atEnd(() => kill(started))
  return started
}

export async function kill({ process, ended }: Program): Promise<void> {
  process.kill('SIGKILL')
  await ended
}

/** Ends the input of a program, at which those of these tests close their stores. */
export function finish({ process, ended }: Program): Program['ended'] {
  process.stdin?.end()
  return ended
}

export const UNTIL_FINISHED = `await new Promise((end) => process.stdin.on('end', end).resume())`

export interface Opening {
  readonly folder: string
  readonly options?: object
  readonly main?: string
}

const OPEN = `const store = await (await import(given.main)).Store.open(given.folder, given.options)`

/** Starts a process that opens a directory, runs `source`, and keeps the store open. */
export async function opener(opening: Opening, source = ''): Promise<Program> {
  const started = program(
    `${OPEN}\n${source}\nconsole.log('ready')\n${UNTIL_FINISHED}\nawait store.close()`,
    { main: MAIN, options: { shared: true }, ...opening },
  )
  await started.printed('ready')
  return started
}

/** Starts a process that serves a directory. */
export async function server(
  opening: Opening,
  tokens?: string,
): Promise<Program & { readonly port: number }> {
  const said = join(temporaryFolder(), 'url')
  const started = await opener(
    { options: {}, ...opening },
    `const { url } = await store.serve(${JSON.stringify({ host: '127.0.0.1', port: 0, tokens })})
    process.getBuiltinModule('node:fs').writeFileSync(${JSON.stringify(said)}, url)`,
  )
  return { ...started, port: Number(new URL(readFileSync(said, 'utf8')).port) }
}

export async function connected(url: string, options?: ConnectOptions): Promise<Store> {
  const store = await Store.connect(url, withQuickVault(options))
  atEnd(() => store.close().catch(() => {}))
  return store
}

/** Gives the process that `LINK` names. */
export function writerOf(folder: string): number | undefined {
  try {
    return JSON.parse(readFileSync(join(folder, 'LINK'), 'utf8')).pid
  } catch {
    return undefined
  }
}

/** Stops a program, as a breakpoint does. Resolves when all its threads stand still, where that can be seen. */
export async function stop({ process: child }: Pick<Program, 'process'>): Promise<void> {
  child.kill('SIGSTOP')
  if (process.platform !== 'linux') return
  const tasks = `/proc/${child.pid}/task`
  const runs = (task: string): boolean =>
    !/\) T /.test(readFileSync(`${tasks}/${task}/stat`, 'utf8'))
  await eventually(() => expect(readdirSync(tasks).filter(runs)).toEqual([]))
}
