// Reads all that a store shows, as JSON. A release records this when it writes a fixture, and later ones must read the same.
import { createHash } from 'node:crypto'

const hex = (bytes) => bytes && Buffer.from(bytes).toString('hex')
const sha256 = (data) => createHash('sha256').update(data).digest('hex')

/** Replaces a long list by its hash. */
const short = (list) =>
  list.length > 300 ? { length: list.length, sha256: sha256(JSON.stringify(list)) } : list

/** Keeps some members of each item. Those that a release lacks are left out of its JSON. */
const listOf = async (reading, members) =>
  (await reading.toArray()).map((item) =>
    Object.fromEntries(members.split(' ').map((name) => [name, item[name]])),
  )

function eventOf(event) {
  const { position, version, entity, fact, scope, id, tags, contentType, metadata } = event
  const bytes = Buffer.from(event.bytes() ?? [])
  const isText = /json|text/.test(contentType)
  return {
    ...{ position, version, entity, fact, scope, id, tags, contentType },
    metadata: metadata instanceof Uint8Array ? hex(metadata) : metadata,
    clock: hex(event.clock),
    recordedAt: event.recordedAt,
    payload: bytes.length > 200 ? sha256(bytes) : bytes.toString(isText ? 'utf8' : 'hex'),
    redacted: event.redacted || undefined,
    subject: event.subject,
    erased: event.erased || undefined,
    link: hex(event.link),
  }
}

async function stateOf(store, entities) {
  const consumers = await listOf(
    store.consumers.list(),
    'name position missed unfinished parked scheduled nextDueAt error filters due pull',
  )
  const [parked, snapshots] = [[], []]
  for (const { name } of consumers) {
    const keys = await listOf(
      store.consumers.parked(name),
      'key position waiting attempts error parkedAt',
    )
    if (keys.length > 0) parked.push({ name, keys: short(keys) })
  }
  for (const { entity } of entities)
    snapshots.push(
      ...(await listOf(
        store.snapshots.list(entity),
        'entity name revision version metadata savedAt',
      )),
    )
  return {
    meta: await listOf(store.meta.list(), 'name value'),
    deletions: await store.deletions().toArray(),
    rules: await store.retention.list().toArray(),
    ...{ snapshots, consumers, parked },
  }
}

/** `has` tells the features of the release that has written the store. */
export async function readingsOf(store, has) {
  const members = `entity ${has('eventCounts') ? 'events ' : ''}version position`
  const entities = await listOf(store.entities(), members)
  const readings = {
    id: store.id,
    head: await store.head(),
    intact: (await store.verify()).ok,
    events: short((await store.all().toArray()).map(eventOf)),
    entities: short(entities),
    ...(has('state') && (await stateOf(store, entities))),
    ...(has('indexes') && { indexes: await listOf(store.indexes.list(), 'name on fact') }),
  }
  const spelled = (_, value) => (typeof value === 'bigint' ? `${value}n` : value)
  return JSON.parse(JSON.stringify(readings, spelled))
}
