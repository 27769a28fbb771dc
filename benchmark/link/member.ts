// A process that uses a store beside others, as the benchmark orders it to.
import { type NewEvent, Store } from 'tetralog'
import { GroupCommit } from '../contenders/group-commit.js'
import { installedPeers } from '../contenders/install.js'
import { EventSource, entityName, randomNumbers, type WorkloadEvent } from '../workload.js'

type Event = NewEvent<WorkloadEvent>

/** What a process appends. The entities from `firstEntity` on are its own, so that the expected versions hold. */
export interface Work {
  readonly firstEntity: number
  readonly entities: number
  readonly callers: number
}

const patterns = new EventSource().next(1000)
const random = randomNumbers(5)
const versions = new Map<number, number>()
let append: (event: Event, isAlone: boolean) => unknown

function eventOf(entity: number): Event {
  const version = versions.get(entity) ?? -1
  versions.set(entity, version + 1)
  const { fact, scope, clock, payload } = patterns[random(patterns.length)] as Event
  const expect = version < 0 ? 'none' : version
  return { entity: entityName(entity), fact, scope, clock, payload, expect }
}

/** Runs the callers for as long as `goesOn` says so after each append. */
async function call({ firstEntity, entities, callers }: Work, goesOn: () => boolean) {
  const each = Math.floor(entities / callers)
  const caller = async (_: unknown, nth: number): Promise<void> => {
    do await append(eventOf(firstEntity + nth * each + random(each)), callers === 1)
    while (goesOn())
  }
  await Promise.all(Array.from({ length: callers }, caller))
}

const orders = {
  async share(path: string): Promise<void> {
    const store = await Store.open(path, { shared: true })
    append = (event) => store.append<WorkloadEvent>(event)
  },

  async sharePeer(path: string, name: string): Promise<void> {
    const peer = installedPeers().peers.find((one) => one.name === name)
    if (peer === undefined) throw new Error(`There is no peer ${name}.`)
    const store = peer.open(path, { isDurable: true, isShared: true })
    const group = new GroupCommit(store)
    append = (event, isAlone) => (isAlone ? store.append([event]) : group.append(event))
  },

  async serve(path: string): Promise<string> {
    const store = await Store.open(path)
    return (await store.serve({ host: '127.0.0.1', port: 0 })).url
  },

  /** Gives the number of appends that were acknowledged by a time of the system's clock. */
  async appendUntil(work: Work, end: number): Promise<number> {
    let count = 0
    await call(work, () => Date.now() < end && ++count > 0)
    return count
  },

  /** Each caller appends once at least. */
  async appendSome(work: Work, events: number): Promise<void> {
    let left = events - work.callers
    await call(work, () => left-- > 0)
  },
}

export type Orders = typeof orders

process.on('disconnect', () => process.exit())
process.on('message', async ([name, ...given]: [keyof Orders, ...unknown[]]) => {
  process.send?.((await Reflect.apply(orders[name], undefined, given)) ?? null)
})
