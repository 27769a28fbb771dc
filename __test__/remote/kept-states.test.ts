// Commands keep their states, guess that these are current, and decide on pending events. No result may show that.

import { AsyncLocalStorage } from 'node:async_hooks'
import { randomUUID } from 'node:crypto'
import { join } from 'node:path'
import { beforeEach, describe, expect, test, vi } from 'vitest'
import { z } from 'zod'
import type { Fold, RecordedEvent, Store } from '../../index.js'
import { contextOf } from '../../src/store.js'
import { setAndRelease } from '../helpers/retention.js'
import { openStore, temporaryFolder } from '../helpers/stores.js'
import { relayTo } from '../helpers/test-relay.js'
import { lengthenTurns } from '../helpers/timeouts.js'
import { eventually, replaceFile, served } from '../server/servers.js'
import { MODES } from './modes.js'
import { connected } from './processes.js'

vi.setConfig({ testTimeout: 120_000 })

type List = { all: unknown[] }
const numberOf = ({ payload }: RecordedEvent) => (payload as { n?: number } | undefined)?.n ?? null
const list: Fold<List> = {
  name: 'list',
  revision: 1,
  initial: () => ({ all: [] }),
  apply: ({ all }, event) => void all.push(numberOf(event)),
}
const added = (n: unknown) => ({ fact: 'added', payload: { n } })
const next = ({ all }: List) => added(all.length)
const upTo = (length: number) => Array.from({ length }, (_, nth) => nth)
const together = <T>(count: number, call: (nth: number) => Promise<T>) =>
  Promise.all(upTo(count).map(call))

/** With `next`, this shows that each event was decided on all before it. */
async function expectCounted(store: Store, count: number): Promise<void> {
  await store.sync()
  expect((await store.stream('a').toArray()).map(numberOf)).toEqual(upTo(count))
}

describe.each(Object.entries(MODES))('%s', (mode, create) => {
  let [own, other] = [] as unknown as [Store, Store]
  const add = async (count: number, fold = list) => {
    for (const _ of upTo(count)) await own.execute(fold, 'a', next)
  }

  describe('a command', () => {
    beforeEach(async () => {
      const open = await create()
      ;[own, other] = [await open(), await open()]
    })

    test('applies only its own events', async () => {
      const fold = { ...list, facts: ['added'], apply: vi.fn(list.apply) }
      await add(20, fold)
      await eventually(async () => {
        fold.apply.mockClear()
        await own.execute(fold, 'a', (state) => [next(state), { fact: 'viewed' }])
        expect(fold.apply).toHaveBeenCalledTimes(1)
      })
    })

    test.each([3, 60])(
      'stores nothing on %i events after a deletion, undeletion or redaction',
      async (count) => {
        const seen = async () => {
          await own.execute(list, 'a', ({ all }) => ({ fact: 'saw', metadata: all.slice(0, 2) }))
          return (await own.latest('a'))?.metadata
        }
        await add(count)
        const { id } = await other.delete({ entity: 'a', payload: { n: 0 } })
        expect(await seen()).toEqual([1, 2])
        await other.undelete(id as string)
        expect(await seen()).toEqual([0, 1])
        await other.redact('a')
        expect(await seen()).toEqual([null, null])
      },
    )

    test('refuses, fails or does nothing only on the current state', async () => {
      const wrongs = [() => expect.fail('outdated'), () => [], () => added(Number.NaN)]
      for (const [round, wrong] of wrongs.entries()) {
        await add(3)
        await other.append({ entity: 'a', ...added(5 * round + 3) })
        await own.execute(list, 'a', (state) =>
          state.all.length % 5 === 3 ? wrong() : next(state),
        )
      }
      await add(3)
      await expectCounted(own, 18)
      const refuse = vi.fn(() => expect.fail('refused'))
      await expect(own.execute(list, 'a', refuse)).rejects.toThrow('refused')
      expect(refuse).toHaveBeenCalledTimes(1)
      await other.redact('a')
      expect((await own.execute(list, 'a', () => [])).state.all).toEqual(Array(18).fill(null))
    })

    test('with one attempt decides once, and only on stored events', async () => {
      lengthenTurns()
      await add(3)
      await other.append({ entity: 'a', ...added(3) })
      const decide = vi.fn(async (state: List, version: number) => {
        expect(await own.version('a')).toBe(version)
        return next(state)
      })
      await together(5, () => own.execute(list, 'a', decide, { attempts: 1 }))
      expect(decide).toHaveBeenCalledTimes(5)
      await expectCounted(own, 9)
    })

    test('conflicts with a deletion of its input during decide, and with no other', async () => {
      const fold = { ...list, facts: ['added'] }
      const during = (over: unknown, remove: () => Promise<unknown>) =>
        own.execute(
          fold,
          over as string,
          async () => {
            await remove()
            return { entity: 'a', ...added(9) }
          },
          { attempts: 1 },
        )
      await own.append([
        { entity: 'a', fact: 'viewed' },
        { entity: 'b', ...added(7) },
      ])
      await add(4)
      const query = [{ payload: { n: 1 } }]
      await during('a', () => other.delete([{ fact: 'viewed' }, { entity: 'b' }]))
      await during(query, () => other.redact({ payload: { n: 2 } }))
      await expect(during(query, () => other.redact(query))).rejects.toMatchObject({
        code: 'ERR_CONDITION_FAILED',
        written: false,
      })
      await expect(during('a', () => other.delete({ payload: { n: 3 } }))).rejects.toMatchObject({
        code: 'ERR_WRONG_EXPECTED_VERSION',
        entity: 'a',
      })
      // Repeating a redaction changes nothing, so the second attempt succeeds.
      await own.execute(list, 'a', () => own.redact('a').then(() => added(0)))
    })

    test('is not affected by what decide or a caller did to an earlier state', async () => {
      const first = await own.execute(list, 'a', next)
      first.state.all.push('caller')
      const second = await own.execute(list, 'a', ({ all }) => added(all.push('decide') - 1))
      expect((await own.execute(list, 'a', next)).state.all).toEqual([0, 1, 2])
      expect(second.state.all).toEqual([0, 1])
    })

    test.each([3, 60])('notices that some of its %i events have expired', async (count) => {
      await add(count)
      await setAndRelease(other, { name: 'few', match: {}, maxCount: 1 })
      await expect(own.execute(list, 'a', next)).rejects.toMatchObject({
        code: 'ERR_HISTORY_HIDDEN',
      })
      await own.execute(list, 'a', next, { partial: true })
      await expect(own.execute(list, 'a', next)).rejects.toMatchObject({
        code: 'ERR_HISTORY_HIDDEN',
      })
    })

    test('uses a snapshot that a program has saved, until that is deleted', async () => {
      await add(3)
      await other.snapshots.save('a', { name: 'list', version: 2, state: { all: ['fixed'] } })
      if (mode === 'nodes') await own.sync()
      expect((await own.execute(list, 'a', next)).state.all).toEqual(['fixed', 1])
      await add(2)
      await other.snapshots.delete('a')
      if (mode === 'nodes') await own.sync()
      expect((await own.execute(list, 'a', next)).state.all).toEqual([0, 1, 2, 1, 2, 3, 6])
    })

    test('does not bring back a snapshot that a program has deleted', async () => {
      const fold = { ...list, snapshotEvery: 2 }
      await add(1, fold)
      await own.snapshots.save('a', { name: 'list', version: 0, state: { all: ['wrong'] } })
      await add(2, fold)
      await other.sync()
      await other.snapshots.delete('a', { name: 'list' })
      await own.sync()
      await add(1, fold)
      await other.sync()
      expect((await other.load(fold, 'a')).state.all).toEqual(upTo(4))
    })

    test('with one attempt succeeds although its events expire during decide', async () => {
      await add(5)
      const decide = async (state: List) => {
        await other.retention.set({ name: 'few', match: { entity: 'a' }, maxCount: 2 })
        return next(state)
      }
      expect((await own.execute(list, 'a', decide, { attempts: 1 })).state.all).toEqual(upTo(6))
    })

    test('returns the right state if its own events expire before its receipt arrives', async () => {
      await add(2)
      const { queue } = contextOf(own, 'test')
      const append = queue.append.bind(queue)
      vi.spyOn(queue, 'append').mockImplementationOnce(async (...given) => {
        const receipt = await append(...given)
        await other.snapshots.save('a', { name: 'list', version: 3, state: { all: upTo(4) } })
        await other.retention.set({ name: 'old', match: {}, behindSnapshot: 'list' })
        await own.sync()
        return receipt
      })
      expect((await own.execute(list, 'a', () => [added(2), added(3)])).state.all).toEqual(upTo(4))
    })

    test('that is repeated does not decide again', async () => {
      lengthenTurns()
      const [id, decide] = [randomUUID(), vi.fn(next)]
      await add(2)
      const all = await together(3, () => own.execute(list, 'a', decide, { id }))
      all.push(await other.execute(list, 'a', decide, { id }))
      expect(all.map(({ receipt }) => receipt?.duplicate)).toEqual([false, true, true, true])
      expect(decide).toHaveBeenCalledTimes(1)
    })

    test('among concurrent ones gets its own state, receipt, error and async context', async () => {
      lengthenTurns()
      const storage = new AsyncLocalStorage()
      const odd = [
        () => expect.fail('refused'),
        () => [],
        () => added(Number.NaN),
        () => ({ fact: 'x'.repeat(300) }),
      ]
      const plans = upTo(90).map((nth) => (nth % 4 === 3 ? (nth >> 2) % odd.length : -1))
      const results = await together(90, (nth) => {
        const decide = (state: List) => {
          expect(storage.getStore()).toBe(nth)
          return (odd[plans[nth] as number] ?? next)(state)
        }
        const options = nth % 3 === 0 ? { id: randomUUID() } : {}
        return storage.run(nth, () =>
          own.execute(list, 'a', decide, options).catch((error) => error),
        )
      })
      let version = -1
      for (const [nth, plan] of plans.entries()) {
        const receipt =
          plan < 0 ? { position: ++version, lastVersion: version, count: 1 } : undefined
        const errors = [
          { message: 'refused' },
          undefined,
          { code: 'ERR_INVALID_ARGUMENT' },
          { code: 'ERR_LIMIT_EXCEEDED' },
        ]
        expect(results[nth]).toMatchObject(
          errors[plan] ?? { state: { all: upTo(version + 1) }, version, receipt },
        )
      }
      await expectCounted(own, version + 1)
    })

    test('never depends on pending events whose append conflicts or is a duplicate', async () => {
      const ids = upTo(60).map(() => randomUUID())
      const decide = ({ all }: List) => ({ ...added(randomUUID()), metadata: all.at(-1) ?? null })
      await together(120, (nth) =>
        (nth % 2 ? own : other).execute(
          list,
          'a',
          decide,
          nth % 6 < 2 ? { id: ids[nth >> 1] } : {},
        ),
      )
      await own.sync()
      const events = await own.stream('a').toArray()
      expect(events.map(({ metadata }) => metadata)).toEqual([
        null,
        ...events.slice(0, 99).map(numberOf),
      ])
    })

    test('sees the stored ids, even if its fold catches errors', async () => {
      const ids: Fold<string> = {
        name: 'ids',
        revision: 1,
        initial: () => '',
        apply(_, event) {
          try {
            return event.id
          } catch {
            return 'unknown'
          }
        },
      }
      await together(10, () => own.execute(ids, 'a', added))
      const events = await own.stream('a').toArray()
      expect(events.map(numberOf)).toEqual(['', ...events.slice(0, -1).map(({ id }) => id)])
    })

    test('sees the stored versions after the newest event was deleted', async () => {
      await add(3)
      await own.delete({ payload: { n: 2 } })
      await together(4, () => own.execute(list, 'a', (_, version) => added(version)))
      expect((await own.stream('a').toArray()).map(numberOf)).toEqual([0, 1, 1, 3, 4, 5])
    })

    test('still saves snapshots among concurrent ones', async () => {
      lengthenTurns()
      const often = { ...list, snapshotEvery: 5 }
      await together(12, () => own.execute(often, 'a', next))
      await eventually(async () =>
        expect(await own.snapshots.load('a', { name: 'list' })).toMatchObject({
          version: 9,
          state: { all: upTo(10) },
        }),
      )
    })

    test('is stored exactly if it succeeds, when the store closes', async () => {
      const { path } = contextOf(own, 'test')
      const decide = (state: List) => {
        if (state.all.length === 20) setImmediate(() => own.close())
        return next(state)
      }
      const results = await Promise.allSettled(upTo(400).map(() => own.execute(list, 'a', decide)))
      await own.close()
      const failed = results.filter((one) => one.status === 'rejected')
      for (const { reason } of failed)
        expect(reason).toMatchObject({ code: 'ERR_CLOSED', written: false })
      await expectCounted(
        own === other ? await openStore(path as string) : other,
        400 - failed.length,
      )
    })
  })

  test('pending events have passed the schemas and upcast', async () => {
    lengthenTurns()
    const schemas = { added: z.object({ n: z.number().transform((n) => n + 1) }) }
    const apply = (event: RecordedEvent) => ({ n: 2 * (numberOf(event) as number) })
    const store = await (await create())({ schemas, upcast: { writes: 'all', apply } })
    const results = await together(4, () =>
      store.execute(list, 'a', ({ all }) => added(all.at(-1) ?? 0)),
    )
    expect(results.at(-1)?.state.all).toEqual([2, 6, 14, 30])
  })
})

test.each([
  ['a symbol', () => ({}), Symbol('seen'), true],
  ['a member that is not enumerable', () => ({}), 'seen', false],
  ['a named member of an array', () => [], 'seen', true],
])('a state with %s is neither shared nor incomplete', async (_, create, key, enumerable) => {
  const store = await openStore(temporaryFolder(), { durability: 'none' })
  const fold: Fold<{ part?: Record<PropertyKey, number[]> }> = {
    name: 'hidden',
    revision: 1,
    initial: () => ({}),
    apply(state, { version }) {
      state.part ??= Object.defineProperty(create() as never, key, { value: [], enumerable })
      state.part[key]?.push(version)
    },
  }
  for (const nth of upTo(3)) {
    const { state } = await store.execute(fold, 'a', () => added(nth))
    expect(state.part?.[key]?.splice(0)).toEqual(upTo(nth + 1))
  }
})

test('states with class instances or getters stay right', async () => {
  class Count {
    n = 0
  }
  const withGetter = () => ({
    n: 0,
    get copy() {
      return this.n
    },
  })
  for (const make of [() => new Count(), withGetter]) {
    const store = await openStore(temporaryFolder(), { durability: 'none' })
    const fold: Fold<{ count?: { n: number; copy?: number } }> = {
      name: 'odd',
      revision: 1,
      initial: () => ({}),
      apply(state) {
        state.count ??= make()
        state.count.n++
      },
    }
    const results = await together(6, () =>
      store.execute(fold, 'a', ({ count }) => added(count?.copy ?? count?.n ?? 0)),
    )
    for (const { state } of results) expect(state.count).toBeInstanceOf(make().constructor)
    await expectCounted(store, 6)
  }
})

test("no decision stands on a payload that the server's schema has changed", async () => {
  const schemas = replaceFile(
    join(temporaryFolder(), 'schemas.mjs'),
    `const validate = ({ n }) => ({ value: { n: Math.floor(n) } })
    export default { added: { '~standard': { version: 1, vendor: 'test', validate } } }`,
  )
  const store = await openStore(temporaryFolder(), { durability: 'none' })
  const { url, token } = await store.serve({ host: '127.0.0.1', port: 0, schemas })
  for (const refuses of [false, true]) {
    const client = await connected(url, { token })
    const decide = ({ all }: List) =>
      refuses && !all.every(Number.isInteger) ? [] : added(((all.at(-1) as number) ?? -1) + 1.5)
    await together(10, () => client.execute(list, 'a', decide))
  }
  await expectCounted(store, 20)
})

test('each command is stored once although connections are cut', async () => {
  const { port, token, store } = await served()
  const relay = await relayTo(port)
  const client = await connected(relay.url, { token })
  await together(6, async (caller) => {
    for (const nth of upTo(20)) {
      const left = relay.passages.at(-1)?.left
      if (left && caller === 0 && nth % 3 === 1) left[nth % 2 ? 'up' : 'down'] = 20 * nth
      await client.execute(list, 'a', next, caller % 2 ? { id: randomUUID() } : {})
    }
  })
  expect(relay.passages.length).toBeGreaterThan(2)
  await expectCounted(store, 120)
})

test('a pending event has the fields of the stored one', async () => {
  const store = await openStore(temporaryFolder(), { durability: 'none' })
  const events = [
    {
      fact: 'é',
      scope: 'a/b',
      clock: new Date(5),
      tags: ['😀', 'b', '\uffee', 'b'],
      metadata: { at: new URL('https://example.org') },
      payload: [null],
    },
    { fact: 'text', payload: '\ufeffü' },
    { fact: 'bare' },
  ]
  await eventually(async () => {
    const [applied, name] = [[] as unknown[], randomUUID()]
    const fold: Fold<number> = {
      name: 'fields',
      revision: 1,
      initial: () => 0,
      apply: (_, { entity, version, fact, scope, tags, metadata, payload, redacted, erased }) =>
        applied.push([entity, version, fact, scope, tags, metadata, payload, redacted, erased]),
    }
    await together(2, (nth) => store.execute(fold, name, () => (nth === 0 ? events : [])))
    await store.load({ ...fold, name: 'stored' }, name)
    expect(applied.slice(3)).toEqual(applied.slice(0, 3))
  })
})
