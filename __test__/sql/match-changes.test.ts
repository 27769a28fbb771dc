// Deployments that change `match` and keep the revision.
import { expect, test } from 'vitest'
import { rejectedArgument } from '../helpers/refusals.js'
import { memoryStore } from '../helpers/stores.js'
import { shrinkTimeouts } from '../helpers/timeouts.js'
import { warningsOf } from '../helpers/warnings.js'
import { counting, countsIn, memoryDatabase } from './databases.js'

/** Each letter is a fact. The first deployment has applied a and b, and passed x. */
async function deployed() {
  const [store, database] = [await memoryStore(), memoryDatabase()]
  const start = (facts: string) => counting(store, database, { match: { fact: [...facts] } })
  const append = (facts: string) => store.append([...facts].map((fact) => ({ entity: fact, fact })))
  const old = await start('ab')
  await old.upTo(await append('xab'))
  return { store, start, append, old, counts: () => countsIn(database) }
}

test.each([
  ['abc', { a: 2, b: 2, c: 1 }],
  ['ba', { a: 2, b: 2 }],
  ['a', { a: 2, b: 1 }],
  ['ac', { a: 2, b: 1, c: 1 }],
])('the facts ab can become %s', async (facts, expected) => {
  const { start, append, old, counts } = await deployed()
  await old.close()
  await append('cba')
  for (const _ of [1, 2]) {
    await using next = await start(facts)
    await next.upTo()
  }
  expect(counts()).toEqual(expected)
})

test.each(['abx', 'c'])('the facts %s are refused, and the old ones continue', async (facts) => {
  const { start, append, old, counts } = await deployed()
  await rejectedArgument(() => start(facts), 'options.name')
  await old.upTo(await append('a'))
  await old.close()
  for (const _ of [1, 2]) await rejectedArgument(() => start(facts), 'options.name')
  expect(counts()).toEqual({ a: 2, b: 1 })
})

test('a rolling deployment loses no event of a new fact, and can be withdrawn', async () => {
  const { start, append, old, counts } = await deployed()
  const all = [old, await start('ab')]
  const next = await start('abc')
  const receipt = await append('ca')
  await Promise.all([...all, next].map((one) => one.upTo(receipt)))
  await next.close()
  shrinkTimeouts({ stepIn: 50 })
  await old.upTo(await append('b'))
  expect(counts()).toEqual({ a: 2, b: 2, c: 1 })
})

test('a process stops once a narrower match has passed its events', async () => {
  const { start, append, old, counts } = await deployed()
  const warnings = await warningsOf('TETRALOG_HANDLER_FAILED', async () => {
    const next = await start('a')
    await next.upTo(await append('ba'))
    await next.close()
    shrinkTimeouts({ stepIn: 50 })
    await rejectedArgument(async () => old.upTo(await append('a')), 'options.name')
    await old.close()
  })
  expect([warnings, counts()]).toEqual([[expect.stringContaining('leaves out')], { a: 2, b: 1 }])
})

test('a change is refused if the store has lost the previous match', async () => {
  const { store, start, old } = await deployed()
  await old.close()
  await store.consumers.delete(old.consumer)
  await rejectedArgument(() => start('abx'), 'options.name')
  await start('ab')
})
