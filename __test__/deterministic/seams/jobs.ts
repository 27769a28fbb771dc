// Turns the engine's work into steps. An asynchronous call has two: in one it runs alone, and in a later one its result
// is delivered. A call that waits for the journal stays blocked on a thread of its own in between.
import { createRequire } from 'node:module'
import type { Addon } from '../../../src/core/addon/addon.js'
import { hooks, Lane, latency, type Process, schedule, sim, wallTime } from '../scheduler.js'
import { settle } from './threads.js'

/** See crates/node/src/simulation.rs. */
export interface Job {
  readonly mayWait: boolean
  readonly isDone: boolean
  run(onThread: boolean): void
  finish(): unknown
  discard(): void
}

export const addon: Addon & {
  NativeJob: new () => Job
  simulate(seed: number): void
  setClocks(unixMs: number, monotonicMs: number): void
} = createRequire(import.meta.url)(process.env.TETRALOG_FAULTS_ADDON as string)

/** The engine caches some answers for periods of seconds, so every run begins at the start of one. */
const PERIOD_MS = 64_000
/** The engine's monotonic clock never goes back, so each run continues after the previous one. */
let [runBeganAt, monotonicMs] = [0, -1]

hooks.beforeRun.push((seed) => {
  addon.simulate(seed)
  runBeganAt = (Math.floor(monotonicMs / PERIOD_MS) + 1) * PERIOD_MS
})
hooks.beforeStep.push(() => {
  monotonicMs = runBeganAt + sim.now
  addon.setClocks(wallTime(), monotonicMs)
})

export interface JobOptions {
  /** Whether the job may give other threads of the engine work whose effects a program can see. */
  readonly wakesThreads: () => boolean
  readonly onThread?: boolean
  readonly before?: (() => void) | undefined
  /** For calls that run and end in their order. */
  readonly lanes?: { readonly starts: Lane; readonly ends: Lane } | undefined
  /** Called with the result, even if the process has been killed. */
  readonly onValue?: (value: unknown) => void
}

/** The jobs that close the stores of killed processes. */
const closing: Job[] = []
hooks.beforeRun.push(() => void closing.splice(0))

export function closeKilled(job: Job): void {
  job.run(true)
  closing.push(job)
}

/** A real kill releases the locks at once, so no store may open before these are closed. */
export function awaitKilled(): void {
  const jobs = closing.splice(0)
  if (jobs.length > 0) settle(() => jobs.every((job) => job.isDone))
}

/** The jobs of one process. */
export class Jobs {
  readonly #process: Process
  readonly #queued = new Map<Job, string>()
  /** The jobs on threads, each with the function that delivers its result. */
  readonly #running = new Map<Job, () => void>()

  constructor(process: Process) {
    this.#process = process
  }

  get isWaiting(): boolean {
    return this.#running.size > 0
  }

  add(name: string, job: Job, options: JobOptions): Promise<unknown> {
    const process = this.#process
    return new Promise((resolve, reject) => {
      const deliver = (): void => {
        let end: () => void
        try {
          const value = job.finish()
          options.onValue?.(value)
          end = () => resolve(value)
        } catch (error) {
          end = () => reject(error)
        }
        schedule(process, latency(`end ${name}`), `end ${name}`, end, options.lanes?.ends)
      }
      const run = (): void => {
        options.before?.()
        this.#queued.delete(job)
        const onThread = job.mayWait || options.onThread === true
        job.run(onThread)
        if (onThread || options.wakesThreads()) settle()
        this.#running.set(job, deliver)
        this.#deliverDone()
      }
      this.#queued.set(job, name)
      schedule(process, latency(name), `run ${name}`, run, options.lanes?.starts)
    })
  }

  /** Call this after anything that may have woken a thread of the engine. */
  settle(): void {
    settle()
    this.#deliverDone()
  }

  #deliverDone(): void {
    for (const [job, deliver] of this.#running)
      if (job.isDone && this.#running.delete(job)) deliver()
  }

  /** Drops the jobs that have not run. One that closes a store has already taken it from its object, so it runs. */
  dropQueued(): void {
    for (const [job, name] of this.#queued) {
      if (name === 'close') closeKilled(job)
      else job.discard()
    }
    this.#queued.clear()
  }
}

interface Arrival {
  readonly id: number
  deliver(): void
}

const arrivals: Arrival[] = []
let lastId = 0

// The engine's callbacks arrive between two steps, in any order. So they are collected, and sorted.
hooks.afterStep.push(() => {
  if (arrivals.length === 0) return
  for (const { deliver } of arrivals.splice(0).sort((one, other) => one.id - other.id)) deliver()
})

/** Returns a callback for the engine, each of whose calls becomes a step of the current process. */
export function inSteps<T>(label: string, callback: (value: T) => void): (value: T) => void {
  const [id, process, lane] = [++lastId, sim.current, new Lane()]
  return (value) => {
    const deliver = () => schedule(process, latency(label), label, () => callback(value), lane)
    if (process.isAlive) arrivals.push({ id, deliver })
  }
}
