// Both journals, and nodes on them, behind a relay that is slow or silent.
// @module-tag slow
import { randomBytes } from 'node:crypto'
import { afterAll, beforeAll, describe, expect, onTestFinished, test, vi } from 'vitest'
import type { Journal, StoreOptions } from '../../../index.js'
import { natsJournal } from '../../../src/cluster/journals/nats.js'
import { postgresJournal } from '../../../src/cluster/journals/postgres.js'
import {
  eventually,
  hasNats,
  hasPostgres,
  startNats,
  startPostgres,
} from '../../helpers/journal-servers.js'
import { type Passage, Relay } from '../../helpers/relay.js'
import { openStore, temporaryFolder } from '../../helpers/stores.js'
import { allowWarnings, OUTAGE_WARNINGS } from '../../helpers/warnings.js'
import { fill, HASTY, hash, itemOf, kept, newName, numbers, putNext } from './contract.js'

allowWarnings(...OUTAGE_WARNINGS, 'JOURNAL_UNSAFE')

interface Started {
  readonly port: number
  journalAt(port: number, name: string): Journal
  stop(): Promise<void>
}

async function postgres(): Promise<Started> {
  const { connectionString: url, primary, stop } = await startPostgres()
  const journalAt = (port: number, name: string) =>
    postgresJournal({ connectionString: url.replace(`${primary.port}`, `${port}`), name })
  return { port: primary.port, journalAt, stop }
}

async function nats(): Promise<Started> {
  const { servers, stop } = await startNats()
  const url = servers[0] as string
  const journalAt = (port: number, name: string) =>
    natsJournal({ servers: url.replace(/\d+$/, `${port}`), name })
  return { port: Number(new URL(url).port), journalAt, stop }
}

async function relayTo(port: number, onPassage?: (passage: Passage) => void): Promise<Relay> {
  const relay = await Relay.to(port, onPassage)
  onTestFinished(() => relay.close())
  return relay
}

describe.skipIf(!hasPostgres || !hasNats)(
  'behind a bad network (needs postgres and nats-server)',
  () => {
    let servers: Started[] = []
    beforeAll(async () => {
      servers = await Promise.all([postgres(), nats()])
    }, 90_000)
    afterAll(() => Promise.all(servers.map((server) => server.stop())), 60_000)

    /** These tests mostly wait, so both journals take each one at the same time. */
    const withBoth = (work: (server: Started) => Promise<void>) => async () =>
      void (await Promise.all(servers.map(work)))

    const nodeAt = (server: Started, port: number, name: string, options: StoreOptions = {}) =>
      openStore(temporaryFolder(), { ...options, journal: server.journalAt(port, name) })

    test(
      'an upload that looks silent and a slow read both go on, and report their progress',
      withBoth(async (server) => {
        const relay = await relayTo(server.port)
        const journal = await fill(kept(server.journalAt(relay.port, newName())), 1)
        await journal.read(0)
        const [item, onProgress] = [randomBytes(800_000), vi.fn()]
        relay.set({ bytesPerSecond: 500_000 })
        expect(await journal.put(2, item, hash(itemOf(1)), { ...HASTY, onProgress })).toBe(true)
        expect(onProgress).toHaveBeenCalled()
        onProgress.mockClear()
        const items = await journal.read(1, { ...HASTY, onProgress })
        expect(items.map((one) => hash(one.item))).toEqual([hash(item)])
        expect(onProgress).toHaveBeenCalled()
      }),
    )

    test(
      'a server that is slow to answer gets more time after the first late answer',
      withBoth(async (server) => {
        const relay = await relayTo(server.port)
        const journal = await fill(kept(server.journalAt(relay.port, newName())), 1)
        await journal.last()
        const options = { timeoutMs: 3000 }
        const slowly = () => {
          relay.set({ delayMs: 1900 }, 'down')
          return journal.last(options).finally(() => relay.set({ delayMs: 0 }))
        }
        // Silence is counted in ticks, so after a pause of this process the delay alone would end too soon.
        relay.partition('down')
        await expect(slowly()).rejects.toThrow('no answer')
        relay.heal()
        expect(await eventually(() => journal.last(options).then(slowly))).toBe(1)
      }),
    )

    test(
      'an attempt to connect that is lost gets another beside it',
      withBoth(async (server) => {
        const relay: Relay = await relayTo(server.port, (passage) => isLosing && passage.silence())
        let isLosing = true
        const last = kept(server.journalAt(relay.port, newName())).last({ timeoutMs: 40_000 })
        await vi.waitFor(() => expect(relay.passages.length).toBeGreaterThanOrEqual(3), 20_000)
        isLosing = false
        expect(await last).toBe(0)
      }),
    )

    test(
      'an append succeeds although a firewall has forgotten the connections',
      withBoth(async (server) => {
        const relay = await relayTo(server.port)
        const node = await nodeAt(server, relay.port, newName())
        for (const passage of relay.passages) passage.silence()
        await node.append({ entity: 'order:1', fact: 'placed' })
        expect(await node.query().count()).toBe(1)
      }),
    )

    test(
      'a large append and a catch-up take longer than the timeout, and finish',
      withBoth(async (server) => {
        const [relay, name] = [await relayTo(server.port), newName()]
        const options = { journalTimeoutMs: 3000, shared: true }
        const [near, far] = [
          await nodeAt(server, server.port, name, options),
          await nodeAt(server, relay.port, name, options),
        ]
        const payload = randomBytes(2_000_000)
        relay.set({ bytesPerSecond: 500_000 }, 'up')
        const large = far.append({ entity: 'scan:1', fact: 'taken', payload })
        await vi.waitFor(
          async () => expect((await near.stats()).cluster?.item).toBeGreaterThan(4),
          20_000,
        )
        await Promise.all([large, near.append({ entity: 'order:1', fact: 'placed' })])

        relay.set({ bytesPerSecond: 700_000 }, 'down')
        const late = await nodeAt(server, relay.port, name, options)
        expect(hash((await late.latest('scan:1'))?.payload as Uint8Array)).toEqual(hash(payload))
      }),
      120_000,
    )

    test(
      'an opening that fails promises no reads',
      withBoth(async (server) => {
        const relay = await relayTo(server.port)
        relay.target = undefined
        const error = await nodeAt(server, relay.port, newName(), { journalTimeoutMs: 100 }).catch(
          (thrown) => thrown,
        )
        expect(error).toMatchObject({ code: 'ERR_JOURNAL', reason: 'away' })
        expect(error.message).toMatch(/Check its address/)
        expect(error.message).not.toMatch(/reads/i)
      }),
    )
  },
)

describe.skipIf(!hasNats)('NATS (needs nats-server)', () => {
  test('the items of a large append are read in answers that fit the default max_payload', async () => {
    const server = await nats()
    onTestFinished(() => server.stop(), 60_000)
    const node = await openStore(temporaryFolder(), {
      journal: server.journalAt(server.port, 'shop'),
    })
    await node.append({ entity: 'scan:1', fact: 'taken', payload: randomBytes(4_000_000) })
    await node.close()
    const items = await kept(server.journalAt(server.port, 'shop')).read(0)
    const largest = Math.max(...items.map(({ item }) => item.length))
    expect(Buffer.alloc(largest).toString('base64').length).toBeLessThan(1_000_000)
  })

  test('a leader that is cut off does not answer for the last item', async () => {
    const routes: { relay: Relay; ends: number[] }[] = []
    const cluster = await startNats({
      count: 3,
      async routeOf(port, ...ends) {
        const relay = await relayTo(port)
        routes.push({ relay, ends })
        return relay.port
      },
    })
    onTestFinished(() => cluster.stop(), 60_000)
    const all = kept(natsJournal({ servers: cluster.servers, name: 'shop' }))
    for (const n of [1, 2]) await eventually(() => putNext(all, n))
    const leader = cluster.nodes.indexOf(await cluster.leaderOf('shop'))
    const beside = kept(natsJournal({ servers: cluster.servers[leader] as string, name: 'shop' }))
    expect([await eventually(() => beside.last()), await numbers(beside)]).toEqual([2, [1, 2]])

    for (const { relay, ends } of routes) if (ends.includes(leader)) relay.partition()
    await expect(beside.last(HASTY)).rejects.toMatchObject({ code: 'ERR_JOURNAL' })
  }, 120_000)
})
