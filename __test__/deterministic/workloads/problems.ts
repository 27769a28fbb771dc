// Faults that last, one after another. While one keeps work from progressing, no machine's list of problems is ever
// empty. Soon after it has ended, all are.
import type { Projection, Store } from '../../../index.js'
import { TIMEOUTS } from '../../../src/core/loop/timeouts.js'
import type { Machine, Mode } from '../machines.js'
import { chance, pick } from '../random.js'
import { fail, inside, note, sim, sleep } from '../scheduler.js'
import { type Failure, World } from '../world.js'

/** How long the lists are watched. That is longer than a node's timeouts, after which it tries again from the start. */
const WATCHED_MS = 25_000

interface Fault {
  readonly name: string
  /** How long it may take until every machine lists something. */
  readonly noticedMs: number
  /** How long it must stay listed, from its start, if the store then resolves it by itself. */
  readonly listedMs?: number
  /** Starts the fault, which lasts until the returned function is called, or until the given time. */
  begin(until: number): Promise<(() => unknown) | undefined>
  /** A machine that cannot answer meanwhile. */
  readonly frozen?: Machine
}

export async function problems(mode: Mode): Promise<void> {
  const world = new World(mode)
  const [order, distribute] = [pick(['entity', 'log'] as const), chance(0.3)]
  let handling: 'works' | 'fails' | 'hangs' = 'works'
  let orders = 0

  async function handle(): Promise<void> {
    while (handling === 'hangs') await sleep(1000)
    if (handling === 'fails') throw new Error('The mail server is down.')
  }
  const place = (store: Store, count: number) =>
    store.append(Array.from({ length: count }, () => ({ entity: `o:${orders++}`, fact: 'placed' })))
  /** Gives the consumer work. The append may fail, or wait for as long as the fault lasts. */
  const addWork = (count: number): void => {
    const machine = pick(world.programs)
    void inside(machine.process, () => place(machine.store as Store, count).catch(() => {}))
  }

  await world.run((store) => {
    const retries = { attempts: 1000, retryDelayMs: [200, 2000] as const, onRetry() {} }
    const options = { from: 'start', order, distribute, ...retries } as const
    const consume = async (): Promise<void> => {
      const start = () => store.consume('mails', {}, handle, options)
      for (const process = sim.current; !process.isClosing; await sleep(200)) {
        const consumer = (await world.attempt('consume', start))?.value
        if (!consumer) continue
        // A last save may fail, but nothing else may stop the consumer.
        return consumer.stopped.catch((error: Failure) => {
          if (!process.isClosing || !world.excuses(error))
            fail(`a consumer stops with ${error.code}`, error.message)
        })
      }
    }
    void consume()
    world.repeat(300, () => world.attempt('append', () => place(store, 1)))
    world.watchProblems(store)
  }, 2000)
  await world.checkNoProblems()

  const handlerFault = (how: typeof handling, noticedMs: number): Fault => ({
    name: `the handler ${how}`,
    noticedMs,
    async begin() {
      handling = how
      addWork(40)
      return () => {
        handling = 'works'
      }
    },
  })
  const journalFault = (name: string, change: object): Fault => ({
    name,
    noticedMs: 15_000,
    async begin() {
      const journal = Object.assign(world.deployment.journals.store, change)
      return () => Object.assign(journal, { losses: 0, isReadOnly: false })
    },
  })
  const victim = mode === 'nodes' ? pick(world.machines) : (world.machines[0] as Machine)
  const faults: Fault[] = [
    handlerFault('fails', 15_000),
    handlerFault('hangs', 75_000),
    {
      name: 'a projection has stopped',
      noticedMs: 5000,
      async begin() {
        const machine = pick(world.programs)
        let projection: Projection<number>
        const start = async (store: Store): Promise<void> => {
          projection = store.project<number>({ initial: () => 0, apply: () => JSON.parse('') })
          await place(store, 1)
          await projection.stopped.catch(() => {})
        }
        await world.check('project', start, machine)
        return () => world.check('close', () => projection.close(), machine)
      },
    },
    {
      name: 'no state log has room',
      noticedMs: 20_000,
      async begin(until) {
        for (const { process } of world.machines) process.fullUntil = until
        addWork(1)
        return undefined
      },
    },
  ]
  // A node is removed once it is away and has not reported for `keepMs`. Its last report is older than the fault.
  const removedMs = Math.max(world.deployment.home?.keepMs ?? Infinity, TIMEOUTS.nodeAway)
  if (mode !== 'embedded')
    faults.push({
      name: `${victim.name} is frozen`,
      // A call waits for the nodes that have been quiet for three seconds.
      noticedMs: mode === 'nodes' ? 4000 : 20_000,
      frozen: victim,
      listedMs: mode === 'nodes' ? removedMs - TIMEOUTS.report : Infinity,
      async begin(until) {
        victim.process.frozenUntil = until
        return undefined
      },
    })
  if (mode === 'nodes')
    faults.push(
      journalFault('the journal is away', { losses: 1 }),
      journalFault('the journal refuses writes', { isReadOnly: true }),
    )

  for (const { name, noticedMs, listedMs = Infinity, begin, frozen } of [
    pick(faults),
    pick(faults),
  ]) {
    note(name)
    const until = sim.now + noticedMs + WATCHED_MS
    const listedUntil = Math.min(until, sim.now + listedMs)
    const end = await begin(until)
    await sleep(noticedMs)
    const watch = async (machine: Machine): Promise<void> => {
      for (; sim.now < until; await sleep(300)) {
        const listed = await world.check('problems', (store) => store.problems(), machine)
        if (listed.length === 0 && sim.now < listedUntil)
          fail(`no problem is listed while ${name.replace(/node\d/, 'a node')}`, machine.name)
      }
    }
    await Promise.all(world.machines.filter((machine) => machine !== frozen).map(watch))
    note('the fault ends')
    await end?.()
    await world.checkNoProblems()
  }
}
