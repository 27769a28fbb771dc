// Encrypted payloads: appending, reading and erasing.
import { randomUUID } from 'node:crypto'
import { PassThrough, Readable } from 'node:stream'
import { text } from 'node:stream/consumers'
import { setImmediate, setTimeout } from 'node:timers/promises'
import { inspect } from 'node:util'
import { describe, expect, test, vi } from 'vitest'
import { randomNumbers } from '../../benchmark/workload.js'
import { type NewEvent, verifyLinks } from '../../index.js'
import { APPEND_CALL } from '../../src/core/calls/declared.js'
import { dataKeys } from '../../src/personal/hook.js'
import { contextOf } from '../../src/store.js'
import { gate } from '../cluster/nodes.js'
import {
  encryptingStore,
  erasure,
  keys,
  payloads,
  secretOf,
  thrownBy,
} from '../helpers/encryption.js'
import { SCALE, SEED } from '../helpers/seeded.js'
import { memoryStore, openStore, temporaryFolder, testWithFiles } from '../helpers/stores.js'

const TYPE = 'application/vnd.tetralog.encrypted'
const ORDER = {
  entity: 'order:1',
  fact: 'placed',
  payload: { total: 3, address: 'Harbour Lane' },
  encrypt: { subject: 'ada', except: ['total'] },
}

/** Holds the appends of a vault until the gate opens. */
function holdVault(vault: unknown) {
  const held = gate()
  const { queue } = contextOf(vault, 'test')
  const append = queue.append.bind(queue)
  vi.spyOn(queue, 'append').mockImplementation((...args) =>
    held.promise.then(() => append(...args)),
  )
  return held
}

describe('a payload', () => {
  test('of every kind is read as it was appended, with a new key and with a known one', async () => {
    const { store } = await encryptingStore()
    const given = [{ a: ['ä', null] }, 'text', '', Uint8Array.of(0, 1), new Uint8Array(), 0, null]
    const events: NewEvent[] = [
      ...given.map((payload) => secretOf('ädä', payload)),
      { entity: 'e', fact: 'f', encrypt: { subject: 'ädä' } },
      { ...secretOf('ädä', 'a,b'), contentType: 'text/csv', metadata: { clear: 1 }, tags: ['t'] },
      secretOf('ädä', new Uint8Array(3 << 20).fill(7)),
    ]
    for (let round = 0; round < 2; round++) {
      const { position } = await store.append(events)
      const read = await store.all({ from: position }).toArray()
      expect(payloads(read.slice(0, -1))).toEqual([...given, undefined, 'a,b'])
      expect(Buffer.alloc(3 << 20, 7).equals(read.at(-1)?.payload as Uint8Array)).toBe(true)
      expect((read[3]?.payload as Uint8Array | undefined)?.buffer.byteLength).toBe(2)
      expect(read.at(-2)).toMatchObject({ metadata: { clear: 1 }, tags: ['t'] })
      for (const event of read) {
        expect([event.contentType, event.subject, event.erased]).toEqual([TYPE, 'ädä', false])
      }
    }
  })

  test('is decrypted in every kind of read', async () => {
    const { store: first, open } = await encryptingStore()
    await first.append([secretOf('a', 1, 'x'), secretOf('b', 2, 'y'), { entity: 'z', fact: 'f' }])
    await first.close()
    const reads = [
      async (store = first) => [await store.latest('x'), await store.event(1)],
      (store = first) => Promise.all([store.latest('x'), store.latest('y')]),
      (store = first) => store.latest(['x', 'y']),
      (store = first) => store.all({ limit: 2 }).toArray(),
      async (store = first) => [await store.stream('x').first(), await store.stream('y').first()],
      async (store = first) =>
        (await store.query({ entity: ['x', 'y'] }).toArray()).map((one) => one.detach()),
      async (store = first) => {
        const events = []
        for await (const event of store.subscribe()) if (events.push(event) === 2) break
        return events
      },
      async (store = first) => {
        const events: never[] = []
        const match = { entity: ['x', 'y'] }
        await (
          await store.consume('c', match, (event) => events.push(event as never), { from: 'start' })
        ).upTo()
        return events
      },
    ]
    for (const read of reads) {
      const store = await open()
      const events = await read(store)
      await store.close()
      expect(payloads(events)).toEqual([1, 2])
    }
  })

  test('keeps the fields of except clear, for filters and after an erasure', async () => {
    const { store } = await encryptingStore()
    const raw = Buffer.from('{ "tot\\u0061l" : 12345678901234567890 , "__proto__": {"a": "}"} }')
    await store.append([ORDER, { ...ORDER, payload: raw, contentType: 'application/json' }])
    const [order, other] = await store.all().toArray()
    expect(order).toMatchObject({ payload: ORDER.payload, contentType: `${TYPE}+json` })
    expect(order?.json()).toEqual({ total: 3, $encrypted: expect.any(String) })
    expect(other?.text()).toContain('12345678901234567890')
    expect(Object.keys(other?.payload as object)).toEqual(['total', '__proto__'])
    expect(await store.query({ payload: { total: 3 } }).count()).toBe(1)
    await expect(store.query({ payload: { address: 'Harbour Lane' } }).count()).rejects.toThrow(
      /may miss/,
    )
    await store.erase('ada')
    expect(await store.event(0)).toMatchObject({
      erased: true,
      subject: 'ada',
      payload: { total: 3 },
    })
  })

  test('can lose its clear fields or its envelope to a redaction', async () => {
    const { store } = await encryptingStore()
    await store.append(['a', 'b', 'c'].map((entity) => ({ ...ORDER, entity })))
    await store.redact('a', { members: ['total'] })
    await store.redact('b', { members: ['$encrypted'] })
    await store.redact('c')
    const expected = [{ address: 'Harbour Lane' }, { total: 3 }, undefined]
    expect(payloads(await store.all().toArray())).toEqual(expected)
    await store.compact()
    expect(payloads(await store.all().toArray())).toEqual(expected)
  })

  test('reads the same in a copy after it has lost its envelope', async () => {
    const [{ store }, copy] = [await encryptingStore(), await memoryStore()]
    await store.append(ORDER)
    await store.redact(ORDER.entity, { members: ['$encrypted'] })
    await copy.import(store.all())
    const file = `${temporaryFolder()}/events`
    await store.export(file, { format: 'cloudevents' })
    const other = await memoryStore()
    await other.import(file, { format: 'cloudevents' })
    for (const one of [copy, other])
      expect(payloads(await one.all().toArray())).toEqual([{ total: 3 }])
  })

  test('is shown, exported and linked as it is stored', async () => {
    const { store } = await encryptingStore()
    await store.append([ORDER, secretOf('ada', 'Harbour Lane')])
    const events = await store.all().toArray()
    expect(inspect(payloads(events))).toContain('Harbour')
    const out = new PassThrough()
    const [exported] = await Promise.all([text(out), store.export(out)])
    expect(`${JSON.stringify(events)}${inspect(events)}${exported}`).not.toContain('Harbour')
    expect(await verifyLinks(events)).toMatchObject({ ok: true, events: 2 })
    expect(await verifyLinks(events.map((event) => event.toJSON()))).toMatchObject({ ok: true })
  })

  test('is validated and upcast as plaintext, and imported as an envelope', async () => {
    const validate = (value: unknown) =>
      typeof value === 'number' ? { value: value * 2 } : { issues: [{ message: 'no number' }] }
    const schemas = { f: { '~standard': { version: 1, vendor: 'test', validate } } } as const
    const { store, vault } = await encryptingStore({
      schemas,
      upcast: { writes: 'all', apply: ({ payload }) => [payload] },
    })
    await store.append(secretOf('ada', 2))
    await expect(store.append(secretOf('ada', 'x'))).rejects.toThrow(
      /does not fit the schema of 'f'/,
    )
    expect((await store.event(0))?.payload).toEqual([4])
    const copy = await openStore(temporaryFolder(), { schemas, encryption: { keys, vault } })
    await copy.import(store.all())
    const line = JSON.stringify({ ...secretOf('bob', 5), id: randomUUID() })
    await copy.import(Readable.from(line))
    expect(payloads(await copy.all().toArray())).toEqual([4, 10])
    expect((await copy.event(1))?.subject).toBe('bob')
    const stored = await store.event(0)
    await store.erase('ada')
    expect(stored?.payload).toBeUndefined()
    await expect(copy.import([secretOf('bob', 5)])).rejects.toThrow(/encrypt needs an id/)
  })

  test('that was changed or moved does not open, and one without a key is never taken for erased', async () => {
    const { store, vault } = await encryptingStore()
    await store.append(secretOf('ada'))
    const bytes = (await store.event(0))?.bytes() as Uint8Array
    const copy = { entity: 'e', fact: 'f', contentType: TYPE }
    const changed = Array.from(bytes, (_, at) =>
      bytes.map((byte, nth) => (nth === at ? byte ^ 1 : byte)),
    )
    const cut = Array.from(bytes, (_, length) => bytes.slice(0, length))
    const damaged = [
      { ...copy, payload: bytes, entity: 'other' },
      { ...copy, payload: bytes, fact: 'other' },
      ...[...changed, ...cut].map((payload) => ({ ...copy, payload })),
      ...[[], {}, { $encrypted: { toString: 5 } }].map((payload) => ({
        ...copy,
        payload,
        contentType: `${TYPE}+json`,
      })),
    ]
    // Only earlier releases store what is no envelope at all, so the type is put in after the check.
    const { queue, writer } = contextOf(store, 'test')
    const disguised = damaged.map((event) => ({
      ...event,
      contentType: event.contentType.replace('encrypted', 'ENCRYPTED'),
    }))
    const packed = Buffer.from(await queue.pack(disguised, {}))
    const text = packed.toString('latin1').replaceAll('ENCRYPTED', 'encrypted')
    await writer.call(APPEND_CALL, Buffer.from(text, 'latin1'))
    expect(await store.all().count()).toBe(damaged.length + 1)
    for await (const event of store.all({ from: 1 })) {
      const code = [undefined, 'ada'].includes(event.subject) ? 'ERR_PAYLOAD_DECODE' : 'ERR_KEY'
      expect([thrownBy(() => event.payload), event.erased]).toMatchObject([{ code }, false])
    }
    expect(await vault.head()).toBe(0)

    const plain = await memoryStore()
    await plain.import(store.all({ limit: 1 }))
    const event = await plain.event(0)
    expect(thrownBy(() => event?.payload)).toMatchObject({
      code: 'ERR_KEY',
      reason: 'missing',
      subject: 'ada',
    })
    expect([event?.subject, event?.erased]).toEqual(['ada', false])
  })
})

describe('an append', () => {
  test('with a wrong argument is refused, without quoting the payload', async () => {
    const { store, vault } = await encryptingStore()
    const wrongs = [
      [{ encrypt: 'ada' }, 'encrypt'],
      [{ encrypt: null }, 'encrypt'],
      [{ encrypt: {} }, 'encrypt.subject'],
      [{ encrypt: { subjekt: 'a' } }, 'encrypt.subjekt'],
      ...['', 'a*', 'a\0', '\ud800', 5, 'ä'.repeat(128)].map((subject) => [
        { encrypt: { subject } },
        'encrypt.subject',
      ]),
      [{ encrypt: { subject: 'a', except: 'total' } }, 'encrypt.except'],
      [{ encrypt: { subject: 'a', except: ['$encrypted'] } }, 'encrypt.except'],
      ...['Harbour', ['Harbour'], undefined, Buffer.from('Harbour')].map((payload) => [
        { payload },
        'payload',
      ]),
      [{ payload: Buffer.from('{"Harbour'), contentType: 'application/json' }, 'payload'],
      [{ payload: 'Harbour', contentType: 'image/png', encrypt: { subject: 'a' } }, 'payload'],
      [{ contentType: 'a\0+json' }, 'contentType'],
    ] as [object, string][]
    for (const [wrong, member] of wrongs) {
      const error = await store.append([ORDER, { ...ORDER, ...wrong }]).catch((error) => error)
      expect(error, inspect(wrong)).toMatchObject({
        argument: `events[1].${member}`,
        written: false,
      })
      expect(inspect(error)).not.toContain('Harbour')
    }
    await store.append({ entity: 'e', fact: 'f' })
    expect([await store.head(), await vault.head()]).toEqual([0, -1])
  })

  test('needs the option encryption, and so do erase() and rewrap()', async () => {
    const store = await memoryStore()
    for (const call of [
      () => store.append(ORDER),
      () => store.erase('ada'),
      () => store.rewrap(),
    ]) {
      await expect(call()).rejects.toMatchObject({ code: 'ERR_KEY', reason: 'missing' })
    }
  })

  test('is copied at the call, and keeps its place while it waits for the vault', async () => {
    const { store, vault } = await encryptingStore()
    const held = holdVault(vault)
    const payload = { n: 1 }
    const calls: Promise<unknown>[] = [
      store.append({ entity: 'e', fact: 'f', payload: 0 }),
      store.append(secretOf('a', payload)),
      store.append({ entity: 'gone', fact: 'f', payload }),
      store.delete('gone', { append: secretOf('c', 'deleted') }),
      store.append({ entity: 'gone', fact: 'f', payload: 3 }),
    ]
    payload.n = 2
    await setImmediate()
    calls.push(store.append(secretOf('b', 4)), store.sync())
    await setImmediate()
    expect(await store.head()).toBeLessThan(1)
    held.resolve()
    await Promise.all(calls)
    expect(payloads(await store.all().toArray())).toEqual([0, { n: 1 }, 'deleted', 3, 4])
  })

  test('that is aborted while it waits is not stored, and close() waits for the others', async () => {
    const { store, vault, open } = await encryptingStore()
    const held = holdVault(vault)
    const abort = new AbortController()
    const { signal } = abort
    const calls = [1, 2, 3].map((n) => store.append(secretOf('a', n), n === 2 ? {} : { signal }))
    const settled = Promise.allSettled(calls)
    await setImmediate()
    abort.abort()
    const closing = store.close()
    held.resolve()
    const aborted = { reason: { code: 'ERR_ABORTED', written: false } }
    expect(await settled).toMatchObject([aborted, { status: 'fulfilled' }, aborted])
    await closing
    expect(payloads(await (await open()).all().toArray())).toEqual([2])
  })

  testWithFiles('that blocks refuses to encrypt, and to pass one that waits', async () => {
    const { store } = await encryptingStore()
    const plain = { entity: 'e', fact: 'f' }
    const waiting = store.append(secretOf('a'))
    expect(() => store.appendSync(plain)).toThrow(/waits for the vault/)
    await waiting
    expect(() => store.appendSync(secretOf('a'))).toThrow(/use await append/)
    expect(store.appendSync(plain).position).toBe(1)
    expect((await store.append(secretOf('a'))).position).toBe(2)
  })

  test('that begins to wait just when an earlier one is handed over is stored before close() ends', async () => {
    for (let ticks = 0; ticks < 6; ticks++) {
      const { store, vault } = await encryptingStore()
      const source = dataKeys(contextOf(store, 'test').session)
      const provide = source?.provide.bind(source) as NonNullable<typeof source>['provide']
      const [second, held] = [gate(), gate()]
      let late: Promise<unknown> | undefined
      vi.spyOn(source as NonNullable<typeof source>, 'provide').mockImplementation((async (
        subjects: string[],
      ) => {
        if (subjects[0] === 'b') await held.promise
        const provided = await provide(subjects)
        let later = Promise.resolve()
        for (let tick = 0; tick < ticks; tick++) later = later.then()
        void later.then(() => {
          late ??= store.append(secretOf('b'))
          second.resolve()
        })
        return provided
      }) as never)
      await Promise.all([store.append(secretOf('a')), second.promise])
      const ended = Promise.all([late, store.close()])
      await setTimeout(5)
      held.resolve()
      expect(await ended).toMatchObject([{ position: 1 }, undefined])
      expect(await vault.head()).toBe(1)
    }
  })

  test('that is large asks a failing vault only once', async () => {
    const { store, vault } = await encryptingStore()
    await vault.close()
    const source = dataKeys(contextOf(store, 'test').session)
    const provide = vi.spyOn(source as NonNullable<typeof source>, 'provide')
    const events = Array.from({ length: 4000 }, (_, nth) => secretOf(`s${nth}`, 'x'.repeat(400)))
    await expect(store.append(events)).rejects.toMatchObject({ code: 'ERR_CLOSED', written: false })
    expect([provide.mock.calls.length, await store.head()]).toEqual([1, -1])
  })

  test('fails alone if the vault fails, and so does a read', async () => {
    const { store, vault } = await encryptingStore()
    await store.append(secretOf('a'))
    await vault.close()
    await setImmediate()
    const failed = {
      code: 'ERR_CLOSED',
      written: false,
      message: expect.stringMatching(/^The vault/),
    }
    const calls = [secretOf('a'), { entity: 'p', fact: 'f' }, secretOf('b')].map((one) =>
      store.append(one),
    )
    expect(await Promise.allSettled(calls)).toMatchObject([
      { reason: failed },
      { value: { position: 1 } },
      { reason: failed },
    ])
    await expect(store.all().toArray()).rejects.toMatchObject(failed)
    await expect(store.latest('e')).rejects.toMatchObject(failed)
    expect(await store.latest('p')).toBeDefined()
    expect(await store.export(new PassThrough().resume())).toMatchObject({ events: 2 })
  })

  test('of any size and mix is stored whole and in order, or refused whole', {
    tags: 'slow',
  }, async () => {
    const random = randomNumbers(SEED)
    for (let round = 0; round < 2 * SCALE; round++) {
      const { store: first, open } = await encryptingStore()
      await first.erase(['s0', 's1'])
      await first.close()
      const store = await open()
      const expected: unknown[] = []
      const calls = []
      let n = 0
      for (let call = 0; call < 60; call++) {
        const hasErased = random(6) === 0
        const events = Array.from(
          { length: 1 + (random(12) === 0 ? random(3000) : random(4)) },
          (): NewEvent => {
            const event = secretOf(`s${2 + random(random(2) === 0 ? 10 : 500)}`, {
              n: n++,
              pad: 'x'.repeat(random(400)),
            })
            return [
              event,
              { ...event, encrypt: undefined },
              { ...event, encrypt: { ...event.encrypt, except: ['n'] } },
            ][random(3)] as NewEvent
          },
        )
        if (hasErased) events[random(events.length)] = secretOf(`s${random(2)}`)
        else expected.push(...events.map(({ payload }) => payload))
        const outcome = store.append(events).then(
          () => 'stored',
          (error) => error.reason,
        )
        calls.push(expect(outcome).resolves.toBe(hasErased ? 'erased' : 'stored'))
        if (random(4) === 0) await setImmediate()
      }
      await Promise.all(calls)
      expect(JSON.stringify(payloads(await store.all().toArray()))).toBe(JSON.stringify(expected))
    }
  })
})

describe('an erasure', () => {
  test('makes the payloads of its subjects unreadable, also those that were read but not decoded', async () => {
    const { store, open } = await encryptingStore()
    const appending = store.append(['a', 'b', 'c'].map((subject) => secretOf(subject, subject)))
    expect(await store.erase('a')).toEqual(erasure(1, 'undeclared'))
    await appending
    const before = await store.all().toArray()
    expect(await store.erase(['a', 'b', 'b', 'never'])).toEqual(
      erasure(1, 'undeclared', 'unknownSubject'),
    )
    expect(await store.erase([])).toEqual(erasure(0))
    expect(payloads(before)).toEqual([undefined, undefined, 'c'])
    await store.close()
    const again = await open()
    expect((await again.all().toArray()).map(({ erased }) => erased)).toEqual([true, true, false])
    for (const subject of ['a', 'never', 'a']) {
      await expect(again.append(secretOf(subject))).rejects.toMatchObject({
        code: 'ERR_KEY',
        reason: 'erased',
        subject,
      })
    }
    expect(await again.verify()).toMatchObject({ ok: true, events: 3 })
  })

  test('leaves a repeated append a duplicate, whatever it expects', async () => {
    const { store } = await encryptingStore()
    const appends = [{}, { expect: 'any' }, { expect: { e: 'any', other: 'none' } }].map(
      (options) => {
        const events = () => [1, 2].map((n) => ({ ...secretOf('a', n), id: randomUUID() }))
        return { stored: events(), fresh: events(), options: options as never }
      },
    )
    for (const { stored, options } of appends) await store.append(stored, options)
    await store.erase('a')
    for (const { stored, fresh, options } of appends) {
      expect(await store.append(stored, options)).toMatchObject({ duplicate: true })
      await expect(store.append(fresh, options)).rejects.toMatchObject({
        reason: 'erased',
        written: false,
      })
    }
    expect(await store.head()).toBe(5)
  })

  test('is no outage for a consumer whose appends it refuses', async () => {
    const { store } = await encryptingStore()
    await store.erase('a')
    await store.append(['x', 'y', 'z'].map((entity) => ({ entity, fact: 'placed' })))
    const [onPaused, onParked] = [vi.fn(), vi.fn()]
    const options = { attempts: 2, retryDelayMs: [1, 1], onRetry() {}, onPaused, onParked } as const
    await store.consume('c', { fact: 'placed' }, (_, { append }) => append(secretOf('a')), {
      from: 'start',
      ...options,
    })
    await vi.waitFor(() => expect(onParked).toHaveBeenCalledTimes(3), 20_000)
    expect(onPaused).not.toHaveBeenCalled()
  })

  test.each([undefined, 5, '', ['a', 'b*']])('of %j is refused', async (subjects) => {
    const { store, vault } = await encryptingStore()
    await expect(store.erase(subjects as string)).rejects.toMatchObject({
      code: 'ERR_INVALID_ARGUMENT',
    })
    expect(await vault.head()).toBe(-1)
  })
})
