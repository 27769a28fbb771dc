// Transfers between wallets by commands over several entities, beside commands on one wallet and over a query.
import { type Fold, type Store, uuidFrom } from '../../../index.js'
import type { Mode } from '../machines.js'
import { chance, pick, spread } from '../random.js'
import { fail, remark, sim, sleep } from '../scheduler.js'
import { type Failure, World } from '../world.js'

interface Wallet {
  cents: number
  events: number
}

/** Each event has the balance on which it was decided, so the log shows a decision on a wrong state. */
type Movement = { readonly mark: string; readonly cents: number; readonly before: number }

const START = 100
const WALLETS = { entity: { prefix: 'wallet:' } }

const isConflict = ({ code }: Failure): boolean =>
  code === 'ERR_WRONG_EXPECTED_VERSION' || code === 'ERR_CONDITION_FAILED'
const moved = (mark: string, cents: number, { cents: before }: Wallet) => ({
  fact: 'moved',
  payload: { mark, cents, before },
})

export async function transfers(mode: Mode): Promise<void> {
  const world = new World(mode)
  const mix = {
    ...{ wallets: pick([2, 3, 5]), callMs: pick([60, 300]), decideMs: pick([0, 0, 5, 200]) },
    ...{ meters: chance(0.7), queries: chance(0.5), facts: chance(0.3), isNamed: chance(0.8) },
  }
  remark(JSON.stringify(mix))
  const names = Array.from({ length: mix.wallets }, (_, nth) => `wallet:${nth}`)
  const wallet: Fold<Wallet> = {
    ...(mix.isNamed && { name: 'wallet', revision: 1, snapshotEvery: pick([2, 200]) }),
    ...(mix.facts && { facts: ['moved'] }),
    initial: () => ({ cents: START, events: 0 }),
    apply(state, { payload }) {
      state.cents += (payload as Movement).cents
      state.events++
    },
  }
  const acknowledged = new Set<string>()
  let marks = 0

  const after = <T>(decision: T): T | Promise<T> =>
    mix.decideMs > 0 && chance(0.5)
      ? sleep(spread(0.1, mix.decideMs)).then(() => decision)
      : decision

  /** One process takes turns with itself, so there a command on entities never loses. */
  const mayLose = (error: Failure): boolean =>
    isConflict(error) && (mode !== 'embedded' || mix.queries || world.faults > 0)

  async function transfer(store: Store): Promise<void> {
    const from = pick(names)
    const to = pick(names.filter((name) => name !== from))
    const [mark, cents] = [`transfer-${marks++}`, pick([1, 30, 90])]
    const call = () =>
      store.execute(
        { from: [wallet, from], to: [wallet, to] },
        (states, versions) => {
          if (states.from.events !== versions.from + 1 || states.to.events !== versions.to + 1)
            fail('a transfer decides on a wrong state', mark)
          const events = {
            from: moved(mark, -cents, states.from),
            to: moved(mark, cents, states.to),
          }
          return after(states.from.cents < cents ? undefined : events)
        },
        { id: uuidFrom(mark) },
      )
    // A caller repeats a command that has failed, and sometimes one that has not.
    for (; world.isBusy && !sim.current.isClosing; await sleep(20)) {
      const result = (await world.attempt(`transfer ${from} ${to} ${mark}`, call, mayLose))?.value
      if (!result) continue
      const { states, versions, receipt } = result
      if (states.from.events !== versions.from + 1 || states.to.events !== versions.to + 1)
        fail('a transfer returns a wrong state', mark)
      if (acknowledged.has(mark) && !receipt?.duplicate) fail('a repeat is not recognised', mark)
      if (receipt) acknowledged.add(mark)
      if (chance(0.85)) return
    }
  }

  /** It appends nothing, or only to one wallet, so nothing but the command's own checks keeps its states together. */
  async function audit(store: Store): Promise<void> {
    const all = Object.fromEntries(names.map((name) => [name, [wallet, name] as const]))
    const noted = chance(0.5) ? pick(names) : undefined
    const mark = `audit-${marks++}`
    const call = () =>
      store.execute(all, (states) =>
        after(
          noted === undefined ? undefined : { [noted]: moved(mark, 0, states[noted] as Wallet) },
        ),
      )
    const result = (await world.attempt(mark, call, mayLose))?.value
    const total = Object.values(result?.states ?? {}).reduce((sum, { cents }) => sum + cents, 0)
    if (result && total !== START * names.length) fail('an audit sees half a transfer', `${total}`)
  }

  function meter(store: Store): Promise<unknown> {
    const [entity, mark] = [pick(names), `meter-${marks++}`]
    const call = (): Promise<unknown> =>
      store.execute(wallet, entity, (state) => after(moved(mark, 0, state)))
    return Promise.all([1, 2].map(() => world.attempt(`meter ${entity}`, call, mayLose)))
  }

  function query(store: Store): Promise<unknown> {
    const [entity, mark] = [pick(names), `query-${marks++}`]
    const call = () =>
      store.execute(wallet, [{ entity }], (state) => after({ entity, ...moved(mark, 0, state) }))
    return world.attempt(`query ${entity}`, call, isConflict)
  }

  await world.run((store) => {
    for (let lane = 0; lane < 2; lane++) world.repeat(mix.callMs, () => transfer(store))
    world.repeat(3 * mix.callMs, () => audit(store))
    if (mix.meters) world.repeat(mix.callMs, () => meter(store))
    if (mix.queries) world.repeat(2 * mix.callMs, () => query(store))
  }, 2500)

  async function check(store: Store): Promise<void> {
    await store.sync()
    const balances = new Map<string, number>()
    const halves = new Map<string, number[]>()
    for await (const { entity, payload, position } of store.query(WALLETS)) {
      const { mark, cents, before } = payload as Movement
      if (before !== (balances.get(entity) ?? START)) fail('a decision was on an old state', mark)
      if (before + cents < 0) fail('a wallet is overdrawn', mark)
      balances.set(entity, before + cents)
      if (cents !== 0) halves.set(mark, [...(halves.get(mark) ?? []), position])
    }
    for (const [mark, [first = 0, ...rest]] of halves)
      if (`${rest}` !== `${first + 1}`) fail('a transfer is not stored once and whole', mark)
    for (const mark of acknowledged) if (!halves.has(mark)) fail('a transfer is missing', mark)
    let total = 0
    for (const name of names) total += (await store.load(wallet, name)).state.cents
    if (total !== START * names.length) fail('money is not conserved', `${total}`)
  }
  for (const machine of world.programs) await world.check('check', check, machine)
}
