// Races the manual's recipe for a unique value that can change.
import { expect, test } from 'vitest'
import { declaringStore } from '../helpers/encryption.js'
import { memoryStore } from '../helpers/stores.js'
import { randomOf } from '../remote/random.mjs'
import { page } from '../server/documented.js'

const FACTS = ['registered', 'moved']
const [source] = /^async function claim\(.*?^}/ms.exec(page('guides/unique-values.md')) ?? ['']
const claimIn = new Function('store', 'facts', `return ${source.replaceAll(': string', '')}`)

test.each(['plain', 'encrypted'])('two users never have the same %s address', async (kind) => {
  const store = kind === 'plain' ? await memoryStore() : (await declaringStore()).store
  const [claim, below] = [claimIn(store, FACTS), randomOf(1)]
  const outcomes = new Set()
  const caller = async () => {
    for (let nth = 0; nth < 40; nth++) {
      const claiming = claim(`user:${below(6)}`, FACTS[below(2)], `${below(9)}@example.org`)
      outcomes.add(
        await claiming.catch((error: Error & { code?: string }) => error.code ?? error.message),
      )
    }
  }
  await Promise.all(Array.from({ length: 12 }, caller))

  expect(outcomes).toEqual(new Set([undefined, 'taken', 'ERR_CONDITION_FAILED']))
  const addresses = new Map()
  for await (const { entity, payload } of store.query({ fact: FACTS })) {
    addresses.set(entity, (payload as { email: string }).email)
    expect(new Set(addresses.values()).size).toBe(addresses.size)
  }
})
