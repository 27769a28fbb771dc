// Read models beside retention rules: what a rule hides, their saved states have.

import { beforeEach, describe, expect, test, vi } from 'vitest'
import { type Fold, manualTime, type RecordedEvent, Store } from '../../index.js'
import { retentionRules } from '../../src/deletion/retention/retention.js'
import { contextOf } from '../../src/store.js'
import { filesWith } from '../cluster/nodes.js'
import { holdMessages } from '../helpers/retention.js'
import {
  embeddedContextOf,
  eventsOf,
  openStore,
  temporaryFolder,
  testOfWriter,
  testWithFiles,
} from '../helpers/stores.js'
import { allowWarnings } from '../helpers/warnings.js'

const DAY_MS = 24 * 3_600_000

interface Count {
  events: number
}

const count: Fold<Count> = {
  name: 'count',
  revision: 1,
  initial: () => ({ events: 0 }),
  apply: (state) => void state.events++,
}
const last = { name: 'last', match: { entity: 'a' }, maxCount: 1 }

let path: string
let store: Store
beforeEach(async () => {
  path = temporaryFolder()
  store = await openStore(path, { durability: 'none' })
  await store.append([...eventsOf('a', 4), ...eventsOf('b', 2)])
})

async function reopen(): Promise<void> {
  await store.close()
  store = await openStore(path, { durability: 'none' })
}

const seen = (of = store) => of.query({ entity: 'a' }).count()

describe('before a rule hides events', () => {
  testWithFiles('a read model that runs has them, and is saved', async () => {
    const running = store.project(count)
    const unnamed = store.project({ ...count, name: undefined })
    await store.retention.set(last)
    expect(await seen()).toBe(1)
    expect([await running.upTo(), await unnamed.upTo()]).toEqual([{ events: 6 }, { events: 6 }])
    // Another process opens what is on the disk now.
    const copy = temporaryFolder()
    await store.backup(copy)
    const other = await openStore(copy)
    expect(await other.project(count).upTo()).toEqual({ events: 6 })
  })

  testOfWriter('one that does not run at the moment goes on from its saved state', async () => {
    await store.project(count).upTo()
    await reopen()
    await store.append(eventsOf('a', 3))
    await store.retention.set(last)
    expect(await seen()).toBe(3)
    expect(await store.project(count).upTo()).toEqual({ events: 9 })
    retentionRules(embeddedContextOf(store)).begin(0)
    await expect.poll(() => seen(), { timeout: 20_000 }).toBe(1)
    await reopen()
    expect(await store.project(count).upTo()).toEqual({ events: 9 })
  })

  test('one whose events it has deleted meanwhile is saved without them', async () => {
    const running = store.project(count)
    expect(await running.upTo()).toEqual({ events: 6 })
    await store.delete('b')
    await store.retention.set(last)
    expect(await seen()).toBe(1)
    expect(await running.upTo()).toEqual({ events: 4 })
    await reopen()
    expect(await store.project(count).upTo()).toEqual({ events: 4 })
  })

  test('a state of several parts is saved, and goes with the read model', {
    tags: 'slow',
  }, async () => {
    const large: Fold<string[]> = {
      name: 'large',
      revision: 1,
      initial: () => [],
      apply: (all, { entity }) => void all.push(entity.repeat(9 << 20)),
    }
    const model = () => store.project(large, { entity: 'a' })
    expect(await model().upTo()).toHaveLength(4)
    // A rule spares the events if saving takes over 5 seconds, as it can on a busy machine.
    const applyRule = async () => {
      // Setting a rule that is there already does not apply it.
      await store.retention.delete(last.name)
      await store.retention.set(last)
      return seen()
    }
    await expect.poll(applyRule, { timeout: 25_000 }).toBe(1)
    await reopen()
    expect((await model().upTo()).map(({ length }) => length)).toEqual(Array(4).fill(9 << 20))
  })
})

describe('a rule waits, and problems() says why,', () => {
  const waits = () => store.retention.set(last).then(() => holdMessages(store))

  test('while a state cannot be saved', async () => {
    allowWarnings('NO_SNAPSHOT')
    class Money {
      cents = 1
    }
    const sums: Fold<{ last?: Money }> = {
      name: 'money',
      revision: 1,
      initial: () => ({}),
      apply: () => ({ last: new Money() }),
    }
    const running = store.project(sums)
    await running.upTo()
    expect(await waits()).toEqual([
      expect.stringMatching(/rule 'last' keeps .* projection 'money' .* instance of Money/),
    ])
    expect(await seen()).toBe(4)
    expect(running.state.last).toBeInstanceOf(Money)
  })

  test('while apply() fails', async () => {
    let isBroken = true
    const fold: Fold<Count> = {
      ...count,
      apply: (state, { fact }: RecordedEvent) => {
        if (isBroken && fact === 'f3') throw new Error('no connection')
        state.events++
      },
    }
    await expect(store.project(fold).upTo()).rejects.toThrow('no connection')
    expect(await waits()).toEqual([
      expect.stringMatching(/'count' has not saved them: .*no connection/),
    ])
    expect(await seen()).toBe(4)
    isBroken = false
    expect(await store.project(fold).upTo()).toEqual({ events: 6 })
  })
})

test('a stopped projection that a legal deadline has passed is told what it lacks', async () => {
  const time = manualTime(new Date('2026-01-01'))
  const aging = await Store.memory({ time })
  await aging.append(eventsOf('a', 4))
  const first = aging.project(count)
  await first.upTo()
  await first.close()
  await aging.append(eventsOf('a', 4))
  await time.advance(2 * DAY_MS)
  await aging.append(eventsOf('a', 1))
  await aging.retention.set({ name: 'law', match: {}, maxAgeMs: DAY_MS, legalDeadline: true })
  expect(await seen(aging)).toBe(1)
  const lacking = { code: 'ERR_HISTORY_HIDDEN', entity: 'a', version: 7 }
  await expect(aging.project(count).upTo()).rejects.toMatchObject(lacking)
  const next = aging.project(count, undefined, { partial: true })
  expect(await next.upTo()).toEqual({ events: 5 })
  await next.close()
  expect(await aging.project(count).upTo()).toEqual({ events: 5 })
  await aging.close()
})

describe('a saved state that alone has hidden events, and is of no use any more,', () => {
  const lost = { code: 'ERR_HISTORY_HIDDEN', entity: 'a', version: 2 }
  beforeEach(async () => {
    await store.project(count).upTo()
    await store.retention.set(last)
    await reopen()
  })

  test('is missed when the revision was raised, unless there is an upgrade', async () => {
    const next = { ...count, revision: 2 }
    await expect(store.project(next).upTo()).rejects.toMatchObject(lost)
    await expect(store.load(next, store.query())).rejects.toMatchObject(lost)
    const upgraded = store.project({ ...next, upgrade: (state) => state as Count })
    expect(await upgraded.upTo()).toEqual({ events: 6 })
  })

  test('is missed when an event in it was deleted, until somebody begins anew', async () => {
    await store.delete('b', { partial: true })
    await store.compact()
    await expect(store.project(count).upTo()).rejects.toMatchObject(lost)
    const partial = store.project(count, undefined, { partial: true })
    expect(await partial.upTo()).toEqual({ events: 1 })
    await partial.close()
    await reopen()
    await store.append(eventsOf('a', 1))
    expect(await store.project(count).upTo()).toEqual({ events: 2 })
  })
})

test('another revision begins anew while rules have hidden nothing of the state', async () => {
  await store.project(count, { entity: 'b' }).upTo()
  await store.retention.set(last)
  await reopen()
  const next = { ...count, revision: 2 }
  expect(await store.project(next, { entity: 'b' }).upTo()).toEqual({ events: 2 })
})

test('of states over queries that change with each call, a few are kept', {
  tags: 'slow',
}, async () => {
  const often = { ...count, snapshotEvery: 1 }
  const since = (ms: number) => store.query().since(new Date(ms))
  const saved = async () => {
    let states = 0
    for await (const page of contextOf(store, 'test').state.list('snapshot', ''))
      states += page.length
    return states
  }
  for (let nth = 0; nth < 100; nth++) await store.load(often, since(nth))
  await reopen()
  for (let nth = 0; nth < 10; nth++) await store.load(often, since(1000 + nth))
  await reopen()
  expect(await saved()).toBe(64)
  for (let nth = 0; nth < 20; nth++) {
    const model = store.project(often, since(2000 + nth))
    await model.upTo()
    await model.close()
  }
  await store.compact()
  expect(await saved()).toBe(64)
})

test('a new projection, or one that is saved nowhere, is refused if it lacks events', async () => {
  await store.retention.set(last)
  const reader = await openStore(path, { readOnly: true })
  for (const one of [reader, store])
    await expect(one.project(count).upTo()).rejects.toMatchObject({ code: 'ERR_HISTORY_HIDDEN' })
  expect(await reader.project(count, { entity: 'b' }).upTo()).toEqual({ events: 2 })
})

/** Compacts, and deletes after the saved states were renewed and before the engine begins. */
async function compactAndDelete(): Promise<void> {
  const { addon } = embeddedContextOf(store).session
  const compact = addon.compact.bind(addon)
  vi.spyOn(addon, 'compact').mockImplementationOnce(async (...args) => {
    await store.delete('other')
    return compact(...args)
  })
  await store.compact()
}

testOfWriter('a deletion during a compaction leaves unrelated states valid', async () => {
  const over = [{ fact: eventsOf('a', 4).map(({ fact }) => fact) }]
  await store.append({ entity: 'other', fact: 'other' })
  await store.project(count, over).upTo()
  await store.retention.set(last)
  await compactAndDelete()
  await reopen()
  expect(await store.project(count, over).upTo()).toEqual({ events: 6 })
  expect(await store.compact()).toMatchObject({ events: 1 })
})

testOfWriter('it does not keep an earlier redaction from being purged', async () => {
  await store.append({ entity: 'other', fact: 'other', payload: 'a secret' })
  await store.redact('other')
  await compactAndDelete()
  expect(filesWith(path, 'a secret')).toEqual([])
  expect((await store.verify()).ok).toBe(true)
})
