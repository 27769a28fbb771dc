// Facts that are declared as personal: every way to append them encrypts, and wrong names are noticed.
import { readFileSync, statSync } from 'node:fs'
import { join } from 'node:path'
import { Readable } from 'node:stream'
import { inspect } from 'node:util'
import { describe, expect, test } from 'vitest'
import * as z from 'zod'
import { emmettStore } from '../../src/emmett/index.js'
import { filesWith } from '../cluster/nodes.js'
import {
  declaringStore,
  encryptingStore,
  keys,
  memoryVault,
  payloads,
  personal,
  registered,
  withEmail,
} from '../helpers/encryption.js'
import { memoryStore, openStore, temporaryFolder, testWithFiles } from '../helpers/stores.js'

const TYPE = 'application/vnd.tetralog.encrypted'
const SECRET = 'ada@example.org'
const shipped = (customer: unknown) => ({
  entity: 'order:1',
  fact: 'shipped',
  payload: { customer, cents: 900, address: SECRET },
})
const refusal = (argument: string) => ({ code: 'ERR_INVALID_ARGUMENT', argument, written: false })
const count = { initial: () => 0, apply: (events: number) => events + 1 }

describe('an event of a declared fact', () => {
  test('is encrypted, whichever call appends it', async () => {
    const { store, path } = await declaringStore()
    await store.append([registered('a', SECRET), { entity: 'x', fact: 'invited' }])
    await store.execute(count, 'b', () => ({ fact: 'registered', payload: { email: SECRET } }))
    const handler = await store.consume(
      'c',
      { fact: 'invited' },
      (_, { append }) => append(registered('c', SECRET)),
      { from: 'start' },
    )
    await handler.upTo()
    await store.import(Readable.from(JSON.stringify(registered('d', SECRET))))
    const cloudEvent = {
      specversion: '1.0',
      id: '1',
      source: '/',
      type: 'registered',
      subject: 'e',
    }
    await store.import([{ ...cloudEvent, data: { email: SECRET } }] as never, {
      format: 'cloudevents',
    })
    await emmettStore(store).appendToStream('f', [{ type: 'registered', data: { email: SECRET } }])
    await store.delete('x', { append: registered('g', SECRET) })
    const found = await store.query(withEmail(SECRET)).toArray()
    expect(found.map(({ subject }) => subject).join('')).toBe('abcdefg')
    expect(payloads(found)).toMatchObject(found.map(() => ({ email: SECRET })))
    await store.close()
    expect(filesWith(path, SECRET)).toEqual([])
  })

  test('takes its subject from the entity, the payload or the metadata', async () => {
    const { store } = await declaringStore()
    const note = { entity: 'n', fact: 'noted', payload: 'text', metadata: { about: { id: 'bob' } } }
    const raw = { ...shipped(0), payload: Buffer.from('{"customer":"eve"}') }
    await store.append([
      shipped('ada'),
      shipped(7),
      note,
      { ...raw, contentType: 'application/json' },
    ])
    const events = await store.all().toArray()
    expect(events.map(({ subject }) => subject)).toEqual(['ada', '7', 'bob', 'eve'])
    await store.erase(['ada', 'bob'])
    expect(payloads(await store.all().toArray())).toEqual([
      { customer: 'ada', cents: 900 },
      shipped(7).payload,
      undefined,
      { customer: 'eve' },
    ])
  })

  test('is refused without its subject, and the error quotes no payload', async () => {
    const { store, vault } = await declaringStore()
    const head = await vault.head()
    const wrongs = [
      ...[undefined, null, '', 1.5, {}, 'a*', '$index-key'].map((id) => [
        shipped(id),
        'payload.customer',
      ]),
      [{ entity: 'n', fact: 'noted', payload: SECRET }, 'metadata.about.id'],
      [{ ...shipped('a'), payload: SECRET }, 'payload'],
      [{ entity: 'a', fact: 'registered' }, 'payload'],
      [registered('a', { address: SECRET }), 'payload.email'],
      [registered('a', 2 ** 60), 'payload.email'],
    ] as [never, string][]
    for (const [event, member] of wrongs) {
      const error = await store.append(event).catch((error) => error)
      expect(error, inspect(event)).toMatchObject(refusal(`events[0].${member}`))
      expect(inspect(error)).not.toContain(SECRET)
    }
    expect([await store.head(), await vault.head()]).toEqual([-1, head])
  })

  test('may have the option encrypt, if that says the same', async () => {
    const { store } = await declaringStore()
    const append = (encrypt: object) => store.append({ ...shipped('ada'), encrypt } as never)
    await append({ subject: 'ada' })
    await append({ subject: 'ada', except: ['cents', 'customer'] })
    await expect(append({ subject: 'bob' })).rejects.toMatchObject(
      refusal('events[0].encrypt.subject'),
    )
    await expect(
      append({ subject: 'ada', except: ['cents', 'customer', 'address'] }),
    ).rejects.toMatchObject(refusal('events[0].encrypt.except'))
    expect(await store.query({ fact: 'shipped', payload: { cents: 900 } }).count()).toBe(2)
  })

  testWithFiles('is refused by appendSync(), and so is a search in its condition', async () => {
    const { store } = await declaringStore()
    expect(() => store.appendSync(shipped('ada'))).toThrow(/use await append/)
    const unless = { match: withEmail(SECRET) }
    expect(() => store.appendSync({ entity: 'e', fact: 'f' }, { unless })).toThrow(
      /use await append/,
    )
    expect(store.appendSync({ entity: 'e', fact: 'f' }).position).toBe(0)
  })

  test('is not quoted by its schema', async () => {
    const validate = () => ({ issues: [{ message: `${SECRET} is taken` }] })
    const schema = { '~standard': { version: 1, vendor: 'test', validate } } as const
    const schemas = { registered: schema, moved: schema, shipped: schema, noted: schema }
    const { store } = await declaringStore({ schemas })
    const error = await store.append(registered('a', SECRET)).catch((error) => error)
    expect(error).toMatchObject(refusal('events[0].payload'))
    expect(inspect(error, { depth: 5 })).not.toContain(SECRET)
  })
})

describe('a declaration', () => {
  const opening = async (personal: unknown, schemas?: object) =>
    openStore(temporaryFolder(), {
      encryption: { keys, vault: await memoryVault(), personal },
      schemas,
    } as never)

  test.each([
    [['registered'], ''],
    [{ f: {} }, '.f.subject'],
    [{ f: { subject: 'customer' } }, '.f.subject'],
    [{ f: { subject: 'entity', excpt: [] } }, '.f.excpt'],
    [{ f: { subject: 'entity', except: ['order.total'] } }, '.f.except'],
    [{ f: { subject: 'entity', except: ['a'], searchable: ['a'] } }, '.f.searchable'],
    [{ f: { subject: 'payload.email', searchable: ['email'] } }, '.f.searchable'],
  ])('like %j is refused', async (personal, member) => {
    await expect(opening(personal)).rejects.toMatchObject({
      argument: `options.encryption.personal${member}`,
    })
  })

  test('is checked against the schemas', async () => {
    const schemas = {
      issued: z.object({ total: z.number().optional(), totals: z.string(), by: z.string() }),
    }
    for (const [personal, message] of [
      [{ isued: { subject: 'entity' } }, /without a schema.*issued/],
      [{ issued: { subject: 'entity', except: ['sum'] } }, /except names the field 'sum'/],
      [{ issued: { subject: 'entity', searchable: ['bye'] } }, /searchable names the field 'bye'/],
      [{ issued: { subject: 'payload.user' } }, /subject names the field 'user'/],
    ] as const)
      await expect(opening(personal, schemas)).rejects.toThrow(message)
    // The schema shows that the similar names are two fields.
    const store = await opening({ issued: { subject: 'entity', except: ['total'] } }, schemas)
    await store.append({ entity: 'e', fact: 'issued', payload: { totals: 'x', by: 'y' } })
  })

  test('without a schema is checked against each payload', async () => {
    const store = await opening({
      f: { subject: 'entity', except: ['plam', 'line2'], searchable: ['eMail'] },
    })
    const append = (payload: object) => store.append({ entity: 'e', fact: 'f', payload })
    await expect(append({ plan: 1 })).rejects.toThrow(
      /except has 'plam', but the payload has 'plan'/,
    )
    await expect(append({ email: 1 })).rejects.toThrow(/searchable has 'eMail'/)
    await append({ plan: 1, plam: null, line1: 'a' })
  })
})

test('a name in the option except is refused if it is a path or misspelt, and may be optional', async () => {
  const { store } = await encryptingStore()
  const payload = { totalCents: 1, order: { total: 1 }, date: 1, 'a.b': 1 }
  const append = (...except: string[]) =>
    store.append({ entity: 'e', fact: 'f', payload, encrypt: { subject: 's', except } })
  for (const name of ['totalcents', 'total_cents', 'order.total', 'order[0]', 'payload.order'])
    await expect(append(name)).rejects.toMatchObject(refusal('events[0].encrypt.except'))
  await append('discount', 'a.b', 'totalCents', 'totalcents')
  await append('data')
})

describe('the content type of an envelope', () => {
  test('is refused for plaintext, except for bytes of an undeclared fact', async () => {
    const { store } = await declaringStore()
    for (const [contentType, payload] of [
      [`${TYPE}+json`, { email: SECRET }],
      [`${TYPE}+json`, Buffer.from(JSON.stringify({ email: SECRET, $encrypted: 'AAAA' }))],
      [TYPE, Buffer.from(SECRET.repeat(9))],
      [TYPE, undefined],
    ] as const) {
      const event = { entity: 'a', fact: 'registered', contentType, payload }
      await expect(store.append(event)).rejects.toMatchObject(refusal('events[0].payload'))
      for (const one of [store, await memoryStore()]) {
        const other = one.append({ ...event, fact: 'other' })
        if (contentType === TYPE && payload) expect(await other).toMatchObject({ count: 1 })
        else await expect(other).rejects.toMatchObject(refusal('events[0].payload'))
      }
    }
  })

  test('is refused if the envelope has a clear field that the declaration encrypts', async () => {
    const { store, vault } = await declaringStore()
    const other = await openStore(temporaryFolder(), { encryption: { keys, vault } })
    await other.append({ ...shipped('ada'), encrypt: { subject: 'ada', except: ['address'] } })
    await expect(store.import(other.all())).rejects.toThrow(/'address' in the clear/)
  })
})

describe('an import', () => {
  test('copies envelopes with their entries, and what redactions have left', async () => {
    const { store, vault } = await declaringStore()
    await store.append([
      registered('a', SECRET),
      registered('b', 'b'),
      registered('c', 'c'),
      shipped('d'),
    ])
    await store.redact('b')
    await store.redact({ entity: ['c', 'order:1'] }, { members: ['$encrypted', 'customer'] })
    await store.erase('b')
    const copy = await openStore(temporaryFolder(), {
      encryption: { keys, vault, personal },
    } as never)
    await copy.import(store.all())
    expect(payloads(await copy.all().toArray())).toEqual(payloads(await store.all().toArray()))
    expect(
      (await copy.query(withEmail([SECRET, 'b', 'c'])).toArray()).map(({ entity }) => entity),
    ).toEqual(['a'])
  })

  test('derives ids that do not confirm a guess, and still resumes', async () => {
    const lines = [registered('a', SECRET), registered('b', 'b')]
    const [{ store, open, undeclared }, plain] = [await declaringStore(), await memoryStore()]
    await plain.import(lines)
    await store.close()
    const before = await undeclared()
    await before.import(lines.slice(0, 1))
    await before.close()
    const after = await open()
    expect(await after.import(lines)).toEqual({ events: 1, skipped: 1 })
    expect(await after.import(lines)).toEqual({ events: 0, skipped: 2 })
    expect((await after.event(1))?.id).not.toBe((await plain.event(1))?.id)
  })
})

describe('an export for a subject', () => {
  const linesOf = (file: string) => readFileSync(file, 'utf8').split('\n').filter(Boolean)

  test('has all its events decrypted, and nothing of others', async () => {
    const { store: first, open, undeclared } = await declaringStore()
    await first.close()
    const before = await undeclared()
    await before.append([shipped('ada'), shipped('bob')])
    await before.close()
    const store = await open()
    const long = Buffer.from(
      '{"customer":"ada","cents":12345678901234567890,"n":0.10000000000000000001}',
    )
    await store.append([
      { ...registered('ada', SECRET), tags: ['vip'] },
      registered('bob', 'bob@example.org'),
      { ...shipped(0), payload: long, contentType: 'application/json' },
      { entity: 'ada', fact: 'photo', payload: Uint8Array.of(1), encrypt: { subject: 'ada' } },
      { entity: 'ada', fact: 'referred', payload: 'bob', encrypt: { subject: 'bob' } },
    ])
    const file = join(temporaryFolder(), 'ada.ndjson')
    expect(await store.export(file, { subject: 'ada' })).toEqual({ events: 4, skipped: 0 })
    expect(linesOf(file).map((line) => JSON.parse(line))).toMatchObject([
      { position: 0, payload: shipped('ada').payload },
      {
        contentType: 'application/json',
        tags: ['vip'],
        payload: registered('ada', SECRET).payload,
      },
      { position: 4 },
      { contentType: 'application/octet-stream', payload: { base64: 'AQ==' } },
    ])
    expect(linesOf(file)[2]).toContain(long.toString())
    if (process.platform !== 'win32') expect(statSync(file).mode & 0o777).toBe(0o600)

    const match = { fact: 'registered' }
    await store.export(file, { subject: 'ada', match, format: 'cloudevents' })
    expect(linesOf(file).map((line) => JSON.parse(line))).toMatchObject([
      { data: { email: SECRET } },
    ])
    await store.erase('ada')
    await store.export(file, { subject: 'ada', match })
    expect(JSON.parse(linesOf(file).join()).payload).toEqual({ plan: 'free' })
  })

  test('is refused without the keys, and without a subject', async () => {
    const file = join(temporaryFolder(), 'ada.ndjson')
    await expect((await memoryStore()).export(file, { subject: 'ada' })).rejects.toMatchObject({
      reason: 'missing',
    })
    const { store } = await declaringStore()
    await expect(store.export(file, { subject: undefined as never })).rejects.toMatchObject({
      argument: 'options.subject',
    })
  })
})
