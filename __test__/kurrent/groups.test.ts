// Persistent subscriptions, through the official client.
import {
  eventTypeFilter,
  type KurrentDBClient,
  type PersistentSubscriptionToStreamSettings,
  persistentSubscriptionToAllSettingsFromDefaults,
  persistentSubscriptionToStreamSettingsFromDefaults,
} from '@kurrent/kurrentdb-client'
import { expect, test } from 'vitest'
import { MemoryJournal } from '../cluster/memory-journal.js'
import { servedNode } from '../cluster/nodes.js'
import { allowWarnings, OUTAGE_WARNINGS } from '../helpers/warnings.js'
import { eventually } from '../server/servers.js'
import { watched } from './bare.js'
import { events, nameOf, namesIn, withClient } from './official.js'

const settings = (given?: Partial<PersistentSubscriptionToStreamSettings>) =>
  persistentSubscriptionToStreamSettingsFromDefaults({
    startFrom: 'start',
    resolveLinkTos: true,
    messageTimeout: 600_000,
    ...given,
  })

function join(client: KurrentDBClient, stream: string, bufferSize = 10) {
  const subscription = client.subscribeToPersistentSubscriptionToStream(stream, 'g', { bufferSize })
  const { got, ...rest } = watched(subscription)
  /** Waits for events, given as `revision@stream retries`, and takes them. */
  const next = async (...expected: string[]) => {
    await eventually(() =>
      expect(got.map((one) => `${nameOf(one)} ${one.retryCount}`)).toEqual(expected),
    )
    return got.splice(0)
  }
  return { subscription, got, next, ...rest }
}

test('a paused group keeps its readers, and gets its events after the pause', async () => {
  const { client, store } = await withClient()
  await client.createPersistentSubscriptionToStream('s', 'g', settings())
  await store.consumers.pause('$kurrent/s::g')
  await client.appendToStream('s', events(1))
  const { got, next } = join(client, 's')
  await eventually(async () =>
    expect((await client.getPersistentSubscriptionToStreamInfo('s', 'g')).connections).toHaveLength(
      1,
    ),
  )
  expect([await store.consumers.receive('$kurrent/s::g'), got]).toEqual([[], []])
  await store.consumers.resume('$kurrent/s::g')
  await next('0@s 0')
})

test('events are retried first, parked after the last retry, and replayed', async () => {
  allowWarnings('TETRALOG_HANDLER_FAILED')
  const { client, store } = await withClient()
  await client.appendToStream('s', events(5))
  await client.createPersistentSubscriptionToStream(
    's',
    'g',
    settings({ startFrom: 1n, maxRetryCount: 1 }),
  )
  const { subscription, next } = join(client, 's', 1)
  await subscription.nack('retry', 'first', ...(await next('1@s 0')))
  await subscription.nack('retry', 'second', ...(await next('1@s 1')))
  await subscription.nack('park', 'hopeless', ...(await next('2@s 0')))
  await subscription.nack('skip', '', ...(await next('3@s 0')))
  await subscription.ack(...(await next('4@s 0')))
  expect(await store.consumers.parked('$kurrent/s::g').toArray()).toMatchObject([
    { error: 'second' },
    { error: 'hopeless' },
  ])
  const parked = () =>
    namesIn(client.readStream('$persistentsubscription-s::g-parked', { resolveLinkTos: true }))
  expect(await parked()).toEqual(['1@s', '2@s'])
  await client.replayParkedMessagesToStream('s', 'g', { stopAt: 1 })
  await subscription.ack(...(await next('1@s 0')))
  expect(await parked()).toEqual(['2@s'])
  await eventually(async () =>
    expect(await client.getPersistentSubscriptionToStreamInfo('s', 'g')).toMatchObject({
      settings: { startFrom: 1n, maxRetryCount: 1 },
      stats: {
        parkedMessageCount: 1n,
        lastCheckpointedEventRevision: 4n,
        totalInFlightMessages: 0,
      },
      connections: [{ totalItems: 6n }],
    }),
  )
})

test('an event without an answer comes again after the timeout, and a late ack still counts', {
  tags: 'slow',
}, async () => {
  allowWarnings('TETRALOG_HANDLER_FAILED')
  const { client } = await withClient()
  await client.appendToStream('s', events())
  await client.createPersistentSubscriptionToStream(
    's',
    'g',
    settings({ messageTimeout: 1, maxRetryCount: 1 }),
  )
  const { subscription, next } = join(client, 's', 1)
  const got = await next('0@s 0', '0@s 1')
  const expectParked = (count: bigint) =>
    eventually(async () => {
      const { stats } = await client.getPersistentSubscriptionToStreamInfo('s', 'g')
      expect(stats.parkedMessageCount).toBe(count)
    })
  await expectParked(1n)
  await subscription.ack(...got)
  await expectParked(0n)
})

test('readers take turns, and get what one of them leaves unanswered', async () => {
  const { client } = await withClient()
  await client.appendToStream('s', events())
  await client.createPersistentSubscriptionToStream(
    's',
    'g',
    settings({ startFrom: 'end', maxSubscriberCount: 2 }),
  )
  const one = join(client, 's')
  await one.confirmed
  const two = join(client, 's')
  await two.confirmed
  expect(await join(client, 's').failed).toMatchObject({
    type: 'maximum-subscribers-reached',
  })
  await client.appendToStream('s', events(3))
  await one.next('1@s 0', '3@s 0')
  await two.next('2@s 0')
  await one.subscription.unsubscribe()
  // They may only have waited in its buffer, so that was no attempt.
  await two.next('1@s 0', '3@s 0')
})

test('a pinned stream stays with its reader and in order, and a full reader holds up no other', async () => {
  const { client, store } = await withClient()
  await client.createPersistentSubscriptionToStream(
    '$ce-s',
    'g',
    settings({ consumerStrategyName: 'Pinned' }),
  )
  const [slow, fast] = [join(client, '$ce-s', 1), join(client, '$ce-s', 1)]
  await Promise.all([slow.confirmed, fast.confirmed])
  fast.subscription.on('data', (event) => void fast.subscription.ack(event))
  // The two names have an odd and an even hash.
  await store.append(
    Array.from({ length: 20 }, (_, n) => ({ entity: n % 2 ? 's-0' : 's-4', fact: 'f' })),
  )
  await eventually(() => expect([slow.got.length, fast.got.length]).toEqual([1, 10]))
  slow.subscription.on('data', (event) => void slow.subscription.ack(event))
  await slow.subscription.ack(...slow.got)
  for (const { got } of [slow, fast]) {
    const expected = Array.from({ length: 10 }, (_, n) => `${n}@${got[0]?.event?.streamId}`)
    await eventually(() => expect(got.map(nameOf)).toEqual(expected))
  }
})

test('metadata hides old events from connected subscribers, but no new ones', async () => {
  const { client } = await withClient()
  await client.setStreamMetadata('s-1', { maxCount: 1 })
  await client.appendToStream('s-1', events(2))
  await client.createPersistentSubscriptionToStream('s-1', 'g', settings())
  const group = join(client, 's-1')
  const category = watched(client.subscribeToStream('$ce-s', { resolveLinkTos: true }))
  await Promise.all([group.next('1@s-1 0'), category.caughtUp])
  await client.appendToStream('s-1', events(2))
  await client.deleteStream('s-1')
  await group.next('2@s-1 0', '3@s-1 0')
  await eventually(() => expect(category.got.map(nameOf)).toEqual(['1@s-1', '2@s-1', '3@s-1']))
})

test('an update drops the readers, and keeps the checkpoint and the filter', async () => {
  const { client } = await withClient()
  const ofAll = persistentSubscriptionToAllSettingsFromDefaults({ startFrom: 'start' })
  await client.appendToStream('s', [...events(100), ...events(2, 'rare')])
  await client.createPersistentSubscriptionToAll('g', ofAll, {
    filter: eventTypeFilter({ regex: 'rare' }),
  })
  await expect(client.createPersistentSubscriptionToAll('g', ofAll)).rejects.toMatchObject({
    type: 'persistent-subscription-exists',
  })
  const before = join(client, '$all', 1)
  await before.subscription.ack(...(await before.next('100@s 0')))
  await before.next('101@s 0')
  await client.updatePersistentSubscriptionToAll('g', { ...ofAll, maxRetryCount: 3 })
  await client.appendToStream('s', [...events(), ...events(1, 'rare')])
  await join(client, '$all').next('101@s 0', '103@s 0')
  expect(await client.listPersistentSubscriptionsToAll()).toMatchObject([
    { settings: { maxRetryCount: 3 }, connections: [{}] },
  ])
  await client.deletePersistentSubscriptionToAll('g')
  expect(await join(client, '$all').failed).toMatchObject({
    type: 'persistent-subscription-does-not-exist',
  })
})

test('a server that stops gives its events back without counting an attempt', async () => {
  const { client, store, close } = await withClient()
  await client.appendToStream('s', events())
  await client.createPersistentSubscriptionToStream('s', 'g', settings())
  const reader = join(client, 's')
  await reader.next('0@s 0')
  await close()
  expect(await reader.failed).toMatchObject({ type: 'unavailable' })
  await join((await withClient({ store })).client, 's').next('0@s 0')
})

test('readers at two nodes share a group', { tags: 'slow' }, async () => {
  allowWarnings(...OUTAGE_WARNINGS)
  const journal = new MemoryJournal()
  const { client: a } = await withClient({ store: (await servedNode(journal)).store })
  const { client: b } = await withClient({ store: (await servedNode(journal)).store })
  await a.createPersistentSubscriptionToStream('s', 'g', settings())
  await b.appendToStream('s', events(3))
  const atB = join(b, 's', 1)
  await atB.next('0@s 0')
  const atA = join(a, 's', 1)
  await atA.subscription.ack(...(await atA.next('1@s 0')))
  await atA.next('2@s 0')
  const dropped = new Promise((resolve) => atB.subscription.on('error', resolve).on('end', resolve))
  await a.deletePersistentSubscriptionToStream('s', 'g')
  await dropped
  expect(await b.listAllPersistentSubscriptions()).toEqual([])
})
