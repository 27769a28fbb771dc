// Two releases whose schemas differ by a default, and one without schemas, replace each other and run side by side.
import {
  type Fold,
  type RecordedEvent,
  type Schemas,
  type Store,
  uuidFrom,
} from '../../../index.js'
import type { Machine, Mode } from '../machines.js'
import { chance, pick } from '../random.js'
import { fail, note, sleep } from '../scheduler.js'
import { type Failure, World } from '../world.js'

function schemasWith(defaults: object): Schemas {
  const validate = (value: unknown) =>
    typeof Object(value).seats === 'number'
      ? { value: { ...defaults, ...Object(value) } }
      : { issues: [{ message: 'is no number', path: ['seats'] }] }
  const standard = { version: 1, vendor: Object.keys(defaults).join(), validate } as const
  return { held: { '~standard': standard } }
}

const RELEASES = { none: undefined, older: schemasWith({}), newer: schemasWith({ fee: 0 }) }
type Release = keyof typeof RELEASES

const isIncomplete = ({ code }: Failure): boolean => code === 'ERR_MISSING_FIELD'
const lacksSchemas = ({ message = '' }: Failure): boolean => message.includes('schemas is missing')
const isInvalid = ({ message = '' }: Failure): boolean => message.includes('does not fit')
const held = (seats: unknown) => ({
  entity: `show:${pick([1, 2, 3])}`,
  fact: 'held',
  payload: { seats },
})

function checkFee({ position, payload }: RecordedEvent): undefined {
  if (Object(payload).fee === undefined) fail('code gets an incomplete event', position)
}
const FEES: Fold<null> = { initial: () => null, apply: (_, event) => checkFee(event) }

export async function schemas(mode: Mode): Promise<void> {
  const world = new World(mode)
  const running = new Map<Machine, Release>()
  /** The releases that have started on each machine. */
  const started = new Map(world.machines.map((machine) => [machine, new Set<Release>()]))
  let forced: Release | undefined

  /** A refused deployment is followed by another one. A fault may have kept a start from being recorded. */
  world.deployment.deploy = async (machine, open) => {
    // A server with schemas would give all events one shape.
    if (mode === 'connected' && !machine.isClient) return open({ schemas: false })
    const before = started.get(machine) as Set<Release>
    for (let release = forced ?? pick(['none', 'older', 'newer']); ; release = 'older') {
      note(`the release is ${release}`)
      try {
        const store = await open({ schemas: RELEASES[release] })
        if (release === 'none' && !machine.isClient && before.size > 0 && world.faults === 0)
          fail('a program starts without the schemas', machine.name)
        if (release !== 'none') before.add(release)
        running.set(machine, release)
        return store
      } catch (error) {
        if (!isIncomplete(error as Failure) && !lacksSchemas(error as Failure)) throw error
        if (release === 'older' || (before.has(release) && world.faults === 0))
          fail('a restart is refused', (error as Error).message)
      }
    }
  }

  async function appendInvalid(store: Store): Promise<void> {
    await store.append(held('many'))
    fail('an invalid event is stored')
  }

  /** The seats of each append with an id that has resolved. */
  const seatsById = new Map<string, number>()
  async function appendWithId(store: Store): Promise<void> {
    const [id, seats] = [uuidFrom(pick(['a', 'b', 'c', 'd', 'e', 'f'])), pick([1, 2])]
    await store.append({ ...held(seats), entity: 'show:4', id })
    if ((seatsById.get(id) ?? seats) !== seats) fail('an id is accepted with two payloads', id)
    seatsById.set(id, seats)
  }

  async function consume(store: Store): Promise<void> {
    const consumer = await store.consume('fees', {}, checkFee, { from: 'start', onRetry() {} })
    consumer.stopped.catch(() => {})
    await sleep(1500)
    await consumer.close()
  }

  function program(store: Store, machine: Machine): void {
    const release = running.get(machine) ?? 'none'
    world.repeat(400, () => world.attempt('append', () => store.append(held(1)), lacksSchemas))
    const isTaken = (error: Failure) => lacksSchemas(error) || error.code === 'ERR_ID_CONFLICT'
    world.repeat(500, () => world.attempt('repeat', () => appendWithId(store), isTaken))
    if (release !== 'none')
      world.repeat(600, () => world.attempt('refuse', () => appendInvalid(store), isInvalid))
    if (release !== 'newer') return
    const hold = () => {
      const event = held(2)
      return store.execute(FEES, event.entity, () => event)
    }
    const isRefused = (error: Failure) =>
      isIncomplete(error) || error.code === 'ERR_WRONG_EXPECTED_VERSION'
    world.repeat(300, () => world.attempt('command', hold, isRefused))
    const isRunning = ({ code }: Failure) => code === 'ERR_CONSUMER_RUNNING'
    if (chance(0.7))
      world.repeat(500, () => world.attempt('consume', () => consume(store), isRunning))
  }

  await world.run(program, 4000)
  for (forced of ['newer', 'none', 'newer'] as const) await world.restart(pick(world.programs))
}
