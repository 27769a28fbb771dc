// Random appends, rules, compactions, restarts and kills. The named read models always have the whole history, and the calls
// that rules do not concern always work.
import { cpSync, readdirSync, statSync } from 'node:fs'
import { join } from 'node:path'
import * as fc from 'fast-check'
import { expect, test, vi } from 'vitest'
import type { Fold, RecordedEvent, Store } from '../../index.js'
import { cases, SCALE } from '../helpers/seeded.js'
import { openStore, temporaryFolder } from '../helpers/stores.js'

const ENTITIES = ['a', 'b']
/** Rules take only the first two. */
const FACTS = ['measured', 'seen', 'moved']

const positions: Fold<number[]> = {
  name: 'positions',
  revision: 1,
  snapshotEvery: 3,
  initial: () => [],
  apply: (all, { position }: RecordedEvent) => void all.push(position),
}
const places: Fold<number> = { facts: ['moved'], initial: () => 0, apply: (count) => count + 1 }

interface Known {
  readonly entity: string
  readonly fact: string
}

/** What read models are about, for the store and for the model. */
const MODELS: readonly [object, (event: Known) => boolean][] = [
  [{}, () => true],
  [{ fact: 'measured' }, ({ fact }) => fact === 'measured'],
  [{ entity: 'a' }, ({ entity }) => entity === 'a'],
]

const rule = fc.record({
  name: fc.constantFrom('one', 'two'),
  match: fc.constantFrom({ fact: 'measured' }, { fact: ['measured', 'seen'], entity: 'a' }),
  maxCount: fc.integer({ min: 1, max: 4 }),
})
const event = fc.record({
  entity: fc.constantFrom(...ENTITIES),
  fact: fc.constantFrom(...FACTS),
})
const step = fc.oneof(
  { weight: 6, arbitrary: fc.record({ append: fc.array(event, { minLength: 1, maxLength: 8 }) }) },
  { weight: 3, arbitrary: fc.record({ set: rule }) },
  { weight: 3, arbitrary: fc.record({ look: fc.constantFrom(...MODELS.keys()) }) },
  { weight: 1, arbitrary: fc.constantFrom('unset', 'compact', 'restart', 'kill') },
)
type Step = typeof step extends fc.Arbitrary<infer S> ? S : never

/** Copies the files of a store in use as they are, which is what a kill leaves. */
async function killed(folder: string): Promise<string> {
  const listed = () =>
    readdirSync(folder, { recursive: true, encoding: 'utf8' }).map((name) => {
      const { size, mtimeMs } = statSync(join(folder, name))
      return [name, size, mtimeMs]
    })
  // Files may change while they are copied, and a kill takes no time. So each attempt starts with an empty folder.
  return vi.waitFor(
    () => {
      const copy = temporaryFolder()
      const before = listed()
      cpSync(folder, copy, { recursive: true })
      expect(listed()).toEqual(before)
      expect(readdirSync(copy, { recursive: true })).toHaveLength(before.length)
      return copy
    },
    { timeout: 10_000 },
  )
}

async function run(steps: readonly Step[]): Promise<void> {
  let folder = temporaryFolder()
  let store: Store = await openStore(folder, { durability: 'none' })
  const known: Known[] = []
  const running = new Map<number, ReturnType<typeof store.project<number[]>>>()
  const reopen = async (): Promise<void> => {
    running.clear()
    store = await openStore(folder, { durability: 'none' })
  }
  const look = async (nth: number): Promise<void> => {
    const [match, matches] = MODELS[nth] as (typeof MODELS)[number]
    const model = running.get(nth) ?? store.project(positions, match)
    running.set(nth, model)
    const expected = [...known.keys()].filter((at) => matches(known[at] as Known))
    expect(await model.upTo()).toEqual(expected)
  }
  // A read model has what it was made to keep from its beginning on.
  for (const nth of MODELS.keys()) await look(nth)
  for (const one of steps) {
    if (one === 'compact') await store.compact()
    else if (one === 'unset') await store.retention.delete('one')
    else if (one === 'restart') {
      await store.close()
      await reopen()
    } else if (one === 'kill') {
      const copy = await killed(folder)
      await store.close()
      folder = copy
      await reopen()
    } else if ('append' in one) {
      await store.append(one.append)
      known.push(...one.append)
    } else if ('set' in one) await store.retention.set(one.set)
    else await look(one.look)
    for (const entity of ENTITIES) {
      const moves = known.filter((event) => event.entity === entity && event.fact === 'moved')
      const { state, version } = await store.load(places, entity)
      expect(state).toBe(moves.length)
      const next = await store.execute(places, entity, () => ({ fact: 'moved' }))
      expect([next.state, next.version]).toEqual([
        moves.length + 1,
        Math.max(next.version, version + 1),
      ])
      known.push({ entity, fact: 'moved' })
      await store.load({ ...positions, name: undefined }, entity)
    }
    await store.execute(positions, [{ tags: { all: ['email:x'] } }], () => undefined)
  }
  for (const nth of MODELS.keys()) await look(nth)
  await store.close()
}

test(
  'read models have the whole history, and no call fails that worked before',
  async () => {
    const steps = fc.array(step, { minLength: 5, maxLength: 30 })
    await fc.assert(fc.property(steps, run), cases(12))
  },
  120_000 * SCALE,
)

test('rules know a read model of an empty store as soon as upTo() has resolved', async () => {
  const folder = temporaryFolder()
  const first = await openStore(folder, { durability: 'none' })
  await first.project(positions, {}).upTo()
  const store = await openStore(await killed(folder))
  await store.append([1, 2].map(() => ({ entity: 'a', fact: 'measured' })))
  await store.retention.set({ name: 'one', match: { fact: 'measured' }, maxCount: 1 })
  await store.compact()
  expect(await store.project(positions, {}).upTo()).toEqual([0, 1])
})
