// Failures of the disk while the thread that has read an append commits it.
// @module-tag faults
import { once } from 'node:events'
import { get, type IncomingMessage } from 'node:http'
import { text } from 'node:stream/consumers'
import { beforeAll, describe, expect, onTestFinished, test, vi } from 'vitest'
import { add, oneAtATime, serverProcess, sum, usesCommitThreads } from '../helpers/lone-callers.js'
import { addonWithFaults, EIO, ENOSPC, PANIC } from '../helpers/rehearsal.js'
import { eventsOf, openStore } from '../helpers/stores.js'
import { relayTo } from '../helpers/test-relay.js'
import { allowWarnings, OUTAGE_WARNINGS } from '../helpers/warnings.js'
import { connected } from '../remote/processes.js'
import { collected, eventually, FOLLOW } from './servers.js'

vi.setConfig({ testTimeout: 120_000 })
// Building the addon may take minutes.
beforeAll(addonWithFaults, 600_000)

const LOG = '0000000001.seg'
const POISONED = { code: 'ERR_POISONED', written: 'unknown' }

const faultyServer = async () => serverProcess({ addon: await addonWithFaults() })

/** Returns a response whose body nobody reads yet. */
async function opened(url: string, headers = {}): Promise<IncomingMessage> {
  const request = get(url, { headers, agent: false }).on('error', () => {})
  onTestFinished(() => void request.destroy())
  return (await once(request, 'response'))[0]
}

describe.runIf(process.platform === 'linux').each(['client', 'guest'])('a lone %s', (way) => {
  test.each([
    ['a sync fails', 'sync', EIO],
    ['a sync panics', 'sync', PANIC],
    ['a write fails', 'write_at', ENOSPC],
  ])('is not acknowledged if %s, and goes on with the next writer', async (_, operation, errno) => {
    const server = await faultyServer()
    const store = await (way === 'client'
      ? connected(server.url)
      : openStore(server.place.folder, { shared: true }))
    const expectOwnCommits = async (count: number) =>
      expect(
        await usesCommitThreads(() => oneAtATime(count, () => add(store, 'a')), server.pid),
      ).toBe(false)
    await expectOwnCommits(5)
    // That exactly the eleventh command fails shows that each has a sync or a write before its response.
    await server.inject({ operation, path: LOG, errno, skip: 10 })
    await expectOwnCommits(10)
    await expect(add(store, 'a')).rejects.toMatchObject(POISONED)
    await oneAtATime(5, () => add(store, 'b'))
    expect((await store.load(sum, 'b')).state).toBe(5)
    expect([15, 16]).toContain((await store.load(sum, 'a')).state)
    expect(await store.verify()).toMatchObject({ ok: true })
  })
})

test('connections, open reads and new reads go on while no writer can sync, and when one can again', async () => {
  allowWarnings(...OUTAGE_WARNINGS)
  const server = await faultyServer()
  const relay = await relayTo(server.place.port)
  const client = await connected(relay.url)
  // This is more than the sockets buffer, so the server's read stays open.
  const payload = 'x'.repeat(10_000)
  await client.append(eventsOf('long', 3000).map((event) => ({ ...event, payload })))
  await oneAtATime(5, () => add(client, 'a'))
  const download = await opened(`${server.url}/entities/long/events`)
  const followed = collected(await opened(`${server.url}/events?entity=later`, FOLLOW))
  const subscribed = client.subscribe({ entity: 'later' })[Symbol.asyncIterator]()
  const delivered = subscribed.next()

  await server.inject({ operation: 'sync', path: '', errno: EIO, times: 1_000_000 })
  await expect(add(client, 'a')).rejects.toMatchObject(POISONED)
  // This one finds that no writer can open the store.
  await expect(add(client, 'b')).rejects.toThrow()
  for (const reader of [client, await connected(server.url)])
    expect((await reader.stream('a').toArray()).length).toBeGreaterThanOrEqual(5)
  expect((await text(download)).split(payload)).toHaveLength(3001)

  await server.clearFaults()
  await eventually(() => client.append({ entity: 'later', fact: 'recovered' }))
  expect((await delivered).value?.fact).toBe('recovered')
  await eventually(() => expect(followed()).toContain('recovered'))
  expect(relay.passages).toHaveLength(1)
  await subscribed.return?.()
})
