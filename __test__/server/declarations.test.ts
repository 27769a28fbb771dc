// A declaration of personal data reaches the processes that are already running, whatever their release.

import { execFileSync } from 'node:child_process'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import sqlite from 'node-sqlite3-wasm'
import { describe, expect, onTestFinished, test, vi } from 'vitest'
import { type NewEvent, Store } from '../../index.js'
import { connect as connectHttp } from '../../src/client/index.js'
import { overloaded } from '../../src/core/errors/errors.js'
import { DeclarationRecord } from '../../src/personal/declaring/declaration-record.js'
import { KeyCache } from '../../src/personal/vault/key-cache.js'
import { projectInto } from '../../src/sql/index.js'
import { MemoryJournal } from '../cluster/memory-journal.js'
import { gate, nodeOf } from '../cluster/nodes.js'
import { tetralog } from '../helpers/command.js'
import {
  declaringStore,
  keys,
  memoryVault,
  personal,
  register,
  registered,
} from '../helpers/encryption.js'
import { withRenames } from '../helpers/renames.js'
import { memoryStore, openStore, temporaryFolder } from '../helpers/stores.js'
import { allowWarnings } from '../helpers/warnings.js'
import { bearer, served } from './servers.js'
import { fileWith, SECRET, signed } from './signing.js'

vi.setConfig({ testTimeout: 90_000 })

const PLAINTEXT = /hold personal data/
const SHIPPED = {
  entity: 't/order',
  fact: 'shipped',
  payload: { customer: 't/a', address: 'Lane 1' },
}
const declaring = async (facts: object = personal) => ({
  encryption: { keys, vault: await memoryVault(), personal: facts as never },
})
const program = (entry: URL, code: string) => [
  '--input-type=module',
  '-e',
  `import { Store } from '${entry}'\n${code}`,
]

test("a client's declaration applies to the server's program, its other clients and HTTP", async () => {
  const store = await memoryStore()
  const { url, token } = await store.serve({ port: 0 })
  await using other = await Store.connect(url, { token })
  await using _ = await Store.connect(url, { token, ...(await declaring()) })
  for (const keyless of [store, other]) {
    await expect(keyless.append(SHIPPED)).rejects.toThrow(PLAINTEXT)
    await expect(
      keyless.query({ fact: 'moved', payload: { email: 'a' } }).count(),
    ).rejects.toMatchObject({ code: 'ERR_KEY' })
  }
  const response = await fetch(`${url}/events`, {
    method: 'POST',
    headers: bearer(token),
    body: JSON.stringify(SHIPPED),
  })
  expect(await response.text()).toMatch(PLAINTEXT)
})

test('a running subscription ends once its field is encrypted', async () => {
  const store = await memoryStore()
  const { url, token } = await store.serve({ port: 0 })
  const [city, total] = ['city', 'total'].map((field) =>
    store
      .subscribe({ fact: 'shipped', payload: { [field]: 'x' } })
      [Symbol.asyncIterator]()
      .next(),
  )
  const ended = expect(city).rejects.toThrow(/would miss events.*'city'/)
  const options = {
    token,
    ...(await declaring({ shipped: { subject: 'entity', except: ['total'] } })),
  }
  await using client = await Store.connect(url, options)
  await ended
  await client.append({ entity: 'e', fact: 'shipped', payload: { total: 'x' } })
  expect((await total)?.value).toMatchObject({ position: 0 })
})

describe('a new release changes a field that the old one filters on', () => {
  const OLD = { shipped: { subject: 'entity', except: ['city'] } }
  const match = { fact: 'shipped', payload: { city: 'Hull' } }
  const event = { entity: 'e', ...match }
  const MISSES = /(may|would) miss|never match/

  async function releases() {
    const [store, vault] = [await memoryStore(), await memoryVault()]
    const { url, token } = await store.serve({ port: 0 })
    const connect = (declared: object) => {
      const { personal, formerly } = withRenames(declared)
      return Store.connect(url, { token, formerly, encryption: { keys, vault, personal } })
    }
    return { store, url, token, connect }
  }

  test('it cannot encrypt the field of a consumer, other readers stop, and conditions are refused', async () => {
    allowWarnings('PROJECTION_STOPPED')
    const { store, url, token, connect } = await releases()
    await using old = await connect(OLD)
    await old.append(event)
    const consumer = await old.consume('handler', match, () => {}, { from: 'start' })
    const view = old.project({ initial: () => 0, apply: (count) => count + 1 }, match)
    await store.consumers.create('pull', match, { from: 'start' })
    await using next = await connect({ shipped: { subject: 'entity' } })
    await next.append({ ...event, payload: { street: 'High Street' } })
    await old.append(event, { unless: { match, after: 0 } })
    expect(await view.upTo(2)).toBe(2)
    await consumer.upTo(2)
    const encrypting = () => next.append(event)
    await expect(encrypting()).rejects.toThrow(/'city', which the consumer 'handler' filters on/)
    await consumer.close()
    await (await old.consume('handler', { fact: 'shipped' }, () => {}, { from: 'now' })).close()
    await expect(encrypting()).rejects.toThrow(/'city', which the consumer 'pull' filters on/)
    await store.consumers.delete('pull')

    await encrypting()
    await expect(view.upTo(3)).rejects.toThrow(MISSES)
    await expect(old.append(event, { unless: { match, after: 0 } })).rejects.toThrow(MISSES)
    const response = await fetch(`${url}/events`, {
      method: 'POST',
      headers: bearer(token),
      body: JSON.stringify({
        events: [{ entity: 'e', fact: 'other' }],
        unless: { match, after: 0 },
      }),
    })
    expect(await response.text()).toMatch(MISSES)

    const seen: number[] = []
    const again = await next.consume(
      'handler',
      { fact: 'shipped' },
      ({ position }) => {
        seen.push(position)
      },
      { from: 'start' },
    )
    await again.upTo()
    expect(seen).toEqual([3])
  })

  const RENAMED = { shipped: { subject: 'entity', except: ['town'], formerly: { town: 'city' } } }
  const inTown = (town: string) => ({ entity: 'e', fact: 'shipped', payload: { town } })

  test('its running readers follow a rename, and miss and repeat nothing', async () => {
    const { store, connect } = await releases()
    await using old = await connect(OLD)
    await old.append(event)
    const handled: number[] = []
    const handle = ({ position }: { position: number }) => void handled.push(position)
    const consumer = await old.consume('handler', match, handle, { from: 'start' })
    const view = old.project(
      { initial: () => 0, apply: (count, { erased }) => (erased ? count : count + 1) },
      match,
    )
    const subscriptions = [old.subscribe(match), store.subscribe(match)]
    await store.consumers.create('pull', match, { from: 'start', order: 'none' })
    await Promise.all([consumer.upTo(), view.upTo()])
    expect(await store.consumers.receive('pull', { waitMs: 60_000 })).toHaveLength(1)

    await using next = await connect(RENAMED)
    const standby = await next.consume('handler', { ...match, payload: { town: 'Hull' } }, handle, {
      from: 'start',
    })
    await next.append([inTown('Hull'), inTown('York')])
    await old.append(event)
    await consumer.upTo(3)
    expect(await view.upTo(3)).toBe(3)
    for (const subscription of subscriptions) {
      const seen: number[] = []
      for await (const { position } of subscription) if (seen.push(position) && position > 2) break
      expect(seen).toEqual([0, 1, 3])
    }
    const pulled: unknown[] = []
    while (pulled.length < 2)
      pulled.push(...(await store.consumers.receive('pull', { waitMs: 60_000 })))
    expect(pulled).toMatchObject([{ event: { position: 1 } }, { event: { position: 3 } }])

    await consumer.close()
    await next.append(inTown('Hull'))
    await standby.upTo(4)
    expect(handled).toEqual([0, 1, 3, 4])
    // An erasure makes the projection fold its events again.
    await old.append({ ...event, entity: 'gone' })
    expect(await view.upTo(5)).toBe(5)
    await old.erase('gone')
    await expect.poll(() => view.upTo()).toBe(4)
  })

  test('a limited token may be the first to encrypt the field, but learns no name of a consumer', async () => {
    const [store, vault] = [await memoryStore(), await memoryVault()]
    const { url } = await served({ store, jwt: { secret: fileWith(SECRET) } })
    const token = signed({ tetralog: { right: 'admin', all: true } })
    const connect = (token: string, personal: object) =>
      Store.connect(url, { token, encryption: { keys, vault, personal: personal as never } })
    await using old = await connect(token, OLD)
    await old.append(event)
    await old.consumers.create('pull', match, { from: 'start' })
    await using _ = await connect(token, { shipped: { subject: 'entity' } })
    await using tenant = await connect(signed({ tetralog: { right: 'append', entity: 'e' } }), {})
    await expect(tenant.append(event)).rejects.toThrow(/^(?!.*pull).*other programs filter on/)
    await old.consumers.delete('pull')
    await tenant.append(event)
    await expect(store.append([], { unless: { match } })).rejects.toThrow(MISSES)
  })

  test('its SQL projection follows a rename, and keeps its field from being encrypted', async () => {
    const { connect } = await releases()
    await using old = await connect(OLD)
    const applied: number[] = []
    const table = await projectInto(old, new sqlite.Database(':memory:'), {
      remove: 'never',
      name: 'hull',
      match,
      reset: () => {},
      apply: (_, { position }) => void applied.push(position),
    })
    await table.upTo(await old.append(event))
    await expect(connect({ shipped: { subject: 'entity', searchable: ['city'] } })).rejects.toThrow(
      /'city', which the SQL projection '.*hull.*' filters on/,
    )
    await using next = await connect(RENAMED)
    await table.upTo(await next.append([inTown('York'), inTown('Hull')]))
    expect(applied).toEqual([0, 2])
  })

  test('a subscription that is catching up follows a rename', async () => {
    const { store, connect } = await releases()
    await using old = await connect(OLD)
    await old.append(Array(3000).fill(event))
    const events = store.subscribe(match)[Symbol.asyncIterator]()
    await events.next()
    await using next = await connect(RENAMED)
    await next.append(inTown('Hull'))
    for (let position = 1; position <= 3000; position++)
      expect((await events.next()).value?.position).toBe(position)
  })

  describe('while a new clear field is checked', () => {
    const SECRET_CITY = { shipped: { subject: 'entity' } }
    const other = { entity: 'other', fact: 'shipped', payload: { street: 'Lane 1' } }
    const counter = { initial: () => 0, apply: (count: number) => count + 1 }

    /** Holds back the requests for a subject's key. */
    function holdKey(method: 'fetch' | 'provide', subject: string) {
      const [reached, held, original] = [gate(), gate(), KeyCache.prototype[method]]
      const spy = vi.spyOn(KeyCache.prototype, method).mockImplementation(async function (
        this: KeyCache,
        subjects,
      ) {
        if (subjects.includes(subject)) {
          reached.resolve()
          await held.promise
        }
        return original.call(this, subjects)
      })
      onTestFinished(() => {
        held.resolve()
        spy.mockRestore()
      })
      return { reached: reached.promise, release: held.resolve }
    }

    test('an event of a release that ends meanwhile is noticed', async () => {
      const { connect } = await releases()
      await using old = await connect(SECRET_CITY)
      await old.append(other)
      const key = holdKey('fetch', 'other')
      const opening = connect(OLD)
      await key.reached
      await old.append(event)
      await old.close()
      key.release()
      await using next = await opening
      await expect(next.query(match).count()).rejects.toThrow(MISSES)
    })

    test('an undeletion outdates the check that is running', async () => {
      const { connect } = await releases()
      await using old = await connect(SECRET_CITY)
      await old.append([event, { ...other, entity: 'oldest' }, ...Array(1500).fill(other)])
      const { id } = await old.delete('e')
      await old.close()
      const key = holdKey('fetch', 'oldest')
      await using next = await connect(OLD)
      await key.reached
      await next.undelete(id as string)
      key.release()
      await expect(next.load(counter, [match])).rejects.toThrow(MISSES)
    })

    test('other processes stop waiting if the checking one has ended, and learn the result later', {
      tags: 'slow',
    }, async () => {
      const [path, vault] = [temporaryFolder(), await memoryVault()]
      const open = (facts: object) =>
        openStore(path, { encryption: { keys, vault, personal: facts as never } })
      const old = await open(SECRET_CITY)
      await old.append([{ ...other, entity: 'oldest' }, ...Array(1500).fill(other)])
      await old.close()
      const key = holdKey('fetch', 'oldest')
      const closed = (await open(OLD)).close()
      key.release()
      await closed
      await using reader = await Store.open(path, { readOnly: true })
      await expect(reader.load(counter, [match])).rejects.toThrow(/cannot be used here yet/)
      expect(JSON.stringify(await reader.problems())).toContain("Filters on 'city' wait")
      await open(OLD)
      await vi.waitFor(() => reader.load(counter, [match]), 20_000)
    })
  })

  test('the restart of a release that does not know a new clear field stops nobody', async () => {
    const { store, connect } = await releases()
    await (await connect({ shipped: { subject: 'entity' } })).close()
    await using next = await connect(OLD)
    await store.consumers.create('pull', match, { from: 'start' })
    await (await connect({ shipped: { subject: 'entity' } })).close()
    await next.append(event)
    expect(await store.query(match).count()).toBe(1)
    expect(await store.consumers.receive('pull', { waitMs: 60_000 })).toHaveLength(1)
  })
})

test('a node that leaves its cluster keeps its declaration and its vault', async () => {
  const { store: node, folder: path } = await nodeOf(new MemoryJournal(), await declaring())
  await node.append(SHIPPED)
  await node.close()
  expect((await tetralog(['journal', 'leave', path, '--yes'])).code).toBe(0)
  await expect(openStore(path, await declaring())).rejects.toMatchObject({ code: 'ERR_KEY' })
  await expect((await openStore(path)).append(SHIPPED)).rejects.toThrow(PLAINTEXT)
})

test('the command line is refused plaintext and searches', async () => {
  const { store, path } = await declaringStore()
  await store.close()
  expect((await tetralog(['import', path, '-'], JSON.stringify(SHIPPED))).stderr).toMatch(PLAINTEXT)
  const { stderr } = await tetralog([
    'export',
    path,
    '--fact',
    'moved',
    '--payload',
    '{"email":"a"}',
  ])
  expect(stderr).toMatch(/needs the vault/)
})

test("the writer's own process is refused plaintext before it has read its messages", {
  tags: 'slow',
}, async () => {
  const path = temporaryFolder()
  const store = await openStore(path, { shared: true })
  const code = `
    const encryption = { keys: '${keys}', vault: await Store.memory(), vaultIsBackedUp: true, personal: ${JSON.stringify(personal)} }
    await (await Store.open(${JSON.stringify(path)}, { shared: true, encryption })).close()`
  execFileSync(process.execPath, program(new URL('../../dist/index.js', import.meta.url), code))
  expect(() => store.appendSync(SHIPPED)).toThrow(PLAINTEXT)
  const [refused, stored] = [store.append(SHIPPED), store.append({ entity: 'e', fact: 'other' })]
  await expect(refused).rejects.toThrow(PLAINTEXT)
  expect(await stored).toMatchObject({ position: 0 })
})

test('nodes merge their declarations, and each refuses plaintext', async () => {
  const journal = new MemoryJournal()
  const { store } = await nodeOf(journal)
  await Promise.all(
    [{ shipped: personal.shipped }, { registered: personal.registered }].map(async (facts) =>
      nodeOf(journal, await declaring(facts)),
    ),
  )
  await store.sync()
  for (const node of [store, (await nodeOf(journal)).store])
    for (const event of [SHIPPED, registered('a', 'ada')])
      await expect(node.append(event)).rejects.toThrow(PLAINTEXT)
})

test('a limited token can neither loosen, extend nor end the declaration', async () => {
  const { store, vault } = await declaringStore()
  const { url } = await served({ store, jwt: { secret: fileWith(SECRET) } })
  const token = signed({ tetralog: { right: 'append', entity: 't/*' } })
  const own = {
    shipped: { subject: 'payload.customer', except: ['customer', 'address'] },
    other: { subject: 'entity' },
  }
  await using tenant = await Store.connect(url, {
    token,
    encryption: { keys, vault, personal: own as never },
  })
  for (const options of [{}, { expect: 'none' }, { expect: { 't/order': 'none' } }] as const)
    await expect(tenant.append(SHIPPED, options)).rejects.toThrow(/'address' in the clear/)
  await expect(tenant.stopEncrypting('moved')).rejects.toMatchObject({ code: 'ERR_FORBIDDEN' })
  await expect(store.append({ entity: 'e', fact: 'other', payload: 1 })).rejects.toThrow(/not told/)
})

test('a limited token cannot encrypt a field that the store leaves clear', async () => {
  const { store, vault } = await declaringStore()
  const { url } = await served({ store, jwt: { secret: fileWith(SECRET) } })
  await using tenant = await Store.connect(url, {
    token: signed({ tetralog: { right: 'append', entity: 't/*' } }),
    encryption: { keys, vault, personal: { shipped: { subject: 'entity' } } },
  })
  const shipped = (payload: object) => ({ entity: 't/order', fact: 'shipped', payload })
  await expect(tenant.append(shipped({ cents: 1 }))).rejects.toThrow(/except lacks 'cents'/)
  expect(await tenant.append(shipped({ address: 'x' }))).toMatchObject({ position: 0 })
})

test('a limited token cannot copy an envelope that may hide a field from filters', async () => {
  const vault = await memoryVault()
  const options = (...except: string[]) => ({
    encryption: { keys, vault, personal: { shipped: { subject: 'entity', except } } as never },
  })
  const source = await openStore(temporaryFolder(), options())
  const { entity, fact } = SHIPPED
  await source.append([
    { entity, fact, payload: { city: 'Oslo' } },
    { entity, fact, payload: { address: 'Lane 1' } },
    { entity, fact: 'noted', payload: { city: 'Oslo' }, encrypt: { subject: entity } },
  ])
  const [hiding, harmless, undeclared] = (await source.all().toArray()).map((one) => ({
    ...{ entity, fact: one.fact, contentType: one.contentType, payload: one.bytes() },
  })) as [NewEvent, NewEvent, NewEvent]
  const store = await openStore(temporaryFolder(), options('city'))
  await store.append({ entity, fact, payload: { city: 'Oslo' } })
  const { url } = await served({ store, jwt: { secret: fileWith(SECRET) } })
  const token = signed({ tetralog: { right: 'append', entity: 't/*' } })
  await using keyed = await Store.connect(url, { token, ...options('city') })
  await using keyless = await Store.connect(url, { token })
  for (const tenant of [keyed, keyless, connectHttp(url, { token }) as unknown as Store])
    for (const copy of [hiding, undeclared])
      await expect(tenant.append(copy)).rejects.toThrow('may hide fields')
  await keyed.append(harmless)
  expect(await store.query({ payload: { city: 'Oslo' } }).count()).toBe(1)
})

test('a rename is not recorded before its declaration, so that the older release can still search', async () => {
  const [store, vault] = [await memoryStore(), await memoryVault()]
  const { url, token } = await store.serve({ port: 0 })
  const options = (field: string) => ({
    token,
    encryption: {
      keys,
      vault,
      personal: { joined: { subject: 'entity' as const, searchable: [field] } },
    },
  })
  await using old = await Store.connect(url, options('mail'))
  await old.append({ entity: 'a', fact: 'joined', payload: { mail: 'x' } })
  allowWarnings('TASK_FAILING')
  const failing = vi
    .spyOn(DeclarationRecord.prototype, 'declare')
    .mockRejectedValue(overloaded('Busy.', 1))
  onTestFinished(() => failing.mockRestore())
  const formerly = { joined: { email: 'mail' } }
  await using _ = await Store.connect(url, { ...options('email'), formerly })
  await old.append([])
  const match = { fact: 'joined', payload: { mail: 'x' } }
  expect(await old.query(match).count()).toBe(1)
  const second = { entity: 'b', ...match }
  await expect(old.append(second, { unless: { match } })).rejects.toMatchObject({
    code: 'ERR_CONDITION_FAILED',
  })
})

test("a tenant's events cannot stop the searches over all tenants", async () => {
  const { store, vault } = await declaringStore()
  await register(store, 't/a', 'ada')
  const { url } = await served({ store, jwt: { secret: fileWith(SECRET) } })
  const tenant = (entity: string, vault: Store) =>
    Store.connect(url, {
      token: signed({ tetralog: { right: 'append', entity } }),
      encryption: { keys, vault, personal: personal as never },
    })
  await using sharing = await tenant('t/*', vault)
  await using apart = await tenant('u/*', await memoryVault())
  const event = await store.event(0)
  const copy = {
    entity: 't/a',
    fact: 'registered',
    contentType: event?.contentType,
    payload: event?.bytes(),
  }
  await expect(sharing.append(copy)).rejects.toThrow(/lack the entries/)
  await register(apart, 'u/b', 'bob')
  await register(store, 'v/c', 'cy')
  await expect(register(store, 'v/d', 'ada')).rejects.toMatchObject({
    code: 'ERR_CONDITION_FAILED',
  })
})

test("a condition is refused if the server's schema stores another value", {
  tags: 'slow',
}, async () => {
  const schemas = join(temporaryFolder(), 'schemas.mjs')
  const validate = '({ email }) => ({ value: { email: email.toLowerCase() } })'
  writeFileSync(
    schemas,
    `export default { f: { '~standard': { version: 1, vendor: 'test', validate: ${validate} } } }`,
  )
  const { url, token } = await (await memoryStore()).serve({ port: 0, schemas })
  await using client = await Store.connect(url, { token })
  const match = { fact: 'f', payload: { email: 'A@' } }
  const events = [{ entity: 'e', ...match }]
  await expect(client.append(events, { unless: { match } })).rejects.toThrow(
    /changed by its schema/,
  )
  const response = await fetch(`${url}/events`, {
    method: 'POST',
    headers: bearer(token),
    body: JSON.stringify({ events, unless: { match } }),
  })
  expect(await response.text()).toMatch(/changed by its schema/)
  await client.append(events, { unless: { match: { ...match, payload: { email: 'a@' } } } })
})

test('an undeclared payload is refused over HTTP and by the command, beside a running program or not', async () => {
  const path = temporaryFolder()
  const store = await openStore(path, await declaring())
  const { url, token } = await store.serve({ port: 0 })
  const event = { entity: 'e', fact: 'new', payload: 1 }
  const body = JSON.stringify(event)
  const response = await fetch(`${url}/events`, { method: 'POST', headers: bearer(token), body })
  expect([response.status, await response.text()]).toEqual([400, expect.stringMatching(/not told/)])
  await store.close()
  const file = join(temporaryFolder(), 'events.ndjson')
  writeFileSync(file, body)
  expect((await tetralog(['import', path, file])).stderr).toMatch(/not told/)
})

test('the writer refuses the clear facts and tags that only a limited token declares', async () => {
  const { store, vault } = await declaringStore()
  const { url } = await served({ store, jwt: { secret: fileWith(SECRET) } })
  const own = { shipped: { ...personal.shipped, clearTags: ['*'] } }
  await using tenant = await Store.connect(url, {
    token: signed({ tetralog: { right: 'append', entity: 't/*' } }),
    encryption: { keys, vault, personal: own as never, clear: ['new'] },
  })
  await expect(tenant.append({ ...SHIPPED, fact: 'new' })).rejects.toThrow(/not told/)
  await expect(tenant.append({ ...SHIPPED, tags: ['ada'] })).rejects.toThrow(/would survive/)
  expect(await tenant.append(SHIPPED)).toMatchObject({ position: 0 })
})

test("a server's schemas declare clear facts", { tags: 'slow' }, async () => {
  const schemas = join(temporaryFolder(), 'schemas.mjs')
  const module = `const any = { '~standard': { version: 1, validate: (value) => (value ? { value } : { issues: [] }) } }
    export default { shipped: any, paid: any }
    export const personal = { shipped: { subject: 'entity' } }\n`
  const store = await memoryStore()
  writeFileSync(schemas, module)
  await expect(store.serve({ port: 0, schemas })).rejects.toThrow(/clear: \['paid'\]/)
  writeFileSync(schemas, `${module}export const clear = ['paid']`)
  await store.serve({ port: 0, schemas })
  await store.append({ entity: 'e', fact: 'paid', payload: 1 })
  await expect(store.append({ entity: 'e', fact: 'new', payload: 1 })).rejects.toThrow(/not told/)
})
