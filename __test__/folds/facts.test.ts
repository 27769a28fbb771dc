// Folds that name their facts.
import { beforeEach, expect, test } from 'vitest'
import type { Fold, RecordedEvent, Store } from '../../index.js'
import { rejected, rejectedArgument } from '../helpers/refusals.js'
import { eventsOf, openStore, temporaryFolder } from '../helpers/stores.js'

/** The positions of the events that it got. */
const seen: Fold<number[]> = {
  name: 'seen',
  snapshotEvery: 2,
  facts: ['f1', 'f2'],
  initial: () => [],
  apply: (all, { position }: RecordedEvent) => void all.push(position),
}
const unnamed = { ...seen, name: undefined }

let path: string
let store: Store
beforeEach(async () => {
  path = temporaryFolder()
  store = await openStore(path)
  await store.append([...eventsOf('a', 5), ...eventsOf('b', 5)])
})

test('apply() gets events of these facts alone, from an entity, a query and the log', async () => {
  for (const fold of [seen, unnamed]) {
    expect((await store.load(fold, 'a')).state).toEqual([1, 2])
    expect((await store.load(fold, [{ entity: 'b' }, { fact: ['f0', 'f2'] }])).state).toEqual([
      2, 6, 7,
    ])
    expect((await store.load(fold, [{ fact: 'f0' }])).state).toEqual([])
    expect(await store.project(fold).upTo()).toEqual([1, 2, 6, 7])
  }
})

test('the version covers all events of the entity, and the next load goes on after it', async () => {
  expect(await store.load(seen, 'a')).toEqual({ state: [1, 2], version: 4 })
  expect(await store.load(seen, 'a', { asOf: 2 })).toEqual({ state: [1, 2], version: 2 })
  expect(await store.load(seen, 'c')).toEqual({ state: [], version: -1 })
  await store.append(eventsOf('a', 2))
  expect(await store.load(seen, 'a')).toEqual({ state: [1, 2, 11], version: 6 })
  await store.close()
  store = await openStore(path)
  expect(await store.load(seen, 'a')).toEqual({ state: [1, 2, 11], version: 6 })
})

test('a decision on an entity fails with any other event, one over a query with these facts', async () => {
  const meanwhile = (fact: string) => async () => {
    await store.append({ entity: 'a', fact })
    return { entity: 'a', fact: 'decided' }
  }
  const once = { attempts: 1 }
  const onEntity = () => store.execute(seen, 'a', meanwhile('other'), once)
  await rejected(onEntity, 'ERR_WRONG_EXPECTED_VERSION')
  const over = (fact: string) => store.execute(seen, [{ entity: 'a' }], meanwhile(fact), once)
  expect((await over('other')).receipt).toMatchObject({ duplicate: false })
  await rejected(() => over('f1'), 'ERR_CONDITION_FAILED')
})

test('a state that was saved for fewer facts is made anew', async () => {
  await store.load(seen, 'a')
  expect((await store.load({ ...seen, facts: ['f1', 'f2', 'f3'] }, 'a')).state).toEqual([1, 2, 3])
  expect((await store.load({ ...seen, facts: undefined }, 'a')).state).toEqual([0, 1, 2, 3, 4])
  expect((await store.load(seen, 'a')).state).toEqual([1, 2])
})

test('a snapshot of the program is used as it is', async () => {
  await store.snapshots.save('a', { name: 'seen', version: 1, state: [100] })
  expect((await store.load(seen, 'a')).state).toEqual([100, 2])
})

test('wrong facts are refused', async () => {
  for (const facts of ['f1', [], [1]]) {
    const load = () => store.load({ ...seen, facts } as never, 'a')
    await rejectedArgument(
      load,
      Array.isArray(facts) && facts.length > 0 ? 'fold.facts[0]' : 'fold.facts',
    )
  }
})
