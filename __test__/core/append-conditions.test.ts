import { randomUUID } from 'node:crypto'
import { describe, expect, test } from 'vitest'
import { rejected, rejectedArgument } from '../helpers/refusals.js'
import { eventsOf, onEachBackend, positions, testWithFiles } from '../helpers/stores.js'

onEachBackend((make) => {
  describe('expected versions', () => {
    const one = { entity: 'a', fact: 'f' }

    test.each(['any', 'none', 'exists', -1, 0, 1, 5] as const)('%s', async (expected) => {
      for (let version = -1; version <= 1; version++) {
        const store = await make()
        if (version >= 0) await store.append(eventsOf('a', version + 1))
        const holds =
          expected === 'any' ||
          (expected === 'exists'
            ? version >= 0
            : expected === 'none' || expected === -1
              ? version === -1
              : version === expected)
        const forms = [
          () => store.append(one, { expect: expected }),
          () => store.append(one, { expect: { a: expected } }),
          () => store.append({ ...one, expect: expected }),
        ]
        const form = forms[version + 1] as () => Promise<unknown>
        if (holds) await form()
        else {
          await rejected(form, 'ERR_WRONG_EXPECTED_VERSION', {
            entity: 'a',
            expected: expected === -1 ? 'none' : expected,
            actual: version,
            index: form === forms[2] ? 0 : undefined,
          })
        }
        expect(await store.version('a')).toBe(holds ? version + 1 : version)
      }
    })

    test('as the version of an entity without events are none', async () => {
      const store = await make()
      await store.append(one, { expect: await store.version('a') })
      await store.append(one, { expect: await store.version('a') })
      expect(await store.version('a')).toBe(1)
    })

    test('on an event count the events of the append before it', async () => {
      const store = await make()
      await store.append([
        { entity: 'a', fact: 'f', expect: 'none' },
        { entity: 'b', fact: 'f' },
        { entity: 'a', fact: 'f', expect: 0 },
        { entity: 'b', fact: 'f', expect: 'exists' },
      ])
      await rejected(
        () =>
          store.append([
            { entity: 'a', fact: 'f', expect: 1 },
            { entity: 'a', fact: 'f', expect: 1 },
          ]),
        'ERR_WRONG_EXPECTED_VERSION',
        { entity: 'a', expected: 1, actual: 2, index: 1 },
      )
    })

    test('by entity may name entities that the append does not write', async () => {
      const store = await make()
      await store.append({ entity: 'quota', fact: 'set' })
      await store.append(one, { expect: { quota: 0, a: 'none', other: 'none' } })
      await rejected(
        () => store.append(one, { expect: { quota: 1 } }),
        'ERR_WRONG_EXPECTED_VERSION',
        {
          entity: 'quota',
          expected: 1,
          actual: 0,
        },
      )
    })

    test('as one option for several entities are refused', async () => {
      const store = await make()
      await rejected(
        () => store.append([...eventsOf('a', 1), ...eventsOf('b', 1)], { expect: 'none' }),
        'ERR_INVALID_ARGUMENT',
      )
      await store.append(eventsOf('a', 2), { expect: 'none' })
    })

    test('are checked against appends in flight too', async () => {
      const store = await make()
      const results = await Promise.allSettled(
        Array.from({ length: 20 }, () => store.append(one, { expect: 'none' })),
      )
      expect(results.filter(({ status }) => status === 'fulfilled')).toHaveLength(1)
      expect(results[0]?.status).toBe('fulfilled')
      expect(await store.version('a')).toBe(0)
    })
  })

  describe('event ids', () => {
    const withIds = (entity: string, ids: readonly string[]) =>
      ids.map((id) => ({ entity, fact: 'f', id }))

    test('are made if left out: UUIDs of version 7, in order', async () => {
      const store = await make()
      await store.append(eventsOf('a', 3))
      const ids = (await store.all().toArray()).map(({ id }) => id)
      for (const id of ids)
        expect(id).toMatch(/^[\da-f]{8}-[\da-f]{4}-7[\da-f]{3}-[89ab][\da-f]{3}-[\da-f]{12}$/)
      expect(new Set(ids).size).toBe(3)
    })

    test('are kept, in lower case', async () => {
      const store = await make()
      const id = randomUUID()
      await store.append({ entity: 'a', fact: 'f', id: id.toUpperCase() })
      expect((await store.latest('a'))?.id).toBe(id)
    })

    testWithFiles('appended again give the original receipt, and nothing is written', async () => {
      const store = await make()
      const events = [
        ...withIds('a', [randomUUID(), randomUUID()]),
        ...withIds('b', [randomUUID()]),
      ]
      const original = await store.append(events, { expect: { a: 'none' } })
      await store.append(eventsOf('a', 5))
      const again = await store.append(events, { expect: { a: 'none' } })
      expect(again).toEqual({ ...original, duplicate: true })
      expect(store.appendSync(events)).toEqual({ ...original, duplicate: true })
      expect(await store.head()).toBe(7)
    })

    test('are compared before the expected version', async () => {
      const store = await make()
      const id = randomUUID()
      await store.append({ entity: 'a', fact: 'f', id, payload: 1 })
      const again = await store.append({ entity: 'a', fact: 'f', id, payload: 1, expect: 9 })
      expect(again.duplicate).toBe(true)
      expect((await store.latest('a'))?.payload).toBe(1)
    })

    test('of which only some are stored, or in another order, conflict', async () => {
      const store = await make()
      const [x, y, z] = [randomUUID(), randomUUID(), randomUUID()]
      await store.append(withIds('a', [x, y]))
      for (const ids of [
        [x, z],
        [z, y],
        [y, x],
        [x, y, z],
        [z, x],
      ]) {
        await rejected(() => store.append(withIds('a', ids)), 'ERR_ID_CONFLICT', { entity: 'a' })
      }
      expect(await store.head()).toBe(1)
    })

    test('stored by two appends at consecutive positions are a retry of both together', async () => {
      const store = await make()
      const [x, y] = [randomUUID(), randomUUID()]
      await store.append(withIds('a', [x]))
      await store.append(withIds('a', [y]))
      expect(await store.append(withIds('a', [x, y]))).toMatchObject({
        duplicate: true,
        position: 0,
        lastPosition: 1,
      })
    })

    test('with another event between them conflict', async () => {
      const store = await make()
      const [x, y] = [randomUUID(), randomUUID()]
      await store.append(withIds('a', [x]))
      await store.append(eventsOf('b', 1))
      await store.append(withIds('a', [y]))
      await rejected(() => store.append(withIds('a', [x, y])), 'ERR_ID_CONFLICT')
    })

    test('belong to an entity, so the same id in another one is another event', async () => {
      const store = await make()
      const id = randomUUID()
      await store.append({ entity: 'a', fact: 'f', id })
      expect(await store.append({ entity: 'b', fact: 'f', id })).toMatchObject({
        duplicate: false,
        position: 1,
      })
    })

    test('twice in one append are refused', async () => {
      const store = await make()
      const id = randomUUID()
      const events = withIds('a', [id, id])
      await rejectedArgument(() => store.append(events), 'events[1].id')
      expect(await store.head()).toBe(-1)
    })

    test('retried while the first try is in flight are its duplicate', async () => {
      const store = await make()
      const event = { entity: 'a', fact: 'f', id: randomUUID() }
      const [first, second] = await Promise.all([store.append(event), store.append(event)])
      expect(second).toEqual({ ...first, duplicate: true })
    })

    test('are judged before expectations and conditions', async () => {
      const store = await make()
      const event = { entity: 'a', fact: 'f', id: randomUUID() }
      await store.append(event)
      const options = { expect: 'none' as const, unless: { match: { entity: 'a' } } }
      expect((await store.append(event, options)).duplicate).toBe(true)
      const other = { ...event, id: randomUUID() }
      await rejected(() => store.append(other, options), 'ERR_WRONG_EXPECTED_VERSION')
    })
  })

  describe('append conditions', () => {
    test('fail with the first conflicting position and their place', async () => {
      const store = await make()
      await store.append([
        { entity: 'a', fact: 'f', tags: ['email:x'] },
        { entity: 'b', fact: 'g', scope: 'org:acme/eng' },
        { entity: 'b', fact: 'g', scope: 'org:acme2' },
      ])
      const event = { entity: 'c', fact: 'f' }
      const conflict = (unless: object, position: number, index = 0) =>
        rejected(() => store.append(event, { unless: unless as never }), 'ERR_CONDITION_FAILED', {
          position,
          index,
        })
      await conflict({ match: { tags: { all: ['email:x'] } } }, 0)
      await conflict({ match: { entity: 'b' } }, 1)
      await conflict({ match: { entity: 'b' }, after: 1 }, 2)
      await conflict({ match: { scope: 'org:acme/*' }, after: -1 }, 1)
      await conflict({ match: [{ fact: 'none' }, { fact: 'g' }] }, 1)
      await conflict({ match: {} }, 0)
      await conflict([{ match: { entity: 'c' } }, { match: { entity: 'a' } }], 0, 1)
      await conflict({ match: store.query().fact('g') }, 1)
      expect(await store.head()).toBe(2)
      await store.append(event, { unless: { match: { entity: 'b' }, after: 2 } })
      await store.append(event, { unless: { match: [] } })
      await store.append(event, { unless: [{ match: { fact: [] } }, { match: { entity: 'zzz' } }] })
      expect(await store.head()).toBe(5)
    })

    test('are checked against appends in flight too', async () => {
      const store = await make()
      const results = await Promise.allSettled(
        Array.from({ length: 10 }, (_, i) =>
          store.append(
            { entity: `user:${i}`, fact: 'registered', tags: ['email:x'] },
            { unless: { match: { tags: { all: ['email:x'] } } } },
          ),
        ),
      )
      expect(results.map(({ status }) => status)).toEqual([
        'fulfilled',
        ...Array(9).fill('rejected'),
      ])
    })

    test('of a boundary hold until the answer changes', async () => {
      const store = await make()
      const query = store.query({ tags: { all: ['email:x'] } })
      const { events, head, unless } = await query.boundary()
      expect({ events, head }).toEqual({ events: [], head: -1 })
      await store.append({ entity: 'other', fact: 'f' }, { unless })
      await store.append({ entity: 'user:1', fact: 'f', tags: ['email:x'] }, { unless })
      await rejected(
        () => store.append({ entity: 'user:2', fact: 'f', tags: ['email:x'] }, { unless }),
        'ERR_CONDITION_FAILED',
        { position: 1 },
      )
      const next = await query.boundary()
      expect(positions(next.events)).toEqual([1])
      expect(next.head).toBe(1)
      await store.append(
        { entity: 'user:1', fact: 'g', tags: ['email:x'] },
        { unless: next.unless },
      )
    })

    test('with a window are refused', async () => {
      const store = await make()
      for (const query of [
        store.query().limit(5),
        store.query().after(3),
        store.query({}, { asOf: 1 }),
      ]) {
        await rejectedArgument(
          () => store.append([], { unless: { match: query } }),
          'options.unless.match',
        )
      }
      await store.append([], { unless: { match: store.query().orderBy('clock').entity('a') } })
    })
  })
})
