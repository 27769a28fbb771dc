// Runs a workload's program on all machines, disturbs them, and judges the errors of its calls.
import type { Personal, Store } from '../../index.js'
import { TIMEOUTS } from '../../src/core/loop/timeouts.js'
import { type Deployment, deploymentOf, type Machine, type Mode, machinesOf } from './machines.js'
import { chance, pick, spread } from './random.js'
import { fail, hurry, inside, note, Process, remark, schedule, sim, sleep } from './scheduler.js'
import { cutConnections, network } from './seams/network.js'

const FAULTS = {
  embedded: ['kill', 'restart', 'freeze', 'full'],
  connected: ['kill', 'restart', 'freeze', 'cut', 'isolate', 'full'],
  nodes: ['kill', 'restart', 'freeze', 'cut', 'isolate', 'outage', 'full'],
} as const
/** The faults of nodes whose database holds the whole store, and forgets a dead node within the run. */
const FAULTS_AT_HOME = ['stay down', 'lose a disk', 'lose all disks', 'kill in a transfer'] as const
type Fault = (typeof FAULTS)[Mode][number] | (typeof FAULTS_AT_HOME)[number]

/** The errors that a caller must expect while other processes or the network fail. */
const OUTAGES = new Set(['ERR_UNREACHABLE', 'ERR_JOURNAL', 'ERR_CONSUMER_RUNNING'])
/** How long anything may take once the faults have stopped. */
const TIMEOUT_MS = 180_000
/** How long a problem may stay listed after its cause has gone. */
const PROBLEMS_MS = 30_000

export interface Failure {
  readonly code?: string
  readonly name?: string
  readonly message?: string
  readonly reason?: string
  readonly written?: boolean | 'unknown'
}

export type Program = (store: Store, machine: Machine) => void

export class World {
  readonly mode: Mode
  readonly machines: readonly Machine[]
  /** The machines that run the workload's program. */
  readonly programs: readonly Machine[]
  /** Workloads multiply their times by this, because calls over a network take longer. */
  readonly scale: number
  /** While this is true, programs do work and faults happen. */
  isBusy = true
  /** Once this is true, no call may fail. */
  isCalm = false
  /** The number of faults so far, not counting orderly restarts. */
  faults = 0
  readonly deployment: Deployment
  /** A restart heals a stuck consumer, so a run with every kind of fault would hide that. */
  readonly #kinds: readonly Fault[]
  readonly #calls = new Set<{ name: string; process: Process }>()
  #faultsEndAt = 0
  #program: Program = () => {}

  constructor(mode: Mode, personal?: Personal) {
    this.mode = mode
    this.scale = mode === 'embedded' ? 1 : 2
    this.deployment = deploymentOf(mode, personal)
    this.machines = machinesOf(this.deployment)
    this.programs = this.machines.filter(({ hasProgram }) => hasProgram)
    const atHome = (this.deployment.home?.keepMs ?? Infinity) < PROBLEMS_MS ? FAULTS_AT_HOME : []
    this.#kinds = [...FAULTS[mode], ...atHome].filter(() => chance(0.4))
  }

  /** Runs the program for a while, with faults. Resolves once those have ended, and all machines are up again. */
  async run(program: Program, ms: number): Promise<void> {
    this.#program = program
    for (const machine of this.machines) this.#start(machine, program)
    const pauseMs = pick([400, 1000, 2500])
    for (const until = sim.now + ms * this.scale; sim.now < until;) {
      await sleep(spread(pauseMs / 10, pauseMs * 2))
      if (this.#kinds.length > 0) this.#disturb(pick(this.#kinds), pick(this.machines), program)
    }
    this.isBusy = false
    note('the faults stop')
    await sleep(1000)
    hurry()
    const pending = () => [...this.#calls].filter(({ process }) => process.isAlive)
    await this.until('a store does not open', () => this.machines.every(({ store }) => store))
    await this.until(
      'a call never ends',
      () => pending().length === 0,
      () => pending().map(({ name }) => name),
    )
    await sleep(Math.max(this.#faultsEndAt - sim.now, 0) + (this.mode === 'embedded' ? 0 : 3000))
    for (const machine of this.machines) await this.#restartIfBehind(machine)
    this.isCalm = true
  }

  /** A node that was frozen or cut off for longer than `keepMs` needs a restart, as a liveness probe would give it. */
  async #restartIfBehind(machine: Machine): Promise<void> {
    if (this.deployment.home === undefined || !machine.isBehind) return
    this.#disturb('kill', machine, this.#program)
    await this.until('a store does not open', () => machine.store !== undefined)
  }

  #start(machine: Machine, program: Program): void {
    machine.process = new Process(machine.name, machine.skewMs)
    schedule(machine.process, 0, 'start', async () => {
      let store = await this.attempt('open', () => machine.open())
      for (; !store; store = await this.attempt('open', () => machine.open())) await sleep(200)
      machine.store = store.value
      if (machine.hasProgram) program(store.value, machine)
    })
  }

  #disturb(kind: Fault, machine: Machine, program: Program): void {
    const { process, store, name } = machine
    if (!process.isAlive) return
    if (kind === 'kill in a transfer') {
      this.#killInTransfer(program)
      return
    }
    if (kind === 'lose all disks') {
      for (const each of this.machines) this.#disturb('lose a disk', each, program)
      return
    }
    const ms = this.#durationOf(kind)
    const until = sim.now + ms
    note(`${kind} ${name} for ${Math.round(ms)} ms`)
    this.#faultsEndAt = Math.max(this.#faultsEndAt, until)
    if (kind !== 'restart') this.faults++
    const startAgain = (): void => {
      if (!process.isAlive) return
      machine.store = undefined
      process.kill()
      schedule(sim.world, ms, 'start again', () => {
        if (kind === 'lose a disk') machine.loseDisk()
        this.#start(machine, program)
      })
    }
    if (kind === 'kill' || kind === 'stay down' || kind === 'lose a disk') startAgain()
    // Without locks, the node that had the lost or replaced files stays listed until it counts as away.
    if ((kind === 'stay down' || kind === 'lose a disk') && this.deployment.home?.locks === 'none')
      this.#faultsEndAt = Math.max(this.#faultsEndAt, sim.now + TIMEOUTS.nodeAway)
    if (kind === 'freeze') process.frozenUntil = Math.max(process.frozenUntil, until)
    if (kind === 'full') process.fullUntil = Math.max(process.fullUntil, until)
    if (kind === 'isolate') process.isolatedUntil = Math.max(process.isolatedUntil, until)
    if (kind === 'cut') cutConnections(process)
    if (kind === 'outage') {
      const { store, vault } = this.deployment.journals
      const journal = this.deployment.personal ? pick([store, vault]) : store
      journal.losses = pick([0.1, 0.5, 1])
      schedule(sim.world, ms, 'the outage ends', () => Object.assign(journal, { losses: 0 }))
    }
    if (kind === 'restart' && store) {
      machine.store = undefined
      const close = () => {
        process.isClosing = true
        return this.attempt('close', () => machine.close())
      }
      void inside(process, close).then(startAgain)
    }
  }

  /** Kills the next node that sends or fetches a piece of the base. */
  #killInTransfer(program: Program): void {
    const journal = this.deployment.journals.store
    journal.onPiece = (sender) => {
      const machine = this.machines.find(({ process }) => process === sender)
      if (!machine || !this.isBusy || chance(0.5)) return
      journal.onPiece = undefined
      this.#disturb(pick(['kill', 'lose a disk']), machine, program)
    }
  }

  /** Restarts a machine after the run, without its program. */
  async restart(machine: Machine): Promise<void> {
    this.#disturb('restart', machine, () => {})
    await this.until('a store does not open', () => machine.store !== undefined)
  }

  /** Fills every disk for a while. A workload can aim this at the first call of a feature. */
  fillDisks(): void {
    for (const machine of this.machines) this.#disturb('full', machine, () => {})
  }

  /** Fails the appends that contain a text, for longer than any attempts last. Nodes lose their journal instead. */
  failAppends(text: string): void {
    if (!this.isBusy) return
    const [writer] = this.machines as [Machine]
    if (this.mode === 'nodes') {
      this.#disturb('outage', writer, () => {})
      return
    }
    const until = sim.now + spread(3000, 20_000)
    note(`appends fail for ${Math.round(until - sim.now)} ms`)
    this.#faultsEndAt = Math.max(this.#faultsEndAt, until)
    writer.process.outage = { text, until }
  }

  /** Often freezes a node just after it has put a text into the journal. Random faults would rarely hit that moment. */
  freezeAfter(text: string): void {
    this.deployment.journals.store.onEntry = (sender, entry) => {
      const machine = this.machines.find(({ process }) => process === sender)
      if (machine && this.isBusy && entry.includes(text) && chance(0.5))
        this.#disturb('freeze', machine, () => {})
    }
  }

  /** Often isolates a client just as it sends a text, so that this message arrives late. */
  isolateBefore(text: string): void {
    network.beforeSend = (sender, bytes) => {
      const client = this.machines.find(({ process, isClient }) => isClient && process === sender)
      if (client && this.isBusy && bytes.includes(text) && chance(0.5))
        this.#disturb('isolate', client, () => {})
    }
  }

  /** Isolates the current process, unless it is embedded. A workload can aim this at a call that is about to be sent. */
  isolateCurrent(): void {
    const machine = this.machines.find(({ process }) => process === sim.current)
    if (machine && this.isBusy && this.mode !== 'embedded')
      this.#disturb('isolate', machine, () => {})
  }

  #durationOf(kind: Fault): number {
    if (kind === 'kill' || kind === 'restart' || kind === 'lose a disk') return spread(1, 1000)
    if (kind === 'full') return spread(10, 600)
    return this.mode === 'embedded' ? spread(50, 1500) : spread(500, 14_000)
  }

  /** Makes a call. Resolves with undefined if it fails for a good reason, and ends the run if it fails for any other. */
  async attempt<T>(
    name: string,
    call: () => Promise<T>,
    isExpected?: (error: Failure) => boolean,
  ): Promise<{ value: T } | undefined> {
    const own = { name, process: sim.current }
    this.#calls.add(own)
    try {
      note(name)
      const value = await call()
      note(`${name} is done`)
      return { value }
    } catch (thrown) {
      const error = thrown as Failure
      note(`${name} fails with ${error.code}`)
      if (this.excuses(error) || isExpected?.(error)) return undefined
      remark(`${(thrown as Error).stack}`)
      fail(`${name.split(' ')[0]} fails with ${error.code ?? error.name}`, error.message)
      return undefined
    } finally {
      this.#calls.delete(own)
    }
  }

  excuses({ code = '' }: Failure): boolean {
    if (code === 'ERR_CLOSED') return sim.current.isClosing
    if (this.isCalm) return false
    return code === 'ERR_DISK_FULL' || (OUTAGES.has(code) && this.mode !== 'embedded')
  }

  /** Repeats `work` in the current process while the run is busy, with pauses of up to twice `ms`. */
  repeat(ms: number, work: () => unknown): void {
    const pause = () => sleep(this.scale * spread(ms / 50, 2 * ms))
    const loop = async (): Promise<void> => {
      for (await pause(); this.isBusy && !sim.current.isClosing; await pause()) await work()
    }
    void loop()
  }

  /** Asks for the problems again and again. Whatever else fails, that call must end, and reject only once closed. */
  watchProblems(store: Store): void {
    const ask = () =>
      store.problems().catch((error: Failure) => {
        if (error.code !== 'ERR_CLOSED') fail(`problems() fails with ${error.code}`, error.message)
        throw error
      })
    this.repeat(700, () => this.attempt('problems', ask))
  }

  /** Checks that every machine's list of problems becomes empty, once their causes have gone. */
  async checkNoProblems(): Promise<void> {
    for (const machine of this.machines) {
      for (const until = sim.now + PROBLEMS_MS; ; await sleep(500)) {
        await this.#restartIfBehind(machine)
        const [left] = await this.check('problems', (store) => store.problems(), machine)
        if (left === undefined) break
        if (sim.now > until)
          fail(`the problem ${left.code} stays`, `${machine.name}: ${left.message}`)
      }
    }
  }

  /** Waits for something that must happen once the faults have stopped. */
  async until(kind: string, isDone: () => boolean, detail?: () => unknown): Promise<void> {
    for (const until = sim.now + TIMEOUT_MS; !isDone(); await sleep(100))
      if (sim.now > until) fail(kind, detail?.())
  }

  /** Runs a call of the final check on a machine. It must succeed, and must not take for ever. */
  async check<T>(
    name: string,
    work: (store: Store, machine: Machine) => Promise<T>,
    machine = pick(this.programs),
  ): Promise<T> {
    const limit = schedule(sim.world, TIMEOUT_MS, 'timeout', () => fail(`${name} never ends`))
    const call = () => this.attempt(name, () => work(machine.store as Store, machine))
    const result = await inside(machine.process, call)
    limit.run = undefined
    return result?.value as T
  }
}
