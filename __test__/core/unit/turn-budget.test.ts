import { setImmediate } from 'node:timers/promises'
import { afterEach, beforeEach, describe, expect, test, vi } from 'vitest'
import { now } from '../../../src/core/loop/platform.js'
import { TurnBudget } from '../../../src/core/loop/turn-budget.js'

vi.mock('../../../src/core/loop/platform.js', async (importOriginal) => {
  const platform = await importOriginal<{ now: typeof now }>()
  return { ...platform, now: vi.fn(platform.now) }
})

describe('the time budget of a turn', () => {
  let clock = 0
  let budget: TurnBudget

  beforeEach(() => {
    clock = 1000
    vi.mocked(now).mockImplementation(() => clock)
    budget = new TurnBudget(0.25)
  })

  afterEach(async () => {
    // Waits for the end of the turn.
    await setImmediate()
    vi.restoreAllMocks()
  })

  test.each(['isSpent', 'isSpentSampled'] as const)(
    '%s says so from the moment when it is spent, until the next turn',
    async (ask) => {
      for (let round = 0; round < 3; round++) {
        expect(Array.from({ length: 20 }, () => budget[ask]())).toEqual(Array(20).fill(false))
        clock += 10
        const asked = Array.from({ length: 100 }, () => budget[ask]())
        const first = asked.indexOf(true)
        expect(first).toBeLessThan(8)
        expect(first).toBeGreaterThanOrEqual(0)
        expect(asked.slice(first)).not.toContain(false)
        await budget.nextTurn()
      }
    },
  )

  test('lets callers that wait continue until it is spent', async () => {
    budget.isSpent()
    clock += 10
    let waits = 0
    const all = Array.from({ length: 1000 }, async () => {
      while (budget.isSpentSampled()) {
        waits += 1
        await budget.nextTurn()
      }
      clock += 0.05
    })
    await Promise.all(all)
    // Each waits once. The last one of a turn finds the budget spent, and waits again.
    expect(waits).toBeLessThan(2000)
  })

  test('isSpentSampled looks at the clock once in eight times', () => {
    budget.isSpentSampled()
    vi.mocked(now).mockClear()
    for (let nth = 0; nth < 80; nth++) budget.isSpentSampled()
    expect(now).toHaveBeenCalledTimes(10)
  })
})
