// The channel tetralog:cluster-change.
import { expect, test, vi } from 'vitest'
import type { ClusterChange } from '../../index.js'
import { messagesOf } from '../helpers/channels.js'
import { eventually } from '../server/servers.js'
import { EVENT, twoNodes } from './nodes.js'

vi.setConfig({ testTimeout: 120_000 })

test('a node publishes that another one is up, writes, and is down', async () => {
  const messages = messagesOf<ClusterChange>('tetralog:cluster-change')
  const { a, b } = await twoNodes()
  const other = (await b.store.stats()).cluster?.node
  const seen = () =>
    messages
      .filter(({ path, node }) => path === a.folder && node === other)
      .map(({ change }) => change)
  await eventually(() => expect(seen()).toEqual(['up']))
  for (const _ of [1, 2]) await b.store.append(EVENT)
  await a.store.sync()
  await b.store.close()
  // A busy node may close without its last report, and is then down after 30 seconds of silence.
  await expect.poll(seen, { timeout: 60_000 }).toEqual(['up', 'writer', 'down'])
}, 90_000)
