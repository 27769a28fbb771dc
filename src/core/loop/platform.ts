// Everything whose result differs from run to run: clocks, timers, randomness and garbage collection. The deterministic
// simulation replaces this module, and the linter forbids the originals in the rest of src/.
//
// Timers are captured when the package is loaded, so that a store keeps working when tests install fake ones.
import { performance } from 'node:perf_hooks'
import process from 'node:process'
import timers from 'node:timers'
import { scheduler } from 'node:timers/promises'

export const { parse: parseJson, stringify: stringifyJson } = JSON
export const { clearInterval, clearTimeout, setInterval, setTimeout } = timers
export const now: () => number = performance.now.bind(performance)
export const { now: dateNow } = Date
export const { env, pid, platform } = process
export const getBuiltinModule: typeof process.getBuiltinModule = process.getBuiltinModule
export const emitWarning: typeof process.emitWarning = process.emitWarning.bind(process)

// Fake timers rarely replace `scheduler`, so this works even if they were installed before the package was loaded.
const waitFor = scheduler.wait.bind(scheduler) as (
  ms: number,
  options?: { ref: boolean },
) => Promise<void>

/** Resolves after a number of milliseconds. */
export const wait = (ms: number): Promise<void> => waitFor(ms)

/** Like `wait()`, but does not keep the process alive. */
export const pause = (ms: number): Promise<void> => waitFor(ms, { ref: false })

export const timeoutSignal = (ms: number): AbortSignal => AbortSignal.timeout(ms)

export const hostname = (): string => getBuiltinModule('node:os').hostname()

/** Returns a number from 0 to below 1, for jitter. Unlike the functions below, it is predictable. */
export const random = (): number => Math.random()

export const randomUUID = (): string => crypto.randomUUID()

/** Fills an array with random bytes, and returns it. */
export const fillRandom = <T extends Uint8Array>(bytes: T): T =>
  getBuiltinModule('node:crypto').randomFillSync(bytes)

export const randomBytes = (length: number): Buffer => fillRandom(Buffer.alloc(length))

/** Returns an integer from `min` to below `max`. */
export const randomInt = (min: number, max: number): number =>
  getBuiltinModule('node:crypto').randomInt(min, max)

export type Weak<T extends WeakKey> = Pick<WeakRef<T>, 'deref'>

export const weakRef = <T extends WeakKey>(target: T): Weak<T> => new WeakRef(target)

export const finalizationRegistry = <T>(cleanUp: (value: T) => void): FinalizationRegistry<T> =>
  new FinalizationRegistry(cleanUp)

/** V8 begins a full collection when memory outside its heap has grown by about half of this. */
const PRESSURE_BYTES = 128 << 20

/** Provokes a collection with a large allocation. The buffer is never touched, so it uses address space but no memory. */
export function provokeCollection(): void {
  try {
    Buffer.allocUnsafeSlow(PRESSURE_BYTES)
  } catch {
    // V8 collects garbage before it fails an allocation, so the purpose is served.
  }
}

/**
 * Creates state that a module keeps for its whole process. The simulation runs many processes over one copy of the
 * modules, and gives each its own instance.
 */
export const perProcess = <T extends object>(create: () => T): T => create()

type Schedule = (callback: () => void) => void

const settled = Promise.resolve()

export const queueMicrotask: Schedule = (callback) => {
  settled.then(callback)
}

// No test runner fakes this, so it works even if fake timers were installed before the package was loaded.
const yieldTurn = scheduler.yield.bind(scheduler)

export const setImmediate: Schedule = (callback) => {
  yieldTurn().then(callback)
}

// `node:timers` has nothing that runs before the next turn, and waiting for one would cost a lone append a tenth more
// processor time. But Jest can fake `process.nextTick` before the package is loaded, so it is used only once it has
// called back within a turn.
export let nextTick = setImmediate
let candidate: Schedule = process.nextTick
candidate(() => {
  nextTick = candidate
})
setImmediate(() => {
  candidate = nextTick
})

/** Whether a process with this id is running on this machine. */
export function isAlive(pid: number): boolean {
  try {
    return pid > 0 && process.kill(pid, 0)
  } catch (error) {
    return (error as NodeJS.ErrnoException).code === 'EPERM'
  }
}
