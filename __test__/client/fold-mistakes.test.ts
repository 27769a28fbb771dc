// The client finds the same mistakes in a fold as a store does.
import { expect, test } from 'vitest'
import { connect, type Fold } from '../../src/client/index.js'
import { served } from '../server/servers.js'

const added = () => ({ fact: 'added' })

test('a fold that changes an object which two entities share is refused', async () => {
  const client = connect((await served()).url)
  const EMPTY = { facts: [] as string[] }
  const fold: Fold<typeof EMPTY> = {
    initial: () => ({ ...EMPTY }),
    apply: (state, { fact }) => void state.facts.push(fact),
  }
  await client.execute(fold, 'a', added)
  const refusal = { argument: 'fold.initial', written: false }
  await expect(client.execute(fold, 'b', added)).rejects.toMatchObject(refusal)
})

test('a fold that begins with undefined is refused', async () => {
  const load = connect((await served()).url).load({ initial: () => undefined, apply() {} }, 'a')
  await expect(load).rejects.toMatchObject({ argument: 'fold.initial' })
})

test('a command returns the state of the events, although decide has changed it', async () => {
  const client = connect((await served()).url)
  const fold: Fold<{ n: number }> = { initial: () => ({ n: 0 }), apply: (state) => void state.n++ }
  const spoil = (state: { n: number }) => ({ fact: `at ${state.n--}` })
  await client.execute(fold, 'a', added)
  expect((await client.execute(fold, 'a', spoil)).state).toEqual({ n: 2 })
})

test("an error of apply for a command's own event says that the event is written", async () => {
  const client = connect((await served()).url)
  const fold: Fold<number> = {
    initial: () => 0,
    apply() {
      throw new RangeError('unknown fact')
    },
  }
  const error = { name: 'RangeError', written: true }
  await expect(client.execute(fold, 'a', added)).rejects.toMatchObject(error)
})

test('the version of a partial load counts expired events, as in a store', async () => {
  const { store, url } = await served()
  const count: Fold<number> = {
    name: 'count',
    revision: 1,
    initial: () => 0,
    apply: (events) => events + 1,
  }
  const event = { entity: 'a', fact: 'measured', clock: new Date('2020-01-01') }
  await store.append([event, event])
  await store.retention.set({ name: 'old', match: { entity: 'a' }, maxAgeMs: 1e8, ageOf: 'clock' })
  expect(await connect(url).load(count, 'a', { partial: true })).toEqual({ state: 0, version: 1 })
})
