// Replaces src/core/loop/platform.ts.
import { pick, random } from '../random.js'
import { hooks, Lane, remark, type Step, schedule, sim, sleep, wallTime } from '../scheduler.js'

export { random }
export const { parse: parseJson, stringify: stringifyJson } = JSON
export const { env, platform, nextTick } = process
export const hostname = (): string => 'machine'
export const isAlive = (id: number): boolean => sim.processes[id - 1]?.isAlive === true

export let pid = 0
hooks.beforeStep.push(() => {
  pid = sim.current.pid
})

/** The time that passes whenever the product reads the monotonic clock. This spends the budget of a turn. */
let tickMs = 0
hooks.beforeRun.push(() => {
  tickMs = pick([0, 0.005, 0.1])
})

export function now(): number {
  sim.now += tickMs
  return sim.now
}

export const dateNow = (): number => Math.floor(wallTime())

/** The warnings of the current run. */
export const warnings: string[] = []
hooks.beforeRun.push(() => void warnings.splice(0))

// Some warnings come only once in a real process, so they are left out of the hash.
export const emitWarning = (message: string, { code }: { code: string }): void => {
  warnings.push(message)
  remark(`${code}: ${message}`)
}

const settled = Promise.resolve()
export const queueMicrotask = (callback: () => void): void => void settled.then(callback)

const immediates = (): Lane => new Lane()
export const setImmediate = (callback: () => void): void =>
  void schedule(sim.current, 0.05 * random(), 'immediate', callback, sim.current.local(immediates))

type Callback = (...args: unknown[]) => void

class Timer {
  readonly #process = sim.current
  readonly #ms: number
  readonly #run: () => void
  #step: Step | undefined

  constructor(callback: Callback, ms: number, args: unknown[], repeats: boolean) {
    this.#ms = Math.max(ms || 1, 1)
    this.#run = () => {
      if (repeats) this.refresh()
      callback(...args)
    }
    this.refresh()
  }

  refresh(): this {
    this.cancel()
    // A timer with the longest delay only keeps the process alive.
    if (this.#ms < 2 ** 31 - 1)
      this.#step = schedule(this.#process, this.#ms, `timer ${Math.round(this.#ms)}`, this.#run)
    return this
  }

  cancel(): void {
    if (this.#step) this.#step.run = undefined
  }

  ref(): this {
    return this
  }

  unref(): this {
    return this
  }
}

export const setTimeout = (callback: Callback, ms: number, ...args: unknown[]): Timer =>
  new Timer(callback, ms, args, false)
export const setInterval = (callback: Callback, ms: number, ...args: unknown[]): Timer =>
  new Timer(callback, ms, args, true)
export const clearTimeout = (timer: Timer | undefined): void => timer?.cancel()
export const clearInterval = clearTimeout
export const wait = (ms: number): Promise<void> => sleep(Math.max(ms, 1))
export const pause = wait

export function timeoutSignal(ms: number): AbortSignal {
  const controller = new AbortController()
  setTimeout(() => controller.abort(new DOMException('The time is up.', 'TimeoutError')), ms)
  return controller.signal
}

export function fillRandom<T extends Uint8Array>(bytes: T): T {
  for (let at = 0; at < bytes.length; at++) bytes[at] = random() * 256
  return bytes
}

export const randomBytes = (length: number): Buffer => fillRandom(Buffer.alloc(length))
export const randomInt = (min: number, max: number): number =>
  min + Math.floor(random() * (max - min))
export const randomUUID = (): string =>
  randomBytes(15)
    .toString('hex')
    .replace(/(.{8})(.{4})(.{3})(.{3})/, '$1-$2-4$3-8$4-')

// Nothing is collected during a run.
export const weakRef = <T>(target: T) => ({ deref: () => target })
export const finalizationRegistry = () => ({ register() {}, unregister() {} })
export function provokeCollection(): void {}

/** Returns an object that stands for the instance of whichever process is running. */
export function perProcess<T extends object>(create: () => T): T {
  return new Proxy({} as T, {
    get(_, name) {
      const own = sim.current.local(create)
      const member: unknown = Reflect.get(own, name)
      return typeof member === 'function' ? member.bind(own) : member
    },
    set: (_, name, value) => Reflect.set(sim.current.local(create), name, value),
  })
}

/** Every name resolves, and the network decides whether a server has it. */
const dns = {
  lookup: (_name: string, _options: unknown, answer: Callback) =>
    setImmediate(() => answer(null, [{ address: 'simulated', family: 4 }])),
}

export function getBuiltinModule(name: string): unknown {
  if (name === 'node:dns') return dns
  throw new Error(`${name} is not simulated.`)
}
