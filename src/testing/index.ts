// The entry 'tetralog/testing': given, when, then, on a real store in memory.

import { type AssertPredicate, deepStrictEqual, fail, rejects } from 'node:assert'
import { isDeepStrictEqual } from 'node:util'
import { isDate } from 'node:util/types'
import { manualTime, Store } from '../../index.js'
import { invalidArgument } from '../base/errors.js'
import type {
  AnyEvents,
  DeclarationOf,
  EventType,
  Filter,
  FoldOn,
  ManualTime,
  MemoryOptions,
  NewEvent,
  OneOrMore,
  Own,
  Personal,
  RecordedEvent,
} from '../types/index.js'
import { WatchedConsumers } from './watched-consumers.js'

/** A function of the program under test. */
export type Action<Events extends EventType = AnyEvents> = (
  store: Store<Events>,
  time: ManualTime,
) => unknown

/** The options of `Store.memory()`. `start` starts consumers, which handle the given events before the test goes on. */
export interface Setup<Events extends EventType = AnyEvents, P = never> extends MemoryOptions<P> {
  readonly start?: Action<Events> | undefined
}

type Given<Events extends EventType> = OneOrMore<NewEvent<Own<Events>>>

/** The fields of an event that a test compares. */
export type Expected<Events extends EventType = AnyEvents> = Partial<NewEvent<Own<Events>>> &
  Partial<Pick<RecordedEvent, 'position' | 'version' | 'recordedAt' | 'subject'>>

/** Each step returns a new scenario. `appends`, `rejects` and `folds` run it in a new store, and reject with an `AssertionError`. */
export interface Scenario<Events extends EventType = AnyEvents> {
  with(setup: Setup<Events, DeclarationOf<Events>>): Scenario<Events>
  /** Advances the store's clock by some milliseconds. */
  after(ms: number): Scenario<Events>
  /** Calls the program. */
  when(action: Action<Events>): Scenario<Events>
  /** Appends events for consumers to react to. They do not count as new. */
  when(...events: Given<Events>[]): Scenario<Events>
  /** Delivers all events to the consumers again, which must append nothing more. */
  twice(): Scenario<Events>
  /** Expects exactly these new events, in this order. Only the fields that are given are compared, as the store would store them. */
  appends(...events: OneOrMore<Expected<Events>>[]): Promise<void>
  /** Expects the last `when` to fail. `error` is as in `assert.rejects()`. */
  rejects(error?: RegExp | object): Promise<void>
  /** Expects the state of a fold over an entity, or over filters. */
  folds<S, E extends EventType>(
    fold: FoldOn<Events, S, E>,
    over: string | readonly Filter[],
    state: S,
  ): Promise<void>
}

interface Run {
  readonly store: Store
  readonly time: ManualTime
  readonly consumers: WatchedConsumers
  /** The positions of the events that `when` was given. */
  readonly inputs: Set<number>
}

interface Step {
  readonly isWhen?: true
  run(run: Run): Promise<unknown>
}

interface Plan {
  readonly history: readonly NewEvent[]
  readonly setup: Setup<AnyEvents, Personal>
  readonly steps: readonly Step[]
}

/** Begins a test with the events that have happened. `Events` is the union of the store's event types. */
export function given<Events extends EventType = AnyEvents>(
  ...events: NoInfer<Given<Events>>[]
): Scenario<Events>
export function given(...events: OneOrMore<NewEvent>[]): Scenario {
  return scenarioOf({ history: events.flat(), setup: {}, steps: [] })
}

function scenarioOf(plan: Plan): Scenario {
  const add = (step: Step): Scenario => scenarioOf({ ...plan, steps: [...plan.steps, step] })
  const scenario: Scenario = {
    with: (setup) => scenarioOf({ ...plan, setup: { ...plan.setup, ...setup } }),
    after: (ms) => add({ run: ({ time }) => time.advance(ms) }),
    when: (...inputs: (Action | OneOrMore<NewEvent>)[]) =>
      add({ isWhen: true, run: (run) => act(run, inputs.flat()) }),
    twice: () => add({ run: replay }),
    appends: (...given) =>
      execute(plan, async (_, events) => {
        const expected: object[] = []
        for (const [index, one] of given.flat().entries())
          expected.push(comparable(await withStoredValues(one, events[index], plan.setup)))
        deepStrictEqual(
          events.map((event, index) => fieldsOf(event, expected[index])),
          expected,
        )
      }),
    async rejects(error) {
      const last = plan.steps.findLast(({ isWhen }) => isWhen)
      if (last === undefined) throw invalidArgument('rejects()', 'needs a when() before it')
      if (typeof error === 'string')
        throw invalidArgument('error', 'is a string: give a regular expression')
      const failing: Step = { run: (run) => rejects(last.run(run), error as AssertPredicate) }
      await execute({ ...plan, steps: plan.steps.map((step) => (step === last ? failing : step)) })
    },
    folds: (fold, over, state) =>
      execute(plan, async (store) =>
        deepStrictEqual((await store.load(fold, over as string)).state, state),
      ),
  }
  // An async helper may return the start of a scenario.
  if (!plan.steps.some(({ isWhen }) => isWhen)) return scenario
  // biome-ignore lint/suspicious/noThenProperty: a test that awaits an unfinished scenario must not pass
  return Object.assign(scenario, { then: refuseAwait })
}

function refuseAwait(): never {
  throw invalidArgument(
    'the scenario',
    'checks nothing: end it with appends(), rejects() or folds()',
  )
}

async function act(
  { store, time, inputs }: Run,
  given: readonly (Action | NewEvent)[],
): Promise<void> {
  for (const input of given) {
    if (typeof input === 'function') await input(store, time)
    else inputs.add((await store.append(input)).position)
  }
}

async function replay({ store, consumers }: Run): Promise<void> {
  const after = await store.head()
  await consumers.replay()
  await consumers.drain()
  const repeated = await store.all({ after }).first()
  if (repeated === undefined) return
  fail(
    `A consumer has appended '${repeated.fact}' to '${repeated.entity}' when it got an event again: use the append() of the handler's second argument.`,
  )
}

async function execute(
  { history, setup, steps }: Plan,
  check?: (store: Store, appended: RecordedEvent[]) => Promise<void>,
): Promise<void> {
  const { start, time = manualTime(), ...options } = setup
  const store = await Store.memory({ ...options, time })
  const [consumers, inputs] = [new WatchedConsumers(store, time), new Set<number>()]
  const run = async (): Promise<void> => {
    // One append each, because some may have ids and others none.
    for (const event of history) await store.append(event)
    await start?.(store, time)
    const after = await consumers.drain()
    for (const step of steps) {
      await step.run({ store, time, consumers, inputs })
      await consumers.drain()
    }
    const events = await store.all({ after }).toArray()
    await check?.(
      store,
      events.filter(({ position }) => !inputs.has(position)),
    )
  }
  try {
    await Promise.race([consumers.failure, run()])
  } finally {
    await consumers.close()
    await store.close()
  }
}

/** Converts a payload or metadata that differs from the actual one, because it may be given as it was appended. */
async function withStoredValues(
  expected: Expected,
  actual: RecordedEvent | undefined,
  { schemas, upcast }: Plan['setup'],
): Promise<Expected> {
  if (actual === undefined) return expected
  const { entity, fact } = actual
  const { payload, metadata, contentType } = expected
  const differs = (field: 'payload' | 'metadata'): boolean =>
    field in expected && !isDeepStrictEqual(expected[field], actual[field])
  return {
    ...expected,
    ...(differs('payload') &&
      (await readBack('payload', { entity, fact, payload, contentType }, { schemas, upcast }))),
    ...(differs('metadata') && (await readBack('metadata', { entity, fact, metadata }))),
  }
}

/** Returns a field of an event as a store reads it back; nothing if the store refuses the event. */
async function readBack(
  field: 'payload' | 'metadata',
  event: NewEvent,
  options: MemoryOptions = {},
): Promise<Expected> {
  const store = await Store.memory(options)
  try {
    await store.append(event)
    return { [field]: (await store.event(0))?.[field] }
  } catch {
    // The value is compared as it is given, so the assertion shows the difference.
    return {}
  } finally {
    await store.close()
  }
}

/** Writes an expected event in the terms of a stored one. */
function comparable({
  expect: _,
  encrypt,
  clock,
  tags,
  id,
  scope,
  contentType,
  ...rest
}: Expected): object {
  return {
    ...rest,
    ...(id !== undefined && { id: id.toLowerCase() }),
    ...(scope !== undefined && { scope }),
    ...(contentType !== undefined && { contentType }),
    ...(encrypt && { subject: encrypt.subject }),
    ...(clock && (isDate(clock) ? { occurredAt: clock } : { clock: new Uint8Array(clock) })),
    ...(tags && { tags: [...new Set(tags)].sort() }),
  }
}

function fieldsOf(event: RecordedEvent, like: object | undefined): object {
  const names = (
    like ? Object.keys(like) : ['entity', 'fact', 'payload']
  ) as (keyof RecordedEvent)[]
  return Object.fromEntries(
    names.map((name) => [name, name === 'tags' ? event.tags.toSorted() : event[name]]),
  )
}
