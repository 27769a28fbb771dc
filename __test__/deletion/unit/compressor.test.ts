import { statfs } from 'node:fs/promises'
import { expect, onTestFinished, test, vi } from 'vitest'
import { fromSystem } from '../../../src/core/errors/errors.js'
import { Conditions } from '../../../src/core/health/conditions.js'
import type { Session } from '../../../src/core/read/session.js'
import { startCompressing } from '../../../src/deletion/compaction/compressor.js'
import { shrinkTimeouts } from '../../helpers/timeouts.js'
import { allowWarnings } from '../../helpers/warnings.js'

vi.mock('node:fs/promises', async (original) => ({ ...(await original()), statfs: vi.fn() }))

test('compression spares a disk that stays full, and resumes once it has room', {
  tags: 'slow',
}, async () => {
  allowWarnings('TASK_FAILING')
  shrinkTimeouts({ listedRetry: 2 })
  let freeMiB = 1
  vi.mocked(statfs).mockImplementation(async () => ({ bavail: freeMiB, bsize: 1 << 20 }) as never)
  const compressNext = vi.fn(async () => {
    if (freeMiB > 1) return false
    throw fromSystem('/data', { code: 'ENOSPC', syscall: 'write', message: 'ENOSPC' })
  })
  const conditions = new Conditions()
  const addon = { hasCompressionDue: () => true, compressNext }
  const session = { path: '/data', closed: false, health: { conditions }, addon }
  onTestFinished(() => void Object.assign(session, { closed: true }))
  startCompressing({ deref: () => session as unknown as Session }, 0)

  const polling = { timeout: 20_000 }
  await expect.poll(() => vi.mocked(statfs).mock.calls.length, polling).toBeGreaterThan(10)
  expect(compressNext).toHaveBeenCalledTimes(6)
  expect(conditions.list()).toMatchObject([{ code: 'TASK_FAILING' }])
  freeMiB = 100
  await expect.poll(() => conditions.list(), polling).toEqual([])
})
