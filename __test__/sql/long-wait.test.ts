// The warning for a call of `reset` or `apply` that does not end.
import { setImmediate } from 'node:timers/promises'
import { expect, onTestFinished, test, vi } from 'vitest'
import { systemTime } from '../../src/base/loop/time.js'
import { driverFor } from '../../src/sql/drivers.js'
import { Program } from '../../src/sql/program.js'
import { warningsOf } from '../helpers/warnings.js'
import { memoryDatabase } from './databases.js'

test.each(['reset', 'apply'])('only one long call of %s warns, once', async (callee) => {
  const timers = new Set<() => void>()
  const after = vi.spyOn(systemTime, 'after').mockImplementation((_, callback) => {
    timers.add(callback)
    return { cancel: () => timers.delete(callback), ref() {}, unref() {} }
  })
  onTestFinished(() => after.mockRestore())
  const lasting = (periods: number) => async () => {
    await setImmediate()
    for (let left = periods; left > 0; left--)
      for (const fire of [...timers]) if (timers.delete(fire)) fire()
  }
  const driver = driverFor(memoryDatabase())()
  const program = new Program("'p'", driver, () => expect.unreachable())
  const guarded = { isReset: callee === 'reset', isIntact: async () => true }
  const run = (...calls: (() => unknown)[]) =>
    warningsOf('TETRALOG_LONG_WAIT', () =>
      driver.run('write', (sql) =>
        program.run(sql, guarded, function* (transaction) {
          for (const call of calls) yield transaction.call(call)
        }),
      ),
    )

  await run(() => {})
  await run(lasting(0), lasting(0), lasting(0))
  expect([after.mock.calls.length, timers.size]).toEqual([1, 0])
  expect(await run(lasting(0), lasting(1), lasting(1))).toEqual([])
  expect(await run(lasting(0), lasting(4))).toEqual([
    expect.stringMatching(`'p' .* ${callee}.* db instead of trx`),
  ])
  expect(await run(lasting(4))).toEqual([])
})
