// Buckets on the command line and on a server.
import { truncateSync } from 'node:fs'
import { join } from 'node:path'
import { expect, onTestFinished, test, vi } from 'vitest'
import { tetralog } from '../helpers/command.js'
import { httpGet } from '../helpers/http-get.js'
import { temporaryFolder } from '../helpers/stores.js'
import { allowWarnings } from '../helpers/warnings.js'
import { appendOrders, FolderBucket } from './backups.js'
import { failsAs } from './buckets.js'

async function printed(...words: string[]) {
  const { code, stdout, stderr } = await tetralog(words, '{"entity":"e","fact":"first"}\n')
  expect(code, stderr).toBe(0)
  return stdout && JSON.parse(stdout)
}

const newPath = (): string => join(temporaryFolder(), 'data')

test('commands upload what they change, and restore brings back any of it', async () => {
  const [{ url }, other, data] = [new FolderBucket(), new FolderBucket(), newPath()]
  await printed('import', data, '--create', '--bucket', url)
  await printed('append', data, 'e', 'second', '--bucket', url)
  expect(await printed('restore', url, '--list')).toMatchObject({ newest: { position: 1 } })
  expect(await printed('restore', url, newPath())).toMatchObject({ position: 1 })
  await printed('restore', url, '--to-bucket', other.url, '--as-of', '0')
  const next = newPath()
  await printed('import', next, '--create', '--bucket', other.url)
  expect(await printed('info', next)).toMatchObject({ id: (await printed('info', data)).id })
})

test('TETRALOG_BUCKET does not restore a store into the directory of an import', {
  tags: 'slow',
}, async () => {
  const [{ url }, data] = [new FolderBucket(), newPath()]
  vi.stubEnv('TETRALOG_BUCKET', url)
  onTestFinished(() => void vi.unstubAllEnvs())
  await printed('import', data, '--create')
  const { code, stderr } = await tetralog(['import', newPath(), '--create'], '')
  expect([code, stderr]).toEqual([2, expect.stringContaining('unset it')])
  expect((await tetralog(['restore', url, '--list', '--table'])).stdout).toMatch(
    /^oldest .*\nnewest +position 0,/,
  )
  expect((await tetralog(['info', data, '--table'])).stdout).toContain(url)
})

test('repair names the bucket, and fetches from it', async () => {
  const [bucket, folder] = [new FolderBucket(), temporaryFolder()]
  const store = await bucket.open({}, folder)
  await appendOrders(store, 20)
  await store.close()
  truncateSync(join(folder, 'segments', '0000000001.seg'), 9000)
  expect((await tetralog(['repair', folder, '--table'])).stderr).toContain(
    `--bucket '${bucket.url}'`,
  )
  const report = await printed('repair', folder, '--bucket', bucket.url, '--yes')
  expect(report).toMatchObject({ events: 20, lost: { events: 0 } })
})

test('a repair with --no-bucket gives up events, so that the prefix refuses the store', {
  tags: 'slow',
}, async () => {
  allowWarnings('BUCKET_FAILING')
  const [bucket, folder] = [new FolderBucket(), temporaryFolder()]
  const store = await bucket.open({}, folder)
  await appendOrders(store, 20)
  await store.close()
  truncateSync(join(folder, 'segments', '0000000001.seg'), 9000)
  expect((await printed('repair', folder, '--yes', '--no-bucket')).lost.events).toBeGreaterThan(0)
  await failsAs('diverged', async () => (await bucket.open({}, folder)).upload())
})

test('the restore point of an empty store is shown without a position', {
  tags: 'slow',
}, async () => {
  const [bucket, folder] = [new FolderBucket(), temporaryFolder()]
  await (await bucket.open({}, folder)).close()
  const shown = async (...words: string[]) => (await tetralog([...words, '--table'])).stdout
  expect(await shown('restore', bucket.url, '--list')).toContain('newest  no events, as of')
  expect(await shown('restore', bucket.url, newPath())).toContain('has no events, as of')
  expect(await shown('verify', folder, '--bucket', bucket.url)).toContain('a store without events')
})

test('a server whose bucket was taken over is not ready, and closes without waiting for the lease', {
  tags: 'slow',
}, async () => {
  allowWarnings('BUCKET_FAILING')
  const bucket = new FolderBucket()
  const store = await bucket.open({ shared: true })
  const { url } = await store.serve({ port: 0 })
  await store.upload()
  bucket.expireLease()
  await bucket.open()
  // The second call finds it waiting for the lease.
  for (const _ of [1, 2]) await failsAs('locked', () => store.upload())
  const answer = await httpGet(`${url}/health/ready`)
  expect([answer.status, await answer.json()]).toMatchObject([
    503,
    { code: 'ERR_BUCKET', reason: 'locked' },
  ])
  await store.close()
})

test.each([
  [['restore', 'file:none', 's3://acme/shop'], 2, /pass it as --to-bucket/],
  [['restore', 'file:none'], 2, /one of DIR/],
  [['restore', 'backups', 'data'], 1, /tetralog: URL must be s3:/],
  [['restore', 's3://key:hunter2@acme/shop', 'data'], 1, /^(?!.*hunter2).*must not contain cred/],
  [['serve', 'data', '--bucket-interval', '1s'], 2, /needs --bucket/],
  [['serve', 'data', '--bucket', 'file:b', '--bucket-history', 'long'], 2, /must be a duration/],
  [['compact', 'data', '--bucket', 'file:b', '--no-bucket'], 2, /contradict/],
  [['compact', 'http://127.0.0.1:1', '--no-bucket'], 2, /a server has its own/],
  [['serve', 'data', '--create', '--bucket-moved-from', 'file:b'], 2, /needs --bucket/],
  [['info', 'http://127.0.0.1:1', '--bucket', 'file:b'], 2, /a server has its own/],
])('%j is refused', async (words, code, message) => {
  expect(await tetralog(words)).toMatchObject({ code, stderr: expect.stringMatching(message) })
})

test('info, /stats and /metrics show the lag and the problem', { tags: 'slow' }, async () => {
  allowWarnings('BUCKET_FAILING')
  const [bucket, folder] = [new FolderBucket(), temporaryFolder()]
  const store = await bucket.open({ shared: true }, folder)
  const { url, token } = await store.serve({ port: 0 })
  const get = (path: string) => httpGet(url + path, token)
  await appendOrders(store, 3)
  await store.upload()
  bucket.takeAway()
  await appendOrders(store, 1)
  await failsAs('refused', () => store.upload())
  const expected = { bucket: { url: bucket.url, position: 2, problem: { reason: 'refused' } } }
  expect(await printed('info', folder)).toMatchObject(expected)
  expect(await (await get('/stats')).json()).toMatchObject(expected)
  const metrics = await (await get('/metrics')).text()
  expect(metrics).toContain('tetralog_bucket_position 2\n')
  expect(metrics).toContain('tetralog_bucket_problem{reason="refused"} 1\n')
})
