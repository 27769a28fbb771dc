// Retention rules: what they hide, when, and what becomes of states.
import { beforeEach, describe, expect, test } from 'vitest'
import { type Deleted, type DeleteOptions, type Fold, manualTime, Store } from '../../index.js'
import { retentionRules } from '../../src/deletion/retention/retention.js'
import { rejectedArgument } from '../helpers/refusals.js'
import {
  embeddedContextOf,
  eventsOf,
  openStore,
  positions,
  temporaryFolder,
  testOfWriter,
  testWithFiles,
} from '../helpers/stores.js'

const DAY_MS = 24 * 3_600_000
const PATIENTLY = { timeout: 10_000 }

const count: Fold<{ events: number }> = {
  name: 'count',
  revision: 1,
  snapshotEvery: 3,
  initial: () => ({ events: 0 }),
  apply: (state) => void state.events++,
}

let path: string
let store: Store
beforeEach(async () => {
  path = temporaryFolder()
  store = await openStore(path, { durability: 'none' })
  const events = [...eventsOf('a', 4), ...eventsOf('b', 2)]
  await store.append(events.map((event) => ({ ...event, payload: { n: 1 } })))
})

const left = async (of = store) => positions(await of.all().toArray())

describe('store.retention', () => {
  test('hides for good what exceeds the number, in one deletion', async () => {
    await store.retention.set({ name: 'last', match: {}, maxCount: 2 })
    expect(await left()).toEqual([2, 3, 4, 5])
    const [deletion, ...others] = await store.deletions().toArray()
    expect(deletion).toMatchObject({ kind: 'retention', events: 2, entities: 1 })
    expect(others).toEqual([])
    await expect(store.undelete(deletion?.id as string)).rejects.toThrow("retention rule 'last'")
  })

  test('hides events as they get too old', async () => {
    const time = manualTime(new Date('2026-01-01'))
    const aging = await Store.memory({ time })
    await aging.append(eventsOf('a', 2))
    await aging.retention.set({ name: 'month', match: { entity: 'a' }, maxAgeMs: 30 * DAY_MS })
    time.advance(29 * DAY_MS)
    await aging.append(eventsOf('a', 1))
    expect(await left(aging)).toEqual([0, 1, 2])
    let days = 0
    const aDayLater = () => {
      if (days++ < 20) time.advance(DAY_MS)
      return left(aging)
    }
    await expect.poll(aDayLater, PATIENTLY).toEqual([2])
    await aging.close()
  })

  test('measures the age by clocks that are times, if asked to', async () => {
    const at = (date: string) => ({ entity: 'old', fact: 'imported', clock: new Date(date) })
    await store.append([at('2001-01-01'), at('2100-01-01')])
    await store.append({ entity: 'old', fact: 'imported', clock: new Uint8Array([1]) })
    await store.retention.set({ name: 'day', match: {}, maxAgeMs: DAY_MS, ageOf: 'clock' })
    expect(await left()).toEqual([0, 1, 2, 3, 4, 5, 7, 8])
  })

  testOfWriter('applies the rules again after an opening', async () => {
    await store.retention.set({ name: 'last', match: { entity: 'a' }, maxCount: 2 })
    await store.append(eventsOf('a', 1))
    await store.close()
    store = await openStore(path)
    retentionRules(embeddedContextOf(store)).begin(0)
    await expect.poll(() => left(), PATIENTLY).toEqual([3, 4, 5, 6])
  })

  test('lists rules, which can be set again as they are, and removes them', async () => {
    const clock = { before: new Date('2100-01-01') }
    const given = { name: 'last', match: { entity: 'b', clock }, maxCount: 1 }
    await store.retention.set(given)
    const [rule] = await store.retention.list().toArray()
    expect(rule).toMatchObject({ name: 'last', match: [{ entity: ['b'] }], maxCount: 1 })
    if (rule !== undefined) await store.retention.set(rule)
    expect(await store.retention.list().toArray()).toEqual([rule])

    // The same rule is not applied again. That shows only where none is applied in the background.
    await using still = await Store.memory({ time: manualTime() })
    await still.append(eventsOf('b', 2))
    await still.retention.set(given)
    await still.append(eventsOf('b', 1))
    if (rule !== undefined) await still.retention.set(rule)
    expect(await left(still)).toEqual([1, 2])

    expect(await store.retention.delete('last')).toBe(true)
    expect(await store.retention.delete('last')).toBe(false)
    expect(await store.retention.list().toArray()).toEqual([])
  })

  test('refuses rules that keep everything or say too little', async () => {
    const set = (rule: object) => () => store.retention.set({ name: 'a', match: {}, ...rule })
    await rejectedArgument(set({}), 'rule')
    await rejectedArgument(set({ maxCount: 0 }), 'rule.maxCount')
    await rejectedArgument(set({ maxCount: 1, ageOf: 'clock' }), 'rule.ageOf')
    await rejectedArgument(set({ maxCount: 1, match: undefined }), 'rule.match')
    await rejectedArgument(set({ maxCount: 1, name: '' }), 'rule.name')
    await rejectedArgument(set({ maxAge: 1 }), 'rule.maxAge')
    expect(await store.retention.list().count()).toBe(0)
  })

  test.each(['entity', 'fact', 'scope'])(
    'stores no rule and no consumer that is refused for its list of the kind %s',
    async (kind) => {
      const match = { [kind]: Array.from({ length: 65_537 }, (_, nth) => `${nth}`) }
      const refused = { code: 'ERR_LIMIT_EXCEEDED' }
      const set = store.retention.set({ name: 'long', match, maxCount: 1 })
      await expect(set).rejects.toMatchObject(refused)
      expect(await store.retention.list().count()).toBe(0)
      await expect(store.consume('long', match, () => {}, { from: 'start' })).rejects.toMatchObject(
        refused,
      )
      expect(await store.consumers.list().count()).toBe(0)
    },
  )
})

describe('states whose events a rule has hidden', () => {
  const hidden = { code: 'ERR_HISTORY_HIDDEN', entity: 'a' }

  test('are refused without a snapshot, unless they may be partial', async () => {
    await store.retention.set({ name: 'last', match: { entity: 'a' }, maxCount: 1 })
    await expect(store.load(count, 'a')).rejects.toMatchObject({ ...hidden, version: 2 })
    await expect(store.execute(count, 'a', () => {})).rejects.toMatchObject(hidden)
    expect(await store.load(count, 'a', { partial: true })).toEqual({
      state: { events: 1 },
      version: 3,
    })
    const more = () => eventsOf('a', 5)
    expect(await store.execute(count, 'a', more, { partial: true })).toMatchObject({ version: 8 })
    // No partial state was saved.
    await store.load(count, 'a', { partial: true })
    await expect(store.load(count, 'a')).rejects.toMatchObject(hidden)
    expect(await store.load(count, 'b')).toMatchObject({ version: 1 })
  })

  test('are refused when no event is left, so that the entity does not look new', async () => {
    const time = manualTime()
    const aging = await Store.memory({ time })
    await aging.append(eventsOf('a', 2))
    time.advance(DAY_MS)
    await aging.retention.set({ name: 'hour', match: {}, maxAgeMs: DAY_MS / 24 })
    expect(await aging.exists('a')).toBe(false)
    await expect(aging.load(count, 'a')).rejects.toMatchObject({ ...hidden, version: 1 })
    await aging.delete('a')
    expect(await aging.load(count, 'a')).toEqual({ state: { events: 0 }, version: -1 })
    await aging.close()
  })

  test('go on from a snapshot, also when all of its events are hidden', async () => {
    const time = manualTime()
    const aging = await Store.memory({ time })
    await aging.append(eventsOf('a', 4))
    await aging.load(count, 'a')
    time.advance(DAY_MS)
    await aging.retention.set({ name: 'hour', match: {}, maxAgeMs: DAY_MS / 24 })
    expect(await aging.load(count, 'a', { asOf: 3 })).toMatchObject({ version: 3 })
    await expect(aging.load(count, 'a', { asOf: 2 })).rejects.toMatchObject({ version: 2 })
    const next = await aging.execute(count, 'a', () => ({ fact: 'next' }))
    expect(next).toMatchObject({ state: { events: 5 }, version: 4 })
    await aging.close()
  })
})

describe('what a rule has hidden is missed by', () => {
  const [f0, f3] = [['f0'], ['f3']].map(
    (facts): Fold<{ events: number }> => ({
      ...count,
      name: undefined,
      facts,
    }),
  ) as [typeof count, typeof count]
  const all: typeof count = { ...count, name: undefined }
  const hidden = { code: 'ERR_HISTORY_HIDDEN', entity: 'a' }

  /** What becomes of the rule and of its events later makes no difference. */
  const later: [string, () => Promise<unknown>][] = [
    ['now', async () => {}],
    ['after a compaction', () => store.compact()],
    ['when the rule is gone', () => store.retention.delete('rule')],
    [
      'when the rule is another one',
      () => store.retention.set({ name: 'rule', match: { fact: 'x' }, maxCount: 9 }),
    ],
    [
      'after all of that and a restart',
      async () => {
        await store.retention.delete('rule')
        await store.compact()
        await store.close()
        store = await openStore(path)
      },
    ],
  ]

  test.each(later)('states about its facts, or about all, %s', async (_, change) => {
    await store.append(eventsOf('a', 4))
    await store.retention.set({ name: 'rule', match: { fact: ['f0', 'f1'] }, maxCount: 1 })
    await change()
    await expect(store.load(f0, 'a')).rejects.toMatchObject({ ...hidden, version: 4 })
    expect(await store.load(f3, 'a')).toEqual({ state: { events: 2 }, version: 7 })
    await expect(store.load(all, 'a')).rejects.toMatchObject({ ...hidden, version: 4 })
    expect(await store.execute(f3, 'a', () => ({ fact: 'x' }))).toMatchObject({ version: 8 })
  })

  test.each(later)('every state, if it takes whole histories, %s', async (_, change) => {
    await store.retention.set({ name: 'rule', match: { entity: 'a' }, maxCount: 1 })
    await change()
    await expect(store.load(all, 'a')).rejects.toMatchObject({ ...hidden, version: 2 })
    await expect(store.load(f0, 'a')).rejects.toMatchObject({ ...hidden, version: 0 })
    expect(await store.load(f3, 'a')).toEqual({ state: { events: 1 }, version: 3 })
    expect(await store.load(all, 'b')).toMatchObject({ version: 1 })
  })

  test.each(later)('the fold behind whose snapshot it hides them, %s', async (_, change) => {
    await store.load(count, 'a')
    await expect.poll(() => store.snapshots.list('a').count(), PATIENTLY).toBe(1)
    const rule = { name: 'rule', match: { fact: ['f0', 'f1'] }, behindSnapshot: 'count' }
    await store.retention.set(rule)
    await change()
    expect(await store.load(count, 'a')).toMatchObject({ state: { events: 4 } })
    const next = { ...count, revision: 2 }
    await expect(store.load(next, 'a')).rejects.toMatchObject({ ...hidden, version: 1 })
    expect(await store.load(f3, 'a')).toMatchObject({ state: { events: 1 } })
  })

  test('each state by the filter that has hidden them, if only some filters name facts', async () => {
    const match = [{ fact: 'f0' }, { entity: 'b' }]
    await store.append([...eventsOf('a', 1), ...eventsOf('b', 1)])
    await store.retention.set({ name: 'rule', match, maxCount: 1 })
    expect(await store.load(f3, 'a')).toMatchObject({ state: { events: 1 } })
    await expect(store.load(f0, 'a')).rejects.toMatchObject({ ...hidden, version: 0 })
    await expect(store.load(all, 'b')).rejects.toMatchObject({ entity: 'b', version: 1 })
  })
})

describe('a rule behind a snapshot', () => {
  beforeEach(async () => {
    await store.load(count, 'a')
    // Waits for the snapshot, which is saved in the background.
    await expect.poll(() => store.snapshots.list('a').count(), PATIENTLY).toBe(1)
    await store.retention.set({ name: 'folded', match: {}, behindSnapshot: 'count' })
  })

  test('hides only what the snapshot contains, and leaves the newest event', async () => {
    expect(await left()).toEqual([3, 4, 5])
    expect(await store.version('a')).toBe(3)
  })

  test('leaves a state that does not need the bytes of what is hidden', async () => {
    expect((await store.compact()).events).toBe(3)
    await store.close()
    store = await openStore(path)
    const unnamed = { initial: count.initial, apply: count.apply }
    await expect(store.load(unnamed, 'a')).rejects.toMatchObject({ version: 2 })
    const next = await store.execute(count, 'a', () => ({ fact: 'next' }))
    expect(next).toMatchObject({ state: { events: 5 }, version: 4 })
  })

  test('leaves a state to readers that had loaded an older one', async () => {
    // A state is not saved if the rule hides an event in the background while it is loaded.
    await store.retention.delete('folded')
    const reader = await openStore(path, { readOnly: true })
    const load = () => reader.load(count, 'a')
    await store.append(eventsOf('a', 60))
    expect(await load()).toMatchObject({ version: 63 })
    await store.append(eventsOf('a', 60))
    await store.load(count, 'a')
    const saved = async () => (await store.snapshots.load('a', { name: 'count' }))?.version
    await expect.poll(saved, PATIENTLY).toBe(123)
    await store.retention.set({ name: 'again', match: {}, behindSnapshot: 'count' })
    expect(await store.all().count()).toBe(3)
    expect(await load()).toEqual({ state: { events: 124 }, version: 123 })
  })

  testWithFiles('leaves a state that a backup has too', async () => {
    const target = temporaryFolder()
    await store.backup(target)
    const backup = await openStore(target)
    expect(await backup.load(count, 'a')).toEqual({ state: { events: 4 }, version: 3 })
  })

  test('needs another snapshot when somebody has redacted an event in the old one', async () => {
    const { state, version } = await store.load(count, 'a')
    await store.redact('a', { partial: true })
    await expect(store.load(count, 'a')).rejects.toMatchObject({ code: 'ERR_HISTORY_HIDDEN' })
    await store.snapshots.save('a', { name: 'count', version, state })
    expect(await store.load(count, 'a')).toEqual({ state, version })
    await store.delete({ entity: 'a', fact: 'f3' }, { partial: true })
    expect(await store.snapshots.delete('a', { name: 'count' })).toBe(1)
  })

  test.each([
    ['a redaction', (options: DeleteOptions) => store.redact('a', { ...options, upTo: 0 })],
    [
      'a redaction of members',
      (options: DeleteOptions) => store.redact('a', { ...options, members: ['x'] }),
    ],
    [
      'a deletion',
      (options: DeleteOptions) => store.delete([{ entity: 'a' }], { ...options, upTo: 0 }),
    ],
  ])(
    '%s tells which state is lost, before and after, and taking it back saves the state',
    async (_, forget) => {
      // The files do not tell any more what the events had.
      await store.compact()
      const whole = await store.load(count, 'a')
      expect(await forget({ dryRun: true })).toMatchObject({ events: 0, lostStates: ['a'] })
      expect(await store.load(count, 'a')).toEqual(whole)
      const append = { id: '0190163d-8694-739b-aea5-966c26f8ad91', entity: 'log', fact: 'erased' }
      const deleted = await forget({ append, partial: true })
      expect(deleted).toMatchObject({ events: 0, lostStates: ['a'] })
      expect(await forget({ append, partial: true })).toEqual(deleted)
      await expect(store.load(count, 'a')).rejects.toMatchObject({ code: 'ERR_HISTORY_HIDDEN' })
      expect(await store.undelete(deleted.id)).not.toHaveProperty('lostStates')
      expect(await store.load(count, 'a')).toEqual(whole)
    },
  )

  test('loses no state with a whole deletion, or one of newer events or of what was redacted', async () => {
    const { state, version } = await store.load(count, 'a')
    // In the background it would hide the event that is no longer the newest.
    await store.retention.delete('folded')
    await store.append({ entity: 'a', fact: 'late' })
    const isLoss = async (deleted: Promise<Deleted>) => 'lostStates' in (await deleted)
    expect(await isLoss(store.redact({ entity: 'a', fact: 'f0' }, { dryRun: true }))).toBe(true)
    expect(await isLoss(store.delete('a', { dryRun: true }))).toBe(false)
    expect(await isLoss(store.delete({ entity: 'a', fact: 'late' }))).toBe(false)
    await store.redact('a', { partial: true })
    await store.snapshots.save('a', { name: 'count', version, state })
    expect(await isLoss(store.redact('a'))).toBe(false)
    expect(await isLoss(store.redact('a', { members: ['x'] }))).toBe(false)
    expect(await store.load(count, 'a')).toEqual({ state, version })
    expect(await isLoss(store.delete('a'))).toBe(false)
    expect(await store.load(count, 'a')).toMatchObject({ version: -1 })
    expect(await store.snapshots.list('a').count()).toBe(0)
  })

  test('keeps the snapshot from being deleted before the entity', async () => {
    await expect(store.snapshots.delete('a')).rejects.toThrow("The snapshot 'count' of 'a'")
    expect(await store.load(count, 'a')).toMatchObject({ state: { events: 4 } })
    await store.delete('a')
    expect(await store.snapshots.delete('a')).toBe(1)
  })
})
