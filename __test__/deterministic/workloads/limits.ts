// A consumer or its workers under limits on concurrency and rate, while an operator pauses and resumes it. Without shared
// limits, bursts of quick events make workers lease runs.
import type { Consumer, Delivery, RecordedEvent, Store } from '../../../index.js'
import type { Machine, Mode } from '../machines.js'
import { chance, pick, spread } from '../random.js'
import { fail, note, type Process, remark, sim, sleep } from '../scheduler.js'
import { type Failure, World } from '../world.js'

const NAME = 'jobs'
const JOB = { fact: 'job' }
const LEASE_MS = 5000
/** A new owner learns the writer's time through a call, which may be this slow. */
const CALL_MS = 500

function mixOf() {
  const distribute = chance(0.7)
  const hasRuns = distribute && chance(0.4)
  const hasTimers = !hasRuns && chance(0.2)
  const rateLimit = { max: pick([2, 5, 30]), windowMs: pick([700, 3000]) }
  return {
    options: {
      from: 'start' as const,
      distribute,
      concurrency: pick([1, 2, 4]),
      globalConcurrency: !hasRuns && chance(0.6) ? pick([1, 2, 3]) : undefined,
      rateLimit: !hasRuns && chance(0.6) ? rateLimit : undefined,
      due: hasTimers ? { afterMs: 200 } : undefined,
      attempts: 100,
      retryDelayMs: [5, 50] as const,
      onRetry() {},
    },
    entities: pick([1, 3, 12]),
    burst: hasRuns ? 16 : 3,
    events: hasRuns ? 240 : 30,
    slow: pick([0, hasRuns ? 0.02 : 0.2]),
    flaky: pick([0, hasRuns ? 0.03 : 0.3]),
    pauses: chance(0.5),
    reopens: chance(0.4),
  }
}

interface Running {
  readonly key: string
  readonly process: Process
  readonly signal: AbortSignal
  readonly at: number
}

class LimitsRun {
  readonly world: World
  readonly mix = mixOf()
  readonly #open = new Map<Machine, { consumer: Consumer; process: Process }>()
  readonly #running = new Set<Running>()
  readonly #starts: number[] = []
  readonly #failures = new Map<number, number>()
  /** The versions of each entity that have been handled. */
  readonly #done = new Map<string, Set<number>>()
  /** Each machine's first process. */
  #first: Process[] | undefined
  #appended = 0
  #hasClosed = false
  /** When `pause()` resolved, unless `resume()` has been called since. */
  #pausedAt: number | undefined
  #isWatching = false
  #operator: Process | undefined

  constructor(mode: Mode) {
    this.world = new World(mode)
    remark(JSON.stringify(this.mix))
  }

  /** Whether no process has failed, restarted or begun to close. */
  get #isUndisturbed(): boolean {
    return this.world.faults === 0 && !this.#first?.some((one) => one.isClosing || !one.isAlive)
  }

  readonly program = (store: Store, machine: Machine): void => {
    const { world, mix } = this
    this.#first ??= world.machines.map(({ process }) => process)
    void this.#consume(store, machine)
    world.repeat(150, () => this.#appended < mix.events && this.#append(store))
    if (mix.pauses) world.repeat(900, () => this.#operate(store))
  }

  async #consume(store: Store, machine: Machine): Promise<void> {
    const { world, mix } = this
    for (const process = sim.current; !process.isClosing; await sleep(spread(1, 300))) {
      const calledAt = sim.now
      const handler = (event: RecordedEvent, delivery: Delivery) =>
        this.#handle(event, delivery, calledAt)
      const consume = () => store.consume(NAME, JOB, handler, mix.options)
      const consumer = (await world.attempt('consume', consume))?.value
      if (!consumer) continue
      this.#open.set(machine, { consumer, process })
      consumer.stopped.catch((error: Failure) => {
        if (!world.excuses(error)) fail(`a consumer stops with ${error.code}`, error.message)
      })
      await sleep(spread(500, 3000))
      if (!mix.reopens || !world.isBusy) return
      this.#open.delete(machine)
      this.#hasClosed = true
      await world.attempt('close', () => consumer.close({ timeoutMs: pick([0, 5000]) }))
    }
  }

  async #append(store: Store): Promise<void> {
    const { burst, entities } = this.mix
    const events = Array.from({ length: burst }, () => ({
      ...JOB,
      entity: `user:${Math.floor(spread(1, entities + 0.999))}`,
    }))
    this.#appended += burst
    await this.world.attempt('append', () => store.append(events))
  }

  /** There is one operator at a time. After a call with an unknown outcome, which may take effect late, there is none. */
  async #operate(store: Store): Promise<void> {
    if (this.#operator !== undefined || this.#starts.length === 0) return
    this.#operator = sim.current
    const action = this.#pausedAt === undefined ? 'pause' : 'resume'
    this.#pausedAt = undefined
    const isUnknown = ({ code }: Failure) => code === 'ERR_INVALID_ARGUMENT'
    if (!(await this.world.attempt(action, () => store.consumers[action](NAME), isUnknown))) return
    if (action === 'pause') this.#pausedAt = sim.now
    this.#operator = undefined
  }

  async #handle(event: RecordedEvent, delivery: Delivery, calledAt: number): Promise<void> {
    const { world, mix } = this
    const { entity, version, position } = event
    const key = mix.options.due ? `${position}` : entity
    const own = { key, process: sim.current, signal: delivery.signal, at: sim.now }
    const done = this.#done.getOrInsertComputed(entity, () => new Set())
    const failures = this.#failures.get(position) ?? 0
    note(`handle ${position} ${entity}`)
    this.#checkPause(calledAt, position)
    this.#checkRate(position)
    this.#checkConcurrency(own, position)
    if (!mix.options.due && version > 0 && !done.has(version - 1))
      fail('events are out of order', position)
    if (this.#isUndisturbed && !this.#hasClosed && world.mode !== 'nodes') {
      if (done.has(version)) fail('an event is handled twice without a crash', position)
      if (delivery.attempt !== failures + 1) fail('a wait uses up an attempt', position)
    }
    this.#running.add(own)
    if (world.isBusy && chance(mix.slow)) await sleep(spread(500, 3000))
    else if (chance(0.5)) await sleep(spread(0.05, 2))
    this.#running.delete(own)
    note(`handled ${position}`)
    if (world.isBusy && chance(mix.flaky)) {
      this.#failures.set(position, failures + 1)
      throw new Error('flaky')
    }
    done.add(version)
  }

  /** A process that cannot be reached may hear of a pause late, but not one that starts afterwards. */
  #checkPause(calledAt: number, position: number): void {
    if (this.#pausedAt === undefined) return
    const isNew = calledAt > this.#pausedAt && !this.mix.options.distribute
    if (isNew || this.#isUndisturbed || this.#isWatching || this.world.mode === 'embedded')
      fail('a handler starts during a pause', position)
  }

  #checkRate(position: number): void {
    const { mode, deployment } = this.world
    const { rateLimit, distribute } = this.mix.options
    this.#starts.push(sim.now)
    if (rateLimit === undefined) return
    const hasOneClock = mode === 'embedded' || (mode === 'connected' && distribute)
    const skewMs = mode === 'nodes' ? 2 * deployment.skewMs : 0
    const slackMs = hasOneClock ? 1 : CALL_MS + skewMs
    const ms = sim.now - (this.#starts.at(-1 - rateLimit.max) ?? -Infinity)
    if (ms < rateLimit.windowMs - slackMs) fail('the rate limit is exceeded', `${position} ${ms}`)
  }

  #checkConcurrency(own: Running, position: number): void {
    const { concurrency, globalConcurrency = Infinity, distribute } = this.mix.options
    const all = [...this.#running].filter(({ process }) => process.isAlive)
    const here = all.filter(({ process }) => process === own.process)
    if (here.length >= Math.min(concurrency, globalConcurrency))
      fail('the concurrency of a process is exceeded', position)
    if (!distribute) return
    // The writer cannot know of a handler whose process has been silent for a lease's time.
    const known = all.filter(({ at, process }) =>
      this.#isUndisturbed ? true : !process.isClosing && sim.now - at < LEASE_MS / 2,
    )
    if (known.length >= globalConcurrency) fail('the global concurrency is exceeded', position)
    const isTwice = all.some(({ key, signal }) => key === own.key && !signal.aborted)
    if (isTwice && this.#isUndisturbed) fail('one key runs twice at once', position)
  }

  /** Checks that a pause is listed everywhere and holds back new events, and that all are handled after it. */
  async check(): Promise<void> {
    const { world } = this
    await world.until('a consumer does not start', () =>
      world.programs.every((one) => this.#open.get(one)?.process === one.process),
    )
    if (this.#pausedAt === undefined && chance(0.5)) {
      await world.check('pause', (store) => store.consumers.pause(NAME))
      this.#pausedAt = sim.now
    }
    this.#isWatching = true
    await world.check('append', (store) => this.#append(store))
    for (const machine of this.#pausedAt === undefined ? [] : world.machines) {
      await sleep(500)
      const list = (store: Store) => store.sync().then(() => store.problems())
      const problems = await world.check('problems', list, machine)
      if (!problems.some(({ code }) => code === 'CONSUMER_PAUSED_MANUALLY'))
        fail('a pause is not listed', machine.name)
    }
    this.#pausedAt = undefined
    await world.check('resume', (store) => store.consumers.resume(NAME))
    const events = await world.check('read', (store) =>
      store.sync().then(() => store.query(JOB).toArray()),
    )
    const left = () => events.filter(({ entity, version }) => !this.#done.get(entity)?.has(version))
    await world.until(
      'an event is not handled',
      () => left().length === 0,
      () => left().map(({ position }) => position),
    )
    await world.checkNoProblems()
  }
}

export async function limits(mode: Mode): Promise<void> {
  const run = new LimitsRun(mode)
  await run.world.run(run.program, 4000)
  await run.check()
}
