// The last step of a restore or a clone, while another program has one of the new files open.
import { mkdirSync, readdirSync } from 'node:fs'
import { rename } from 'node:fs/promises'
import { join } from 'node:path'
import { expect, test, vi } from 'vitest'
import { install, newStage } from '../../../src/open/staging.js'
import { temporaryFolder } from '../../helpers/stores.js'

const system = vi.hoisted(() => {
  // The setup file may have loaded the real modules.
  vi.resetModules()
  return { platform: '', time: 0 }
})

vi.mock('node:fs/promises', async (load) => {
  const real = await load<typeof import('node:fs/promises')>()
  return { ...real, rename: vi.fn(real.rename) }
})
vi.mock('../../../src/files/folders.js', () => ({ syncFolder: async () => {} }))
vi.mock('../../../src/core/loop/platform.js', async (load) => ({
  ...(await load<object>()),
  get platform() {
    return system.platform
  },
  now: () => system.time,
  async wait(ms: number) {
    system.time += ms
  },
}))

/** Installs a copy whose first renames fail, and returns the directory's entries. */
async function installed(platform: string, code: string, failures: number): Promise<string[]> {
  const [directory, error] = [temporaryFolder(), Object.assign(new Error(code), { code })]
  const stage = await newStage(directory)
  mkdirSync(join(stage, 'segments'))
  system.platform = platform
  const renaming = vi.mocked(rename).mockReset()
  for (let n = 0; n < failures; n++) renaming.mockRejectedValueOnce(error)
  await install(stage, directory)
  return readdirSync(directory)
}

test.each(['EPERM', 'EACCES', 'EBUSY'])(
  'on Windows, a rename is retried after %s',
  async (code) => {
    expect(await installed('win32', code, 3)).toEqual(['segments'])
  },
)

test.each([
  ['win32', 'EPERM', 10_000],
  ['win32', 'ENOSPC', 1],
  ['linux', 'EPERM', 1],
])('on %s, a rename gives up with %s if it fails %i times', async (platform, code, failures) => {
  await expect(installed(platform, code, failures)).rejects.toMatchObject({ code })
})
