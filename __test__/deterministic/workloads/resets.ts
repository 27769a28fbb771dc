// Operators reset a consumer with dead letters, whether it runs or not, beside deletions and compactions.
import { PermanentError, type RecordedEvent, type Store } from '../../../index.js'
import type { Machine, Mode } from '../machines.js'
import { chance, pick, spread } from '../random.js'
import { fail, sim, sleep } from '../scheduler.js'
import { type Failure, World } from '../world.js'
import { Purging } from './purging.js'

const JOBS = { fact: 'job' }

/** The consumer runs, or does not exist yet. */
const isRefusal = ({ code }: Failure): boolean =>
  code === 'ERR_CONSUMER_RUNNING' || code === 'ERR_INVALID_ARGUMENT'

export async function resets(mode: Mode): Promise<void> {
  const world = new World(mode)
  const purging = new Purging(world)
  const [openMs, poison] = [pick([1000, 8000]), pick([0.3, 1])]
  const deliveredAt = new Map<number, number>()
  /** When the last successful reset was called. */
  let resetAt = 0
  let count = 0

  const handle = ({ position, payload }: RecordedEvent): void => {
    deliveredAt.set(position, sim.now)
    if (chance(poison)) throw new PermanentError(`poison ${payload}`)
  }
  const start = (store: Store) =>
    store.consume('jobs', JOBS, handle, { from: 'start', onParked() {} })

  async function consume(store: Store): Promise<void> {
    const consumer = await start(store)
    consumer.stopped.catch(() => {})
    await sleep(spread(openMs / 2, openMs))
    await consumer.close()
  }

  async function appendAndDelete(store: Store): Promise<void> {
    const event = { ...JOBS, entity: `user:${count}`, payload: `secret-${count++}.` }
    await store.append(event)
    await sleep(spread(100, 1000))
    if (chance(0.3)) return
    await store.delete(event.entity)
    purging.removed.add(event.payload)
  }

  async function reset(store: Store): Promise<void> {
    const at = sim.now
    await store.consumers.reset('jobs', { from: 'start' })
    resetAt = Math.max(resetAt, at)
  }

  function program(store: Store, machine: Machine): void {
    if (machine === world.programs[0])
      world.repeat(500, () => world.attempt('consume', () => consume(store)))
    world.repeat(300, () => world.attempt('append', () => appendAndDelete(store)))
    world.repeat(600, () => world.attempt('reset', () => reset(store), isRefusal))
    world.repeat(1000, () => purging.compact(store, machine))
  }

  world.freezeAfter('"question":')
  world.isolateBefore('poison')
  await world.run(program, 4000)
  await world.check('catch up', async (store) => {
    await store.sync()
    await (await start(store)).upTo()
    for await (const { position } of store.query(JOBS))
      if ((deliveredAt.get(position) ?? -1) < resetAt)
        fail('an event is not delivered after a reset', position)
  })
  await world.check('compact', (store, machine) => purging.compact(store, machine))
  for (const machine of world.programs) purging.checkPurged(machine)
}
