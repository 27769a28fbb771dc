// The client's `latest()`.
import type { RecordedEvent } from '../types/index.js'
import { batchesOf } from './reads.js'
import { CallToken } from './tokens.js'
import type { HttpTransport } from './transport.js'

/** Returns the newest event of each entity, all as of the same position. */
export async function latestOf(
  transport: HttpTransport,
  entities: readonly string[],
): Promise<(RecordedEvent | undefined)[]> {
  const token = new CallToken(transport.tokens, 'read')
  const found = new Map<string, RecordedEvent | undefined>()
  let head = Infinity
  const onResponse = (headers: Headers): void => {
    head = Math.min(head, Number(headers.get('tetralog-head') ?? head))
  }
  // After a broken connection, ask only for the entities that are still missing.
  const body = () => ({ entities: entities.filter((entity) => !found.has(entity)) })
  for await (const events of batchesOf(transport, {
    path: '/queries/latest',
    body,
    token,
    onResponse,
  }))
    for (const event of events) found.set(event.entity, event)

  const firstOf = async (read: object): Promise<RecordedEvent | undefined> => {
    const request = { path: '/queries', body: () => ({ ...read, limit: 1 }), token }
    let first: RecordedEvent | undefined
    for await ([first] of batchesOf(transport, request));
    return first
  }
  // An interrupted response continues from a later state, so replace the events that were appended since it began.
  for (const [entity, event] of entities.length > 1 ? found : []) {
    if ((event as RecordedEvent).position <= head) continue
    const earlier = await firstOf({ entity, asOf: head, backwards: true })
    // If the earlier events have expired meanwhile, the newer one is the only answer that is left.
    if (earlier || (await firstOf({ entity }))?.version === 0) found.set(entity, earlier)
  }
  return entities.map((entity) => found.get(entity))
}
