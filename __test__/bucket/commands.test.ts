// Buckets on the command line and on a server.
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { tetralog } from '../helpers/command.js'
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

test.each([
  [['restore', 'file:none'], 2, /one of DIR/],
  [['restore', 'backups', 'data'], 1, /tetralog: URL must be s3:/],
  [['restore', 's3://key:hunter2@acme/shop', 'data'], 1, /^(?!.*hunter2).*must not contain cred/],
  [['serve', 'data', '--bucket-interval', '1s'], 2, /needs --bucket/],
  [['serve', 'data', '--bucket', 'file:b', '--bucket-history', 'long'], 2, /must be a duration/],
  [['info', 'http://127.0.0.1:1', '--bucket', 'file:b'], 2, /a server has its own/],
])('%j is refused', async (words, code, message) => {
  expect(await tetralog(words)).toMatchObject({ code, stderr: expect.stringMatching(message) })
})

test('info, /stats and /metrics show the lag and the problem', async () => {
  allowWarnings('TETRALOG_BUCKET')
  const [bucket, folder] = [new FolderBucket(), temporaryFolder()]
  const store = await bucket.open({ shared: true }, folder)
  const { url, token } = await store.serve({ port: 0 })
  const get = (path: string) => fetch(url + path, { headers: { authorization: `Bearer ${token}` } })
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
