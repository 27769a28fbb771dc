import { join } from 'node:path'
import { beforeEach, describe, expect, test } from 'vitest'
import { type Store, verifyLinks } from '../../index.js'
import { rejectedArgument } from '../helpers/refusals.js'
import {
  eventsOf,
  onEachBackend,
  openStore,
  positions,
  temporaryFolder,
  WAY,
} from '../helpers/stores.js'

onEachBackend((make) => {
  let store: Store
  beforeEach(async () => {
    store = await make()
    await store.append([...eventsOf('a', 3), ...eventsOf('b', 3)])
  })

  const left = async () => positions(await store.all().toArray())

  describe('delete()', () => {
    test('takes an entity literally', async () => {
      const deleted = await store.delete('a')
      expect(deleted).toEqual({ id: expect.any(String), events: 3, entities: 1 })
      expect(await left()).toEqual([3, 4, 5])
      expect(await store.version('a')).toBe(-1)
      expect(await store.event(0)).toBeUndefined()
      expect(await store.latest('a')).toBeUndefined()
      expect(await store.head()).toBe(5)
      expect(await store.stats()).toMatchObject({ events: 3, entities: 1 })
      expect(await store.entities().toArray()).toMatchObject([{ entity: 'b' }])
    })

    test('takes filters, queries and a mix of them', async () => {
      expect((await store.delete({ fact: 'f0' })).events).toBe(2)
      expect((await store.delete([store.query().fact('f1'), { entity: 'b' }])).events).toBe(3)
      expect(await left()).toEqual([2])
    })

    test('covers the appends that were called before it, and none after', async () => {
      void store.append({ entity: 'a', fact: 'before' })
      const deletion = store.delete('a')
      expect((await deletion).events).toBe(4)
      const receipt = await store.append({ entity: 'a', fact: 'after' }, { expect: 'none' })
      expect(receipt.version).toBe(4)
      expect(await left()).toEqual([3, 4, 5, 7])
    })

    test('with dryRun tells what it would hide', async () => {
      expect(await store.delete('a', { dryRun: true })).toMatchObject({ events: 3, entities: 1 })
      expect(await left()).toHaveLength(6)
    })

    test('hides nothing after upTo', async () => {
      await store.delete({ entity: ['a', 'b'] }, { upTo: 3 })
      expect(await left()).toEqual([4, 5])
      await expect(store.delete('b', { upTo: 9 })).rejects.toMatchObject({
        code: 'ERR_POSITION_AHEAD',
      })
    })

    test('appends in the same commit, under the expected version', async () => {
      const append = { entity: 'log', fact: 'erased' }
      await expect(store.delete('a', { expect: 1, append })).rejects.toMatchObject({
        code: 'ERR_WRONG_EXPECTED_VERSION',
        actual: 2,
      })
      expect(await left()).toHaveLength(6)
      await store.delete('a', { expect: 2, append })
      expect(await left()).toEqual([3, 4, 5, 6])
    })

    test('archives the events first, in a new file', async () => {
      const archive = join(temporaryFolder(), 'a.ndjson')
      await store.delete('a', { archive })
      const other = await openStore(temporaryFolder())
      expect(await other.import(archive)).toEqual({ events: 3, skipped: 0 })
      expect(await other.version('a')).toBe(2)
      await rejectedArgument(() => store.delete('b', { archive }), 'options.archive')
      expect(await left()).toEqual([3, 4, 5])
    })

    test('is not undone by an import of what was exported before', async () => {
      const folder = temporaryFolder()
      const [older, archive] = [join(folder, 'all.ndjson'), join(folder, 'a.ndjson')]
      const events = join(folder, 'all.json')
      await store.export(older)
      await store.export(events, { format: 'cloudevents' })
      await store.delete('a', { archive })
      expect(await store.import(older)).toEqual({ events: 0, skipped: 6, deleted: 3 })
      expect(await store.import(archive)).toEqual({ events: 0, skipped: 3, deleted: 3 })
      expect(await store.import(events, { format: 'cloudevents' })).toEqual({
        events: 0,
        skipped: 6,
        deleted: 3,
      })
      expect(await left()).toEqual([3, 4, 5])
      // Another store has deleted events at the same places.
      const other = await openStore(temporaryFolder())
      await other.append([...eventsOf('a', 3), ...eventsOf('b', 3)])
      await other.delete('a')
      expect(await other.import(older)).toEqual({ events: 6, skipped: 0 })
    })

    test('stops on an abort', async () => {
      const reason = new Error('enough')
      const signal = AbortSignal.abort(reason)
      await expect(store.delete('a', { signal })).rejects.toBe(reason)
      expect(await left()).toHaveLength(6)
    })

    test('refuses what matches everything, and what it cannot use', async () => {
      await rejectedArgument(() => store.delete({}), 'match')
      await rejectedArgument(() => store.delete({ entity: { prefix: '' } }), 'match')
      await rejectedArgument(() => store.delete({ fact: 'f0' }, { expect: 1 }), 'options.expect')
      await rejectedArgument(() => store.delete(store.query({ fact: 'f0' }).limit(1)), 'match')
      expect(await left()).toHaveLength(6)
    })
  })

  test('deletions() names the rule of an expiry', async () => {
    await store.retention.set({ name: 'short', match: { entity: 'a' }, maxCount: 1 })
    expect(await store.deletions().first()).toMatchObject({
      rule: 'short',
      firstPosition: 0,
      lastPosition: 1,
    })
  })

  test('deletions() says which parts a redaction covers', async () => {
    const event = {
      entity: 'person',
      fact: 'f',
      payload: { name: 1, größe: 2 },
      tags: ['a', 'b', 'c'],
    }
    const { position } = await store.append(event)
    for (const parts of [{ members: ['größe'], tags: ['a', 'b'] }, { tags: true }, {}] as const)
      await store.redact('person', parts)
    const listed = await store.deletions().toArray()
    expect(listed.map(({ lastPosition, members, tags }) => [lastPosition, members, tags])).toEqual([
      [position, undefined, undefined],
      [position, undefined, 'all'],
      [position, ['größe'], 2],
    ])
  })

  test('deletions() lists what is in force, newest first, and undelete() takes one back', async () => {
    const one = await store.delete('a')
    const two = await store.delete({ fact: 'f0' })
    const listed = await store.deletions().toArray()
    const by = WAY === 'connected' ? 'startup token' : undefined
    const common = { by, kind: 'delete', at: expect.any(Date), compacted: false }
    expect(listed).toEqual([
      { ...two, ...common, firstPosition: 0, lastPosition: 3 },
      { ...one, ...common, firstPosition: 0, lastPosition: 2 },
    ])
    expect(Math.abs(Date.now() - Number(listed[0]?.at))).toBeLessThan(3_600_000)
    expect(await store.undelete(one.id)).toEqual({ ...one, events: 2 })
    expect(await store.deletions().first()).toMatchObject({ id: two.id })
    expect(await store.deletions().count()).toBe(1)
    expect(await left()).toEqual([1, 2, 4, 5])
    await rejectedArgument(() => store.undelete(one.id), 'id')
    await rejectedArgument(() => store.undelete('yesterday'), 'id')
  })

  describe('redact()', () => {
    test('removes payload and metadata, and keeps the event', async () => {
      const payload = { name: 'Ada', cents: 300 }
      await store.append({
        entity: 'c',
        fact: 'paid',
        payload,
        metadata: { by: 'Ada' },
        tags: ['x'],
      })
      const before = await store.latest('c')
      expect(before?.redacted).toBe(false)
      const { events, id } = await store.redact('c', { members: ['name', 'by'] })
      expect(events).toBe(1)
      const after = await store.latest('c')
      expect(after).toMatchObject({ payload: { cents: 300 }, metadata: {}, redacted: true })
      expect(after?.link).toEqual(before?.link)
      expect(await store.query({ payload: { name: 'Ada' } }).count()).toBe(0)
      await store.redact({ fact: 'paid' })
      const gone = await store.stream('c').first()
      expect(gone).toMatchObject({ payload: undefined, metadata: undefined, contentType: '' })
      expect(gone?.toJSON()).toMatchObject({ redacted: true, tags: ['x'] })
      expect(await store.deletions().toArray()).toMatchObject([{ kind: 'redact' }, { id }])
      expect(before?.payload).toEqual(payload)
    })

    test('counts and marks only events that have one of the members at the top, or in a list there', async () => {
      const payloads = [
        { customer: { name: 'Ada' } },
        [{ name: 'Ada' }],
        'name',
        Buffer.from('{"name":1}'),
      ]
      await store.append(payloads.map((payload) => ({ entity: 'c', fact: 'x', payload })))
      await store.append({ entity: 'c', fact: 'x', payload: 'text', metadata: { name: 'Ada' } })
      for (const dryRun of [true, false]) {
        const found = await store.redact('c', { members: ['name'], dryRun })
        expect(found).toMatchObject({ events: 2, entities: 1 })
      }
      const marked = (await store.stream('c').toArray()).map((event) => event.redacted)
      expect(marked).toEqual([false, true, false, false, true])
      expect(await store.redact('a', { members: ['name'] })).toMatchObject({
        events: 0,
        entities: 0,
      })
      expect(await store.deletions().count()).toBe(1)
      expect((await store.redact('c', { members: ['customer'] })).events).toBe(1)
      expect((await store.stream('c').first())?.payload).toEqual({})
    })

    test('counts only events of which it removes something that was left', async () => {
      await store.append({ entity: 'd', fact: 'f', payload: { name: 'Ada', city: 'London' } })
      const count = async (members?: string[]) => (await store.redact('d', { members })).events
      expect(await count(['name'])).toBe(1)
      expect(await count(['name', 'phone'])).toBe(0)
      expect(await count(['name', 'city'])).toBe(1)
      expect(await count(['city'])).toBe(0)
      expect(await count()).toBe(1)
      const nothing = await store.redact('d', { members: ['name'] })
      expect(nothing.events).toBe(0)
      expect((await store.undelete(nothing.id)).events).toBe(0)
    })

    test('is taken back with the number of events that show more then', async () => {
      await store.append({ entity: 'd', fact: 'f', payload: { name: 'Ada', city: 'London' } })
      const name = await store.redact('d', { members: ['name'] })
      const both = await store.redact('d', { members: ['name', 'city'] })
      expect((await store.undelete(name.id)).events).toBe(0)
      const again = await store.redact('d', { members: ['name'] })
      expect((await store.undelete(both.id)).events).toBe(1)
      expect((await store.undelete(again.id)).events).toBe(1)
    })

    test('leaves events without payload and metadata alone', async () => {
      await store.append([
        { entity: 'd', fact: 'f' },
        { entity: 'd', fact: 'f', payload: '' },
        { entity: 'd', fact: 'f', metadata: {} },
      ])
      const { id, events } = await store.redact('d')
      expect(events).toBe(2)
      const marks = (await store.stream('d').toArray()).map(({ redacted }) => redacted)
      expect(marks).toEqual([false, true, true])
      expect((await store.undelete(id)).events).toBe(2)
    })

    test('refuses an empty list of members', async () => {
      await rejectedArgument(() => store.redact('a', { members: [] }), 'options.members')
    })
  })

  test('verifyLinks() tells gaps and redacted events from broken links', async () => {
    await store.append({ entity: 'a', fact: 'f3', payload: 'secret' })
    await store.delete({ entity: 'a', fact: 'f1' })
    await store.redact({ fact: 'f3' })
    const exported = JSON.stringify(await store.stream('a').toArray())
    const report = { ok: false, events: 3, entities: 1, broken: [], gaps: 1, redacted: 1 }
    expect(await verifyLinks(store.stream('a'))).toEqual(report)
    expect(await verifyLinks(JSON.parse(exported))).toEqual(report)
    expect((await store.verify()).ok).toBe(true)
  })
})

test('no saved state brings deleted events back', async () => {
  const store = await openStore(temporaryFolder())
  await store.append([...eventsOf('a', 300), ...eventsOf('b', 300)])
  const count = {
    name: 'count',
    revision: 1,
    initial: () => 0,
    apply: (count: number) => count + 1,
  }
  const over = [{ fact: ['f1', 'f2'] }]
  const loaded = async () => [
    (await store.load(count, 'a')).state,
    (await store.load(count, 'b')).state,
    (await store.load(count, over)).state,
  ]
  expect(await loaded()).toEqual([300, 300, 4])
  await store.snapshots.save('a', { version: 9, state: 'ten', name: 'mine' })
  await store.snapshots.save('b', { version: 9, state: 'ten', name: 'mine' })
  const { id } = await store.delete('a')
  expect(await loaded()).toEqual([0, 300, 2])
  expect(await store.snapshots.load('a', { name: 'mine' })).toBeUndefined()
  expect(await store.snapshots.load('b', { name: 'mine' })).toMatchObject({ state: 'ten' })
  await store.undelete(id)
  expect(await loaded()).toEqual([300, 300, 4])
  expect(await store.snapshots.load('a', { name: 'mine' })).toMatchObject({ state: 'ten' })
})

test('a reader elsewhere does not give a state that it has kept after its events were deleted', async () => {
  const folder = await temporaryFolder()
  const writer = await openStore(folder)
  const reader = await openStore(folder, { readOnly: true })
  const names = {
    name: 'names',
    revision: 1,
    initial: (): readonly string[] => [],
    apply: (all: readonly string[], event: { fact: string }) => [...all, event.fact],
  }
  for (const entity of ['a', 'b', 'c']) {
    await writer.append(eventsOf(entity, 3))
    expect((await reader.load(names, entity)).state).toHaveLength(3)
    await writer.delete(entity)
    expect((await reader.load(names, entity)).state).toEqual([])
  }
})

test('a read-only store sees deletions of its writer, and makes none', async () => {
  const folder = temporaryFolder()
  const store = await openStore(folder)
  await store.append([...eventsOf('a', 2), ...eventsOf('b', 2)])
  const reader = await openStore(folder, { readOnly: true })
  expect(await reader.version('a')).toBe(1)
  await store.delete('a')
  expect(await reader.version('a')).toBe(-1)
  expect(positions(await reader.all().toArray())).toEqual([2, 3])
  await expect(reader.delete('b')).rejects.toMatchObject({ code: 'ERR_READ_ONLY' })
})

test('a range of clocks without bounds does not delete everything', async () => {
  const store = await openStore(temporaryFolder())
  await store.append({ entity: 'a', fact: 'f' })
  await expect(store.delete({ clock: {} })).rejects.toThrow(/every event/)
  expect(await store.query({ clock: {} }).count()).toBe(1)
})
