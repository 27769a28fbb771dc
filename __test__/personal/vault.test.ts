// The vault and its master keys, in every way of running a store.
import { execFileSync } from 'node:child_process'
import { createDecipheriv } from 'node:crypto'
import { chmodSync, existsSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout } from 'node:timers/promises'
import { inspect } from 'node:util'
import { describe, expect, test, vi } from 'vitest'
import { type EventType, generateKey, type Secret, Store } from '../../index.js'
import { Follower } from '../../src/core/subscribe/follower.js'
import { ERASED } from '../../src/personal/codec/vault-facts.js'
import { MemoryJournal } from '../cluster/memory-journal.js'
import { deafWay, filesWith, nodeOf } from '../cluster/nodes.js'
import { stores } from '../helpers/cleanup.js'
import {
  encryptingStore,
  erasure,
  keys,
  memoryVault,
  payloads,
  secretOf,
  thrownBy,
} from '../helpers/encryption.js'
import { openStore, temporaryFolder } from '../helpers/stores.js'
import { relayTo } from '../helpers/test-relay.js'
import { shrinkTimeouts } from '../helpers/timeouts.js'
import { allowWarnings, OUTAGE_WARNINGS, warningsOf } from '../helpers/warnings.js'

const storeWith = (vault: Store, ring: Secret = keys, path = temporaryFolder()) =>
  openStore(path, { durability: 'none', encryption: { keys: ring, vault } })

async function connect(url: string, options: object): Promise<Store> {
  const store = await Store.connect(url, options)
  stores.add(store)
  return store
}

function open(key: Uint8Array, associated: Uint8Array | string, bytes: Uint8Array): Buffer {
  const cipher = createDecipheriv('aes-256-gcm', key, bytes.subarray(0, 12))
  cipher.setAAD(Buffer.from(associated)).setAuthTag(bytes.subarray(-16))
  return Buffer.concat([cipher.update(bytes.subarray(12, -16)), cipher.final()])
}

describe('master keys', () => {
  test('come from a string, a variable, a file or a function', async () => {
    const vault = await memoryVault()
    const file = join(temporaryFolder(), 'keys')
    writeFileSync(file, `\ufeff${generateKey()}\r\n${keys}\r\n`, { mode: 0o640 })
    vi.stubEnv('TEST_KEYS', keys)
    const ask = vi.fn(async () => keys)
    const path = temporaryFolder()
    for (const secret of [keys, { env: 'TEST_KEYS' }, { file }, ask]) {
      await using store = await storeWith(vault, secret, path)
      await store.append(secretOf('a', 1))
      expect((await store.event(0))?.payload).toBe(1)
    }
    vi.unstubAllEnvs()
    expect(ask).toHaveBeenCalledOnce()
  })

  test('that are missing, malformed or wrong are refused without being quoted, and no store is made', async () => {
    const vault = await openStore(temporaryFolder())
    await (await storeWith(vault)).append(secretOf('a'))
    const folder = temporaryFolder()
    const [open, inside] = [join(temporaryFolder(), 'keys'), join(folder, 'keys')]
    for (const file of [open, inside]) writeFileSync(file, keys, { mode: 0o600 })
    chmodSync(open, 0o604)
    const wrong = generateKey()
    const path = join(temporaryFolder(), 'store')
    const refused = async (encryption: unknown, at = path) => {
      const error = await Store.open(at, { encryption } as never).catch((error) => error)
      expect(inspect(error)).not.toContain(keys.slice(1, 40))
      expect(inspect(error)).not.toContain(wrong.slice(1, 40))
      expect([existsSync(path), existsSync(join(folder, 'MANIFEST'))]).toEqual([false, false])
      return error
    }
    const malformed = [
      ...[
        undefined,
        '',
        5,
        [keys],
        Buffer.from(keys),
        keys.slice(1),
        `${keys},${wrong}`,
        `${keys} x`,
      ],
      ...[
        { env: 'TETRALOG_UNSET' },
        { env: keys },
        { file: keys },
        { file: folder },
        { key: keys },
      ],
      ...[() => Buffer.from(keys), () => Promise.reject(new Error('no KMS'))],
      ...(process.platform === 'win32' ? [] : [{ file: open }]),
    ]
    const invalid = (argument: string) => ({
      code: 'ERR_INVALID_ARGUMENT',
      argument: `options.encryption${argument}`,
    })
    for (const ring of malformed)
      expect(await refused({ keys: ring, vault })).toMatchObject(invalid('.keys'))
    expect(await refused({ keys: { file: inside }, vault }, folder)).toMatchObject(invalid('.keys'))
    expect(await refused(keys)).toMatchObject(invalid(''))
    for (const other of [undefined, './vault', keys, Promise.resolve(vault)]) {
      expect(await refused({ keys, vault: other })).toMatchObject(invalid('.vault'))
    }
    expect(await refused({ keys: wrong, vault })).toMatchObject({
      code: 'ERR_KEY',
      reason: 'unknown',
    })
    expect(await vault.head()).toBe(0)
  })

  test('are rotated by rewrap(), after which an older copy of the vault is useless', {
    tags: 'slow',
  }, async () => {
    const [vaultPath, backup, path] = [temporaryFolder(), temporaryFolder(), temporaryFolder()]
    const [vault, next] = [await openStore(vaultPath), generateKey()]
    const subjects = Array.from({ length: 1500 }, (_, nth) => `s${nth}`)
    const first = await storeWith(vault, keys, path)
    await first.append(subjects.map((subject) => secretOf(subject, subject)))
    await vault.backup(backup)
    const wrapped = Buffer.from((await vault.latest('s5'))?.bytes() as Uint8Array)
    await first.close()

    const ring = `${next} ${keys}`
    const [second, other] = [await storeWith(vault, ring, path), await storeWith(vault, ring)]
    await Promise.all([
      second.rewrap(),
      other.rewrap(),
      second.append(secretOf('new', 'new')),
      other.erase('s0'),
      second.erase('s1'),
    ])
    await second.close()
    expect(filesWith(vaultPath, wrapped as never)).toEqual([])
    expect(filesWith(backup, wrapped as never)).toHaveLength(1)
    const third = await storeWith(vault, next, path)
    expect(payloads(await third.all().toArray())).toEqual([
      undefined,
      undefined,
      ...subjects.slice(2),
      'new',
    ])
    await expect(storeWith(await openStore(backup), next)).rejects.toMatchObject({
      reason: 'unknown',
    })
  })

  test('that were rotated without a process wrap no more data keys there', async () => {
    const vault = await memoryVault()
    const outdated = await storeWith(vault, keys)
    await outdated.append(secretOf('old'))
    await (await storeWith(vault, `${generateKey()} ${keys}`)).rewrap()
    const refusal = { code: 'ERR_KEY', reason: 'unknown' }
    await expect(outdated.append(secretOf('new'))).rejects.toMatchObject(refusal)
    expect([await vault.latest('new'), await outdated.head()]).toEqual([undefined, 0])
  })

  test('that cannot open one data key make rewrap() stop before it deletes any', async () => {
    const [vault, next] = [await memoryVault(), generateKey()]
    const both = await storeWith(vault, keys)
    await both.append(secretOf('old'))
    await (await storeWith(vault, `${next} ${keys}`)).append(secretOf('new'))
    const store = await storeWith(vault, next)
    await store.import(both.all())
    const event = await store.event(0)
    const unknown = { code: 'ERR_KEY', reason: 'unknown', subject: 'old' }
    expect([thrownBy(() => event?.payload), event?.erased]).toMatchObject([unknown, false])
    await expect(store.append(secretOf('old'))).rejects.toMatchObject(unknown)
    await expect(store.rewrap()).rejects.toMatchObject(unknown)
    expect(await vault.deletions().count()).toBe(0)
  })
})

test('a store cannot be its own vault', async () => {
  const path = temporaryFolder()
  const vault = await openStore(path, { shared: true })
  const opening = Store.open(path, {
    shared: true,
    encryption: { keys, vault, vaultIsBackedUp: true },
  })
  await expect(opening).rejects.toMatchObject({ argument: 'options.encryption.vault' })
})

test('no file, backup, export or journal has plaintext or a key, and an erasure purges the wrapped one', async () => {
  const [vaultPath, backup, journal] = [temporaryFolder(), temporaryFolder(), new MemoryJournal()]
  const vault = await openStore(vaultPath)
  const { store, folder } = await nodeOf(journal, {
    encryption: { keys, vault, vaultIsBackedUp: true },
  })
  const clear = { subject: 'a', except: ['clear'] }
  await store.append([
    secretOf('a', 'Lovelace'),
    { ...secretOf('a', { name: 'Lovelace', clear: 'Visible' }), encrypt: clear },
  ])
  await store.load(
    {
      name: 'last',
      snapshotEvery: 1,
      initial: () => '',
      apply: (_, event) => JSON.stringify(event.payload),
    },
    'e',
  )
  await store.backup(join(backup, 'store'))
  await store.export(join(backup, 'events.ndjson'))
  await store.close()
  writeFileSync(join(backup, 'journal'), Buffer.concat(journal.items.map(({ item }) => item)))
  const wrapped = Buffer.from((await vault.latest('a'))?.bytes() as Uint8Array)
  const master = Buffer.from(keys, 'base64')
  const having = (text: unknown) =>
    [folder, vaultPath, backup].flatMap((path) => filesWith(path, text as string))
  expect(having('Visible')).toHaveLength(4)
  expect(['Lovelace', keys, master, open(master, 'a', wrapped)].flatMap(having)).toEqual([])
  expect(having(wrapped)).toHaveLength(1)
  const restored = await openStore(join(backup, 'store'), {
    readOnly: true,
    encryption: { keys, vault },
  })
  await restored.erase('a')
  expect(having(wrapped)).toEqual([])
  expect(payloads(await restored.all().toArray())).toEqual([undefined, { clear: 'Visible' }])
})

describe('an envelope opens as docs/format.md says', () => {
  async function sample() {
    const { store, vault } = await encryptingStore()
    await store.append({
      entity: 'ördér',
      fact: 'placed',
      payload: { a: 'ü' },
      encrypt: { subject: 'ädä' },
    })
    return [(await vault.latest('ädä'))?.bytes(), (await store.event(0))?.bytes()] as Uint8Array[]
  }
  const PLAINTEXT = 'application/json\0{"a":"ü"}'

  test('with OpenSSL', async () => {
    const [wrapped, envelope] = (await sample()) as [Uint8Array, Uint8Array]
    const header = Buffer.from('\x01\x05ädä')
    expect(header.equals(envelope.subarray(0, 7))).toBe(true)
    const key = open(Buffer.from(keys, 'base64'), 'ädä', wrapped)
    expect(open(key, `${header}ördér\0placed`, envelope.subarray(7)).toString()).toBe(PLAINTEXT)
  })

  test.skipIf(!process.env.TETRALOG_PYTHON)('with the Python package cryptography', async () => {
    const program = `
import sys, base64
from cryptography.hazmat.primitives.ciphers.aead import AESGCM
master, wrapped, envelope = map(base64.b64decode, sys.argv[1:])
header, rest = envelope[:2 + envelope[1]], envelope[2 + envelope[1]:]
key = AESGCM(master).decrypt(wrapped[:12], wrapped[12:], header[2:])
sys.stdout.buffer.write(AESGCM(key).decrypt(rest[:12], rest[12:], header + 'ördér\\0placed'.encode()))`
    const texts = (await sample()).map((bytes) => Buffer.from(bytes).toString('base64'))
    const output = execFileSync(process.env.TETRALOG_PYTHON as string, [
      '-c',
      program,
      keys,
      ...texts,
    ])
    expect(output.toString()).toBe(PLAINTEXT)
  })
})

describe.each(
  Object.entries({
    shared: async () => {
      const path = temporaryFolder()
      return [await openStore(path, { shared: true }), await openStore(path, { shared: true })]
    },
    connected: async () => {
      const { url, token } = await (await memoryVault()).serve({ port: 0 })
      return [await connect(url, { token }), await connect(url, { token })]
    },
    'a node': async () => {
      const journal = new MemoryJournal()
      return [(await nodeOf(journal)).store, (await nodeOf(journal)).store]
    },
  }),
)('a vault that is %s', (kind, twoVaults) => {
  test('gives racing processes one key for each subject, and tells all of an erasure', {
    tags: 'slow',
  }, async () => {
    const [vaults, path] = [await twoVaults(), temporaryFolder()]
    const [one, two] = (await Promise.all(
      vaults.map((vault) => openStore(path, { shared: true, encryption: { keys, vault } })),
    )) as [Store, Store]
    const subjects = Array.from({ length: 20 }, (_, nth) => `s${nth}`)
    await Promise.all(
      subjects.flatMap((subject) =>
        [one, two].map((store) => store.append(secretOf(subject, subject))),
      ),
    )
    for (const store of [one, two]) {
      const events = await store.all().toArray()
      expect(payloads(events)).toEqual(events.map(({ subject }) => subject))
      expect(events).toHaveLength(40)
    }
    expect(await vaults[0]?.all().count()).toBe(20)
    await one.rewrap()
    const copies = kind === 'a node' ? (['journal'] as const) : []
    expect(await one.erase(subjects.slice(1))).toEqual(erasure(19, 'undeclared', ...copies))
    await vi.waitFor(async () => {
      expect(payloads(await two.all().toArray()).filter(Boolean)).toEqual(['s0', 's0'])
    }, 20_000)
  })
})

test('a node of the vault catches up before it says that a key is unknown', {
  tags: 'slow',
}, async () => {
  const [journal, path] = [new MemoryJournal(), temporaryFolder()]
  const vaults = [await nodeOf(journal), await nodeOf(journal, { way: deafWay(journal) })]
  const [one, two] = await Promise.all(
    vaults.map(({ store: vault }) =>
      openStore(path, { shared: true, encryption: { keys, vault } }),
    ),
  )
  await one?.append(secretOf('a', 1))
  expect((await two?.event(0))?.payload).toBe(1)
})

test('no cached key is used while the vault is cut off, so an erasure is not missed', async () => {
  allowWarnings(...OUTAGE_WARNINGS)
  const served = await memoryVault()
  const { url, token } = await served.serve({ port: 0, host: '127.0.0.1' })
  const port = Number(new URL(url).port)
  const relay = await relayTo(port)
  const vault = await connect(relay.url, { token })
  const store = await storeWith(vault)
  await store.append(secretOf('a', 1))
  relay.target = undefined
  relay.reset()
  await vi.waitUntil(() => vault.connection?.state !== 'connected', 20_000)
  await (await storeWith(served)).erase('a')
  const reading = store.event(0)
  const abort = new AbortController()
  const aborted = store.all({ signal: abort.signal }).toArray()
  void setTimeout(20).then(() => abort.abort(new Error('enough')))
  await expect(aborted).rejects.toThrow('enough')
  relay.target = port
  expect(await reading).toMatchObject({ erased: true, payload: undefined })
})

test('a deletion that waits for an unreachable vault does not fail the appends after it', {
  tags: 'slow',
}, async () => {
  allowWarnings(...OUTAGE_WARNINGS)
  const server = await (await memoryVault()).serve({ port: 0 })
  const options = { token: server.token, timeoutMs: 1500, connectTimeoutMs: 20_000 }
  const store = await storeWith(await connect(server.url, options))
  await server.close()
  const calls = [
    store.delete('x', { append: secretOf('a') }),
    store.append({ entity: 'e', fact: 'f' }),
  ]
  expect(await Promise.allSettled(calls)).toMatchObject([
    { reason: { code: 'ERR_UNREACHABLE', name: 'TetralogError', written: false } },
    { value: { position: 0 } },
  ])
})

test('a client stops when its vault is restored, and puts back a key in use once that is accepted', {
  tags: 'slow',
}, async () => {
  allowWarnings(...OUTAGE_WARNINGS)
  const [served, backup] = [await openStore(temporaryFolder()), temporaryFolder()]
  const first = await served.serve({ port: 0, host: '127.0.0.1', anonymous: true })
  const relay = await relayTo(Number(new URL(first.url).port))
  const vault = await connect(relay.url, {})
  const store = await storeWith(vault)
  await store.append(secretOf('a', 1))
  await served.backup(backup)
  await store.append(secretOf('b', 2))
  const restored = await openStore(backup)
  relay.target = Number(
    new URL((await restored.serve({ port: 0, host: '127.0.0.1', anonymous: true })).url).port,
  )
  relay.reset()
  await vi.waitFor(async () => expect(await vault.head()).toBe(0), 20_000)
  await expect(store.append(secretOf('b', 3))).rejects.toMatchObject({ reason: 'vault' })
  await store.acceptVault({ keys, vault })
  await store.append(secretOf('b', 3))
  const other = await storeWith(restored)
  await other.import(store.all())
  expect((await other.event(2))?.payload).toBe(3)
})

test('a subscription and a projection outlast an outage of the vault', {
  tags: 'slow',
}, async () => {
  allowWarnings(...OUTAGE_WARNINGS)
  const served = await memoryVault()
  const port = Number(
    new URL((await served.serve({ port: 0, host: '127.0.0.1', anonymous: true })).url).port,
  )
  const relay = await relayTo(port)
  const store = await storeWith(
    await connect(relay.url, { timeoutMs: 1500, connectTimeoutMs: 20_000 }),
  )
  const writer = await storeWith(served)
  await writer.append([secretOf('a', 1), secretOf('b', 2)])
  relay.target = undefined
  relay.reset()
  await store.import(writer.all())
  const first = store.subscribe()[Symbol.asyncIterator]().next()
  const view = store.project({
    initial: () => 0,
    apply: (sum, { payload }) => sum + (payload as number),
  })
  await expect(store.event(0)).rejects.toMatchObject({ code: 'ERR_UNREACHABLE' })
  await setTimeout(100)
  relay.target = port
  expect([(await first).value?.payload, await view.upTo()]).toEqual([1, 3])
})

test('a store that cannot follow its vault warns, and learns of erasures once it can', async () => {
  shrinkTimeouts({ longWait: 0 })
  const vault = await memoryVault()
  const [store, other] = [await storeWith(vault), await storeWith(vault)]
  await store.append(secretOf('a', 1))
  const view = store.project({
    initial: () => 0,
    apply: (sum, { payload }) => sum + ((payload as number | undefined) ?? 0),
  })
  expect(await view.upTo()).toBe(1)
  const { next } = Follower.prototype
  const failing = vi.spyOn(Follower.prototype, 'next')
  const warnings = await warningsOf('TASK_FAILING', async () => {
    failing.mockImplementation(function (this: Follower<EventType>, idleEvents) {
      const isOfVault = JSON.stringify(this.filters).includes(ERASED)
      return isOfVault ? Promise.reject(new Error('It is broken.')) : next.call(this, idleEvents)
    })
    await other.erase('a')
    await other.erase('b')
    await vi.waitUntil(
      () => failing.mock.settledResults.some(({ type }) => type === 'rejected'),
      20_000,
    )
  })
  failing.mockRestore()
  expect(warnings[0]).toMatch(/cannot follow the erasures in its vault.*It is broken/)
  await expect.poll(() => view.upTo(), { timeout: 20_000 }).toBe(0)
})
