// The time that packing takes of a turn of the event loop, by a clock that only events move.
import { afterEach, beforeEach, describe, expect, test, vi } from 'vitest'
import { AppendQueue } from '../../../src/core/append/append-queue.js'
import { now } from '../../../src/core/loop/platform.js'
import { FakeNative } from '../../helpers/fake-native.js'
import { readSubmission } from '../../helpers/packed.js'

vi.mock('../../../src/core/loop/platform.js', async (importOriginal) => {
  const platform = await importOriginal<{ now: typeof now }>()
  return { ...platform, now: vi.fn(platform.now) }
})

const tick = () => new Promise((resolve) => setImmediate(resolve))

describe('an append whose events take long to read', () => {
  let native: FakeNative
  let queue: AppendQueue
  let read = 0
  // Each event takes 0.01 ms.
  const slow = (): object => ({
    entity: 'e',
    get fact() {
      read++
      return 'f'
    },
  })

  beforeEach(async () => {
    native = new FakeNative()
    queue = new AppendQueue(Number.NaN)
    queue.attach(native)
    await tick()
    vi.mocked(now).mockImplementation(() => read * 0.01)
  })

  afterEach(async () => {
    await tick()
    vi.restoreAllMocks()
  })

  /** The number of its events that were read at the call. */
  const append = (length: number): number => {
    const before = read
    void queue.append(Array.from({ length }, slow), undefined)
    return read - before
  }

  test('shares its turn of the loop with those of the same tick; up to 32 are packed at the call', async () => {
    const before = read
    expect(append(1000)).toBeLessThan(1000)
    expect(append(1000)).toBeLessThanOrEqual(64)
    expect(append(32)).toBe(32)
    await queue.handedOver()
    expect(read - before).toBe(2032)
    const lengths = native.submissions.map((each) => readSubmission(each)[0]?.events.length)
    expect(lengths).toEqual([1000, 1000, 32])
  })

  test('is packed at the call if too many wait already, so that memory is bounded', async () => {
    while (append(100) === 100);
    const waiting = Array.from({ length: 80 }, () => append(100)).filter((count) => count < 100)
    expect(waiting).toHaveLength(63)
    expect(append(2049)).toBeLessThan(2049)
    await queue.handedOver()
    const lengths = native.submissions.flatMap((each) => readSubmission(each))
    expect(lengths.every(({ events: { length } }) => length === 100 || length === 2049)).toBe(true)
  })

  test('goes on in one turn with others that are short too', async () => {
    let appended = 1
    while (append(40) === 40) appended++
    for (let more = 0; more < 5; more++, appended++) expect(append(40)).toBeLessThan(40)
    await tick()
    expect(native.submissions.flatMap((each) => readSubmission(each))).toHaveLength(appended)
  })

  test('does not hold up callers that wait for earlier appends', async () => {
    append(1000)
    let isOver = false
    const before = queue.handedOver().then(() => {
      isOver = true
    })
    for (let turns = 0; !isOver && turns < 100; turns++) {
      append(1000)
      await tick()
    }
    expect(isOver).toBe(true)
    await before
    await queue.handedOver()
  })
})
