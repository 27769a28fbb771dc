// The order in which retention rules are changed and applied.

import { setTimeout } from 'node:timers/promises'
import { expect, test, vi } from 'vitest'
import type { Effect, NewValue } from '../../../src/core/calls/writer.js'
import { Health } from '../../../src/core/health/health.js'
import type { StoreInfo } from '../../../src/core/info.js'
import { systemTime } from '../../../src/core/loop/time.js'
import { KnownConversions } from '../../../src/core/read/known-conversions.js'
import type { Session } from '../../../src/core/read/session.js'
import { encodeRecord } from '../../../src/core/state/records.js'
import type { StateLog } from '../../../src/core/state/state-log.js'
import { RetentionRules } from '../../../src/deletion/retention/retention.js'
import type { ProjectionRegistry } from '../../../src/folds/projections/registry.js'
import { SimulatedTime } from '../../../src/testing/time/manual-time.js'

const readers = { hide: async () => 1 } as unknown as ProjectionRegistry

test('a rule that is removed while it is applied hides nothing more', async () => {
  const steps: ((hidden: number | null) => void)[] = []
  const search = () => new Promise((resolve) => steps.push(resolve))
  const native = {
    hasExpired: false,
    hasExpiredBy: () => false,
    expire: async () => ({ search }),
    anchorRules: async () => {},
  }
  let rule: Uint8Array | undefined = encodeRecord({ name: 'last', match: [{}], maxCount: 1 })
  const state = {
    get: async () => rule,
    listAll: async function* () {
      yield rule === undefined ? [] : [{ name: 'last', value: rule }]
    },
  }
  const rules = new RetentionRules(
    {
      native,
      addon: native,
      path: 'store',
      health: new Health(),
      specOf: () => new Uint8Array(),
      conversions: new KnownConversions(),
    } as unknown as Session,
    state as unknown as StateLog,
    { readOnly: false } as StoreInfo,
    systemTime,
    readers,
  )
  rules.begin(0)
  await expect.poll(() => steps.length).toBe(1)
  const commit = async ([changed]: readonly NewValue[]) => {
    rule = changed?.value
  }
  const removed = rules.delete('last', { commit } as Effect)
  steps[0]?.(null)
  expect(await removed).toBe(true)
  await setTimeout(20)
  expect(steps).toHaveLength(1)
  rules.close()
})

test('a rule is applied each minute while files are compacted, however long that takes', async () => {
  let applications = 0
  let compactions = 0
  const expire = async () => {
    applications++
    const found = [1, 0]
    return { search: async () => found.shift(), newest: async () => null }
  }
  const compact = () => {
    compactions++
    return new Promise(() => {})
  }
  const native = { hasExpired: true, expire, compact, anchorRules: async () => {} }
  const value = encodeRecord({ name: 'short', match: [{}], maxAgeMs: 1 })
  const state = {
    get: async () => encodeRecord({ until: 0 }),
    listAll: async function* () {
      yield [{ name: 'short', value }]
    },
  }
  const time = new SimulatedTime(0)
  const rules = new RetentionRules(
    {
      native,
      addon: native,
      path: 'store',
      health: new Health(),
      specOf: () => new Uint8Array(),
      conversions: new KnownConversions(),
    } as unknown as Session,
    state as unknown as StateLog,
    { readOnly: false } as StoreInfo,
    time,
    readers,
  )
  rules.begin(0)
  for (let minute = 1; minute <= 3; minute++) {
    time.advance(60_000)
    await expect.poll(() => applications).toBe(minute)
    await setTimeout(10)
  }
  expect(compactions).toBe(1)
  rules.close()
})

test('rules that could not be noted in the log are listed in words, and soon noted again', async () => {
  const details = { code: 'ERR_JOURNAL', message: 'It is down.', retryable: true, written: false }
  let isAway = true
  const anchorRules = async () => {
    if (isAway) throw new Error(JSON.stringify(details))
  }
  const [time, health] = [new SimulatedTime(0), new Health()]
  const rules = new RetentionRules(
    { native: {}, addon: { anchorRules }, health } as unknown as Session,
    { listAll: async function* () {} } as unknown as StateLog,
    { readOnly: false } as StoreInfo,
    time,
    readers,
  )
  const raise = vi.spyOn(health.conditions, 'raise').mockImplementation(() => {})
  const end = vi.spyOn(health.conditions, 'end')
  const step = 'note the retention rules in the log'
  rules.begin(0)
  time.advance(1000)
  const message = `Could not ${step}, and will try again: It is down.`
  await expect.poll(() => raise.mock.calls).toEqual([[step, { code: 'TASK_FAILING', message }]])
  await setTimeout(10)
  isAway = false
  time.advance(10_000)
  await expect.poll(() => end.mock.calls).toContainEqual([step])
  rules.close()
})
