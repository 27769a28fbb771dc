// Requests that a server accepts, but that are probably mistakes.
import { randomUUID } from 'node:crypto'
import { expect, test } from 'vitest'
import * as z from 'zod'
import { openStore, temporaryFolder } from '../helpers/stores.js'
import { warningsOf } from '../helpers/warnings.js'
import { appending, clientOf, proposed } from './grpc-clients.js'
import { bareClient } from './kurrent/bare.js'
import { PLACED } from './servers.js'

const POST = {
  method: 'POST',
  headers: { 'content-type': 'application/json' },
  body: JSON.stringify(PLACED),
}

test.each<[string, number, (url: string) => Promise<unknown>]>([
  ['reads', 0, async (url) => (await fetch(`${url}/events`)).text()],
  ['appends over HTTP', 1, async (url) => (await fetch(`${url}/events`, POST)).text()],
  ["KurrentDB's appends", 1, (url) => bareClient(url).append('a')],
  [
    "EventfoldDB's appends",
    1,
    (url) => clientOf(url).call('Append', appending(randomUUID(), [proposed()])),
  ],
])("without its store's schemas, a server warns of %s %i times", async (_, count, request) => {
  const store = await openStore(temporaryFolder(), { schemas: { placed: z.number() } })
  const warnings = await warningsOf('TETRALOG_UNCHECKED', async () => {
    const { url, close } = await store.serve({ host: '127.0.0.1', port: 0, anonymous: true })
    await request(url)
    await request(url)
    await close()
  })
  expect(warnings).toHaveLength(count)
})
