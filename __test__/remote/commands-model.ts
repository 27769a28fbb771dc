// Random programs of commands, and a way to run one that records everything that the program can observe.
import { setImmediate } from 'node:timers/promises'
import { inspect } from 'node:util'
import * as fc from 'fast-check'
import { type Fold, type Receipt, type RecordedEvent, type Store, uuidFrom } from '../../index.js'

const ENTITIES = ['a', 'b'] as const
const OPEN = Object.freeze({ name: 'open', allows: Object.freeze(['added']) })
const CLOSED = Object.freeze({ name: 'closed', allows: Object.freeze([]) })

/** Chooses a value, of which the first is `weight` times as likely as each of the others. */
const mostly = <const T extends readonly unknown[]>(weight: number, ...values: T) =>
  fc.constantFrom<T[number]>(...Array(weight - 1).fill(values[0]), ...values)

const shapes = fc.record({
  /** A snapshot cannot keep the identity of a constant, so a state with constants is never saved. */
  has: fc.constantFrom('plain data', 'collections', 'frozen constants'),
  isImmutable: fc.boolean(),
  listsFacts: fc.boolean(),
  /** The facts for which `apply` reads the fields that only a stored event has. */
  stamps: mostly(3, [], ['noted'], ['added', 'noted']),
  snapshotEvery: fc.constantFrom(1, 3, 10),
})

const DECISIONS = {
  one: (event: object) => event,
  several: (event: object) => [event, { fact: 'viewed' }, { fact: 'noted', payload: { n: 1 } }],
  unrelated: (event: object) => ({ ...event, fact: 'viewed' }),
  nothing: () => undefined,
  empty: () => [],
  refusal(event: object): never {
    throw new Refusal(JSON.stringify(event))
  },
  'invalid payload': (event: object) => [event, { fact: 'added', payload: { n: Number.NaN } }],
  'long fact': (event: object) => ({ ...event, fact: 'x'.repeat(300) }),
  'unknown member': (event: object) => ({ ...event, unknown: 1 }),
  'no event': () => 7,
}
const decisions = mostly(20, ...(Object.keys(DECISIONS) as (keyof typeof DECISIONS)[]))

const commands = fc.record({
  entity: mostly(4, ...ENTITIES),
  style: mostly(12, 'synchronous', 'async', 'promise', 'async that reads', 'promise that reads'),
  /** The state chooses between these, so that a wrong state also leads to another kind of outcome. */
  ifEven: decisions,
  ifOdd: decisions,
  changesItsArgument: mostly(3, false, true),
  /** Commands with the same number have the same id. */
  id: mostly(8, undefined, 'unique', 'unique', 'unique', 1, 2),
  attempts: mostly(20, undefined, 1, 3),
  abort: mostly(24, undefined, 'before the call', 'in decide', 'after decide', 'after the call'),
  /** What the caller waits for before this call, so that some calls arrive while others run. */
  pause: mostly(12, undefined, 'microtask', 'immediate'),
})

const rounds = fc.record({
  /** What another caller does first, to the entity `a`. */
  before: mostly(3, undefined, 'append', 'append', 'redact', 'delete', 'delete elsewhere'),
  caller: mostly(3, 0, 1),
  commands: fc.array(commands, { minLength: 1, maxLength: 24, size: 'max' }),
})

export const programs = fc.record({
  shape: shapes,
  rounds: fc.array(rounds, { minLength: 1, maxLength: 5, size: 'max' }),
})

type ValueOf<A> = A extends fc.Arbitrary<infer T> ? T : never
type Shape = ValueOf<typeof shapes>
export type Program = ValueOf<typeof programs>
export type Command = ValueOf<typeof commands>

class Refusal extends Error {}

interface State {
  count: number
  inner: { hash: number; recent: unknown[] }
  stamp?: string
  phase?: typeof OPEN | typeof CLOSED
  /** `last` is also a value of `byDigit`. */
  rich?: { last: { uses: number }; byDigit: Map<number, object>; facts: Set<string>; at: Date }
}

/** The fields of an event that differ between two runs. */
const stampOf = ({ id, position, recordedAt }: RecordedEvent): string =>
  `<${id} ${position} ${recordedAt.getTime()}>`

function applyTo(state: State, event: RecordedEvent, { has, stamps }: Shape): void {
  const { fact, version, tags, redacted } = event
  const n = redacted ? -1 : ((event.payload as { n: number } | undefined)?.n ?? 0)
  state.count++
  state.inner.hash = (31 * state.inner.hash + n + version + 2) % 1_000_003
  state.inner.recent = [...state.inner.recent.slice(-2), `${fact} ${n} ${tags}`]
  if ((stamps as readonly string[]).includes(fact)) state.stamp = stampOf(event)
  if (has === 'frozen constants') state.phase = state.phase === OPEN ? CLOSED : OPEN
  if (has !== 'collections') return
  state.rich ??= { last: { uses: 0 }, byDigit: new Map(), facts: new Set(), at: new Date(0) }
  state.rich.last.uses++
  state.rich.last = { uses: 0 }
  state.rich.byDigit.set(n % 3, state.rich.last)
  state.rich.facts.add(fact)
  state.rich.at.setTime(state.inner.hash)
}

function foldOf(shape: Shape): Fold<State> {
  return {
    ...(shape.listsFacts && { facts: ['added', 'noted'] }),
    initial: () => ({ count: 0, inner: { hash: 0, recent: [] } }),
    apply(state, event) {
      if (!shape.isImmutable) return void applyTo(state, event, shape)
      const next = { ...structuredClone(state), ...(state.phase && { phase: state.phase }) }
      applyTo(next, event, shape)
      return next
    },
  }
}

/** Describes a state completely, including whether its constant is still the same object. */
const textOf = (state: State): string =>
  inspect([state, state.phase === OPEN, state.phase === CLOSED], { depth: null, sorted: true })

function spoil(state: State): void {
  state.count = -100
  state.inner.hash++
  state.inner.recent.push('spoilt')
  if (state.rich === undefined) return
  state.rich.last.uses = -100
  state.rich.byDigit.clear()
  state.rich.facts.add('spoilt')
  state.rich.at.setTime(-1)
}

/** What a program needs of a `Store`, of a client, or of the second argument of a handler. */
export interface Caller {
  readonly execute: Store['execute']
  readonly stream: (entity: string) => { toArray(): Promise<RecordedEvent[]> }
}

type Outcome =
  | { readonly state: string; readonly version: number; readonly receipt: Receipt | undefined }
  | { readonly error: string }

const WITHDRAWN = 'the reason of its signal'

function decideOf(command: Command, name: string, caller: Caller, abort: () => void) {
  const conclude = (state: State, version: number, read?: RecordedEvent[]) => {
    const { hash } = state.inner
    const seen = { state: textOf(state), version, read: read?.map((event) => event.version) }
    const event = { fact: 'added', tags: [name], payload: { n: hash % 97, seen } }
    if (command.changesItsArgument) spoil(state)
    if (command.abort === 'in decide') abort()
    if (command.abort === 'after decide') queueMicrotask(abort)
    return DECISIONS[hash % 2 ? command.ifOdd : command.ifEven](event)
  }
  const read = () => caller.stream(command.entity).toArray()
  const styles: Record<Command['style'], (state: State, version: number) => unknown> = {
    synchronous: (state, version) => conclude(state, version),
    async: async (state, version) => conclude(state, version),
    promise: (state, version) => setImmediate().then(() => conclude(state, version)),
    'async that reads': async (state, version) => conclude(state, version, await read()),
    'promise that reads': (state, version) => read().then((all) => conclude(state, version, all)),
  }
  return styles[command.style]
}

async function call(
  caller: Caller,
  fold: Fold<State>,
  command: Command,
  name: string,
): Promise<Outcome> {
  const { entity, id, attempts, abort } = command
  const controller = new AbortController()
  const reason = new Error('aborted')
  const stop = () => controller.abort(reason)
  const options = {
    id: id && uuidFrom(id === 'unique' ? name : `${id}`),
    attempts,
    signal: abort && controller.signal,
  }
  if (abort === 'before the call') stop()
  if (abort === 'after the call') void setImmediate().then(stop)
  try {
    const decide = decideOf(command, name, caller, stop) as () => undefined
    const { state, version, receipt } = await caller.execute(fold, entity, decide, options)
    const text = textOf(state)
    spoil(state)
    return { state: text, version, receipt }
  } catch (error) {
    if (error === reason) return { error: WITHDRAWN }
    if (error instanceof Refusal) return { error: `refused ${error.message}` }
    const { code, written } = error as { code?: string; written?: unknown }
    if (code === undefined) throw error
    return { error: `${code}, written: ${written}` }
  }
}

async function disturb(store: Store, action: Program['rounds'][number]['before']): Promise<void> {
  if (action === 'append') await store.append({ entity: 'a', fact: 'noted', payload: { n: 5 } })
  if (action === 'redact') await store.redact({ entity: 'a', fact: 'noted' })
  if (action === 'delete') await store.delete({ entity: 'a', fact: ['noted', 'viewed'] })
  if (action !== 'delete elsewhere') return
  await store.append({ entity: 'c', fact: 'noted' })
  await store.delete('c')
}

/** What a program has observed in one round. An event's version stands in for its id, its position and its time. */
export interface Observed {
  readonly outcomes: readonly Record<string, unknown>[]
  readonly log: readonly unknown[]
}

async function run(
  { rounds }: Program,
  other: Store,
  runRound: (round: Program['rounds'][number], index: number) => Promise<Outcome[]>,
): Promise<Observed[]> {
  const names = new Map<string | number, string>()
  const observed: Observed[] = []
  const read = async () => {
    await other.sync()
    const events = (await Promise.all(ENTITIES.map((one) => other.stream(one).toArray()))).flat()
    for (const event of events)
      for (const key of [stampOf(event), event.position])
        names.set(key, `${event.entity}@${event.version}`)
    return events
  }
  const withNames = <T>(value: T): T =>
    JSON.parse(JSON.stringify(value).replace(/<[^<>]+>/g, (stamp) => names.get(stamp) ?? stamp))
  const comparable = (outcome: Outcome) => {
    if (!('receipt' in outcome) || outcome.receipt === undefined) return outcome
    const { position, lastPosition, versions } = outcome.receipt
    const named = { position: names.get(position), lastPosition: names.get(lastPosition) }
    return { ...outcome, receipt: { ...outcome.receipt, ...named, versions: [...versions] } }
  }
  for (const [index, round] of rounds.entries()) {
    await disturb(other, round.before)
    const outcomes = await runRound(round, index)
    const log = (await read()).map(({ entity, version, fact, tags, payload, redacted }) => {
      return { entity, version, fact, tags, payload, redacted }
    })
    observed.push(withNames({ outcomes: outcomes.map(comparable), log }))
  }
  return observed
}

/** Calls the commands of each round without waiting for them, with a fold whose states are kept and saved. */
export function runAtOnce(
  program: Program,
  callers: readonly [Caller, Caller],
  other: Store,
): Promise<Observed[]> {
  const { shape } = program
  const snapshotEvery = shape.has === 'frozen constants' ? 1e6 : shape.snapshotEvery
  const fold = { ...foldOf(shape), name: 'model', snapshotEvery }
  return run(program, other, async ({ caller, commands }, round) => {
    const calls: Promise<Outcome>[] = []
    for (const [nth, command] of commands.entries()) {
      if (command.pause) await (command.pause === 'immediate' ? setImmediate() : undefined)
      calls.push(call(callers[caller], fold, command, `${round}/${nth}`))
    }
    return Promise.all(calls)
  })
}

/**
 * Waits for each command before it calls the next, with a fold that has no name and so replays its entity. An abort during
 * a command races with it, and either may win. `atOnce` says which commands have lost, and those must have had no effect.
 */
export function runOneByOne(
  program: Program,
  store: Store,
  atOnce: readonly Observed[],
): Promise<Observed[]> {
  const fold = foldOf(program.shape)
  return run(program, store, async ({ commands }, round) => {
    const outcomes: Outcome[] = []
    for (const [nth, command] of commands.entries()) {
      const wasWithdrawn = atOnce[round]?.outcomes[nth]?.error === WITHDRAWN
      const raced = wasWithdrawn ? 'before the call' : undefined
      const abort = isRace(command) ? raced : command.abort
      // A named fold's `decide` gets a copy, so changing that must be the same as leaving it alone.
      const plain: Command = { ...command, abort, changesItsArgument: false }
      outcomes.push(await call(store, fold, plain, `${round}/${nth}`))
    }
    return outcomes
  })
}

/** An abort inside `decide` always wins if events follow, unless the command is a repeat, which need not decide. */
function isRace({ abort, id, ifEven, ifOdd }: Command): boolean {
  if (abort === 'in decide') return typeof id === 'number' || ifEven !== 'one' || ifOdd !== 'one'
  return abort === 'after decide' || abort === 'after the call'
}
