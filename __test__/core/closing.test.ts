import { expect, test } from 'vitest'
import type { Fold, RecordedEvent, Store, TetralogError } from '../../index.js'
import { eventsOf, openStore, temporaryFolder } from '../helpers/stores.js'

test('a store that closes ends consumers first, then projections, which save what those have appended', async () => {
  const folder = temporaryFolder()
  let applied = 0
  const facts: Fold<string[]> = {
    name: 'facts',
    snapshotEvery: 1,
    initial: () => [],
    apply: (all, event) => {
      applied++
      all.push(event.fact)
    },
  }
  const store = await openStore(folder)
  let finish = (): void => {}
  const finished = new Promise<void>((resolve) => {
    finish = resolve
  })
  const begun = new Promise<RecordedEvent>((resolve) => {
    void store.consume(
      'c',
      { entity: 'a' },
      async (event, { append }) => {
        resolve(event)
        await finished
        await append({ entity: 'b', fact: 'last' })
      },
      { from: 'start' },
    )
  })
  const projection = store.project(facts)
  await store.append(eventsOf('a', 1))
  await begun
  const last = projection.upTo(1)
  const closing = store.close()
  finish()
  expect(await last).toEqual(['f0', 'last'])
  await closing
  expect(applied).toBe(2)

  const again = await openStore(folder)
  expect(await again.project(facts).upTo()).toEqual(['f0', 'last'])
  expect(applied).toBe(2)
})

const turn = () => new Promise(setImmediate)

test('each command and append that waits when a store closes gets its receipt, or an error that is right about it', {
  tags: 'slow',
  timeout: 60_000,
}, async () => {
  const count = { initial: () => 0, apply: (count: number) => count + 1 }
  const uuid = (nth: number) => `0197a3b0-0000-7000-8000-${String(nth).padStart(12, '0')}`
  const ways: ((store: Store, entity: string, nth: number) => Promise<unknown>)[] = [
    (store, entity) => store.execute(count, entity, () => ({ fact: 'f' })),
    (store, entity) => store.execute(count, entity, () => turn().then(() => ({ fact: 'f' }))),
    (store, entity, nth) => store.execute(count, entity, () => ({ fact: 'f' }), { id: uuid(nth) }),
    (store, entity) => store.execute(count, [{ entity }], () => ({ entity, fact: 'f' })),
    (store, entity) => store.append({ entity, fact: 'f' }),
    (store, entity) => store.append(eventsOf(entity, 3000)),
  ]
  const seen = new Set<string>()
  for (let turns = 0; turns < 12; turns++) {
    const folder = temporaryFolder()
    const store = await openStore(folder)
    await store.append(eventsOf('before', 1))
    const entities = Array.from({ length: 30 }, (_, nth) => `e:${nth}`)
    const commands = Promise.allSettled(
      entities.map((entity, nth) => ways[nth % ways.length]?.(store, entity, nth)),
    )
    for (let nth = 0; nth < turns; nth++) await turn()
    await store.close()
    const outcomes = await commands
    const again = await openStore(folder, { readOnly: true })
    for (const [nth, entity] of entities.entries()) {
      const outcome = outcomes[nth] as PromiseSettledResult<unknown>
      const isStored = await again.exists(entity)
      if (outcome.status === 'fulfilled') expect(isStored).toBe(true)
      else {
        const { code, written } = outcome.reason as TetralogError
        expect([code, written, isStored]).toEqual(['ERR_CLOSED', false, false])
      }
      seen.add(`${nth % ways.length} ${isStored}`)
    }
  }
  // Otherwise nothing was tried.
  expect(seen.has('0 true') && seen.has('0 false')).toBe(true)
})
