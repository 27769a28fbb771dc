import { describe, expect, test } from 'vitest'
import { between, longest, longestHold } from './longest-hold.js'

const gap = (start: number, end: number, ranMs = end - start, waitedMs = 0) => {
  return { start, end, ranMs, waitedMs }
}

describe('the work of a hold', () => {
  test('is what the thread ran, without collecting garbage', () => {
    const hold = longest([gap(10, 18, 7)], [{ start: 12, end: 16 }])
    expect(hold).toEqual({ held: 8, gap: 8, collecting: 4, own: 4 })
  })

  test('has nothing taken off twice: a collection may have waited for a processor', () => {
    const hold = longest([gap(10, 18, 5, 3)], [{ start: 12, end: 16 }])
    expect(hold).toEqual({ held: 5, gap: 8, collecting: 4, own: 4 })
  })

  test('is never more than the thread ran', () => {
    expect(longest([gap(0, 8, 1, 0)], []).own).toBe(1)
  })

  test('need not be in the gap that is the longest', () => {
    const hold = longest([gap(0, 8, 8), gap(8, 11, 3)], [{ start: 1, end: 7 }])
    expect(hold).toMatchObject({ held: 8, own: 3 })
  })

  test('counts of a collection only what is in the gap', () => {
    expect(longest([gap(0, 4)], [{ start: 3, end: 9 }])).toMatchObject({ collecting: 1, own: 3 })
  })
})

describe('the time of a thread', () => {
  const look = (ranMs: number, waitedMs: number, starts: number) => {
    return { isKnown: true, ranMs, waitedMs, starts }
  }

  test('in which it kept its processor and did not run was taken by the host', () => {
    expect(between(look(1, 2, 3), look(2, 2, 3), 5)).toEqual({ ranMs: 1, waitedMs: 4 })
  })

  test('that is longer than the gap, read outside of it, has no wait in it', () => {
    expect(between(look(1, 2, 3), look(3, 2, 3), 1)).toEqual({ ranMs: 2, waitedMs: 0 })
  })

  test('in which it slept was not', () => {
    expect(between(look(1, 2, 3), look(2, 2.5, 4), 5)).toEqual({ ranMs: 1, waitedMs: 0.5 })
  })
})

test('a busy loop is seen as long as it is', async () => {
  const hold = await longestHold(async () => {
    await new Promise((resolve) => setTimeout(resolve, 5))
    for (const until = performance.now() + 20; performance.now() < until;);
  })
  expect(hold.gap).toBeGreaterThanOrEqual(20)
  expect(hold.own).toBeGreaterThan(1)
})
