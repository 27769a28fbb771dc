// The final checks of a run with consumers. The faults have stopped, and only poisoned events still fail.
import type { ConsumerInfo, Parked, Store } from '../../../index.js'
import { fail, sleep, wallTime } from '../scheduler.js'
import { isHandled, keyOf, type ModelConsumer, type ModelEvent } from './consumer-model.js'
import type { ConsumerRun } from './consumers.js'

/** Long enough for a retry and for an autosave. */
const SETTLING_MS = 1500

class Checks {
  readonly #run: ConsumerRun
  readonly #consumer: ModelConsumer
  readonly #visible: readonly ModelEvent[]

  constructor(run: ConsumerRun, consumer: ModelConsumer, visible: readonly ModelEvent[]) {
    this.#run = run
    this.#consumer = consumer
    this.#visible = visible.filter(({ fact }) => fact === consumer.fact)
  }

  #catchUp(): Promise<void> {
    return this.#run.world.check('upTo()', async (store, machine) => {
      await store.sync()
      await this.#consumer.open.get(machine)?.consumer.upTo()
    })
  }

  async #retryAll(): Promise<void> {
    await this.#run.world.check('retry', (store) => store.consumers.retry(this.#consumer.name))
    await this.#catchUp()
  }

  #parked(): Promise<Parked[]> {
    const { name } = this.#consumer
    return this.#run.world.check('parked', (store) => store.consumers.parked(name).toArray())
  }

  async #info(): Promise<ConsumerInfo> {
    const { name, open } = this.#consumer
    const [owner] = [...open].find(([, { consumer }]) => consumer.active) ?? []
    // A node may not have applied another node's save yet.
    const get = (store: Store) => store.sync().then(() => store.consumers.get(name))
    return (await this.#run.world.check('get', get, owner)) as ConsumerInfo
  }

  #unhandled(): ModelEvent[] {
    const { model } = this.#run
    return this.#visible.filter(
      (one) => !isHandled(one) && !model.mayBeSkipped(this.#consumer, one),
    )
  }

  #isBehind(parked: readonly Parked[], event: ModelEvent): boolean {
    const own = keyOf(this.#consumer, event)
    const { reorders } = this.#run.mix
    return parked.some(
      ({ key, position }) => (reorders || key === own) && position <= event.position,
    )
  }

  async handledOrParked(): Promise<void> {
    const { model, mix } = this.#run
    const { name, options } = this.#consumer
    const deliveries = () => model.events.reduce((sum, one) => sum + one.deliveries.length, 0)
    let parked: Parked[] = []
    // A success can unpark other keys, so this continues until two rounds have had no delivery.
    for (let quiet = 0; quiet < 2;) {
      const before = deliveries()
      await this.#catchUp()
      parked = await this.#parked()
      await sleep(SETTLING_MS)
      if (deliveries() === before) quiet++
    }
    const lost = this.#unhandled().find((event) => !this.#isBehind(parked, event))
    if (lost) fail('an event is neither handled nor parked', `${name} ${lost.position}`)
    for (const { position, error } of parked) {
      const event = model.at(position)
      if (event.plan !== 'poison' || model.mayBeDeleted(event) || !/^poison|erased/.test(error))
        continue
      // A deletion can move a key to its next event, so the model cannot tell which one was skipped.
      const hasDeletions = model.deletions.some(
        ({ entity }) => options.order === 'log' || entity === event.entity,
      )
      if (event.skippedAt && !mix.rule && !hasDeletions)
        fail('a skipped event is parked again', position)
      if ((event.retriedAt ?? 0) > (event.deliveries.at(-1)?.at ?? 0))
        fail('a retried event is not delivered', position)
    }
  }

  /** Only a legal deadline may take an event from a consumer. */
  noneExpired(): void {
    const { model } = this.#run
    for (const position of model.expired) {
      const event = model.at(position)
      if (event.fact !== this.#consumer.fact || isHandled(event)) continue
      if (!model.mayBeSkipped(this.#consumer, event))
        fail('an event expires before it is handled', `${this.#consumer.name} ${position}`)
    }
  }

  async missed(): Promise<void> {
    const { model, mix } = this.#run
    await this.#retryAll()
    await sleep(SETTLING_MS)
    const parked = await this.#parked()
    const unseen = [...model.expired]
      .map((position) => model.at(position))
      .filter(({ fact, deliveries }) => fact === this.#consumer.fact && deliveries.length === 0)
      .filter((event) => !this.#isBehind(parked, event))
    const { missed } = await this.#info()
    // A compaction makes the count an estimate.
    if (missed < (mix.compacts ? Math.min(unseen.length, 1) : unseen.length))
      fail('too few events count as missed', `${missed} for ${unseen.map((one) => one.position)}`)
  }

  /** A loss is listed until it is acknowledged. */
  async acknowledgeMissed(): Promise<void> {
    const [{ world }, { name }] = [this.#run, this.#consumer]
    await sleep(SETTLING_MS)
    const { missed, lossMark } = await this.#info()
    const problems = await world.check('problems', (store) => store.problems())
    const isListed = problems.some((one) => one.code === 'EVENTS_MISSED' && one.name === name)
    if (isListed !== (lossMark !== undefined))
      fail('the list disagrees with the missed events', `${name} ${missed}`)
    if (lossMark === undefined) return
    await world.check('acknowledge', (store) => store.consumers.acknowledgeMissed(name, lossMark))
  }

  async counts(): Promise<void> {
    await this.#catchUp()
    const listed = (await this.#parked()).length
    const { parked, unfinished, scheduled } = await this.#info()
    if (parked !== listed || unfinished + scheduled > 0)
      fail('the counts are wrong', JSON.stringify({ listed, parked, unfinished, scheduled }))
  }

  async allHandledInOrder(): Promise<void> {
    const [{ model }, consumer] = [this.#run, this.#consumer]
    await this.#retryAll()
    const [left] = this.#unhandled()
    if (left) fail('an event is not handled after retry()', `${consumer.name} ${left.position}`)
    const all = model.events.filter(({ fact }) => fact === consumer.fact)
    for (const event of all) {
      const at = event.deliveries[0]?.at
      const isOpenBefore = (one: ModelEvent): boolean =>
        one.position < event.position &&
        keyOf(consumer, one) === keyOf(consumer, event) &&
        !isHandled(one, at) &&
        !model.mayBeSkipped(consumer, one, at) &&
        !model.mayBeDeleted(one, at)
      const passed = at !== undefined && all.find(isOpenBefore)
      if (passed) fail('events are out of order', `${event.position} before ${passed.position}`)
    }
  }
}

/** Reads the log, and checks that it has every acknowledged event that was not removed. */
async function visibleEvents({ world, model, mix }: ConsumerRun): Promise<ModelEvent[]> {
  const { rule } = mix
  if (rule) await world.check('rule', (store) => store.retention.delete('recent'))
  const visible = await world.check('read', async (store) => {
    await store.sync()
    return (await store.all().toArray()).map((event) => model.at(event.position, event))
  })
  for (const event of model.events.filter((one) => !visible.includes(one))) {
    if (rule) model.expired.add(event.position)
    if (event.stored && !model.mayBeDeleted(event))
      fail('a stored event is missing', event.position)
  }
  return visible
}

export async function checkConsumers(run: ConsumerRun): Promise<void> {
  const { world, model, consumers, purging } = run
  await world.until('a consumer does not start', () =>
    world.programs.every((one) =>
      consumers.every(({ open }) => open.get(one)?.process === one.process),
    ),
  )
  await sleep(Math.max(model.lastDueAt - wallTime(), 0) + 2 * world.deployment.skewMs + 1000)
  const visible = await visibleEvents(run)
  const all = consumers.map((consumer) => new Checks(run, consumer, visible))
  for (const checks of all) await checks.handledOrParked()
  for (const checks of run.mix.rule === 'count' ? all : []) checks.noneExpired()
  for (const checks of run.mix.rule === 'deadline' ? all : []) await checks.missed()
  for (const checks of all) await checks.counts()
  await world.check('compact', (store, machine) => purging.compact(store, machine))
  for (const checks of all) await checks.counts()
  model.isHealed = true
  for (const checks of all) await checks.allHandledInOrder()
  for (const machine of world.programs) purging.checkPurged(machine)
  const effects = await world.check('read', async (store) =>
    (await store.query({ fact: ['done', 'failed'] }).toArray()).map(
      ({ entity, fact }) => `${entity} ${fact}`,
    ),
  )
  if (new Set(effects).size < effects.length) fail("a handler's append is stored twice")
  for (const checks of run.mix.rule === 'deadline' ? all : []) await checks.acknowledgeMissed()
  await world.checkNoProblems()
}
