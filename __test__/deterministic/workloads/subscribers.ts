// Many subscribers with few filters, so that they share reads. Some are slow, change their events, or leave and resume.
import type { Filter, RecordedEvent, Store } from '../../../index.js'
import type { Mode } from '../machines.js'
import { between, chance, pick, spread } from '../random.js'
import { fail, type Process, sim, sleep } from '../scheduler.js'
import { type Failure, World } from '../world.js'

const FILTERS: readonly Filter[] = [{ entity: 'a' }, { fact: 'noted' }]
const BYTE = 7

interface Subscriber {
  readonly filter: Filter
  readonly process: Process
  readonly positions: number[]
  /** Whether it has stopped taking events, or its subscription has failed. */
  hasStopped: boolean
}

class SubscribersRun {
  readonly world: World
  readonly #subscribers: Subscriber[] = []
  readonly #count = between(3, 8)
  /** An append of so many large events takes several batches. */
  readonly #burst = pick([1, 3, 12])

  constructor(mode: Mode) {
    this.world = new World(mode)
  }

  readonly program = (store: Store): void => {
    const { world } = this
    for (const ms of [50, 300]) world.repeat(ms, () => this.#append(store))
    // Replaces files under the subscribers.
    world.repeat(1500, () =>
      world.attempt('compact', async () => {
        await store.append({ entity: 'scratch', fact: 'made' })
        await store.delete('scratch')
        await store.compact()
      }),
    )
    for (let nth = 0; nth < this.#count; nth++) void this.#subscribe(store)
  }

  #append(store: Store): Promise<unknown> {
    const isLarge = chance(0.05)
    const events = Array.from({ length: isLarge ? this.#burst : pick([1, 1, 2]) }, () => ({
      entity: pick(['a', 'a', 'b']),
      fact: pick(['noted', 'other']),
      payload: new Uint8Array(isLarge ? 40_000 : 2).fill(BYTE),
    }))
    return this.world.attempt('append', () => store.append(events))
  }

  async #subscribe(store: Store): Promise<void> {
    const filter = pick(FILTERS)
    const own: Subscriber = { filter, process: sim.current, positions: [], hasStopped: false }
    this.#subscribers.push(own)
    const [pauses, leaves, hangs] = [pick([0, 0, 0.3]), chance(0.3), pick([0, 0, 0, 0.05])]
    for (let after = -1; !own.hasStopped && !sim.current.isClosing;) {
      const stop = new AbortController()
      if (leaves && this.world.isBusy) void sleep(spread(1, 1000)).then(() => stop.abort())
      try {
        const subscription = store.subscribe(filter, { after, signal: stop.signal })
        try {
          for await (const event of subscription) {
            this.#take(own, event)
            own.hasStopped = chance(hangs)
            if (own.hasStopped) await new Promise(() => {})
            if (this.world.isBusy && chance(pauses)) await sleep(spread(0.1, 200))
          }
        } finally {
          after = subscription.position
        }
        own.hasStopped = true
      } catch (thrown) {
        if (thrown === stop.signal.reason) continue
        const error = thrown as Failure
        own.hasStopped = true
        if (!this.world.excuses(error))
          fail(`a subscription fails with ${error.code}`, error.message)
      }
    }
  }

  #take(own: Subscriber, { position, payload }: RecordedEvent): void {
    const bytes = payload as Uint8Array
    if (bytes[0] !== BYTE) fail("a subscriber sees another's change", position)
    bytes[0] = 0
    own.positions.push(position)
  }

  async check(): Promise<void> {
    const { world } = this
    for (const filter of FILTERS) {
      const stored = await world.check('read', async (store) => {
        await store.sync()
        return (await store.query(filter).toArray()).map(({ position }) => position)
      })
      const all = this.#subscribers.filter((one) => one.filter === filter)
      const isBehind = ({ process, hasStopped, positions }: Subscriber): boolean =>
        process.isAlive && !hasStopped && (positions.at(-1) ?? -1) < (stored.at(-1) ?? -1)
      await world.until('a subscription is stuck', () => !all.some(isBehind))
      for (const { positions } of all)
        if (`${positions}` !== `${stored.slice(0, positions.length)}`)
          fail('a subscription has a gap or a duplicate', `${positions}, not ${stored}`)
    }
  }
}

export async function subscribers(mode: Mode): Promise<void> {
  const run = new SubscribersRun(mode)
  await run.world.run(run.program, 2000)
  await run.check()
}
