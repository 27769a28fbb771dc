// Makes the same random calls on the client and on a Store, each with a log of its own, and compares the answers. One
// client serves all users in turn. The only permitted difference is its refusal of a query's incomplete state.
// @module-tag slow
import { setTimeout as sleep } from 'node:timers/promises'
import { expect, onTestFinished, test, vi } from 'vitest'
import {
  type Filter,
  type Fold,
  type RecordedEvent,
  Store,
  TetralogError,
  uuidFrom,
} from '../../index.js'
import { type Client, connect } from '../../src/client/index.js'
import { ExpiredSpace } from '../../src/deletion/retention/expired-space.js'
import { SCALE, SEED } from '../helpers/seeded.js'
import { randomOf } from '../remote/random.mjs'
import { served } from '../server/servers.js'
import { fileWith, grant, SECRET, signed } from '../server/signing.js'

const ENTITIES = ['a/1', 'a/2', 'a/3', 'b/1', 'b/2']
const FACTS = ['x', 'y', 'z']
const TAGS = ['p', 'q']

/** The filters and limits that this test draws, for which `matches()` is an independent implementation. */
interface Simple {
  readonly entity?: string | string[] | { readonly prefix: string }
  readonly fact?: string | string[]
  readonly scope?: string
  readonly tags?: { readonly all: string[] }
}
const LIMITS: Simple[] = [
  {},
  { entity: 'a/*' },
  { entity: 'b/*' },
  { entity: ['a/1', 'b/1'] },
  { entity: 'a/*', scope: 's' },
  { scope: 's' },
]

const textsOf = (patterns: Simple['entity'] = '*'): string[] =>
  [patterns].flat().map((one) => (typeof one === 'string' ? one : `${one.prefix}*`))
const admits = (patterns: Simple['entity'], name: string): boolean =>
  textsOf(patterns).some((one) =>
    one.endsWith('*') ? name.startsWith(one.slice(0, -1)) : name === one,
  )
const isOpen = ({ entity }: Simple): boolean => `${textsOf(entity)}`.includes('*')
const matches = (filter: Simple, event: Seen): boolean =>
  (['entity', 'fact', 'scope'] as const).every((key) => admits(filter[key], event[key])) &&
  (filter.tags?.all ?? []).every((tag) => event.tags.includes(tag))

type Seen = ReturnType<typeof seen>
function seen(event: RecordedEvent) {
  const { position, version, entity, fact, scope, tags, contentType, payload, metadata, redacted } =
    event
  return {
    position,
    version,
    entity,
    fact,
    scope,
    tags,
    contentType,
    payload,
    metadata,
    redacted,
    bytes: [...event.bytes()],
  }
}

async function outcomeOf(
  call: () => Promise<unknown>,
): Promise<{ value?: unknown; code?: string }> {
  try {
    return { value: await call() }
  } catch (error) {
    if (!(error instanceof TetralogError)) throw error
    const { code, written, expected, actual } = Object(error)
    return { code, value: { written, expected, actual } }
  }
}

interface Step {
  readonly given: unknown
  run(api: Client): Promise<unknown>
  /** Set for a fold over a query that must be complete. */
  readonly needs?:
    | false
    | { readonly over: Simple[]; readonly facts?: string[]; readonly asOf?: number }
}

function drawer(random: (below: number) => number) {
  const pick = <T>(list: readonly T[]): T => list[random(list.length)] as T
  const maybe = <T extends object>(oneIn: number, value: T): Partial<T> =>
    random(oneIn) === 0 ? value : {}
  const some = <T>(draw: () => T): T[] => Array.from({ length: 1 + random(2) }, draw)
  const id = () => uuidFrom(`${random(12)}`)
  const json = (text: string) => ({ contentType: 'application/json', payload: Buffer.from(text) })
  const events = (entity?: string) => {
    const hasIds = random(4) === 0
    return some(() => ({
      entity: entity ?? pick(ENTITIES),
      fact: pick(FACTS),
      scope: pick(['s', 's', 't']),
      ...(hasIds && { id: id() }),
      ...maybe(2, { tags: [pick(TAGS)] }),
      ...maybe(4, { metadata: { by: 'ü' } }),
      ...pick([
        {},
        { payload: { n: 1 } },
        { payload: 'a\nb' },
        { payload: Uint8Array.of(255) },
        json('{\r\n "n": 1.0}\n'),
        json(' [1, 2] '),
      ]),
    }))
  }
  const filter = (): Simple => ({
    ...maybe(2, { entity: pick([...ENTITIES, { prefix: 'a/' }, { prefix: 'b/' }]) }),
    ...maybe(2, { fact: pick(FACTS) }),
    ...maybe(6, { scope: 's' }),
    ...maybe(4, { tags: { all: [pick(TAGS)] } }),
  })

  function call(head: number, isReader: boolean): Step {
    const [entity, filters] = [pick(ENTITIES), some(filter)]
    const asOf = maybe(3, { asOf: random(head + 2) - 1 })
    const window = {
      ...asOf,
      ...maybe(3, { after: random(3) }),
      ...maybe(3, { limit: random(4) }),
      ...maybe(3, { backwards: true }),
    }
    const [facts, partial] = [maybe(2, { facts: [pick(FACTS)] }), random(4) === 0]
    const fold: Fold<number[]> = {
      ...facts,
      initial: () => [],
      apply: (all, { position }) => [...all, position],
    }
    const over = (random(3) === 0 ? entity : filters) as string
    const needs = over !== entity && !partial && { over: filters, ...facts }
    const [batch, decision] = [events(), random(6) === 0 ? [] : events(entity)]
    const conditions = {
      ...maybe(4, { expect: random(3) - 1 }),
      ...maybe(4, { unless: { match: filters, after: random(head + 2) - 1 } }),
    }
    // A reader's command on an incomplete state would have two reasons to fail.
    const command = { partial: partial || isReader, ...maybe(3, { id: id() }) }
    const load: Step = {
      given: { load: over, facts, asOf, partial },
      needs: needs && { ...needs, ...asOf },
      run: (api) => api.load(fold, over, { partial, ...asOf }),
    }
    const execute: Step = {
      given: { execute: over, facts, decision, command },
      needs: !isReader && needs,
      run: (api) => api.execute(fold, over, () => decision, command),
    }
    return pick<Step>([
      ...[load, load, execute, execute],
      { given: { batch, conditions }, run: (api) => api.append(batch, conditions) },
      {
        given: { stream: entity, window },
        run: async (api) => (await api.stream(entity, window).toArray()).map(seen),
      },
      {
        given: { query: filters, window },
        run: async (api) => (await api.query(filters, window).toArray()).map(seen),
      },
      { given: { count: filters, window }, run: (api) => api.query(filters, window).count() },
      {
        given: 'latest',
        run: async (api) => (await api.latest(ENTITIES)).map((event) => event && seen(event)),
      },
      { given: { subscribe: filters }, run: (api) => follow(api, filters) },
    ])
  }
  return { pick, maybe, events, call }
}

async function follow(api: Client, filters: Filter[]) {
  const subscription = api.subscribe(filters).on('caughtUp', () => void subscription.close())
  const events: Seen[] = []
  for await (const event of subscription) events.push(seen(event))
  return { events, missed: subscription.missed, position: subscription.position }
}

// The folds list no facts, and events expire.

const seeds = Array.from({ length: 3 * SCALE }, (_, nth) => SEED * 10_000 + nth)

test.each(seeds)(
  'the client answers as a Store does (seed %i)',
  { timeout: 120_000 },
  async (seed) => {
    // A compaction in the background would purge the two logs at different moments.
    const reclaim = vi.spyOn(ExpiredSpace.prototype, 'reclaim').mockResolvedValue()
    onTestFinished(() => reclaim.mockRestore())
    const random = randomOf(seed)
    const { pick, maybe, events, call } = drawer(random)
    const serve = () => served({ jwt: { secret: fileWith(SECRET) } })
    const [reference, tested] = [await serve(), await serve()]
    const both = (change: (store: Store) => Promise<unknown>) =>
      Promise.all([change(reference.store), change(tested.store)])
    const users = await Promise.all(
      LIMITS.map(async (limits, nth) => {
        const isReader = limits.scope !== undefined && limits.entity === undefined
        const token = signed({
          sub: `user ${nth}`,
          tetralog: grant(isReader ? 'read' : 'append', limits),
        })
        const store = nth === 0 ? reference.store : await Store.connect(reference.url, { token })
        if (nth > 0) onTestFinished(() => store.close())
        return { limits, token, store, isReader }
      }),
    )
    let user = pick(users)
    const client = connect(tested.url, { token: () => user.token })
    const visible = async (store: Store) => (await store.all().toArray()).map(seen)
    let expired: Seen[] = []
    let purged: Seen[] = []

    async function expire(): Promise<void> {
      const before = await visible(reference.store)
      const match = { entity: pick(ENTITIES), ...maybe(2, { fact: pick(FACTS) }) }
      const rule = { name: 'rule', match, ...pick([{ maxCount: 1 }, { maxAgeMs: 1 }]) }
      await sleep(5)
      await both((store) => store.retention.set(rule).then(() => store.retention.delete(rule.name)))
      const left = (await visible(reference.store)).map(({ position }) => position)
      expired.push(...before.filter(({ position }) => !left.includes(position)))
    }

    async function compare({ given, run, needs }: Step): Promise<void> {
      const { limits, store } = user
      const about = JSON.stringify({ limits, given })
      const actual = await outcomeOf(() => run(client))
      if (needs) {
        const { over, facts, asOf = Infinity } = needs
        const isNeeded = (event: Seen) =>
          event.position <= asOf &&
          admits(facts, event.fact) &&
          matches(limits, event) &&
          over.some((one) => matches(one, event))
        // Of a purged event, the server knows the fact, and whether the entity has a name that it is given in full.
        const mayBeNeeded = ({ entity, fact }: Seen) =>
          over.some((one) => {
            const hasEntity = [one, limits].every(
              (part) => isOpen(part) || admits(part.entity, entity),
            )
            return admits(facts, fact) && admits(one.fact, fact) && (hasEntity || user.isReader)
          })
        if (expired.some(isNeeded)) return expect(actual.code, about).toBe('ERR_HISTORY_HIDDEN')
        if (actual.code === 'ERR_HISTORY_HIDDEN')
          return expect(purged.some(mayBeNeeded), about).toBe(true)
      }
      expect(actual, about).toEqual(await outcomeOf(() => run(store)))
    }

    for (let step = 0; step < 150; step++) {
      user = pick(users)
      const kind = step < 8 ? 0 : random(40)
      if (kind < 4) {
        const batch = events().map(({ id: _, ...event }) => event)
        await both((store) => store.append(batch))
      } else if (kind < 6) await expire()
      else if (kind < 8) {
        await both((store) => store.compact())
        purged = [...expired]
      } else if (kind === 8) {
        const entity = pick(ENTITIES)
        await both((store) => store.delete(entity))
        expired = expired.filter((event) => event.entity !== entity)
      } else if (kind === 9) {
        const entity = pick(ENTITIES)
        await both((store) => store.redact(entity))
      } else await compare(call(await reference.store.head(), user.isReader))
    }
    expect(await visible(tested.store)).toEqual(await visible(reference.store))
  },
)
