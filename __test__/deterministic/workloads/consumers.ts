// Consumers, workers and timers with failing handlers, beside deletions, retention, compactions, skip() and retry().
import {
  type ConsumerOptions,
  type Delivery,
  PermanentError,
  type RecordedEvent,
  RetryLater,
  type Store,
} from '../../../index.js'
import type { Machine, Mode } from '../machines.js'
import { between, chance, pick, random, spread } from '../random.js'
import { fail, note, type Process, remark, sim, sleep, wallTime } from '../scheduler.js'
import { type Failure, World } from '../world.js'
import { checkConsumers } from './consumer-checks.js'
import {
  ConsumerModel,
  isHandled,
  keyOf,
  type ModelConsumer,
  type ModelDelivery,
} from './consumer-model.js'
import { Purging } from './purging.js'

const MAX_EVENTS = 48
const MAX_OUTAGES = 2

/**
 * With 'expiry', a retention rule takes the place of deletions. With 'dead-letters', most events are parked, consumers
 * are often stopped, and the operators are busy.
 */
type Focus = 'consumers' | 'expiry' | 'dead-letters'

/** Draws the settings of a run. Each run leaves some features out altogether. */
function mixOf(focus: Focus) {
  const reorders = focus !== 'dead-letters' && chance(0.15)
  const isAimed = focus === 'dead-letters'
  const removals = ['delete', 'deleteOne', 'redact', 'redactOne'] as const
  return {
    entities: Array.from({ length: pick([2, 3, 6, 12]) }, (_, n) => `user:${n}`),
    appendMs: pick([200, 400]),
    operateMs: pick(isAimed ? [100, 250] : [150, 400, 900]),
    handleMs: pick([0, 5, 60]),
    openMs: isAimed ? 900 : 2000,
    closedMs: isAimed ? ([30, 2500] as const) : ([0.1, 800] as const),
    shares: {
      poison: pick(isAimed ? [0.5, 0.8] : [0, 0.2, 0.5]),
      flaky: pick([0.2, 0.7]),
      later: pick([0, 0.3]),
      slow: pick(isAimed ? [0, 1, 1] : [0, 0.3]),
      effect: pick([0, 0, 0.3]),
    },
    removals: removals.filter((how) => chance(0.5) && (focus !== 'expiry' || !/delete/.test(how))),
    rule: focus === 'expiry' ? pick(['count', 'count', 'deadline'] as const) : undefined,
    compacts: chance(isAimed ? 0.7 : 0.5),
    // Each start has another order, as in deployments and rollbacks. The model cannot follow a skip through that.
    reorders,
    unparks: !reorders && chance(0.7),
    outages: chance(0.5),
    reopens: chance(isAimed ? 1 : 0.5),
  }
}

function consumerOf(name: string, fact: string, own: ConsumerOptions): ModelConsumer {
  const options: ConsumerOptions = {
    concurrency: pick([1, 2, 8]),
    attempts: pick([1, 2, 4]),
    retryDelayMs: pick([
      [5, 20],
      [100, 200],
      [100, 1000],
    ]),
    onRetry() {},
    onParked({ event, error }) {
      const { code } = error as Failure
      if (code !== undefined) fail(`an event is parked for ${code}`, event.position)
    },
    ...own,
  }
  return { name, fact, options, running: new Map(), open: new Map() }
}

const ORDERS = ['entity', 'entity', 'entity', 'log', 'none'] as const

function drawConsumers(focus: Focus, reorders: boolean): ModelConsumer[] {
  const distribute = chance(focus === 'dead-letters' ? 0.5 : 0.25)
  const order = reorders ? 'none' : pick(ORDERS)
  const jobs = consumerOf('jobs', 'job', { order, distribute })
  const timers = consumerOf('timers', 'timer', {
    due: { at: 'payload.dueAt' },
    order: 'none',
    distribute,
  })
  return chance(0.15) ? [timers] : chance(0.3) ? [jobs, timers] : [jobs]
}

export class ConsumerRun {
  readonly world: World
  readonly mix: ReturnType<typeof mixOf>
  readonly consumers: ModelConsumer[]
  readonly model: ConsumerModel
  readonly purging: Purging
  readonly #started = new Set<ModelConsumer>()
  #appended = 0
  /** The facts that flaky handlers have stored, by position. */
  readonly #outcomes = new Map<number, string>()
  #outages = 0
  #operator: Process | undefined

  constructor(mode: Mode, focus: Focus) {
    this.world = new World(mode)
    this.mix = mixOf(focus)
    this.consumers = drawConsumers(focus, this.mix.reorders)
    this.model = new ConsumerModel(this.mix.shares)
    this.purging = new Purging(this.world)
    remark(JSON.stringify([this.mix, this.consumers.map(({ options }) => options)]))
  }

  readonly program = (store: Store, machine: Machine): void => {
    const { world, mix } = this
    const { operateMs, rule } = mix
    for (const consumer of this.consumers) void this.#consume(store, machine, consumer)
    world.repeat(mix.appendMs, () => this.#appended < MAX_EVENTS && this.#append(store))
    world.watchProblems(store)
    if (mix.removals.length > 0) world.repeat(operateMs, () => this.#remove(store))
    if (mix.compacts) world.repeat(3 * operateMs, () => this.purging.compact(store, machine))
    if (mix.unparks) world.repeat(operateMs, () => this.#unpark(store))
    if (rule) world.repeat(2 * operateMs, () => this.#setRule(store))
  }

  /** Sets the rule with varying limits, because an unchanged one is not applied again. */
  async #setRule(store: Store): Promise<void> {
    // A consumer holds its events only once it exists.
    if (this.#started.size < this.consumers.length) return
    const limits =
      this.mix.rule === 'count'
        ? { maxCount: pick([1, 2, 3]) }
        : { maxAgeMs: pick([300, 600, 1500]), legalDeadline: true }
    const rule = { name: 'recent', match: { entity: { prefix: 'user:' } }, ...limits }
    await this.world.attempt('rule', () => store.retention.set(rule))
  }

  async #consume(store: Store, machine: Machine, own: ModelConsumer): Promise<void> {
    const { world, mix } = this
    const { name, fact, options, open } = own
    const running = new Map<Delivery, number>()
    const handler = (event: RecordedEvent, delivery: Delivery) => {
      running.set(delivery, event.position)
      return this.#handle(own, event, delivery).finally(() => running.delete(delivery))
    }
    const pause = () => sleep(world.isBusy ? spread(mix.closedMs[0], mix.closedMs[1]) : 200)
    for (const process = sim.current; !process.isClosing; await pause()) {
      const order =
        mix.reorders && !options.due && !options.distribute ? pick(ORDERS) : options.order
      const consume = () =>
        store.consume(name, { fact }, handler, { from: 'start', ...options, order })
      const consumer = (await world.attempt(`consume ${name}`, consume))?.value
      if (!consumer) continue
      open.set(machine, { consumer, process })
      if (consumer.active) this.#started.add(own)
      // A last save may fail, but nothing else may stop a consumer.
      consumer.stopped.catch((error: Failure) => {
        const isClosed = process.isClosing || open.get(machine)?.consumer !== consumer
        if (!isClosed || !world.excuses(error))
          fail(`a consumer stops with ${error.code}`, error.message)
      })
      await sleep(spread(300, mix.openMs))
      if (!mix.reopens) return
      if (chance(0.5) && !process.isClosing) await world.attempt('upTo', () => consumer.upTo())
      if (!world.isBusy) return
      open.delete(machine)
      await world.attempt(`close ${name}`, () => consumer.close())
      for (const [{ signal }, position] of running)
        if (!signal.aborted) fail('a handler outlasts close()', position)
    }
  }

  async #handle(
    consumer: ModelConsumer,
    recorded: RecordedEvent,
    { append, attempt, signal }: Delivery,
  ): Promise<void> {
    const { world, model, mix } = this
    const { position } = recorded
    const { secret, dueAt = 0 } = recorded.payload as { secret?: string; dueAt?: number }
    const event = model.at(position, recorded)
    const { plan, deliveries } = event
    note(`handle ${consumer.name} ${position} ${event.entity} ${plan}`)
    // The writer's clock decides, and with nodes that may be any of theirs.
    const skews = world.machines.filter(({ isClient }) => !isClient).map(({ skewMs }) => skewMs)
    if (event.fact === 'timer' && wallTime() - sim.current.skewMs + Math.max(...skews) < dueAt)
      fail('a timer is early', position)
    const key = keyOf(consumer, event)
    if (!consumer.options.distribute) {
      const isUndisturbed = world.faults === 0 && world.mode === 'embedded'
      if (isUndisturbed && isHandled(event) && !deliveries.some((one) => one.signal.aborted))
        fail('an event is handled twice without a crash', position)
      const other = consumer.running.get(key)
      if (other?.process === sim.current && !other.signal.aborted)
        fail('one key runs twice at once', position)
    }
    const before = deliveries.at(-1)
    // Only a crash or an expired lease can use up an attempt of a handler that the store has failed.
    if (
      before?.metOutage &&
      attempt > before.attempt &&
      world.faults === 0 &&
      world.mode !== 'nodes'
    )
      fail('an outage of the store uses up an attempt', position)
    const delivery: ModelDelivery = { at: sim.now, process: sim.current, signal, attempt }
    consumer.running.set(key, delivery)
    deliveries.push(delivery)
    try {
      const isSlow = world.isBusy && chance(plan === 'slow' ? 0.3 : mix.shares.slow / 3)
      if (mix.handleMs > 0) await sleep(isSlow ? spread(500, 2500) : spread(0.1, mix.handleMs))
      if (plan === 'effect') {
        if (mix.outages && this.#outages < MAX_OUTAGES && chance(0.5)) {
          this.#outages++
          world.failAppends('effect:')
        }
        delivery.metOutage = true
        await append({ entity: `effect:${position}`, fact: 'done' })
        delivery.metOutage = false
      }
      const fails = world.isBusy && event.failures-- > 0
      if (plan === 'flaky' && mix.shares.effect > 0) {
        const fact = fails ? 'failed' : 'done'
        delivery.metOutage = true
        const receipt = await append({ entity: `effect:${position}`, fact })
        delivery.metOutage = false
        if (!receipt.duplicate) this.#outcomes.set(receipt.position, fact)
        const mayStand =
          world.faults > 0 ||
          world.mode !== 'embedded' ||
          deliveries.some((one) => one.signal.aborted)
        if (!mayStand && (this.#outcomes.get(receipt.position) ?? fact) !== fact)
          fail("a handler's append resolves without storing its fact", position)
      }
      if (plan === 'poison' && !model.isHealed) throw new PermanentError(`poison ${secret}`)
      if (plan === 'flaky' && fails) throw new Error(`flaky ${secret}`)
      if (plan === 'later' && fails) throw new RetryLater(between(0, 700))
      Object.assign(delivery, { doneAt: sim.now })
      note(`handled ${position}`)
    } finally {
      if (consumer.running.get(key) === delivery) consumer.running.delete(key)
    }
  }

  async #append(store: Store): Promise<void> {
    const { model } = this
    const events = Array.from({ length: pick([1, 1, 1, 4]) }, () => {
      const dueAt = Math.round(wallTime() + pick([-50, 100, 1000, 2500]) * random())
      model.lastDueAt = Math.max(model.lastDueAt, dueAt)
      const payload = { secret: `secret-${this.#appended++}.`, dueAt }
      return { entity: pick(this.mix.entities), fact: pick(this.consumers).fact, payload }
    })
    const sentAt = sim.now
    const receipt = (await this.world.attempt('append', () => store.append(events)))?.value
    if (!receipt) return
    for (const [n, event] of events.entries()) {
      note(`appended ${receipt.position + n} ${event.entity} ${event.payload.secret}`)
      model.at(receipt.position + n, event).stored = { secret: event.payload.secret, sentAt }
    }
  }

  async #remove(store: Store): Promise<void> {
    const { model } = this
    const stored = model.events.filter((event) => event.stored)
    const [how, target] = [pick(this.mix.removals), pick(stored.slice(-12))]
    if (!target?.stored) return
    const { entity, position } = target
    const isOne = how.endsWith('One')
    const match = isOne ? { entity, payload: { secret: target.stored.secret } } : { entity }
    const deletion = { entity, position: isOne ? position : undefined, at: sim.now }
    const isDeletion = how.startsWith('delete')
    if (isDeletion) model.deletions.push(deletion)
    const call = () =>
      isDeletion ? store.delete(match) : store.redact(match, { members: ['secret'] })
    if (!(await this.world.attempt(`${how} ${entity} ${position}`, call))) return
    Object.assign(deletion, { doneAt: sim.now })
    for (const event of isOne ? [target] : stored.filter((one) => one.entity === entity))
      this.purging.removed.add(event.stored?.secret as string)
  }

  /** There is one operator at a time, so that the model knows which event a call concerns. */
  async #unpark(store: Store): Promise<void> {
    if (this.#operator?.isAlive) return
    this.#operator = sim.current
    const { world, model } = this
    const consumer = pick(this.consumers)
    const { name } = consumer
    const isUnknown = ({ code }: Failure) => code === 'ERR_INVALID_ARGUMENT'
    const list = () => store.consumers.parked(name).toArray()
    const parked = pick((await world.attempt('parked', list, isUnknown))?.value ?? [])
    const at = sim.now
    if (parked && chance(0.5)) {
      const { key, position } = parked
      const [skip, call] = [{ consumer, key, at }, () => store.consumers.skip(name, key)]
      model.skips.push(skip)
      if (await world.attempt(`skip ${key} ${position}`, call, isUnknown)) {
        Object.assign(skip, { doneAt: sim.now })
        model.at(position).skippedAt = sim.now
      }
    } else if (parked) {
      const key = chance(0.5) ? parked.key : undefined
      if (await world.attempt(`retry ${key}`, () => store.consumers.retry(name, key)))
        model.at(parked.position).retriedAt = at
    }
    this.#operator = undefined
  }
}

export const consumers = (focus: Focus) => async (mode: Mode) => {
  const run = new ConsumerRun(mode, focus)
  await run.world.run(run.program, pick([3000, 6000]))
  await checkConsumers(run)
}
