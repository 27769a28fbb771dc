// Retention rules keep the events that consumers, folds, projections and conditions still need.

import { beforeEach, describe, expect, test } from 'vitest'
import { type Fold, manualTime, PermanentError, type RetentionRule, Store } from '../../index.js'
import { rejectedArgument } from '../helpers/refusals.js'
import { holdsOf } from '../helpers/retention.js'
import { openStore, temporaryFolder, testOfWriter } from '../helpers/stores.js'
import { allowWarnings } from '../helpers/warnings.js'

const DAY_MS = 86_400_000
const HIDDEN = { code: 'ERR_HISTORY_HIDDEN' }
const OLD = new Date('2001-01-01')
/** Every event with the clock `OLD` is due by this rule. */
const RULE = { name: 'old', match: {}, maxAgeMs: DAY_MS, ageOf: 'clock' } as const

const count: Fold<number> = { initial: () => 0, apply: (events) => events + 1 }
const old = (entity: string, fact = 'used') => ({ entity, fact, clock: OLD })
const recent = (entity: string, fact = 'used') => ({ entity, fact })

let path: string
let store: Store
beforeEach(async () => {
  path = temporaryFolder()
  store = await openStore(path, { durability: 'none' })
})

async function reopen(options = {}): Promise<void> {
  await store.close()
  store = await openStore(path, options)
}

/** Sets a rule, and returns the positions of the events that are left. */
async function left(rule: Partial<RetentionRule> = {}): Promise<number[]> {
  await store.retention.set({ ...RULE, ...rule })
  return (await store.all().toArray()).map(({ position }) => position)
}

const holds = () => holdsOf(store)

async function onlyHold(): Promise<{ name: string; message: string }> {
  const all = await holds()
  expect(all).toHaveLength(1)
  return all[0] as { name: string; message: string }
}

describe('a consumer', () => {
  const start = (handler = (_: { entity: string }) => {}) =>
    store.consume('mails', { fact: 'requested' }, handler, { from: 'start' })

  test('holds its unread events across a restart, and no others', async () => {
    await store.append(old('mail:0', 'requested'))
    const first = await start()
    await first.upTo()
    await first.close()
    await store.append([old('mail:1', 'requested'), old('mail:1', 'opened')])
    await reopen()
    expect(await left()).toEqual([1])
    expect(await onlyHold()).toMatchObject({
      name: 'mails',
      message: expect.stringContaining("consumers.delete('mails')"),
    })

    const sent: string[] = []
    const second = await start(({ entity }) => void sent.push(entity))
    await second.upTo()
    await second.close()
    expect(sent).toEqual(['mail:1'])
    expect(await holds()).toEqual([])
    expect(await left()).toEqual([])
  })

  test('holds from its oldest dead letter, until that is skipped', async () => {
    allowWarnings('TETRALOG_HANDLER_FAILED')
    await store.append([0, 1, 2].map((n) => old(`mail:${n}`, 'requested')))
    const consumer = await start(({ entity }) => {
      if (entity === 'mail:1') throw new PermanentError('no address')
    })
    await consumer.upTo()
    await consumer.close()
    expect(await left()).toEqual([1, 2])
    await store.consumers.skip('mails', 'mail:1')
    expect(await holds()).toEqual([])
    expect(await left()).toEqual([])
  })

  test('holds the event of a pending timer', async () => {
    await store.append([old('b', 'other'), old('a', 'requested')])
    const due = { afterMs: 100 * 365 * DAY_MS }
    const timers = await store.consume('later', { fact: 'requested' }, () => {}, {
      from: 'start',
      due,
    })
    await timers.upTo()
    await timers.close()
    expect(await left()).toEqual([1])
  })

  test('holds the entities of its timers until its handler has used its folds', async () => {
    const time = manualTime(new Date('2026-01-01'))
    await using aging = await Store.memory({ time })
    await aging.retention.set({ name: 'week', match: {}, maxAgeMs: 7 * DAY_MS })
    const isPaid: Fold<boolean> = { facts: ['paid'], initial: () => false, apply: () => true }
    const unpaid: string[] = []
    await aging.consume(
      'reminders',
      { fact: 'sent' },
      async ({ entity }) => {
        if (!(await aging.load(isPaid, entity)).state) unpaid.push(entity)
      },
      { from: 'start', due: { afterMs: 14 * DAY_MS } },
    )
    const invoices = [recent('invoice:1', 'sent'), recent('invoice:2', 'sent')]
    await aging.append([recent('invoice:2', 'paid'), ...invoices, recent('visit:1')])
    await time.advance(10 * DAY_MS)
    expect(await aging.all().count()).toBe(3)
    expect(await holdsOf(aging)).toMatchObject([{ name: 'reminders' }])

    await aging.append([recent('invoice:3', 'sent'), recent('invoice:3', 'viewed')])
    await time.advance(10 * DAY_MS)
    expect(unpaid).toEqual(['invoice:1'])
    expect((await aging.all().toArray()).map(({ fact }) => fact)).toEqual(['sent'])
  })

  test('that workers pull holds too, until it is deleted', async () => {
    await store.consumers.create('jobs', { fact: 'requested' }, { from: 'start' })
    await store.append(old('a', 'requested'))
    expect(await left()).toEqual([0])
    await store.consumers.delete('jobs')
    expect(await holds()).toEqual([])
    expect(await left()).toEqual([])
  })
})

describe('a fold over an entity', () => {
  beforeEach(async () => {
    await store.append([old('customer:1'), old('customer:1', 'bought'), recent('customer:1')])
    await store.append([old('customer:2'), recent('customer:2'), old('till:1'), recent('till:1')])
  })

  test.each([
    ['a load', () => store.load(count, 'customer:1')],
    ['a command', () => store.execute(count, 'customer:1', () => {})],
  ])('holds its kind of entity after %s, across a restart', async (_, use) => {
    await use()
    await reopen()
    expect(await left()).toEqual([0, 1, 2, 3, 4, 6])
    expect((await store.load(count, 'customer:2')).state).toBe(2)
    await expect(store.load(count, 'till:1')).rejects.toMatchObject(HIDDEN)
  })

  test('holds only its facts', async () => {
    await store.load({ ...count, facts: ['bought'] }, 'customer:1')
    expect(await left()).toEqual([1, 2, 4, 6])
  })

  test('holds nothing if it is partial', async () => {
    await store.load(count, 'customer:1', { partial: true })
    await store.execute(count, 'customer:1', () => {}, { partial: true })
    expect(await left()).toEqual([2, 4, 6])
    expect(await holds()).toEqual([])
  })

  test('lets an entity expire whole, unless a consumer keeps one of its events', async () => {
    await store.append([old('customer:3'), old('customer:4'), old('customer:4', 'requested')])
    await store.consumers.create('jobs', { fact: 'requested' }, { from: 'start' })
    await store.load(count, 'customer:3')
    expect(await left()).toEqual([0, 1, 2, 3, 4, 6, 8, 9])
  })

  test('does not hold back a rule behind its own snapshot, but another fold does', async () => {
    const own = { ...count, name: 'own', revision: 1 }
    const save = async (entity: string) =>
      store.snapshots.save(entity, { name: 'own', revision: 1, ...(await store.load(own, entity)) })
    await save('till:1')
    await save('customer:1')
    await store.load({ ...count, name: 'other', revision: 1 }, 'customer:2')
    expect(await left({ behindSnapshot: 'own' })).toEqual([0, 1, 2, 3, 4, 6])
    expect((await onlyHold()).message).toContain("the fold 'other' needs all facts of 'customer:*'")
  })

  test('keeps holding what an earlier version needed, until that alone is released', async () => {
    const credits = { ...count, name: 'credits', revision: 1 }
    await store.load(credits, 'customer:1')
    await left({ match: { fact: 'used' } })
    const { name, message } = await onlyHold()
    expect(message).toContain(`retention.release('${name}')`)
    await store.load({ ...credits, facts: ['bought'] }, 'customer:1')
    expect(await left()).toEqual([0, 1, 2, 3, 4, 6])

    expect(await store.retention.release(name)).toBe(true)
    expect((await store.all().toArray()).map(({ position }) => position)).toEqual([1, 2, 4, 6])
    expect(await store.retention.release(name)).toBe(false)
  })

  test('stores no name that may be personal', async () => {
    await store.append([old('ada@example.org:cart'), recent('ada@example.org:cart')])
    await store.load(count, 'ada@example.org:cart')
    await left()
    expect((await onlyHold()).message).toContain('all facts of any entity')
  })

  test('holds all kinds once it was used on very many', async () => {
    for (const one of 'abcdefg')
      for (const other of 'abcdefg') await store.load(count, `${one}${other}:1`)
    expect(await left()).toEqual([0, 1, 2, 3, 4, 5, 6])
  })

  testOfWriter('answers in a read-only store, and records nothing there', async () => {
    const reader = await openStore(path, { readOnly: true })
    expect((await reader.load(count, 'customer:1')).state).toBe(3)
    expect(await left()).toEqual([2, 4, 6])
  })
})

describe('a fold over a query', () => {
  const USED = [{ fact: 'used', scope: 'shop' }]
  beforeEach(async () => {
    await store.append([{ ...old('a'), scope: 'shop' }, old('b'), old('c', 'other')])
  })

  test.each([
    ['has a name', () => store.load({ ...count, name: 'uses', revision: 1 }, USED)],
    ['runs a command', () => store.execute(count, USED, () => {})],
  ])('holds by fact if it %s, so that a purge cannot fail it', async (_, use) => {
    await use()
    expect(await left()).toEqual([0, 1])
    await store.compact()
    expect((await store.load(count, USED)).state).toBe(1)
  })

  test('that holds nothing rejects once it lacks events, also after a purge', async () => {
    await store.load(count, USED)
    await store.execute(count, USED, () => recent('d', 'other'), { partial: true })
    expect(await left()).toEqual([3])
    for (const _ of ['expired', 'purged']) {
      await expect(store.load(count, USED)).rejects.toMatchObject(HIDDEN)
      await expect(store.project(count, USED).upTo()).rejects.toMatchObject(HIDDEN)
      await expect(
        store.project({ ...count, name: 'new', revision: 1 }, USED).upTo(),
      ).rejects.toMatchObject(HIDDEN)
      expect((await store.load(count, USED, { partial: true })).state).toBe(0)
      expect((await store.load(count, [{ fact: 'never' }])).state).toBe(0)
      await store.compact()
    }
  })

  test('without facts is not failed by the purge of another kind of entity', async () => {
    const ORDERS = [{ entity: { prefix: 'order:' } }, { fact: 'never' }]
    await store.append([old('order:1'), old('session:1'), old('session:1'), old('session:2')])
    await left({ match: { entity: { prefix: 'session:' } } })
    await store.compact()
    await reopen()
    const orders = store.project(count, ORDERS)
    expect(await orders.upTo()).toBe(1)
    expect((await store.load(count, [{ entity: { prefix: 'order:' } }])).state).toBe(1)
    await store.delete('order:1')
    expect(await orders.upTo()).toBe(0)
    for (const prefix of ['session:', 'session:1', 'ses'])
      await expect(store.load(count, [...ORDERS, { entity: { prefix } }])).rejects.toMatchObject(
        HIDDEN,
      )
  })

  test('holds nothing beside the projection whose state it loads', async () => {
    const uses = { ...count, name: 'uses', revision: 1 }
    await store.project(uses, USED).upTo()
    await store.load(uses, USED)
    expect(await left()).toEqual([])
    await store.compact()
    expect((await store.load(uses, USED)).state).toBe(1)
  })
})

describe('a condition', () => {
  const taken = { fact: 'registered', tags: { any: ['email:a'] } }
  const claim = (entity: string) => ({ ...old(entity, 'registered'), tags: ['email:a'] })

  test.each([
    ['on all history', async () => ({ match: taken })],
    ['from boundary()', async () => (await store.query(taken).boundary()).unless],
  ])('%s keeps its value unique', async (_, condition) => {
    await store.append([claim('user:1'), old('user:1')], { unless: await condition() })
    await reopen()
    expect(await left()).toEqual([0])
    await expect(store.append(claim('user:2'), { unless: { match: taken } })).rejects.toMatchObject(
      {
        code: 'ERR_CONDITION_FAILED',
      },
    )
    expect((await onlyHold()).message).toContain(
      "an append's condition needs the facts 'registered'",
    )
  })
})

test('a condition on an entity keeps even an entity that is due as a whole', async () => {
  const claim = () =>
    store.append(old('email:a', 'claimed'), { unless: { match: { entity: 'email:a' } } })
  await claim()
  expect(await left()).toEqual([0])
  await expect(claim()).rejects.toMatchObject({ code: 'ERR_CONDITION_FAILED' })
})

test.each(['expired', 'purged'])('a name stays taken when its events are %s', async (how) => {
  const claim = recent('email:ada')
  await store.append([old('email:ada'), old('email:ada'), old('email:bob')])
  expect(await left()).toEqual([])
  if (how === 'purged') await store.compact()
  await reopen()
  const taken = { code: 'ERR_WRONG_EXPECTED_VERSION', expected: 'none', actual: 1 }
  for (const again of [
    () => store.append(claim, { expect: 'none' }),
    () => store.append({ ...claim, expect: 'none' }),
    () => store.append(recent('other'), { expect: { 'email:ada': 'none' } }),
  ])
    await expect(again()).rejects.toMatchObject({
      ...taken,
      message: expect.stringContaining('expect: -1'),
    })

  await store.append(claim, { expect: -1 })
  await store.delete('email:bob')
  expect(await store.append(recent('email:bob'), { expect: 'none' })).toMatchObject({ count: 1 })
})

test('the condition of a partial load holds nothing', async () => {
  await store.append(old('a'))
  const { unless } = await store.load(count, [{}], { partial: true })
  await store.append(recent('a'), { unless })
  expect(await left()).toEqual([1])
})

test('no command succeeds on an entity that then loses its history', async () => {
  const sessions = Array.from({ length: 2000 }, (_, nth) => `session:${nth}`)
  await store.append(sessions.map((entity) => old(entity)))
  await store.load(count, 'session:0')
  let isApplied = false
  const applied = left().finally(() => (isApplied = true))
  const touched: string[] = []
  for (const entity of sessions) {
    if (isApplied) break
    const executed = store.execute(count, entity, () => ({ fact: 'touched' }))
    // A command that has read the entity just before it expires may still append.
    if (await executed.catch(() => {})) touched.push(entity)
  }
  await applied
  const loads = await Promise.allSettled(touched.map((entity) => store.load(count, entity)))
  expect(loads.filter(({ status }) => status === 'rejected').length).toBeLessThanOrEqual(1)
})

test('an undeletion that would destroy the only record of expired events needs partial', async () => {
  const [totals, own] = [
    { ...count, name: 'totals', revision: 1 },
    { ...count, name: 'own', revision: 1 },
  ]
  await store.append([old('a'), recent('a', 'noted'), recent('a'), recent('b')])
  const { id } = await store.delete({ fact: 'noted' })
  const other = await store.delete('b')
  // A rule trusts a snapshot only if it has an event from after the deletions.
  await store.append(recent('a'))
  const projection = store.project(totals, { entity: 'a' })
  await projection.upTo()
  await store.snapshots.save('a', { name: 'own', revision: 1, ...(await store.load(own, 'a')) })
  expect(await left({ behindSnapshot: 'own' })).toEqual([2, 4])
  await expect(store.undelete(id)).rejects.toMatchObject({
    ...HIDDEN,
    message: expect.stringContaining("1 entity and the projection 'totals'"),
  })
  await store.undelete(other.id)
  expect(await projection.upTo()).toBe(3)
  await projection.close()
  expect(await store.undelete(id, { partial: true })).toMatchObject({ lostReadModels: ['totals'] })
})

test('an undeletion is not refused for another deletion between its events', async () => {
  await store.append([old('a'), recent('b'), recent('a', 'noted'), recent('b'), recent('a')])
  await store.delete({ fact: 'noted' })
  const { id } = await store.delete('b')
  const projection = store.project({ ...count, name: 'totals', revision: 1 }, { entity: 'a' })
  await projection.upTo()
  expect(await left()).toEqual([4])
  expect(await store.undelete(id)).toMatchObject({ events: 2 })
  expect(await projection.upTo()).toBe(2)
})

describe('a stopped projection', () => {
  const totals = { ...count, name: 'totals', revision: 1 }

  test('holds for as long as it takes', async () => {
    const time = manualTime()
    await using aging = await Store.memory({ time })
    await aging.retention.set({ name: 'day', match: {}, maxAgeMs: DAY_MS })
    const first = aging.project(totals, {})
    await first.upTo()
    await first.close()
    await aging.append(recent('a'))
    for (let month = 0; month < 3; month++) await time.advance(30 * DAY_MS)
    expect(await aging.problems()).toMatchObject([{ code: 'RETENTION_HELD' }])
    expect(await aging.project(totals, {}).upTo()).toBe(1)
    expect(await aging.problems()).toEqual([])
  })

  test('can be released, but not once it runs again', async () => {
    const run = async () => {
      const projection = store.project(totals, {})
      await projection.upTo()
      return projection
    }
    await (await run()).close()
    await store.append(old('a'))
    expect(await left()).toEqual([0])
    const { name } = await onlyHold()
    const running = await run()
    await rejectedArgument(() => store.retention.release(name), 'name')
    await running.close()
    await store.append(old('a'))
    await expect.poll(() => store.retention.release(name).catch(() => false)).toBe(true)
    expect(await store.all().count()).toBe(0)
  })
})

describe('a legal deadline', () => {
  test('is delayed by no hold, and whatever lacks the events says so', async () => {
    const totals = { ...count, name: 'totals', revision: 1 }
    const projection = store.project(totals, {})
    await projection.upTo()
    await projection.close()
    await store.consumers.create('jobs', {}, { from: 'start' })
    await store.append([old('a'), recent('a')])
    await store.load(count, 'a')
    expect(await left({ legalDeadline: true })).toEqual([1])
    expect(await holds()).toEqual([])
    await expect(store.load(count, 'a')).rejects.toMatchObject(HIDDEN)
    await expect(store.project(totals, {}).upTo()).rejects.toMatchObject(HIDDEN)
    expect(await store.consumers.receive('jobs')).toMatchObject([{ event: { position: 1 } }])
    expect(await store.consumers.get('jobs')).toMatchObject({ missed: 1 })
  })

  test('is an age, and nothing else', async () => {
    for (const limit of [{ maxCount: 1 }, { behindSnapshot: 'a' }])
      await rejectedArgument(() => left({ ...limit, legalDeadline: true }), 'rule.legalDeadline')
  })
})

describe('what no record protects', () => {
  beforeEach(async () => {
    await store.append([recent('a'), old('a'), recent('a')])
    await left()
  })

  test('a resumed subscription skips only if it is partial', async () => {
    const next = async (options: object) => {
      for await (const { position } of store.subscribe({}, options)) return position
      return undefined
    }
    await expect(next({ after: 0 })).rejects.toMatchObject(HIDDEN)
    expect(await next({ after: 0, partial: true })).toBe(2)
    expect(await next({ after: 1 })).toBe(2)
    expect(await next({ from: 'start' })).toBe(0)
  })

  test('an export leaves out only if it is partial', async () => {
    const file = `${temporaryFolder()}/events.ndjson`
    await expect(store.export(file)).rejects.toMatchObject(HIDDEN)
    expect(await store.export(file, { partial: true })).toMatchObject({ events: 2 })
    expect(await store.export(file, { match: { entity: 'b' } })).toMatchObject({ events: 0 })
  })
})
