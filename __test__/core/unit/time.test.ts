import { expect, test } from 'vitest'
import { systemTime } from '../../../src/core/loop/time.js'

test('timers of the system call back in the order of their delays, unless they are cancelled', async () => {
  const called: string[] = []
  await new Promise<void>((resolve) => {
    systemTime.after(30, () => {
      called.push('last')
      resolve()
    })
    systemTime.after(20, () => called.push('cancelled')).cancel()
    systemTime.after(0, () => called.push('first'))
  })
  expect(called).toEqual(['first', 'last'])
})

test('a delay that Node.js cannot wait for does not end at once', async () => {
  const called: string[] = []
  const timer = systemTime.after(Number.MAX_SAFE_INTEGER, () => called.push('too early'))
  await new Promise<void>((resolve) => systemTime.after(20, resolve))
  timer.cancel()
  expect(called).toEqual([])
})
