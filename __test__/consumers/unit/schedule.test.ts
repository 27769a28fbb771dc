import { describe, expect, test } from 'vitest'
import { DueQueue } from '../../../src/consumers/state/due-queue.js'
import { type Key, pendingAt } from '../../../src/consumers/state/key.js'
import { Schedule } from '../../../src/consumers/state/schedule.js'
import { WaitingKeys } from '../../../src/consumers/state/waiting-keys.js'

const waitingOf = new WeakMap<object, WaitingKeys>()

/** Makes a schedule whose waiting keys all stay in memory. */
function scheduleOf(
  concurrency: number,
  isOneKey: boolean,
  checkpoint: number,
  ahead?: readonly number[],
) {
  const retries = new DueQueue('', () => expect.fail('reads a page'), undefined)
  const waiting = new WaitingKeys({ record: { order: 'entity' }, retries } as never, checkpoint)
  const schedule = new Schedule(waiting, { concurrency, window: 1024, slow: 64 }, isOneKey, ahead)
  waitingOf.set(schedule, waiting)
  return schedule
}

const waiting = (schedule: object) => waitingOf.get(schedule) as WaitingKeys

function park(schedule: Schedule, key: Key, parkedAt: number): void {
  schedule.postpone(key, { ...pendingAt(key.nextPosition), parkedAt })
}

/** Adds events, one for each letter, from a position on. */
function add(schedule: Schedule, keys: string, from = 0): void {
  for (const [nth, key] of [...keys].entries()) schedule.add(key, { position: from + nth })
  waiting(schedule).logReadTo = from + keys.length - 1
}

/** Takes every key that may run, and starts its event. */
function takeAll(schedule: Schedule, now = 0): Key[] {
  const taken: Key[] = []
  for (
    let key = schedule.take(now, 0, true);
    key !== undefined;
    key = schedule.take(now, 0, true)
  ) {
    key.startedAt ??= now
    taken.push(key)
  }
  return taken
}

const next = (key: Key | undefined): number | undefined => key?.events[0]?.event.position
const names = (keys: readonly Key[]): string => keys.map((key) => key.name).join('')

describe('the schedule of a consumer', () => {
  test('runs several keys side by side, and the events of each in order', () => {
    const schedule = scheduleOf(3, false, -1)
    add(schedule, 'aabcda')
    const [a, b, c] = takeAll(schedule)
    expect([a, b, c].map(next)).toEqual([0, 2, 3])
    schedule.done(b as Key)
    expect(takeAll(schedule).map(next)).toEqual([4])
    schedule.done(a as Key)
    expect(takeAll(schedule).map(next)).toEqual([1])
  })

  test('has its checkpoint before the first event that is open', () => {
    const schedule = scheduleOf(9, false, -1)
    add(schedule, 'abc')
    waiting(schedule).logReadTo = 7
    const [a, b, c] = takeAll(schedule)
    for (const [key, place] of [
      [b, -1],
      [a, 1],
      [c, 7],
    ] as const) {
      schedule.done(key as Key)
      expect(schedule.checkpoint).toBe(place)
    }
  })

  test('knows what is done after its checkpoint, and passes it over after a restart', () => {
    const before = scheduleOf(9, false, -1)
    add(before, 'abcd')
    const [a, b, , d] = takeAll(before) as Key[]
    before.done(b as Key)
    before.done(d as Key)
    expect([before.checkpoint, before.ahead]).toEqual([-1, [1, 3]])
    const after = scheduleOf(9, false, before.checkpoint, before.ahead)
    add(after, 'abcd')
    const left = takeAll(after)
    expect(left.map(next)).toEqual([0, 2])
    for (const key of left) after.done(key)
    expect([after.checkpoint, after.ahead]).toEqual([3, []])
    before.done(a as Key)
    expect([before.checkpoint, before.ahead]).toEqual([1, [3]])
  })

  test('goes on without a key that takes long', () => {
    const schedule = scheduleOf(1, false, -1)
    add(schedule, 'aaba')
    const [a] = takeAll(schedule)
    expect(schedule.setAsideSlow(-1)).toBe(0)
    expect(schedule.checkpoint).toBe(-1)
    expect(schedule.setAsideSlow(0)).toBe(undefined)
    expect(schedule.checkpoint).toBe(1)
    const [b] = takeAll(schedule)
    schedule.done(b as Key)
    expect(schedule.checkpoint).toBe(3)
    expect(schedule.isDone(3)).toBe(false)
    const key = a as Key
    expect([...waiting(schedule).changed]).toEqual(['a'])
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
    const schedule = scheduleOf(2, false, -1)
    add(schedule, 'a')
    const [a] = takeAll(schedule) as [Key]
    schedule.setAsideSlow(0)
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
    const schedule = scheduleOf(70, false, -1)
    for (let n = 0; n < 100; n++) schedule.add(`key ${n}`, { position: n })
    waiting(schedule).logReadTo = 99
    expect(takeAll(schedule)).toHaveLength(70)
    expect(schedule.setAsideSlow(0)).toBe(0)
    expect(schedule.checkpoint).toBe(63)
    expect(takeAll(schedule)).toHaveLength(30)
  })

  test('lets a failed key wait outside the window, and take a free handler when it is due', () => {
    const schedule = scheduleOf(1, false, -1)
    add(schedule, 'aab')
    const [a] = takeAll(schedule) as [Key]
    schedule.postpone(a, { ...pendingAt(0), dueAt: 50 })
    expect([schedule.checkpoint, schedule.isDone(0)]).toEqual([1, false])
    const [b] = takeAll(schedule, 49)
    expect(takeAll(schedule, 50)).toEqual([])
    schedule.done(b as Key)
    expect([takeAll(schedule, 49), takeAll(schedule, 50)]).toEqual([[], [a]])
  })

  test('holds a bounded number of events', () => {
    const schedule = scheduleOf(1, false, -1)
    let position = 0
    while (schedule.hasRoom) schedule.add(`key ${position % 7}`, { position: position++ })
    expect(position).toBe(1024)
    const [key] = takeAll(schedule)
    schedule.done(key as Key)
    expect(schedule.hasRoom).toBe(true)
  })

  test('keeps a parked key until it is resumed or skipped', () => {
    const schedule = scheduleOf(2, false, -1)
    add(schedule, 'aab')
    const [a] = takeAll(schedule) as [Key]
    park(schedule, a, 5)
    expect(takeAll(schedule)).toEqual([])
    expect([schedule.get('a')?.isParked, schedule.checkpoint]).toEqual([true, 1])
    expect(a.record).toMatchObject({ position: 0, parkedAt: 5 })
    waiting(schedule).resume(a)
    expect(takeAll(schedule)).toEqual([a])
    schedule.load(a, [{ position: 0 }, { position: 1 }], 1)
    park(schedule, a, 6)
    schedule.skip(a)
    expect(takeAll(schedule)).toEqual([a])
    expect(a.nextPosition).toBe(1)
  })

  test('does nothing else while the one key of a log is parked', () => {
    const schedule = scheduleOf(5, true, -1)
    add(schedule, '...')
    const [log] = takeAll(schedule) as [Key]
    schedule.setAsideSlow(0)
    expect(schedule.checkpoint).toBe(-1)
    park(schedule, log, 1)
    expect(schedule.hasRoom).toBe(false)
    expect(schedule.isDone(99)).toBe(true)
    schedule.skip(log)
    expect(schedule.isDone(2)).toBe(false)
    takeAll(schedule)
    schedule.load(log, [{ position: 1 }, { position: 2 }], 2)
    schedule.done(log)
    takeAll(schedule)
    schedule.done(log)
    expect(schedule.hasRoom).toBe(true)
  })

  test('takes back keys that were aside before a restart', () => {
    const before = scheduleOf(2, false, -1)
    add(before, 'ab')
    const [a, b] = takeAll(before) as [Key, Key]
    before.setAsideSlow(0)
    park(before, b, 1)
    const after = scheduleOf(2, false, before.checkpoint)
    for (const { name, record } of [a, b]) waiting(after).add(name, record as never)
    expect([after.get('b')?.isParked, after.isDone(0), after.isDone(1)]).toEqual([
      true,
      false,
      false,
    ])
    expect(names(takeAll(after))).toBe('a')
    add(after, 'ab', 2)
    expect(takeAll(after)).toEqual([])
  })
})
