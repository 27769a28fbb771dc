// Filters beside envelopes that no declaration describes: those of the option `encrypt`, and copies.
import { describe, expect, test, vi } from 'vitest'
import type { Filter, RecordedEvent, Store } from '../../index.js'
import { contextOf } from '../../src/store.js'
import { releases } from '../helpers/encryption.js'
import { positions, testOfWriter, testWithFiles } from '../helpers/stores.js'

const fact = 'noted'
const note = (payload: object, except?: string[]) => ({
  entity: 'note:1',
  fact,
  payload,
  encrypt: { subject: 'ada', except },
})
const copyOf = (event: RecordedEvent | undefined) => ({
  entity: event?.entity as string,
  fact,
  contentType: event?.contentType,
  payload: event?.bytes(),
})
const MISSES = { code: 'ERR_INVALID_ARGUMENT', message: expect.stringMatching(/may miss 'noted'/) }
const count = { initial: () => 0, apply: (sum: number) => sum + 1 }

async function expectRefusedEverywhere(store: Store, match: Filter) {
  const uses = [
    () => store.query(match).count(),
    () => store.append({ entity: 'e', fact: 'other' }, { unless: { match } }),
    () => store.subscribe(match),
    () => store.load(count, [match]),
    () => store.delete(match),
  ]
  for (const use of uses) await expect((async () => use())()).rejects.toMatchObject(MISSES)
}

describe('a field that the option encrypt has hidden', () => {
  test('is refused in every filter that would miss it, also after a restart and without keys', async () => {
    const open = await releases()
    const store = await open({})
    await store.append(note({ email: 'a', topic: 't' }, ['topic', 'optional']))
    for (const reader of [async () => store, () => open({}), () => open()]) {
      const opened = await reader()
      await expectRefusedEverywhere(opened, { fact, payload: { email: 'a' } })
      await expectRefusedEverywhere(opened, { payload: { email: 'a' } })
      expect(positions(await opened.query({ payload: { topic: 't' } }).toArray())).toEqual([0])
      await opened.append([], { unless: { match: { payload: { optional: 1 } } } })
      await opened.append([], { unless: { match: { fact: 'other', payload: { email: 'a' } } } })
    }
  })

  test('does not stop a query that misses nothing', async () => {
    const store = await (await releases())({})
    await store.append([note({ email: 'a' }), { entity: 'e', fact, payload: { topic: 't' } }])
    expect(positions(await store.query({ payload: { topic: 't' } }).toArray())).toEqual([1])
  })

  test('is refused once one append leaves it out of except', async () => {
    const store = await (await releases())({})
    await store.append(note({ topic: 't' }, ['topic']))
    await store.append(note({ topic: 't' }))
    await expectRefusedEverywhere(store, { fact, payload: { topic: 't' } })
  })

  test('cannot be hidden from a consumer', async () => {
    const store = await (await releases())({})
    const filter = { fact, payload: { topic: 't' } }
    await (await store.consume('mailer', filter, () => {}, { from: 'start' })).close()
    await expect(store.append(note({ topic: 't' }))).rejects.toThrow(
      /encrypts the field 'topic', which the consumer 'mailer' filters on/,
    )
    await store.append(note({ topic: 't' }, ['topic']))
    expect(await store.head()).toBe(0)
  })

  test('is refused in a redaction', async () => {
    const open = await releases()
    const store = await open({})
    await store.append(note({ email: 'a', topic: 't' }, ['topic']))
    const redact = (from: Store) => from.redact('note:1', { members: ['email'] })
    await expect(redact(store)).rejects.toThrow(/which is encrypted .* and would stay/)
    await expect(redact(await open())).rejects.toThrow(/which may be encrypted .* and would stay/)
  })

  test('works again when the events are gone, and stopEncrypting() was called', async () => {
    const store = await (await releases())({})
    const claim = () => store.append([], { unless: { match: { payload: { email: 'a' } } } })
    await store.append(note({ email: 'a' }))
    await store.stopEncrypting(fact)
    await expect(claim()).rejects.toMatchObject(MISSES)
    await store.delete('note:1')
    await store.compact()
    await store.stopEncrypting(fact)
    await claim()
  })

  test('stays refused when a declaration leaves it clear', async () => {
    const open = await releases()
    await (await open({})).append(note({ topic: 't' }))
    const store = await open({ noted: { subject: 'entity', except: ['topic'] } })
    await expectRefusedEverywhere(store, { fact, payload: { topic: 't' } })
  })

  testOfWriter('is found in a store that has no record of it', async () => {
    const open = await releases()
    const old = await open({})
    await old.append([note({ email: 'a', topic: 't' }, ['topic']), note({ email: 'b' }, ['topic'])])
    await contextOf(old, 'test').state.set('node', 'personal', undefined, -1)
    const store = await open({})
    await expectRefusedEverywhere(store, { fact, payload: { email: 'a' } })
    await store.append([], { unless: { match: { payload: { topic: 'other' } } } })
  })
})

describe('a copied envelope', () => {
  test('of a fact that is not personal hides what it does not show', async () => {
    const source = await (await releases())({})
    await source.append(note({ email: 'a', topic: 't' }, ['topic']))
    const copiers = [
      async (to: Store) => to.append(copyOf(await source.event(0))),
      (to: Store) => to.import(source.all()),
    ]
    for (const copy of copiers) {
      const store = await (await releases())()
      await copy(store)
      await expectRefusedEverywhere(store, { fact, payload: { email: 'a' } })
      expect(positions(await store.query({ payload: { topic: 't' } }).toArray())).toEqual([0])
    }
  })

  test('is not stored before the store has recorded what it hides', async () => {
    const source = await (await releases())({})
    await source.append(note({ email: 'a' }))
    const copy = copyOf(await source.event(0))
    const store = await (await releases())()
    const { writer } = contextOf(store, 'test')
    const failing = vi.spyOn(writer, 'call').mockRejectedValueOnce(new Error('no room'))
    const [refused, later] = [store.append(copy), store.append({ entity: 'e', fact })]
    await expect(refused).rejects.toThrow('no room')
    expect(await later).toMatchObject({ position: 0 })
    failing.mockRestore()
    await store.append(copy)
    await expectRefusedEverywhere(store, { fact, payload: { email: 'a' } })
  })

  testWithFiles('is recorded if the store closes while it is pending', async () => {
    const source = await (await releases())({})
    await source.append(note({ email: 'a' }))
    const open = await releases()
    const store = await open()
    const pending = store.append(copyOf(await source.event(0)))
    await store.close()
    expect(await pending).toMatchObject({ position: 0 })
    await expectRefusedEverywhere(await open(), { fact, payload: { email: 'a' } })
  })

  test('of a personal fact is checked for the clear fields that it lacks', async () => {
    const open = await releases()
    const first = await open({})
    await first.append([note({ email: 'a' }), note({ topic: 't' })])
    const [lacking, hiding] = [copyOf(await first.event(0)), copyOf(await first.event(1))]
    await first.delete('note:1')
    await first.compact()
    const store = await open({ noted: { subject: 'entity', except: ['topic'] } })
    const match = { fact, payload: { topic: 't' } }
    await store.append(lacking)
    await store.append([], { unless: { match } })
    await store.append(hiding)
    await expectRefusedEverywhere(store, match)
  })
})
