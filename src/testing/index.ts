// The entry 'tetralog/testing': given-when-then tests without mocks, a database or real waiting. A scenario only
// collects its steps. Its last step runs them on a new store in memory, with a manual clock.

import { type AssertPredicate, fail, rejects } from 'node:assert'
import { isDeepStrictEqual } from 'node:util'
import { isDate } from 'node:util/types'
import { manualTime, Store } from '../../index.js'
import { invalidArgument } from '../core/errors/errors.js'
import { ERASURE_TAG, isIndexTag } from '../personal/codec/index-tags.js'
import type {
  AnyEvents,
  DeclarationOf,
  EventType,
  Filter,
  ManualTime,
  MemoryOptions,
  NewEvent,
  OneOrMore,
  Personal,
  RecordedEvent,
  StoreEvents,
  StoreFold,
} from '../types/index.js'
import { assertEqual } from './equality.js'
import { WatchedConsumers } from './watched-consumers.js'

/** A function that calls the code under test. It receives the scenario's store and its manual clock, and is awaited. */
export type Action<Events extends EventType = AnyEvents> = (
  store: Store<Events>,
  time: ManualTime,
) => unknown

/** The argument of {@link Scenario.with}: any options of `Store.memory()`, such as `schemas`, and `start`. */
export interface Setup<Events extends EventType = AnyEvents, P = never> extends MemoryOptions<P> {
  /**
   * Starts the consumers under test. With `from: 'start'`, they handle the events of `given()` before the first step,
   * and whatever they append for those does not count as new.
   */
  readonly start?: Action<Events> | undefined
}

/** One event to append, or a list of them. */
type InputEvents<Events extends EventType> = OneOrMore<NewEvent<StoreEvents<Events>>>

/** An event that {@link Scenario.appends} expects. Only the fields that you set are compared. */
export type Expected<Events extends EventType = AnyEvents> = Partial<
  NewEvent<StoreEvents<Events>>
> &
  Partial<Pick<RecordedEvent, 'position' | 'version' | 'recordedAt' | 'subject'>>

/**
 * A test that is being described, starting with {@link given}. Each step returns a new scenario, so several tests can
 * share a beginning.
 *
 * End a scenario with `appends()`, `rejects()` or `folds()`, and await it. These run it in a new store, and reject with
 * an `AssertionError` if it fails.
 */
export interface Scenario<Events extends EventType = AnyEvents> {
  /** Sets the function that starts consumers, and the options of the store. Several calls are merged. */
  with(setup: Setup<Events, DeclarationOf<Events>>): Scenario<Events>
  /**
   * Advances the store's clock by `ms` milliseconds. This delivers the timers that fall due, and the events that a
   * handler postponed with `RetryLater`.
   */
  after(ms: number): Scenario<Events>
  /** Calls the code under test with the store and the clock. The events that it appends count as new. */
  when(action: Action<Events>): Scenario<Events>
  /** Appends events for consumers to react to. These events do not count as new. */
  when(...events: InputEvents<Events>[]): Scenario<Events>
  /**
   * Redelivers all events to the consumers, to check that their handlers are idempotent. The scenario fails if they
   * append anything more, or if no consumer is running.
   */
  twice(): Scenario<Events>
  /**
   * Runs the scenario, and expects exactly these new events, in this order. Without arguments, it expects none.
   *
   * Only the fields that you set are compared, in the form in which the store keeps them. A payload is compared as a
   * whole.
   */
  appends(...events: OneOrMore<Expected<Events>>[]): Promise<void>
  /**
   * Runs the scenario, and expects its last `when()` to fail.
   *
   * @param error What the error must match, as in `assert.rejects()`. Default: any error.
   */
  rejects(error?: RegExp | object): Promise<void>
  /**
   * Runs the scenario, and expects a fold to end with a certain state.
   *
   * @param fold The fold to load.
   * @param over An entity, or a list of filters.
   * @param state The expected state, which is compared as in `assert.deepStrictEqual()`.
   */
  folds<S, E extends EventType>(
    fold: StoreFold<Events, S, E>,
    over: string | readonly Filter[],
    state: S,
  ): Promise<void>
}

interface Run {
  readonly store: Store
  readonly time: ManualTime
  readonly consumers: WatchedConsumers
  /** The positions of the events that were passed to `when()`, which do not count as new. */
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

/**
 * Begins a test scenario with the events that have already happened. It works with any test runner.
 *
 * Each scenario runs in a new `Store.memory()` with a manual clock. After every step it waits for the consumers, and a
 * handler that throws anything but `RetryLater` fails the test immediately.
 *
 * @typeParam Events The union of the store's event types.
 * @param events The past events, which are appended before the scenario starts.
 *
 * @example
 * ```ts
 * import { given } from 'tetralog/testing'
 *
 * await given({ entity: 'order:1', fact: 'placed' })
 *   .when((store) => store.append({ entity: 'order:1', fact: 'cancelled' }, { expect: 0 }))
 *   .appends({ entity: 'order:1', fact: 'cancelled' })
 * ```
 */
export function given<Events extends EventType = AnyEvents>(
  ...events: NoInfer<InputEvents<Events>>[]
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
        assertEqual(
          events.map((event, index) => fieldsOf(event, expected[index])),
          expected,
        )
      }),
    async rejects(error) {
      const last = plan.steps.findLast(({ isWhen }) => isWhen)
      if (last === undefined) throw invalidArgument('rejects()', 'needs a when() before it')
      if (typeof error === 'string')
        throw invalidArgument('error', 'is a string: pass a regular expression')
      const failing: Step = { run: (run) => rejects(last.run(run), error as AssertPredicate) }
      await execute({ ...plan, steps: plan.steps.map((step) => (step === last ? failing : step)) })
    },
    folds: (fold, over, state) =>
      execute(plan, async (store) =>
        assertEqual((await store.load(fold, over as string)).state, state),
      ),
  }
  // Awaiting is allowed until the first `when()`, so that an async helper can return the beginning of a scenario.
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
    `A consumer appended '${repeated.fact}' to '${repeated.entity}' when an event was redelivered: use the append() of the handler's second argument.`,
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
    // Append them separately, because a batch cannot mix events with and without ids.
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

/**
 * If an expected payload or metadata differs from the actual one, converts it to its stored form. A test may state it
 * as it was appended, before schemas, upcasting and serialisation.
 */
async function withStoredValues(
  expected: Expected,
  actual: RecordedEvent | undefined,
  { schemas, formerly, upcast }: Plan['setup'],
): Promise<Expected> {
  if (actual === undefined) return expected
  const { entity, fact } = actual
  const { payload, metadata, contentType } = expected
  const differs = (field: 'payload' | 'metadata'): boolean =>
    field in expected && !isDeepStrictEqual(expected[field], actual[field])
  return {
    ...expected,
    ...(differs('payload') &&
      (await readBack(
        'payload',
        { entity, fact, payload, contentType },
        { schemas, formerly, upcast },
      ))),
    ...(differs('metadata') && (await readBack('metadata', { entity, fact, metadata }))),
  }
}

/** Appends an event to a scratch store, and returns one field as it is read back. Returns `{}` if the append fails. */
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
    // The value is then compared unconverted, so that the assertion shows the difference.
    return {}
  } finally {
    await store.close()
  }
}

/** Converts an expected event to the field names and forms of a recorded one. */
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

/** Returns an event's tags without those of the blind index, which a test cannot predict. */
const ownTagsOf = ({ tags, subject }: RecordedEvent): string[] =>
  tags.filter((tag) => tag !== ERASURE_TAG && (subject === undefined || !isIndexTag(tag))).sort()

/** Picks the fields of an event that the expected event `like` has, or a few identifying ones if none was expected. */
function fieldsOf(event: RecordedEvent, like: object | undefined): object {
  const names = (
    like ? Object.keys(like) : ['entity', 'fact', 'payload']
  ) as (keyof RecordedEvent)[]
  return Object.fromEntries(
    names.map((name) => [name, name === 'tags' ? ownTagsOf(event) : event[name]]),
  )
}
