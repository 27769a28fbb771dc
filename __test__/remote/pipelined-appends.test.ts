// Appends that each expect the version of the one before are all under way when their store closes and loses its writer.
// @module-tag slow
import { expect, test, vi } from 'vitest'
import type { Store } from '../../index.js'
import { eventsOf, openStore, temporaryFolder } from '../helpers/stores.js'
import { relayTo } from '../helpers/test-relay.js'
import { allowWarnings, OUTAGE_WARNINGS } from '../helpers/warnings.js'
import { eventually, served } from '../server/servers.js'
import { connected, kill, opener } from './processes.js'

vi.setConfig({ testTimeout: 90_000 })
allowWarnings(...OUTAGE_WARNINGS)

const EVENTS = eventsOf('own', 200).map((event) => ({ ...event, payload: 'x'.repeat(500) }))

/** Makes all appends at once, closes the store, and checks that each was stored by its own call. */
async function appendAndClose(store: Store): Promise<void> {
  const appending = EVENTS.map((event, nth) =>
    store.append(event, { expect: nth === 0 ? 'none' : nth - 1 }),
  )
  const [receipts] = await Promise.all([Promise.all(appending), store.close()])
  expect(receipts).toMatchObject(EVENTS.map((_, version) => ({ version, duplicate: false })))
}

test('a process stores each once and in order, although the writer is killed', async () => {
  const [folder, options] = [temporaryFolder(), { shared: true }]
  const writer = await opener({ folder, options })
  const store = await eventually(() => openStore(folder, options))
  await Promise.all([appendAndClose(store), kill(writer)])
  expect(await (await openStore(folder)).all().toArray()).toMatchObject(EVENTS)
})

test.each(['up', 'down'] as const)(
  'a client does too, although its connection is cut within a message that goes %s',
  async (direction) => {
    const { store, url, token } = await served()
    const relay = await relayTo(Number(new URL(url).port))
    const client = await connected(relay.url, { token })
    for (const { left } of relay.passages) left[direction] = 20
    await appendAndClose(client)
    expect(relay.cuts[direction]).toBeGreaterThan(0)
    expect(await store.all().toArray()).toMatchObject(EVENTS)
  },
)
