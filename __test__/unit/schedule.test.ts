import { describe, expect, test } from 'vitest'
import type { Key, Positioned } from '../../src/features/consumers/key.js'
import { Schedule } from '../../src/features/consumers/schedule.js'

/** Adds events, one for each letter, from a position on. */
function add(schedule: Schedule<Positioned>, keys: string, from = 0): void {
  for (const [nth, key] of [...keys].entries()) schedule.add(key, { position: from + nth })
  schedule.passed(from + keys.length - 1)
}

/** Takes every key that may run, and begins its event at a time. */
function takeAll(schedule: Schedule<Positioned>, now = 0): Key<Positioned>[] {
  const taken: Key<Positioned>[] = []
  for (let key = schedule.take(); key !== undefined; key = schedule.take()) {
    key.begunAt ??= now
    taken.push(key)
  }
  return taken
}

const next = (key: Key<Positioned> | undefined): number | undefined =>
  key?.events[0]?.event.position
const names = (keys: readonly Key<Positioned>[]): string => keys.map((key) => key.name).join('')

describe('the schedule of a consumer', () => {
  test('runs several keys side by side, and the events of each in order', () => {
    const schedule = new Schedule(3, false, -1)
    add(schedule, 'aabcda')
    const [a, b, c] = takeAll(schedule)
    expect([a, b, c].map(next)).toEqual([0, 2, 3])
    schedule.done(b as Key<Positioned>)
    expect(takeAll(schedule).map(next)).toEqual([4])
    schedule.done(a as Key<Positioned>)
    expect(takeAll(schedule).map(next)).toEqual([1])
  })

  test('has its place before the first event that is open', () => {
    const schedule = new Schedule(9, false, -1)
    add(schedule, 'abc')
    schedule.passed(7)
    const [a, b, c] = takeAll(schedule)
    for (const [key, place] of [
      [b, -1],
      [a, 1],
      [c, 7],
    ] as const) {
      schedule.done(key as Key<Positioned>)
      expect(schedule.checkpoint).toBe(place)
    }
  })

  test('knows what is done after its place, and passes it over after a restart', () => {
    const before = new Schedule<Positioned>(9, false, -1)
    add(before, 'abcd')
    const [a, b, , d] = takeAll(before) as Key<Positioned>[]
    before.done(b as Key<Positioned>)
    before.done(d as Key<Positioned>)
    expect([before.checkpoint, before.ahead]).toEqual([-1, [1, 3]])
    const after = new Schedule<Positioned>(9, false, before.checkpoint, before.ahead)
    add(after, 'abcd')
    const left = takeAll(after)
    expect(left.map(next)).toEqual([0, 2])
    for (const key of left) after.done(key)
    expect([after.checkpoint, after.ahead]).toEqual([3, []])
    before.done(a as Key<Positioned>)
    expect([before.checkpoint, before.ahead]).toEqual([1, [3]])
  })

  test('goes on without a key that takes long', () => {
    const schedule = new Schedule(1, false, -1)
    add(schedule, 'aaba')
    const [a] = takeAll(schedule)
    expect(schedule.setAside(-1)).toBe(0)
    expect(schedule.checkpoint).toBe(-1)
    expect(schedule.setAside(0)).toBe(undefined)
    expect(schedule.checkpoint).toBe(1)
    const [b] = takeAll(schedule)
    schedule.done(b as Key<Positioned>)
    expect(schedule.checkpoint).toBe(3)
    expect(schedule.isDone(3)).toBe(false)
    const key = a as Key<Positioned>
    expect(schedule.takeChanged()).toEqual([key])
    expect(key.record).toMatchObject({ position: 0 })

    // Its other events have left memory, and are loaded when their turn comes.
    schedule.done(key)
    expect(takeAll(schedule)).toEqual([key])
    expect(next(key)).toBe(undefined)
    expect(schedule.load(key, [{ position: 1 }, { position: 3 }], 3)).toBe(true)
    schedule.done(key)
    expect(takeAll(schedule).map(next)).toEqual([3])
    schedule.done(key)
    expect(schedule.isDone(3)).toBe(true)
    add(schedule, 'a', 4)
    expect(takeAll(schedule).map(next)).toEqual([4])
  })

  test('reads a key again that got events while it was aside', () => {
    const schedule = new Schedule(1, false, -1)
    add(schedule, 'a')
    const [a] = takeAll(schedule) as [Key<Positioned>]
    schedule.setAside(0)
    add(schedule, 'ba', 1)
    schedule.done(a)
    expect(names(takeAll(schedule))).toBe('ab')
    add(schedule, 'a', 3)
    expect(schedule.load(a, [{ position: 2 }], 2)).toBe(true)
    schedule.done(a)
    expect(takeAll(schedule)).toEqual([a])
    expect(schedule.load(a, [], 3)).toBe(false)
    expect(schedule.get('a')).toBe(undefined)
  })

  test('lets at most 64 handlers run beside the others', () => {
    const schedule = new Schedule(70, false, -1)
    for (let n = 0; n < 100; n++) schedule.add(`key ${n}`, { position: n })
    schedule.passed(99)
    expect(takeAll(schedule)).toHaveLength(70)
    expect(schedule.setAside(0)).toBe(0)
    expect(schedule.checkpoint).toBe(63)
    expect(takeAll(schedule)).toHaveLength(30)
  })

  test('holds a bounded number of events', () => {
    const schedule = new Schedule(1, false, -1)
    let position = 0
    while (schedule.hasRoom) schedule.add(`key ${position % 7}`, { position: position++ })
    expect(position).toBe(1024)
    const [key] = takeAll(schedule)
    schedule.done(key as Key<Positioned>)
    expect(schedule.hasRoom).toBe(true)
  })

  test('keeps a parked key until it is resumed or skipped', () => {
    const schedule = new Schedule(1, false, -1)
    add(schedule, 'aab')
    const [a] = takeAll(schedule) as [Key<Positioned>]
    schedule.park(a, 5)
    expect(names(takeAll(schedule))).toBe('b')
    expect([schedule.get('a')?.state, schedule.checkpoint]).toEqual(['parked', 1])
    expect(a.record).toMatchObject({ position: 0, parkedAt: 5 })
    schedule.resume(a)
    expect(takeAll(schedule)).toEqual([a])
    schedule.load(a, [{ position: 0 }, { position: 1 }], 1)
    schedule.park(a, 6)
    schedule.resume(a, true)
    expect(takeAll(schedule)).toEqual([a])
    expect(a.position).toBe(1)
  })

  test('does nothing else while the one key of a log is parked', () => {
    const schedule = new Schedule(5, true, -1)
    add(schedule, '...')
    const [log] = takeAll(schedule) as [Key<Positioned>]
    expect(schedule.setAside(0)).toBe(0)
    schedule.park(log, 1)
    expect(schedule.hasRoom).toBe(false)
    expect(schedule.isDone(99)).toBe(true)
    schedule.resume(log, true)
    expect(schedule.isDone(2)).toBe(false)
    takeAll(schedule)
    schedule.load(log, [{ position: 1 }, { position: 2 }], 2)
    schedule.done(log)
    takeAll(schedule)
    schedule.done(log)
    expect(schedule.hasRoom).toBe(true)
  })

  test('takes back keys that were aside before a restart', () => {
    const before = new Schedule<Positioned>(2, false, -1)
    add(before, 'ab')
    const [a, b] = takeAll(before) as [Key<Positioned>, Key<Positioned>]
    before.setAside(0)
    before.park(b, 1)
    const after = new Schedule<Positioned>(2, false, before.checkpoint)
    for (const { name, record } of [a, b]) after.restore(name, record)
    expect([after.get('b')?.state, after.isDone(0), after.isDone(1)]).toEqual([
      'parked',
      false,
      false,
    ])
    after.wake(after.get('a') as Key<Positioned>)
    expect(names(takeAll(after))).toBe('a')
    add(after, 'ab', 2)
    expect(takeAll(after)).toEqual([])
  })
})
