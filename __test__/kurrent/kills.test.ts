// Servers and nodes that fail under the official client.
// @module-tag slow
import { join } from 'node:path'
import type { KurrentDBClient } from '@kurrent/kurrentdb-client'
import { expect, test, vi } from 'vitest'
import { GossipResponse } from '../../src/kurrent/discovery.js'
import { MemoryJournal } from '../cluster/memory-journal.js'
import { deafWay, nodeOf, servedNode } from '../cluster/nodes.js'
import { SCALE } from '../helpers/seeded.js'
import { temporaryFolder } from '../helpers/stores.js'
import { relayTo } from '../helpers/test-relay.js'
import { allowWarnings, OUTAGE_WARNINGS } from '../helpers/warnings.js'
import { journalOnFiles } from '../server/journal-on-files.js'
import { startServe } from '../server/serve-process.js'
import { eventually, served } from '../server/servers.js'
import { addressOf, bareClient, listOf } from './bare.js'
import { clientAt, events } from './official.js'

vi.setConfig({ testTimeout: 120_000 * SCALE })

async function serve(...words: string[]) {
  const { started, stop } = startServe(
    [...words, '--create', '--anonymous', '--host', '127.0.0.1', '--port', '0'],
    120_000,
  )
  const { url } = await started()
  return { url: url as string, port: Number(new URL(url).port), kill: () => stop('SIGKILL') }
}

/** Writers that repeat a failed append with the same ids: with and without metadata and expected revisions. */
async function startWriters(client: KurrentDBClient) {
  for (const stream of ['s-0', 's-1']) await client.setStreamMetadata(stream, { maxAge: 86_400 })
  const acknowledged: string[][] = [[], [], [], []]
  let isOver = false
  let failures = 0
  const writing = Promise.all(
    acknowledged.map(async (ids, n) => {
      while (!isOver) {
        const pair = events(2)
        const streamState = n % 2 === 0 || ids.length === 0 ? 'any' : BigInt(ids.length - 1)
        const attempt = () =>
          client.appendToStream(`s-${n}`, pair, { streamState }).catch((error) => {
            failures++
            throw error
          })
        const { nextExpectedRevision } = await vi.waitFor(attempt, {
          timeout: 100_000,
          interval: 50,
        })
        expect(nextExpectedRevision).toBe(BigInt(ids.push(...pair.map(({ id }) => id)) - 1))
      }
    }),
  )
  return {
    async progress() {
      const before = acknowledged.map(({ length }) => length)
      await vi.waitUntil(
        () => acknowledged.every(({ length }, n) => length > (before[n] as number) + 4),
        { timeout: 100_000 },
      )
    },
    async expectStoredOnce(url: string) {
      isOver = true
      await writing
      expect(failures).toBeGreaterThan(0)
      const reader = clientAt(addressOf(url))
      for (const [n, ids] of acknowledged.entries())
        expect((await listOf(reader.readStream(`s-${n}`))).map(({ event }) => event?.id)).toEqual(
          ids,
        )
    },
  }
}

test.each(['server', 'node'])(
  'a killed %s loses nothing acknowledged, and retries are stored once',
  async (kind) => {
    const folder = temporaryFolder()
    const journal = kind === 'node' ? (await journalOnFiles()).words : undefined
    // The relay stands for a load balancer. It goes to the restarted server, or to another node.
    const start = (round: number) =>
      serve(join(folder, journal ? `node-${round % 2}` : 'data'), ...(journal ?? []))
    let server = await start(0)
    const relay = await relayTo(server.port)
    const writers = await startWriters(clientAt(addressOf(relay.url)))
    for (let round = 1; round <= SCALE; round++) {
      const other = journal && (await start(round))
      await writers.progress()
      relay.target = other?.port
      await server.kill()
      server = other ?? (await start(round))
      relay.target = server.port
    }
    await writers.progress()
    await writers.expectStoredOnce(server.url)
  },
)

test('a node that lags reads and checks what another has written, and gossip names both', async () => {
  allowWarnings(...OUTAGE_WARNINGS)
  const journal = new MemoryJournal()
  const a = bareClient((await served({ store: (await servedNode(journal)).store })).url)
  const { url, port } = await served({
    store: (await nodeOf(journal, { way: deafWay(journal) })).store,
  })
  const b = bareClient(url)
  await a.append('s')
  expect(await b.read('s')).toEqual(['0@s'])
  await a.append('s')
  expect(await b.remove('Delete', 's', { revision: 1 })).toBe('OK')
  expect(await a.read('s')).toEqual(['notFound'])
  await eventually(async () => {
    const { messages } = await b.call('/event_store.client.gossip.Gossip/Read', Buffer.alloc(5))
    expect(messages.map(GossipResponse.decode)).toMatchObject([
      { members: [{ state: 8, address: { host: 'localhost', port } }, { state: 6 }] },
    ])
  })
})
