import { expect, test } from 'vitest'
import { connect } from '../../src/client/index.js'
import { served } from '../server/servers.js'

test('a client lists dead letters, and retries or skips only the event that it names', async () => {
  const { store, url, token } = await served()
  const { consumers } = connect(url, { token })
  await store.append(['a&b', 'a&b', 'c'].map((entity) => ({ entity, fact: 'f' })))
  await consumers.create('jobs', { fact: 'f' }, { from: 'start' })
  const park = async () => {
    const [leased] = await consumers.receive('jobs', { limit: 1, waitMs: 20_000 })
    await consumers.settle('jobs', { park: [leased?.lease as string], error: 'no' })
  }
  await park()
  await park()
  expect(await consumers.parked('jobs').toArray()).toEqual(
    await store.consumers.parked('jobs').toArray(),
  )
  expect(await consumers.parked('jobs', { after: 'a&b' }).toArray()).toMatchObject([{ key: 'c' }])
  expect(await consumers.parked('jobs', { position: 0 }).toArray()).toMatchObject([
    { entity: 'a&b' },
  ])

  const seen = { key: 'a&b', position: 0 }
  expect(await consumers.skip('jobs', seen)).toEqual({ running: expect.any(Boolean) })
  await park()
  for (const act of [consumers.skip, consumers.retry])
    await expect(act('jobs', seen)).rejects.toMatchObject({
      code: 'ERR_NOT_PARKED',
      reason: 'finished',
      written: false,
    })
  await consumers.retry('jobs', { key: 'a&b', position: 1 })
  expect(await consumers.parked('jobs').toArray()).toMatchObject([{ key: 'c' }])
})
