import { expect, test } from 'vitest'
import { appendCalls, catchUp } from '../../benchmark/measurements/eventfold.js'
import { served } from './grpc-clients.js'

test('the measurements do the work that they count, or fail', async () => {
  const { url, store } = await served()
  await appendCalls(url, 200, 50)
  expect(await store.stats()).toMatchObject({ events: 10_000, entities: 64 })
  await catchUp(url, 10_000)
  await expect(catchUp(url, 10_001)).rejects.toThrow('10000 events')
  await store.close()
  await expect(appendCalls(url, 1)).rejects.toThrow('Append has ended with 14')
})
