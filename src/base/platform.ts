// Platform functions, captured when the package is loaded. This keeps a store working when tests install fake timers,
// or when libraries patch the globals. The linter forbids those globals in the rest of src/.
import { performance } from 'node:perf_hooks'
import process from 'node:process'
import timers from 'node:timers'
import { scheduler } from 'node:timers/promises'

export const { parse: parseJson, stringify: stringifyJson } = JSON
export const { clearInterval, clearTimeout, setInterval, setTimeout } = timers
export const now: () => number = performance.now.bind(performance)
export const { timeOrigin } = performance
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

type Schedule = (callback: () => void) => void

const settled = Promise.resolve()

export const queueMicrotask: Schedule = (callback) => {
  settled.then(callback)
}

// Slower than setImmediate, but tests and libraries rarely replace it before the package is loaded.
const yieldTurn = scheduler.yield.bind(scheduler)
const nextTurn: Schedule = (callback) => {
  yieldTurn().then(callback)
}

export let setImmediate = nextTurn
export let nextTick = nextTurn

// Switch to the faster native functions once they prove to be real, by calling back within this turn. Fakes do not.
const globals = { setImmediate: timers.setImmediate, nextTick: process.nextTick }
let isTurnOver = false
globals.setImmediate(() => {
  if (!isTurnOver) setImmediate = globals.setImmediate
})
globals.nextTick(() => {
  if (!isTurnOver) nextTick = globals.nextTick
})
nextTurn(() => {
  isTurnOver = true
})

/** Whether a process with this id is running on this machine. */
export function isAlive(pid: number): boolean {
  try {
    return pid > 0 && process.kill(pid, 0)
  } catch (error) {
    return (error as NodeJS.ErrnoException).code === 'EPERM'
  }
}
