// Pausing a consumer, and setting its limits, through HTTP, the client and the command line.
import { expect, test } from 'vitest'
import type { Store } from '../../index.js'
import { connect } from '../../src/client/index.js'
import { tetralog } from '../helpers/command.js'
import { rejectedArgument } from '../helpers/refusals.js'
import { eventsOf, memoryStore, openStore, temporaryFolder } from '../helpers/stores.js'
import { bearer, served, TOKENS, tokensFile } from './servers.js'

async function withJobs(store: Store): Promise<Store> {
  await store.append([...eventsOf('a', 1), ...eventsOf('b', 1)])
  await store.consumers.create('jobs', {}, { from: 'start' })
  return store
}

test('HTTP pauses and resumes', async () => {
  const store = await withJobs(await memoryStore())
  const { call } = await served({ store, tokens: tokensFile() })
  const post = (path: string, body?: object) =>
    call(`/consumers/${path}`, { method: 'POST', body, headers: bearer(TOKENS.admin) })
  expect((await post('other/pause')).status).toBe(404)
  expect((await post('jobs/pause', { until: 'tomorrow' })).status).toBe(400)
  expect((await post('jobs/pause')).json).toMatchObject({ paused: true, pausedAt: /Z$/ })
  expect((await post('jobs/receive')).json).toEqual([])
  expect((await post('jobs/resume')).json).toMatchObject({ paused: false })
  expect((await post('jobs/receive')).json).toHaveLength(2)
})

test('the client pauses, resumes and sets limits', async () => {
  const store = await withJobs(await memoryStore())
  const { url, token } = await store.serve({ port: 0 })
  const { consumers } = connect(url, { token })
  await consumers.pause('jobs')
  expect((await consumers.get('jobs'))?.pausedAt).toBeInstanceOf(Date)
  await consumers.resume('jobs')
  await rejectedArgument(() => consumers.pause('other'), 'name')
  const limits = { globalConcurrency: 5, rateLimit: { max: 1, windowMs: 3_600_000 } }
  await consumers.create('jobs', {}, limits)
  expect(await consumers.get('jobs')).toMatchObject({ paused: false, pull: limits })
  expect([(await consumers.receive('jobs')).length, await consumers.receive('jobs')]).toEqual([
    1,
    [],
  ])
})

test('the command line pauses, shows and resumes', { tags: 'slow' }, async () => {
  const folder = temporaryFolder()
  const store = await withJobs(await openStore(folder, { shared: true }))
  const run = (...args: string[]) => tetralog(['consumers', folder, ...args])
  for (const mistake of [['--pause'], ['jobs', '--pause', '--resume'], ['job', '--pause']])
    expect((await run(...mistake)).code).not.toBe(0)
  expect(await run('jobs', '--pause')).toMatchObject({ code: 0 })
  expect(JSON.parse((await run()).stdout)).toHaveProperty('pausedAt')
  expect(await store.consumers.receive('jobs')).toEqual([])
  expect(await run('jobs', '--resume')).toMatchObject({ code: 0 })
  expect(await store.consumers.receive('jobs')).toHaveLength(2)
})
