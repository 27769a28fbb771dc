// The official client. It cannot share a process with its predecessor, because both keep their messages in one global.
import { jsonEvent, KurrentDBClient, type ResolvedEvent } from '@kurrent/kurrentdb-client'
import { onTestFinished } from 'vitest'
import { served } from '../server/servers.js'
import { addressOf, listOf } from './bare.js'

export function clientAt(address: string): KurrentDBClient {
  const client = KurrentDBClient.connectionString(`${address}&defaultDeadline=60000`)
  onTestFinished(() => client.dispose())
  return client
}

export async function withClient(setup: Parameters<typeof served>[0] = {}) {
  const server = await served({ host: '127.0.0.1', ...setup })
  return { ...server, client: clientAt(addressOf(server.url)) }
}

export const events = (count = 1, type = 'happened') =>
  Array.from({ length: count }, (_, n) => jsonEvent({ type, data: { n } }))

export const nameOf = ({ event }: ResolvedEvent): string => `${event?.revision}@${event?.streamId}`

export const namesIn = async (read: AsyncIterable<ResolvedEvent>): Promise<string[]> =>
  (await listOf(read)).map(nameOf)
