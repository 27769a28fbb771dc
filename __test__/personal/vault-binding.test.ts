// A store takes only its own vault, and every use of the vault passes the same checks.
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { describe, expect, test, vi } from 'vitest'
import { generateKey, Store } from '../../index.js'
import { contextOf } from '../../src/store.js'
import { MemoryJournal } from '../cluster/memory-journal.js'
import { nodeOf } from '../cluster/nodes.js'
import { stores } from '../helpers/cleanup.js'
import {
  erasure,
  keys,
  memoryVault,
  payloads,
  personal,
  register,
  secretOf,
  withEmail,
} from '../helpers/encryption.js'
import { openStore, temporaryFolder, withQuickVault } from '../helpers/stores.js'
import { relayTo } from '../helpers/test-relay.js'
import { allowWarnings, OUTAGE_WARNINGS } from '../helpers/warnings.js'
import { fileWith, SECRET, signed } from '../server/signing.js'

const OTHER = {
  code: 'ERR_KEY',
  reason: 'vault',
  message: expect.stringMatching(/is bound to the vault/),
}
const OLDER = {
  code: 'ERR_KEY',
  reason: 'vault',
  message: expect.stringMatching(/is older than this store/),
}

const open = (path: string, vault: Store, more: object = {}, ring = keys) =>
  openStore(path, { encryption: { keys: ring, vault }, ...more })

async function connect(url: string, options: object): Promise<Store> {
  const store = await Store.connect(url, withQuickVault(options))
  stores.add(store)
  return store
}

async function backupOf(store: Store): Promise<string> {
  const path = temporaryFolder()
  await store.backup(path)
  return path
}

describe('a store', () => {
  test('is bound by its first key, without an event, and so are its backups', async () => {
    const [path, vault, empty] = [temporaryFolder(), await memoryVault(), await memoryVault()]
    await (await open(path, empty)).close()
    const store = await open(path, vault)
    await store.append(secretOf('a'))
    expect([await store.head(), await store.meta.list().toArray()]).toEqual([0, []])
    const backup = await backupOf(store)
    await store.close()
    for (const [at, more] of [
      [path, {}],
      [path, { readOnly: true }],
      [path, { shared: true }],
      [backup, {}],
    ] as const) {
      await expect(open(at, empty, more)).rejects.toMatchObject(OTHER)
      await (await open(at, vault, more)).close()
    }
    expect(await empty.head()).toBe(-1)
  })

  test.each([
    ['a key', (store: Store) => store.append(secretOf('b'))],
    ['an erasure', (store: Store) => store.erase('a')],
  ])(
    'refuses a copy of its vault that lacks %s, even if that has grown since',
    async (_, change) => {
      const [path, vault] = [temporaryFolder(), await openStore(temporaryFolder())]
      const store = await open(path, vault)
      await store.append(secretOf('a'))
      const older = await openStore(await backupOf(vault))
      await change(store)
      const newer = await openStore(await backupOf(vault))
      await store.close()
      await expect(open(path, older)).rejects.toMatchObject(OLDER)
      await (await open(temporaryFolder(), older)).append(
        ['x', 'y'].map((subject) => secretOf(subject)),
      )
      await expect(open(path, older)).rejects.toMatchObject(OLDER)
      await (await open(path, newer)).append(secretOf('c'))
    },
  )

  test('relies on a key that another store has put into their shared vault', async () => {
    const [path, vault] = [temporaryFolder(), await openStore(temporaryFolder())]
    const [store, other] = [await open(path, vault), await open(temporaryFolder(), vault)]
    await store.append(secretOf('a'))
    const older = await openStore(await backupOf(vault))
    await other.append(secretOf('b'))
    await store.append(secretOf('b'))
    await store.close()
    await expect(open(path, older)).rejects.toMatchObject(OLDER)
  })

  test('takes one of two vaults that race for it, on nodes too', async () => {
    const [journal, path] = [new MemoryJournal(), temporaryFolder()]
    const ways = [
      (vault: Store) => open(path, vault, { shared: true }),
      async (vault: Store) => (await nodeOf(journal, { encryption: { keys, vault } })).store,
    ]
    for (const way of ways) {
      const vaults = [await memoryVault(), await memoryVault()]
      const both = [await way(vaults[0] as Store), await way(vaults[1] as Store)]
      const results = await Promise.allSettled(both.map((store) => store.append(secretOf('a'))))
      const loser = results.findIndex(({ status }) => status === 'rejected')
      expect([results[loser], results[1 - loser]]).toMatchObject([
        { reason: { reason: 'vault' } },
        { status: 'fulfilled' },
      ])
      await expect(both[loser]?.erase('a')).rejects.toMatchObject(OTHER)
      expect(await vaults[loser]?.head()).toBe(-1)
    }
  })

  test('without a binding is compared with the vault by its events, before a key is made or erased', async () => {
    const [path, vault] = [temporaryFolder(), await openStore(temporaryFolder())]
    const source = await open(temporaryFolder(), vault)
    await source.append(secretOf('a'))
    const older = await openStore(await backupOf(vault))
    await source.append(secretOf('b'))
    const copy = await openStore(path)
    await copy.import(source.all())
    await copy.append(Array(21_000).fill({ entity: 'e', fact: 'plain' }))
    await copy.close()
    const withSameNames = await memoryVault()
    await (await open(temporaryFolder(), withSameNames)).append([secretOf('a'), secretOf('b')])
    for (const wrong of [await memoryVault(), older, withSameNames]) {
      const [store, head] = [await open(path, wrong), await wrong.head()]
      for (const use of [
        () => store.append(secretOf('b')),
        // Its key may be cached by now.
        () => store.append(secretOf('b')),
        () => store.append(secretOf('c')),
        () => store.erase('a'),
      ])
        await expect(use()).rejects.toMatchObject({
          code: 'ERR_KEY',
          reason: 'vault',
          written: false,
        })
      expect(await wrong.head()).toBe(head)
      await store.close()
    }
    await (await open(path, vault)).append(secretOf('c'))
  })
})

describe('an unbound store refuses', () => {
  const REFUSED = { code: 'ERR_KEY', reason: 'vault' }
  const declaring = (path: string, vault: Store) =>
    openStore(path, { encryption: { keys, vault, personal } } as never)

  test('the vault that it was opened with before an import, also with searchable fields', async () => {
    const source = await declaring(temporaryFolder(), await memoryVault())
    await register(source, 'a', 'a')
    const copy = await declaring(temporaryFolder(), await memoryVault())
    await copy.import(source.all())
    await expect(copy.erase('a')).rejects.toMatchObject(REFUSED)
  })

  test('an empty vault if its encrypted events are deleted', async () => {
    const source = await open(temporaryFolder(), await memoryVault())
    await source.append(secretOf('a'))
    const copy = await open(temporaryFolder(), await memoryVault())
    await copy.import(source.all())
    await copy.delete('e')
    await expect(copy.erase('a')).rejects.toMatchObject(REFUSED)
  })

  test('a vault that is a store with a vault, as when the two are swapped', async () => {
    const [path, vaultPath] = [temporaryFolder(), temporaryFolder()]
    {
      await using vault = await openStore(vaultPath)
      await using store = await open(path, vault)
      await store.append(secretOf('a'))
    }
    const log = await openStore(path)
    await expect(declaring(vaultPath, log)).rejects.toThrow(/swapped/)
    await expect((await open(vaultPath, log)).erase('a')).rejects.toThrow(/swapped/)
    expect(await log.head()).toBe(0)
  })
})

test('a store that has reused an erased value refuses a vault without that erasure', async () => {
  const [path, vault] = [temporaryFolder(), await openStore(temporaryFolder())]
  const store = await openStore(path, { encryption: { keys, vault, personal } } as never)
  await Promise.all([register(store, 'a', 'same'), register(store, 'b', 'other')])
  const older = await openStore(await backupOf(vault))
  await (await open(temporaryFolder(), vault)).erase('a')
  await vi.waitFor(() => register(store, 'b', 'same'), 20_000)
  await store.close()
  await expect(open(path, older)).rejects.toMatchObject(OLDER)
})

test('a client binds a restored store again before it uses a cached key', {
  tags: 'slow',
}, async () => {
  allowWarnings(...OUTAGE_WARNINGS)
  const portOf = async (served: Store) =>
    Number(new URL((await served.serve({ port: 0, host: '127.0.0.1', anonymous: true })).url).port)
  const [served, vault] = [await openStore(temporaryFolder()), await openStore(temporaryFolder())]
  const relay = await relayTo(await portOf(served))
  const client = await connect(relay.url, { encryption: { keys, vault } })
  await client.append(secretOf('a'))
  const [backup, older] = [await backupOf(served), await openStore(await backupOf(vault))]
  await client.append(secretOf('b'))

  const restored = await openStore(backup)
  relay.target = await portOf(restored)
  relay.reset()
  await vi.waitFor(async () => expect(await client.head()).toBe(0), 20_000)
  await client.append(secretOf('b'))
  await client.close()
  await restored.close()
  await expect(open(backup, older)).rejects.toMatchObject(OLDER)
})

describe('acceptVault()', () => {
  test('lists a subject apart if it has a key, because erasing that would lose its readable events', async () => {
    const [path, vault] = [temporaryFolder(), await memoryVault()]
    const store = await open(path, vault)
    await store.append([secretOf('mixed'), secretOf('readable')])
    const other = await open(temporaryFolder(), await memoryVault())
    await other.append(['mixed', 'unknown'].map((subject) => secretOf(subject, 1, 'x')))
    await store.import(other.all())
    expect(await store.acceptVault({ keys, vault })).toEqual({
      subjectsWithoutKeys: ['unknown'],
      subjectsWithOtherKeys: ['mixed'],
    })
  })

  test('names the subjects without keys, and binds the store to an older or a new vault', async () => {
    const [path, vault] = [temporaryFolder(), await openStore(temporaryFolder())]
    const declaring = (one: Store) =>
      openStore(path, { encryption: { keys, vault: one, personal } } as never)
    const first = await declaring(vault)
    await Promise.all([register(first, 'a', 'a'), register(first, 'gone', 'gone')])
    await first.erase('gone')
    const older = await openStore(await backupOf(vault))
    await register(first, 'b', 'b')
    await first.close()
    const accept = async (one: Store, dryRun: boolean) => {
      await using store = await openStore(path)
      return (await store.acceptVault({ keys, vault: one }, { dryRun })).subjectsWithoutKeys
    }
    expect(await accept(older, true)).toEqual(['b'])
    await expect(declaring(older)).rejects.toMatchObject(OLDER)
    expect(await accept(older, false)).toEqual(['b'])
    const second = await declaring(older)
    await second.erase('b')
    expect(payloads(await second.all().toArray())).toEqual([
      { email: 'a', plan: 'free' },
      { plan: 'free' },
      { plan: 'free' },
    ])
    await second.close()

    const empty = await memoryVault()
    const lost = await accept(empty, false)
    expect(lost).toEqual(['a', 'b', 'gone'])
    const third = await declaring(empty)
    // Their entries were made with the lost index key.
    await expect(third.query(withEmail('a')).count()).rejects.toThrow(/has no entry/)
    await third.erase(lost)
    await register(third, 'c', 'a')
    await third.close()
    await expect(declaring(vault)).rejects.toMatchObject(OTHER)
  })

  test('needs the right master keys, a store that writes, and the permission admin', async () => {
    const [path, vault] = [temporaryFolder(), await memoryVault()]
    const store = await open(path, vault)
    await store.append(secretOf('a'))
    await expect(store.acceptVault({ keys: generateKey(), vault })).rejects.toMatchObject({
      reason: 'unknown',
    })
    const encryption = { keys, vault: await memoryVault() }
    const reader = await openStore(path, { readOnly: true })
    await expect(reader.acceptVault(encryption)).rejects.toMatchObject({ code: 'ERR_READ_ONLY' })
    expect(await reader.acceptVault(encryption, { dryRun: true })).toEqual({
      subjectsWithoutKeys: ['a'],
      subjectsWithOtherKeys: [],
    })
    const { url } = await store.serve({ port: 0, jwt: { secret: fileWith(SECRET) } })
    const client = await connect(url, {
      token: signed({ tetralog: { right: 'append', all: true } }),
    })
    await expect(client.acceptVault(encryption)).rejects.toMatchObject({ code: 'ERR_FORBIDDEN' })
  })
})

describe('a limited token', () => {
  const tokenFor = (tenant: string) =>
    signed({ tetralog: { right: 'append', entity: `${tenant}/*` } })

  test("of the store works with the store's vault or one of its own, and is refused a wrong one", {
    tags: 'slow',
  }, async () => {
    const [vault, own] = [await openStore(temporaryFolder()), await memoryVault()]
    const store = await open(temporaryFolder(), vault)
    const older = await openStore(await backupOf(vault))
    await store.append(secretOf('acme/1', 1, 'acme/1'))
    const { url } = await store.serve({ port: 0, jwt: { secret: fileWith(SECRET) } })
    const client = (tenant: string, one: Store) =>
      connect(url, { token: tokenFor(tenant), encryption: { keys, vault: one, personal } })
    const [acme, beta] = [await client('acme', vault), await client('beta', own)]
    await register(acme, 'acme/2', 'same')
    await register(beta, 'beta/1', 'same')
    await expect(register(acme, 'acme/3', 'same')).rejects.toMatchObject({
      code: 'ERR_CONDITION_FAILED',
    })
    const beforeErasure = await openStore(await backupOf(vault))
    expect(await acme.erase('acme/2')).toEqual({
      ...erasure(1, 'limitedToken'),
      partlyChecked: true,
    })
    expect(await store.erase('acme/2')).toEqual(erasure(0, 'undeclared'))
    await expect(
      connect(url, {
        token: signed({ tetralog: { right: 'append', all: true } }),
        encryption: { keys, vault: beforeErasure },
      }),
    ).rejects.toMatchObject(OLDER)
    await register(acme, 'acme/3', 'same')
    await beta.append(Array(21_000).fill({ entity: 'beta/2', fact: 'plain' }))
    await expect(client('acme', older)).rejects.toMatchObject(OLDER)
    await expect(client('beta', await memoryVault())).rejects.toMatchObject({ reason: 'vault' })
  })

  test('of the store erases only its own people, and is refused before the first step', async () => {
    const [vault, own] = [await memoryVault(), await memoryVault()]
    const store = await open(temporaryFolder(), vault)
    const { url } = await store.serve({ port: 0, jwt: { secret: fileWith(SECRET) } })
    const client = (one: Store, limits = {}) =>
      connect(url, {
        token: signed({ tetralog: { right: 'append', entity: 'acme/*', ...limits } }),
        encryption: { keys, vault: one },
      })
    const refused = (call: Promise<unknown>) =>
      expect(call).rejects.toMatchObject({ code: 'ERR_FORBIDDEN', written: false })
    const [acme, apart] = [await client(vault), await client(own, { scope: 'eu' })]
    // The store is not bound yet, so any vault may be the one that all tenants share.
    await refused(acme.erase('beta/1'))
    await store.append(secretOf('beta/1', 1, 'beta/1'))
    const append = { entity: 'acme/1', fact: 'erased' }
    await refused(
      acme.erase([...Array.from({ length: 1500 }, (_, nth) => `acme/${nth}`), 'beta/1']),
    )
    await refused(acme.erase('acme/1', { append: { ...append, entity: 'beta/1' } }))
    await refused((await client(vault, { scope: 'eu' })).erase('acme/1'))
    await refused(apart.erase('7', { append }))
    expect([await vault.head(), await own.head()]).toEqual([0, -1])
    await acme.erase('acme/1', { append })
    await apart.erase('beta/1', { append: { ...append, scope: 'eu' } })
    expect((await store.event(0))?.payload).toBe(1)
  })

  test('of the vault makes and reads the keys of its subjects', { tags: 'slow' }, async () => {
    const { url } = await (await memoryVault()).serve({
      port: 0,
      jwt: { secret: fileWith(SECRET) },
    })
    const path = temporaryFolder()
    for (const tenant of ['acme', 'beta', 'acme']) {
      await using store = await open(path, await connect(url, { token: tokenFor(tenant) }))
      const { position } = await store.append(secretOf(`${tenant}/1`, tenant))
      expect((await store.event(position))?.payload).toBe(tenant)
    }
  })
})

test('a caller without the permission admin erases and rewraps nothing', async () => {
  const [served, tokens, token] = [
    await memoryVault(),
    join(temporaryFolder(), 'tokens'),
    'a'.repeat(24),
  ]
  writeFileSync(tokens, `append ${token} shop\n`)
  const { url } = await served.serve({ port: 0, tokens })
  const store = await open(
    temporaryFolder(),
    await connect(url, { token }),
    {},
    `${keys} ${generateKey()}`,
  )
  await store.append(secretOf('a'))
  for (const use of [() => store.erase('a'), () => store.rewrap()])
    await expect(use()).rejects.toMatchObject({
      code: 'ERR_FORBIDDEN',
      needed: 'admin',
      written: false,
    })
  expect(await served.head()).toBe(0)
})

test('an erasure destroys the key even if the store is unreachable', { tags: 'slow' }, async () => {
  allowWarnings(...OUTAGE_WARNINGS)
  const [server, vault] = [await (await memoryVault()).serve({ port: 0 }), await memoryVault()]
  const options = { token: server.token, timeoutMs: 1000, connectTimeoutMs: 20_000 }
  const store = await connect(server.url, { ...options, encryption: { keys, vault } })
  await store.append(secretOf('a'))
  await server.close()
  await expect(store.erase('a')).rejects.toThrow(/^The subjects are erased, but/)
  expect(await vault.query({ fact: 'key' }).count()).toBe(0)
})

test('a node of the vault that has lost its journal decrypts nothing until it is back', {
  tags: 'slow',
}, async () => {
  allowWarnings(...OUTAGE_WARNINGS)
  const [journal, path] = [new MemoryJournal(), temporaryFolder()]
  const [near, far] = [await nodeOf(journal), await nodeOf(journal, { journalTimeoutMs: 500 })]
  const one = await open(path, near.store)
  await one.append(secretOf('a'))
  const two = await open(path, far.store, { readOnly: true })
  expect((await two.event(0))?.erased).toBe(false)
  far.way.isCut = true
  // Reads learn of the problem a moment later than `stats()`.
  await vi.waitUntil(() => contextOf(far.store, 'test').session.health.problem, 20_000)
  await one.erase('a')
  await expect(two.event(0)).rejects.toMatchObject({
    code: 'ERR_JOURNAL',
    message: expect.stringMatching(/^The vault/),
  })
  const following = two.subscribe()[Symbol.asyncIterator]().next()
  far.way.isCut = false
  expect((await following).value?.erased).toBe(true)
})

describe('after rewrap()', () => {
  const [older, newer] = [generateKey(), generateKey()]

  test.each([0, 1])(
    'of %i keys, a process with the old order wraps with the new master key',
    async (count) => {
      const [path, vault] = [temporaryFolder(), await memoryVault()]
      const late = await open(path, vault, { shared: true }, `${older} ${newer}`)
      await late.append([secretOf('a', 1)].slice(0, count))
      const restarted = await open(path, vault, { shared: true }, `${newer} ${older}`)
      const appends = Array.from(
        { length: 20 },
        (_, nth) => () => late.append(secretOf(`s${nth}`, 1)),
      )
      await Promise.all([
        restarted.rewrap(),
        appends.reduce((last, next) => last.then(next), Promise.resolve({})),
      ])
      await late.append(secretOf('b', 1))
      const store = await open(path, vault, { shared: true }, newer)
      expect(payloads(await store.all().toArray())).toEqual(Array(count + 21).fill(1))
    },
  )

  test('a retired master key is never used again, but one that was only waiting is', async () => {
    const [path, vault] = [temporaryFolder(), await memoryVault()]
    const late = await open(path, vault, { shared: true }, `${older} ${newer}`)
    await late.append(secretOf('a', 1))
    await late.rewrap()
    await (await open(path, vault, { shared: true }, `${newer} ${older}`)).rewrap()
    await expect(late.rewrap()).rejects.toThrow(/rewrap\(\) replaced the first key/)
    expect((await (await open(path, vault, { shared: true }, newer)).event(0))?.payload).toBe(1)
  })
})
