// Damage that must never happen to a journal, done to it under load.
import { createHash } from 'node:crypto'
import { jetstreamManager } from '@nats-io/jetstream'
import { natsJournal } from 'tetralog/nats'
import type { Nats, Postgres } from '../../helpers/journal-servers.js'
import type { Cluster } from './cluster.js'
import type { Damage } from './judge.js'

/** Lets no put come between looking and changing. */
const LOCK = 'LOCK TABLE tetralog_journal'

export async function lastRow({ address }: Cluster, postgres: Postgres): Promise<number> {
  const text = 'SELECT max(n) AS n FROM tetralog_journal WHERE name = $1'
  return Number((await postgres.query(text, [address.name]))[0]?.n)
}

/** Deletes the rows from an item on that all nodes have applied. */
export async function deleteRows(cluster: Cluster, postgres: Postgres): Promise<Damage> {
  const states = await Promise.all(cluster.nodes.map(({ member }) => member.order('state')))
  const item = Math.min(...states.map(({ item }) => item))
  await postgres.query(
    `${LOCK}; DELETE FROM tetralog_journal WHERE name = '${cluster.address.name}' AND n >= ${item}`,
  )
  return { reason: 'shortened', item }
}

/** Takes a byte from the last item. */
export async function replaceRow(cluster: Cluster, postgres: Postgres): Promise<Damage> {
  const own = `name = '${cluster.address.name}'`
  const other = 'substring(item FOR length(item) - 1)'
  await postgres.query(`${LOCK};
    UPDATE tetralog_journal SET item = ${other}, hash = sha256(${other})
    WHERE ${own} AND n = (SELECT max(n) FROM tetralog_journal WHERE ${own})`)
  return { reason: 'changed', item: await lastRow(cluster, postgres) }
}

/** The nodes make the stream again, and find it empty. */
export async function deleteStream({ address }: Cluster, nats: Nats): Promise<Damage> {
  const connection = await nats.connect()
  try {
    const { streams } = await jetstreamManager(connection, { timeout: 20_000 })
    await streams.delete(`tetralog-${address.name}`)
  } finally {
    await connection.close()
  }
  return { reason: 'shortened', item: 1 }
}

/** Makes the stream again, with a byte taken from the last item. The nodes are cut off meanwhile. */
export async function replaceMessage(cluster: Cluster, nats: Nats): Promise<Damage> {
  const relays = cluster.nodes.flatMap(({ toJournal }) => toJournal)
  for (const relay of relays) relay.partition()
  const journal = natsJournal({ servers: nats.servers, name: cluster.address.name })
  const items: Uint8Array[] = []
  try {
    while (items.length < (await journal.last()))
      for (const { item } of await journal.read(items.length)) items.push(item)
    await journal.close()
    await deleteStream(cluster, nats)
    items.push((items.pop() as Uint8Array).subarray(0, -1))
    let hash = new Uint8Array()
    for (const [nth, item] of items.entries()) {
      await journal.put(nth + 1, item, hash)
      hash = createHash('sha256').update(item).digest()
    }
  } finally {
    await journal.close()
  }
  for (const relay of relays) {
    relay.reset()
    relay.heal()
  }
  return { reason: 'changed', item: items.length }
}
