// Servers that commit lone appends on their own thread however slow the machine is, and callers that take turns.
import { readdirSync, readFileSync } from 'node:fs'
import { setEnvironmentData } from 'node:worker_threads'
import { onTestFinished } from 'vitest'
import type { RecordedEvent, Store } from '../../index.js'
import { kill, MAIN } from '../remote/processes.js'
import { start } from './child.js'
import { atEnd } from './cleanup.js'
import type { Fault } from './rehearsal.js'
import { temporaryFolder } from './stores.js'

const [SETTING, ANY_MS] = ['tetralog.quickCommitMs', 3_600_000]

/** Makes the threads that start during the running test regard every disk as quick. */
export function assumeQuickDisk(): void {
  setEnvironmentData(SETTING, ANY_MS)
  onTestFinished(() => setEnvironmentData(SETTING, undefined as never))
}

/** Returns the number of write calls that the engine's commit threads in a process have made. It needs Linux. */
function commitThreadWrites(pid: number): number {
  const counts = readdirSync(`/proc/${pid}/task`).map((task) => {
    const read = (name: string) => readFileSync(`/proc/${pid}/task/${task}/${name}`, 'utf8')
    try {
      return read('comm').startsWith('tetralog-writer') ? /syscw: (\d+)/.exec(read('io'))?.[1] : 0
    } catch {
      // The thread has ended.
      return 0
    }
  })
  return counts.reduce<number>((sum, count) => sum + Number(count), 0)
}

/** Returns whether the engine's commit threads in a process wrote anything during `work`. */
export async function usesCommitThreads(work: () => Promise<unknown>, pid = process.pid) {
  const before = commitThreadWrites(pid)
  await work()
  return commitThreadWrites(pid) !== before
}

export async function oneAtATime(count: number, call: (nth: number) => Promise<unknown>) {
  for (let nth = 0; nth < count; nth++) await call(nth)
}

/** It is never saved, so a command writes only to the log. */
export const sum = {
  name: 'sum',
  snapshotEvery: 1_000_000,
  initial: () => 0,
  apply: (total: number, { payload }: RecordedEvent) => total + (payload as number),
}

/** Runs a command, and returns the new state. */
export const add = async (store: Store, entity: string, amount = 1): Promise<number> =>
  (await store.execute(sum, entity, () => ({ fact: 'added', payload: amount }))).state

const SERVER = `
const { createRequire } = await import('node:module')
const { createInterface } = await import('node:readline')
const { setEnvironmentData } = await import('node:worker_threads')
const { main, folder, port } = JSON.parse(process.argv[1])
setEnvironmentData('${SETTING}', ${ANY_MS})
const store = await (await import(main)).Store.open(folder, { shared: true })
const { url } = await store.serve({ host: '127.0.0.1', port, anonymous: true })
process.getBuiltinModule('node:fs').writeFileSync(folder + '.url', url)
console.log('ready')
let orders = 0
for await (const line of createInterface(process.stdin)) {
  const [name, ...given] = JSON.parse(line)
  createRequire(import.meta.url)(process.env.TETRALOG_ADDON)[name](...given)
  console.log('done ' + ++orders + '.')
}`

interface Setup {
  /** The package's entry, if it is not this release's. */
  readonly main?: string
  readonly folder?: string
  readonly port?: number
  /** The path of the addon with faults. */
  readonly addon?: string
}

/** Serves a shared directory from a process of its own, as `tetralog serve` does. */
export async function serverProcess(setup: Setup = {}) {
  const { main = MAIN, folder = `${temporaryFolder()}/store`, port = 0, addon } = setup
  const env = addon === undefined ? {} : { TETRALOG_ADDON: addon }
  const started = start(SERVER, [JSON.stringify({ main, folder, port })], [], 600_000, env)
  atEnd(() => kill(started))
  await started.printed('ready')
  const url = readFileSync(`${folder}.url`, 'utf8')
  let orders = 0
  const order = (...words: unknown[]): Promise<void> => {
    started.process.stdin?.write(`${JSON.stringify(words)}\n`)
    return started.printed(`done ${++orders}.`)
  }
  return {
    url,
    pid: started.process.pid as number,
    /** What the next server needs to take this one's place. */
    place: { folder, port: Number(new URL(url).port) },
    kill: () => kill(started),
    inject: ({ operation, path, errno, skip = 0, times = 1 }: Fault) =>
      order('injectFault', operation, path, errno, skip, times),
    clearFaults: () => order('clearFaults'),
  }
}

/** Kills the server while a caller runs commands, and starts each of `mains` in its place. */
export async function commandsAcrossKills(
  connect: (url: string) => Promise<Store>,
  mains: readonly string[],
) {
  let server = await serverProcess()
  const client = await connect(server.url)
  const states: number[] = []
  for (const main of mains) {
    await oneAtATime(20, async () => states.push(await add(client, 'a')))
    const working = oneAtATime(200, async () => states.push(await add(client, 'a')))
    await server.kill()
    server = await serverProcess({ ...server.place, main })
    await working
  }
  return { states, stored: await client.query().count() }
}
