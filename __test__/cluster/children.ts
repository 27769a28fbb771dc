// Nodes in processes of their own, which can be killed, frozen, and given another clock.
import { type ChildProcess, execFileSync, fork } from 'node:child_process'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import type { Journal } from '../../index.js'
import { atEnd } from '../helpers/cleanup.js'
import { temporaryFolder } from '../helpers/stores.js'

const PROGRAM = fileURLToPath(new URL('./child-node.mjs', import.meta.url))

const SHIFTED = `
  #define _GNU_SOURCE
  #include <dlfcn.h>
  #include <sys/time.h>
  #include <time.h>
  int clock_gettime(clockid_t id, struct timespec *time) {
    static int (*real)(clockid_t, struct timespec *);
    if (!real) real = dlsym(RTLD_NEXT, "clock_gettime");
    int result = real(id, time);
    struct timespec uptime;
    if (id != CLOCK_REALTIME) return result;
    real(CLOCK_MONOTONIC, &uptime);
    time->tv_sec += SECONDS + (JUMPS_FROM ? (uptime.tv_sec - JUMPS_FROM) / 5 * 3 : 0);
    return result;
  }
  int gettimeofday(struct timeval *value, void *zone) {
    struct timespec time;
    clock_gettime(CLOCK_REALTIME, &time);
    value->tv_sec = time.tv_sec;
    value->tv_usec = time.tv_nsec / 1000;
    return 0;
  }`

export const IS_LINUX = process.platform === 'linux'

/**
 * Gives the environment of a process whose clock is ahead, for the engine and for `Date`. Only Linux follows it. From the second
 * `jumpsFrom` of `process.hrtime()` on, the clock also jumps three seconds forward every five seconds.
 */
export function clockAhead(seconds: number, jumpsFrom = 0): NodeJS.ProcessEnv {
  if (!IS_LINUX || (seconds === 0 && jumpsFrom === 0)) return {}
  const cwd = temporaryFolder()
  writeFileSync(join(cwd, 'clock.c'), SHIFTED)
  const words = `-shared -fPIC -DSECONDS=${seconds} -DJUMPS_FROM=${jumpsFrom} -o clock.so clock.c -ldl`
  execFileSync('cc', words.split(' '), { cwd })
  return { LD_PRELOAD: join(cwd, 'clock.so') }
}

interface Message {
  readonly id: number
  readonly method?: 'put' | 'read' | 'last' | 'prune'
  readonly args: unknown[]
  readonly value: unknown
  readonly error?: { readonly message: string }
}

export const OPEN = 'store = await Store.open(given.folder, { ...given.options, journal })'

export class Child {
  readonly process: ChildProcess
  readonly ended: Promise<{ code: number | null; stderr: string }>
  readonly #runs = new Map<number, (message: Pick<Message, 'value' | 'error'>) => void>()
  #count = 0

  constructor(way: Journal, given: object, env: NodeJS.ProcessEnv = {}) {
    const argument = JSON.stringify({ ...given, isWatched: way.watch !== undefined })
    this.process = fork(PROGRAM, [argument], {
      serialization: 'advanced',
      execArgv: ['--no-warnings'],
      env: { ...process.env, ...env },
      stdio: ['ignore', 'ignore', 'pipe', 'ipc'],
    })
    let stderr = ''
    this.process.stderr?.on('data', (text) => {
      stderr += text
    })
    const unwatch = way.watch?.(() => this.#send('wake'))
    this.process.on('message', (message: Message) => {
      const { id, method, args } = message
      if (method === undefined) return this.#runs.get(id)?.(message)
      ;(way[method] as (...args: unknown[]) => Promise<unknown>)(...args).then(
        (value) => this.#send({ id, value }),
        (error: Error) => this.#send({ id, error: error.message }),
      )
    })
    this.ended = new Promise((resolve) => {
      this.process.on('close', (code) => {
        unwatch?.()
        const error = { message: `it has ended: ${stderr}` }
        for (const end of this.#runs.values()) end({ value: undefined, error })
        resolve({ code, stderr })
      })
    })
    atEnd(() => this.kill())
  }

  #send(message: string | object): void {
    this.process.send(message, () => {})
  }

  /** Runs the body of an async function, which sees `Store`, `journal`, `given`, `warnings` and `store`. */
  run<T = unknown>(source: string): Promise<T> {
    return new Promise((resolve, reject) => {
      const id = ++this.#count
      this.#runs.set(id, ({ value, error }) => {
        this.#runs.delete(id)
        if (error === undefined) resolve(value as T)
        else reject(Object.assign(new Error(), error))
      })
      this.#send({ id, source })
    })
  }

  async kill(): Promise<void> {
    this.process.kill('SIGKILL')
    await this.ended
  }
}

export async function childNode(
  way: Journal,
  { folder = temporaryFolder(), options = {}, env = {} } = {},
): Promise<Child> {
  const child = new Child(way, { folder, options }, env)
  await child.run(OPEN)
  return child
}
