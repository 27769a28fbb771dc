// A server that compresses old segments.
import { expect, onTestFinished, test, vi } from 'vitest'
import { Store } from '../../index.js'
import { tetralog } from '../helpers/command.js'
import { compression, fillSegments, SMALL } from '../helpers/compression.js'
import { openStore, temporaryFolder } from '../helpers/stores.js'
import { startServe } from './serve-process.js'
import { bearer, eventually } from './servers.js'

test.each([
  { words: ['--compress-after', '0.5MiB'], variable: 'is ignored' },
  { words: [], variable: '500kB' },
])('serve $words compresses if its variable $variable', async ({ words, variable }) => {
  const folder = temporaryFolder()
  const first = await Store.open(folder, SMALL)
  await fillSegments(first).finally(() => first.close())
  vi.stubEnv('TETRALOG_COMPRESS_AFTER', variable)
  onTestFinished(() => void vi.unstubAllEnvs())
  const running = startServe([folder, '--port', '0', ...words])
  const { url, token } = await running.started()
  await compression(folder, 2)
  await eventually(async () => {
    const metrics = await (await fetch(`${url}/metrics`, { headers: bearer(token) })).text()
    const value = (name: string) =>
      Number(new RegExp(`^tetralog_${name} (.*)`, 'm').exec(metrics)?.[1])
    expect(value('disk_bytes')).toBeLessThan(value('size_bytes') * 0.6)
  })
  expect((await running.stop('SIGTERM')).code).toBe(0)
})

test.each([
  [['--compress-after', 'soon'], 'like 0, 500MB or 2GiB'],
  [['--compress-after', '1G'], 'like 0, 500MB or 2GiB'],
  [['--compress-after', '0', '--read-only'], '--compress-after is for writing'],
])('serve %j is refused', async (words, problem) => {
  const folder = temporaryFolder()
  await (await openStore(folder)).close()
  expect(await tetralog(['serve', folder, ...words])).toMatchObject({
    code: 2,
    stderr: expect.stringContaining(problem),
  })
})
