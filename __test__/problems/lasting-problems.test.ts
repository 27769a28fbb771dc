// A problem stays for as long as its cause does, and no longer.
import { describe, expect, test } from 'vitest'
import type { Fold, Store, StoreOptions } from '../../index.js'
import { keys, memoryVault, releases } from '../helpers/encryption.js'
import { collectGarbage } from '../helpers/garbage.js'
import { holdMessages } from '../helpers/retention.js'
import {
  eventsOf,
  openStore,
  temporaryFolder,
  testOfWriter,
  testWithFiles,
  WAY,
} from '../helpers/stores.js'
import { relayTo } from '../helpers/test-relay.js'
import { shrinkTimeouts } from '../helpers/timeouts.js'
import { allowWarnings, OUTAGE_WARNINGS } from '../helpers/warnings.js'
import { connected } from '../remote/processes.js'
import { served } from '../server/servers.js'
import { limitedAccess } from '../server/signing.js'

const codesOf = async (store: Store) => (await store.problems()).map(({ code }) => code)
const soon = (store: Store) => expect.poll(() => codesOf(store), { timeout: 20_000 })

/** Lets several checks pass, which must not end the problem. The checks' tasks must survive a collection. */
async function expectLasting(store: Store, code: string): Promise<void> {
  await new Promise((resolve) => setTimeout(resolve, 100))
  collectGarbage()
  expect(await codesOf(store)).toEqual([code])
}

describe('an incomplete erasure', { tags: 'slow' }, () => {
  const personal = { shipped: { subject: 'entity' } } as const
  const shipped = (entity: string) => ({ entity, fact: 'shipped', payload: { address: 'Lane 1' } })

  test('is listed without its subject, also after a restart, until erase() finds nothing', async () => {
    const [path, vault] = [temporaryFolder(), await memoryVault()]
    const plain = await openStore(path)
    await plain.append(shipped('person:ada'))
    await plain.close()
    const open = () => openStore(path, { encryption: { keys, vault, personal } } as never)
    const first = await open()
    await first.append(shipped('person:bob'))
    const { readableEvents = [] } = await first.erase('person:ada')
    expect(await first.erase('person:bob')).toMatchObject({ complete: true })
    await first.close()

    const store = await open()
    const problems = await store.problems()
    expect(problems).toMatchObject([{ code: 'ERASURE_INCOMPLETE' }])
    expect(JSON.stringify(problems)).not.toContain('person:')
    const position = Number(/(\d+) \(readable\)\./.exec(problems[0]?.message ?? '')?.[1])
    expect((await vault.event(position))?.entity).toBe('person:ada')

    for (const { entity, id, members } of readableEvents)
      await store.redact({ entity, id }, { members })
    await store.erase('person:ada')
    expect((await store.problems())[0]?.message).toContain(`: ${position} (needsCompaction).`)
    await store.compact()
    expect(await store.erase('person:ada')).toMatchObject({ complete: true })
    expect(await store.problems()).toEqual([])
  })

  test('of several subjects is settled for each by itself', async () => {
    const store = await (await releases())(personal)
    const typos = Array.from({ length: 12 }, (_, nth) => `typo:${nth}`)
    await store.erase(typos)
    expect((await store.problems())[0]?.message).toMatch(/\(unknownSubject\) and more\./)
    await store.erase(typos.slice(1), { allowUnknown: true })
    expect((await store.problems())[0]?.message).toMatch(/: \d+ \(unknownSubject\)\./)
    await store.erase(typos.slice(0, 1), { allowUnknown: true })
    expect(await store.problems()).toEqual([])
  })

  // Only a store with its files can be served.
  test.each(['a read-only store', ...(WAY === 'connected' ? [] : ['a limited token'])])(
    'through %s is listed until it is repeated without that',
    async (how) => {
      const [path, vault] = [temporaryFolder(), await memoryVault()]
      const options = { encryption: { keys, vault, personal } } as never as StoreOptions
      const store = await openStore(path, options)
      await store.append(shipped('person:ada'))
      const { jwt, token } = limitedAccess('person:*')
      const eraser =
        how === 'a limited token'
          ? await connected((await served({ store, jwt })).url, { ...options, token } as never)
          : await openStore(path, { ...options, readOnly: true })
      expect(await eraser.erase('person:ada')).toMatchObject({ keys: 1, complete: false })
      await eraser.close()
      const message = expect.stringMatching(/\d+ \(.*(limitedToken|unrecorded)/)
      await expect
        .poll(() => store.problems(), { timeout: 20_000 })
        .toEqual([{ code: 'ERASURE_INCOMPLETE', message }])
      expect(await store.erase('person:ada')).toMatchObject({ complete: true })
      await soon(store).toEqual([])
    },
  )

  testWithFiles(
    "in a tenant's own vault is not listed, because no other token could repeat it",
    async () => {
      const { jwt, token } = limitedAccess('person:*')
      const [{ url }, vault] = [await served({ jwt }), await memoryVault()]
      const tenant = await connected(url, { token, encryption: { keys, vault } })
      expect(await tenant.erase('person:ada')).toMatchObject({ complete: false })
      expect(await tenant.problems()).toEqual([])
    },
  )

  test('is forgotten with its vault', async () => {
    const open = await releases()
    await (await open(personal)).erase('typo')
    const store = await open()
    expect(await codesOf(store)).toContain('ERASURE_INCOMPLETE')
    await store.acceptVault({ keys, vault: await memoryVault() })
    expect(await codesOf(store)).not.toContain('ERASURE_INCOMPLETE')
  })
})

describe('NO_SNAPSHOT', () => {
  class Money {}
  const cart: Fold<{ price?: Money | undefined }> = {
    name: 'cart',
    revision: 1,
    snapshotEvery: 1,
    initial: () => ({}),
    apply: (_, { fact }) => ({ price: fact === 'emptied' ? undefined : new Money() }),
  }

  test.each<[string, (store: Store, entity: string) => Promise<unknown>]>([
    ['deleted', (store, entity) => store.delete(entity)],
    [
      'saved',
      (store, entity) =>
        store.append({ entity, fact: 'emptied' }).then(() => store.load(cart, entity)),
    ],
  ])('ends when every such state is %s', async (_, resolve) => {
    allowWarnings('NO_SNAPSHOT')
    shrinkTimeouts({ problemCheck: 20, listedRetry: 0 })
    const store = await openStore(temporaryFolder())
    await store.append([...eventsOf('a', 1), ...eventsOf('b', 1)])
    for (const entity of ['a', 'b']) await store.load(cart, entity)
    await resolve(store, 'a')
    await expectLasting(store, 'NO_SNAPSHOT')
    await resolve(store, 'b')
    await soon(store).toEqual([])
  })
})

describe('FOLD_CHANGED', () => {
  const count: Fold<object> = {
    name: 'count',
    revision: 1,
    snapshotEvery: 1,
    initial: () => ({ n: 0 }),
    apply: (state) => state,
  }
  const changed = { ...count, initial: () => ({ total: 0 }) }

  test.each<[string, (store: Store) => Promise<unknown>]>([
    ['deleted', (store) => store.delete('a')],
    [
      'corrected',
      (store) => store.snapshots.save('a', { name: 'count', version: 5, state: { total: 6 } }),
    ],
    [
      'upgraded',
      async (store) => {
        await store.append(eventsOf('a', 1))
        await store.load({ ...changed, revision: 2, upgrade: () => ({ total: 6 }) }, 'a')
      },
    ],
  ])('ends when the state is %s', async (_, resolve) => {
    allowWarnings('FOLD_CHANGED')
    shrinkTimeouts({ problemCheck: 20 })
    const path = temporaryFolder()
    const first = await openStore(path)
    await first.append(eventsOf('a', 6))
    await first.load(count, 'a')
    await first.close()
    const store = await openStore(path)
    await store.retention.set({
      name: 'old',
      match: { entity: 'a' },
      maxCount: 1,
      behindSnapshot: 'count',
    })
    await store.retention.delete('old')
    await store.load(changed, 'a')
    await expectLasting(store, 'FOLD_CHANGED')
    await resolve(store)
    await soon(store).toEqual([])
  })
})

const sum: Fold<number> = { initial: () => 0, apply: (events) => events + 1 }
const rule = { name: 'newest', match: { entity: 'a' }, maxCount: 1 }

testOfWriter.each([
  ['without a name', sum, /a running projection has not applied/],
  [
    'with a name',
    { ...sum, name: 'sum', revision: 1 },
    /'sum' has not saved them: it does not answer/,
  ],
])(
  'a projection %s that does not answer is listed as a hold',
  { tags: 'slow' },
  async (_, fold, text) => {
    allowWarnings(...OUTAGE_WARNINGS)
    const store = await openStore(temporaryFolder())
    const relay = await relayTo((await served({ store })).port)
    const projection = (await connected(relay.url)).project(fold, { entity: 'a' })
    await projection.upTo()
    await store.retention.set(rule)
    await store.append(eventsOf('a', 2))
    await projection.upTo()
    await store.retention.delete(rule.name)
    await store.retention.set(rule)
    relay.partition()
    await store.append(eventsOf('a', 3))
    shrinkTimeouts({ projectionReply: 50, projectionCatchUp: 0 })
    await store.retention.set({ ...rule, name: 'again' })
    expect(await holdMessages(store)).toContainEqual(expect.stringMatching(text))
    relay.heal()
    await projection.upTo()
    await projection.close()
    await soon(store).toEqual([])
  },
)
