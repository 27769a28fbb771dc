// The client of EventStoreDB, which many frameworks still use.
import {
  EventStoreDBClient,
  excludeSystemEvents,
  jsonEvent,
  persistentSubscriptionToStreamSettingsFromDefaults,
} from '@eventstore/db-client'
import { expect, onTestFinished, test } from 'vitest'
import { eventually, served } from '../server/servers.js'
import { listOf, watched } from './bare.js'

test('it appends, reads, subscribes, joins a group and deletes', async () => {
  const { url } = await served({ host: '127.0.0.1' })
  const client = EventStoreDBClient.connectionString(
    `esdb://${new URL(url).host}?tls=false&defaultDeadline=60000`,
  )
  onTestFinished(() => client.dispose())
  const all = watched(client.subscribeToAll({ filter: excludeSystemEvents() }))
  await all.caughtUp
  const placed = (n: number) => jsonEvent({ type: 'placed', data: { n } })
  await client.appendToStream('order-1', [0, 1, 2].map(placed), {
    expectedRevision: 'no_stream',
    batchAppendSize: 1,
  })
  await expect(
    client.appendToStream('order-1', placed(3), { expectedRevision: 0n }),
  ).rejects.toMatchObject({ actualVersion: 2n })
  await client.setStreamMetadata('order-1', { truncateBefore: 2 })
  const last = { event: { revision: 2n, data: { n: 2 } } }
  expect(await listOf(client.readStream('order-1'))).toMatchObject([last])
  await eventually(() => expect(all.got).toMatchObject([{}, {}, last]))

  const settings = persistentSubscriptionToStreamSettingsFromDefaults({
    startFrom: 'start',
    resolveLinkTos: true,
  })
  await client.createPersistentSubscriptionToStream('$ce-order', 'mails', settings)
  const group = client.subscribeToPersistentSubscriptionToStream('$ce-order', 'mails')
  const { got } = watched(group)
  await eventually(() => expect(got).toMatchObject([last]))
  await group.ack(...got)
  await eventually(async () =>
    expect(await client.listAllPersistentSubscriptions()).toMatchObject([
      { stats: { lastCheckpointedEventRevision: 3n } },
    ]),
  )

  await expect(client.deleteStream('order-1', { expectedRevision: 1n })).rejects.toMatchObject({
    actualVersion: 2n,
  })
  await client.deleteStream('order-1')
  await expect(listOf(client.readStream('order-1'))).rejects.toMatchObject({
    type: 'stream-not-found',
  })
})
