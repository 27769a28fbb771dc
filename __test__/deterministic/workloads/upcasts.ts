// A release begins to upcast the field that a stored pull consumer tests. After its filter has been corrected, the
// consumer must deliver the events that the old filter could not match.
import type { Store } from '../../../index.js'
import type { Machine, Mode } from '../machines.js'
import { chance } from '../random.js'
import { fail, note, sleep } from '../scheduler.js'
import { type Failure, World } from '../world.js'

const upcast = { writes: { logged: ['level'] }, apply: () => undefined }
const earlierUpcast = { ...upcast, writes: { logged: ['text'] } }
const OLD_FILTER = { fact: 'logged', payload: { level: 1 } }

const isOutdated = ({ message = '' }: Failure): boolean => message.includes('upcast.writes')

export async function upcasts(mode: Mode): Promise<void> {
  const world = new World(mode)
  const upgraded = new Set<Machine>()
  /** The positions of the events in the new shape. */
  const expected: number[] = []
  const received = new Set<number>()
  const older = chance(0.5) ? { upcast: earlierUpcast } : {}
  let isCreated = false

  world.deployment.deploy = async (machine, open) => {
    if (isCreated && machine.hasProgram && chance(0.7)) upgraded.add(machine)
    note(`the release is ${upgraded.has(machine) ? 'newer' : 'older'}`)
    return open(upgraded.has(machine) ? { upcast } : older)
  }

  async function create(store: Store): Promise<void> {
    await store.consumers.create('alerts', OLD_FILTER, { from: 'start', leaseMs: 1000 })
    isCreated = true
  }

  async function append(store: Store, isUpgraded: boolean): Promise<void> {
    const payload = { level: isUpgraded ? 'error' : 1 }
    const { position } = await store.append({ entity: 'log', fact: 'logged', payload })
    if (isUpgraded) expected.push(position)
  }

  async function receive(store: Store): Promise<number> {
    const leases = await store.consumers.receive('alerts')
    for (const { event } of leases) received.add(event.position)
    if (leases.length > 0)
      await store.consumers.settle('alerts', { done: leases.map(({ lease }) => lease) })
    return leases.length
  }

  function program(store: Store, machine: Machine): void {
    const isUpgraded = upgraded.has(machine)
    world.repeat(500, () => world.attempt('append', () => append(store, isUpgraded)))
    world.repeat(400, () =>
      isCreated
        ? world.attempt('receive', () => receive(store), isOutdated)
        : world.attempt('create', () => create(store), isOutdated),
    )
  }

  await world.run(program, 4000)
  if (!isCreated) return
  await world.check('correct', (store) =>
    store.consumers.create('alerts', { fact: 'logged' }, { leaseMs: 1000 }),
  )
  const missing = () => expected.filter((position) => !received.has(position))
  for (let idle = 0; missing().length > 0; idle++) {
    if (idle > 30) fail('a corrected consumer misses events', missing())
    if ((await world.check('receive', receive)) > 0) idle = 0
    else await sleep(1000)
  }
}
