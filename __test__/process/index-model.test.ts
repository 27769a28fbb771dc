// Whatever happens to declared indexes and their files, a filter finds what a scan in JavaScript finds.
// @module-tag slow
import { copyFileSync, rmSync, truncateSync } from 'node:fs'
import { expect, test } from 'vitest'
import type { IndexDefinition, JsonMatch, RecordedEvent, Store, StoreOptions } from '../../index.js'
import { run } from '../helpers/child.js'
import { SMALL_SEGMENTS, valueFiles, zeroBlock } from '../helpers/indexes.js'
import { matchesJson } from '../helpers/json-match.js'
import { keys } from '../helpers/keys.js'
import { SCALE, SEED } from '../helpers/seeded.js'
import { openStore, positions, temporaryFolder } from '../helpers/stores.js'
import { randomOf } from '../remote/random.mjs'

const VALUES = [0, 1, 2, 3, 1.5, '1', 'a', 'b"', '', true, false, null]
const PATHS = ['payload.a', 'payload.items.b', 'metadata.a', 'id']
const FACTS = ['f', 'g']
const NAMES = ['i', 'j', 'k', 'l', 'm', 'n']

/** Dies while it builds an index, appends and compacts. */
const KILLED = `
  const { folder, options, index, events, ms } = JSON.parse(process.argv[1])
  const store = await Store.open(folder, options)
  setTimeout(() => process.kill(process.pid, 'SIGKILL'), ms)
  await Promise.all([store.indexes.create(index), store.append(events), store.compact()])`

interface Asked {
  readonly fact?: string
  readonly id?: string[]
  readonly payload?: JsonMatch
  readonly metadata?: JsonMatch
}

const matches = (event: RecordedEvent, { fact, id, payload, metadata }: Asked): boolean =>
  (fact === undefined || event.fact === fact) &&
  (id === undefined || id.includes(event.id)) &&
  (payload === undefined || matchesJson(event.payload, payload)) &&
  (metadata === undefined || matchesJson(event.metadata, metadata))

function drawing(seed: number) {
  const below = randomOf(seed)
  const oneOf = <T>(items: readonly T[]): T => items[below(items.length)] as T
  const value = () => oneOf(VALUES)
  const maybeFact = () => (below(3) === 0 ? { fact: oneOf(FACTS) } : {})
  return {
    below,
    oneOf,
    index: (): IndexDefinition => ({ name: oneOf(NAMES), on: oneOf(PATHS), ...maybeFact() }),
    events: (length: number) =>
      Array.from({ length }, () => ({
        entity: `e${below(20)}`,
        fact: oneOf(FACTS),
        payload: { a: value(), items: [{ b: value() }, { b: value() }], fill: 'x'.repeat(6000) },
        metadata: { a: value() },
      })),
    filter: (events: readonly RecordedEvent[]): Asked => ({
      ...maybeFact(),
      ...oneOf<Asked>([
        { payload: { a: value() } },
        { payload: { items: { b: value() } } },
        { payload: { a: [value(), value()], items: { b: value() } } },
        { payload: { a: value() }, metadata: { a: value() } },
        { id: [oneOf(events).id, oneOf(events).id] },
      ]),
    }),
  }
}

async function runModel(seed: number, options: StoreOptions): Promise<void> {
  const [draw, folder] = [drawing(seed), temporaryFolder()]
  let store = await openStore(folder, options)
  let reader = await openStore(folder, { integrity: options.integrity, readOnly: true })
  for (const [nth, on] of PATHS.entries()) await store.indexes.create({ name: `${NAMES[nth]}`, on })
  for (let nth = 0; nth < 4; nth++) await store.append(draw.events(100))
  let events = await store.all().toArray()
  const building: Promise<void>[] = []
  const wanted = (...filters: Asked[]) =>
    positions(events.filter((event) => filters.some((filter) => matches(event, filter))))
  const whileClosed = async (work: () => unknown) => {
    await Promise.all(building)
    await store.close()
    await work()
    store = await openStore(folder, options)
  }
  const steps = Object.entries({
    append: () => store.append(draw.events(1 + draw.below(150))),
    create: () => building.push(store.indexes.create(draw.index())),
    drop: () => store.indexes.delete(draw.oneOf(NAMES)),
    compact: () => store.compact(),
    redact: () => store.redact(draw.filter(events), draw.oneOf([{}, { members: ['a'] }])),
    async delete() {
      const filter = draw.filter(events)
      const { id, events: count } = await store.delete(filter)
      expect(count).toBe(wanted(filter).length)
      if (count > 0 && draw.below(2) === 0) await store.undelete(id)
    },
    damage: () =>
      whileClosed(async () => {
        await reader.close()
        // The number of files depends on timing, and must not change later steps.
        const [files, { below, oneOf }] = [valueFiles(folder), drawing(draw.below(2 ** 30))]
        for (const [nth, path] of files.entries()) {
          oneOf([
            () => {},
            () => rmSync(path),
            () => truncateSync(path, below(9000)),
            () => zeroBlock(path, below(3)),
            () => copyFileSync(files[nth + 1] ?? `${folder}/MANIFEST`, path),
          ])()
        }
        reader = await openStore(folder, { integrity: options.integrity, readOnly: true })
      }),
    kill: () =>
      whileClosed(async () => {
        const work = { index: draw.index(), events: draw.events(3), ms: draw.below(60) }
        const ended = await run(KILLED, [JSON.stringify({ folder, options, ...work })])
        expect(ended.signal, ended.stderr).toBe('SIGKILL')
      }),
  })
  const check = async (one: Store, step: string) => {
    const filters = Array.from({ length: 1 + draw.below(2) }, () => draw.filter(events))
    const [all, after] = [wanted(...filters), draw.oneOf(events).position]
    const read = async (window = {}) => positions(await one.query(filters, window).toArray())
    expect(await read(), step).toEqual(all)
    expect(await read({ after }), step).toEqual(all.filter((position) => position > after))
    expect(await read({ backwards: true, limit: 3 }), step).toEqual(all.slice(-3).reverse())
    expect(await one.query(filters).count(), step).toBe(all.length)
    expect(
      (await read({ orderBy: 'clock' })).sort((a, b) => a - b),
      step,
    ).toEqual(all)
    const ofSome = filters.map((filter) => ({ ...filter, entity: { prefix: 'e1' } }))
    const some = new Set(positions(events.filter(({ entity }) => entity.startsWith('e1'))))
    expect(positions(await one.query(ofSome).toArray()), step).toEqual(
      all.filter((position) => some.has(position)),
    )
  }
  // Every round has each step once, in random order.
  for (let round = 0; round < 3; round++) {
    const shuffled = steps.map((step) => ({ step, rank: draw.below(1000) }))
    for (const {
      step: [name, step],
    } of shuffled.sort((a, b) => a.rank - b.rank)) {
      await step()
      events = await store.all().toArray()
      for (const one of [store, reader, store, reader])
        await check(one, `${name} in round ${round}`)
      const match = draw.filter(events)
      const conflict = await store
        .append({ entity: 'probe', fact: 'f' }, { unless: { match } })
        .then(
          () => undefined,
          (error) => error.position ?? error,
        )
      expect(conflict).toBe(wanted(match)[0])
    }
  }
  await Promise.all(building)
  expect((await store.verify()).ok).toBe(true)
}

test.each(Array.from({ length: 2 * SCALE }, (_, nth) => SEED * 1000 + nth))(
  'no result depends on an index (seed %i)',
  (seed) => runModel(seed, { ...SMALL_SEGMENTS, ...(seed % 2 === 1 && { integrity: { keys } }) }),
  120_000,
)
