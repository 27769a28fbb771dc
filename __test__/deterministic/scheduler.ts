// Everything that could happen later is a step, with a virtual time and an owning process. Steps run one at a time,
// each in its own turn of the real event loop, so all promises that a step settles run before the next one.
import { crc32 } from 'node:zlib'
import TinyQueue from 'tinyqueue'
import { chance, pick, random, seedRandom, spread } from './random.js'

export const EPOCH_MS = Date.UTC(2030, 0, 1)
/** No run that ends needs nearly this many steps. */
const MAX_STEPS = 400_000

export class Process {
  isAlive = true
  /** Set when its program has begun to close its stores. */
  isClosing = false
  frozenUntil = 0
  /** Until then, its messages are delayed. */
  isolatedUntil = 0
  /** Until then, its state log has no room. */
  fullUntil = 0
  /** Until then, the engine fails the appends that contain a text. */
  outage = { text: '', until: 0 }
  readonly pid: number
  readonly name: string
  /** How far its wall clock is ahead. */
  readonly skewMs: number
  readonly #locals = new Map<unknown, unknown>()
  readonly #onKill: (() => void)[] = []

  constructor(name: string, skewMs = 0) {
    this.name = name
    this.skewMs = skewMs
    this.pid = sim.processes.push(this)
  }

  /** Returns this process's own result of `create`. */
  local<T>(create: (process: Process) => T): T {
    if (!this.#locals.has(create)) this.#locals.set(create, create(this))
    return this.#locals.get(create) as T
  }

  onKill(release: () => void): void {
    this.#onKill.push(release)
  }

  /** Drops its steps, so that its promises never settle. */
  kill(): void {
    if (!this.isAlive) return
    this.isAlive = false
    for (const release of this.#onKill) release()
  }
}

export interface Step {
  at: number
  serial: number
  isPostponed?: boolean
  readonly process: Process
  readonly label: string
  /** Clearing this cancels the step. */
  run: (() => void) | undefined
}

/** The steps of one lane keep their order. */
export class Lane {
  lastAt = 0
}

export interface Violation {
  /** The same for all runs with the same fault. */
  readonly kind: string
  readonly detail: string
  readonly at: number
}

export interface Result {
  readonly violation: Violation | undefined
  /** Two runs with the same hash took the same steps. */
  readonly hash: number
  readonly steps: number
}

/** How long steps take. Each run makes a few kinds slow, because races hide behind one slow call. */
interface Pace {
  readonly usualMs: number
  /** The share of steps that take up to 400 ms. */
  readonly stalls: number
  /** The share of kinds that are slow. */
  readonly slowKinds: number
  readonly ofKind: Map<string, { readonly ms: number; readonly stalls: number }>
}

/** The state of the current run. */
export const sim = {
  now: 0,
  current: undefined as unknown as Process,
  /** The process of the faults and the checks, which is never disturbed. */
  world: undefined as unknown as Process,
  processes: [] as Process[],
  trace: undefined as ((line: string) => void) | undefined,
}

/** The callbacks of the seams. */
export const hooks = {
  beforeRun: [] as ((seed: number) => void)[],
  beforeStep: [] as (() => void)[],
  afterStep: [] as (() => void)[],
}

let queue: TinyQueue<Step>
let pace: Pace
let [serial, steps, hash] = [0, 0, 0]
/** Undefined unless a run is in progress. */
let end: ((result: Result) => void) | undefined

export const wallTime = (): number => EPOCH_MS + sim.now + sim.current.skewMs

export function latency(kind: string): number {
  let own = pace.ofKind.get(kind)
  if (own === undefined) {
    own = chance(pace.slowKinds)
      ? { ms: pick([20, 60, 200]), stalls: 0.02 }
      : { ms: pace.usualMs, stalls: pace.stalls }
    pace.ofKind.set(kind, own)
  }
  return chance(own.stalls) ? spread(5, 400) : own.ms * (0.05 + 2 * random() ** 2)
}

/** Makes all later steps fast. */
export function hurry(): void {
  pace = { usualMs: 0.2, stalls: 0, slowKinds: 0, ofKind: new Map() }
}

/** Adds a line to the trace, but not to its hash. */
export function remark(text: string): void {
  sim.trace?.(`${sim.now.toFixed(3).padStart(10)} ${sim.current.name.padEnd(8)} ${text}`)
}

/** Adds a line to the trace and to its hash, optionally with bytes. */
export function note(text: string, bytes?: Uint8Array): void {
  hash = crc32(text, hash)
  if (bytes?.length) hash = crc32(bytes, hash)
  if (sim.trace) remark(bytes?.length ? `${text} ${shown(bytes)}` : text)
}

const shown = (bytes: Uint8Array): string =>
  bytes[0] === '{'.charCodeAt(0) ? Buffer.from(bytes).toString() : `#${crc32(bytes)}`

/** Ends the run with a violation. The current step still runs to its end. */
export function fail(kind: string, detail: unknown = ''): void {
  if (end === undefined) return
  const text = typeof detail === 'string' ? detail : JSON.stringify(detail)
  note(`FAILURE ${kind}: ${text}`)
  finish({ kind, detail: text, at: sim.now })
}

export function schedule(
  process: Process,
  ms: number,
  label: string,
  run: () => void,
  lane?: Lane,
): Step {
  const at = Math.max(sim.now + ms, lane?.lastAt ?? 0)
  if (lane) lane.lastAt = at
  const step = { at, serial: serial++, process, label, run }
  queue.push(step)
  return step
}

export const sleep = (ms: number): Promise<void> =>
  new Promise((resolve) => void schedule(sim.current, ms, 'sleep', resolve))

/** Runs `work` in another process. A promise must never cross processes in any other way. */
export function inside<T>(process: Process, work: () => Promise<T>): Promise<T> {
  const caller = sim.current
  return new Promise((resolve, reject) => {
    const reply =
      <V>(settle: (value: V) => void) =>
      (value: V) =>
        schedule(caller, 0, 'reply', () => settle(value))
    schedule(process, 0, 'call', () => void work().then(reply(resolve), reply(reject)))
  })
}

function nextStep(): Step | undefined {
  for (let step = queue.pop(); step !== undefined; step = queue.pop()) {
    if (step.run === undefined || !step.process.isAlive) continue
    if (step.at >= step.process.frozenUntil) return step
    // If the freeze was extended, the step must stay ahead of those that were postponed after it.
    if (!step.isPostponed) step.serial = serial++
    queue.push(Object.assign(step, { at: step.process.frozenUntil, isPostponed: true }))
  }
  return undefined
}

function turn(): void {
  if (end === undefined) return
  for (const hook of hooks.afterStep) hook()
  const step = nextStep()
  if (step === undefined || ++steps > MAX_STEPS) {
    fail(step ? 'the run takes too many steps' : 'no step is left', step?.label)
    return
  }
  sim.now = Math.max(sim.now, step.at)
  sim.current = step.process
  hash = (Math.imul(hash, 31) + step.serial + sim.now * 1000) >>> 0
  if (sim.trace) remark(`. ${step.label}`)
  for (const hook of hooks.beforeStep) hook()
  setImmediate(turn)
  step.run?.()
}

function finish(violation?: Violation): void {
  const [resolve, result] = [end, { violation, hash, steps }]
  end = undefined
  setImmediate(() => {
    try {
      for (const process of sim.processes) process.kill()
    } catch (error) {
      result.violation ??= { kind: 'the run cannot be ended', detail: String(error), at: sim.now }
    }
    // The engines' last callbacks arrive before the next run begins.
    setImmediate(() => setImmediate(() => resolve?.(result)))
  })
}

for (const event of ['unhandledRejection', 'uncaughtException']) {
  process.on(event, (error: NodeJS.ErrnoException) => {
    // A failed run's last step may fail again.
    if (end === undefined && steps > 0) return
    if (end === undefined) throw error
    remark(`${error?.stack}`)
    fail(`${event}: ${error?.code ?? error?.name}`, error?.message)
  })
}

/** Runs `main` in the process 'world', until it ends or something fails. */
export function simulate(seed: number, main: () => Promise<void>): Promise<Result> {
  seedRandom(seed)
  queue = new TinyQueue<Step>([], (one, other) => one.at - other.at || one.serial - other.serial)
  ;[serial, steps, hash] = [0, 0, 0]
  pace = {
    usualMs: pick([0.2, 3, 10]),
    stalls: pick([0, 0.002, 0.02]),
    slowKinds: pick([0.1, 0.25]),
    ofKind: new Map(),
  }
  Object.assign(sim, { now: 0, processes: [] })
  sim.current = sim.world = new Process('world')
  for (const hook of hooks.beforeRun) hook(seed)
  return new Promise((resolve) => {
    end = resolve
    schedule(sim.world, 0, 'main', () => void main().then(() => end && finish()))
    setImmediate(turn)
  })
}
