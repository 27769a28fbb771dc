// A service that uses each feature which syncs files, starts a thread or loads a library. yarn.test.ts runs it.
import { readFileSync } from 'node:fs'
import { pathToFileURL } from 'node:url'
import { directoryJournal } from './directory-journal.mjs'

export async function main(load, name) {
  const { Store, TetralogError } = await load('tetralog')
  for (const entry of ['client', 'emmett', 'nats', 'proof', 'sql', 'testing'])
    await load(`tetralog/${entry}`)
  const { postgresJournal } = await load('tetralog/postgres')
  try {
    postgresJournal({})
  } catch (error) {
    console.log('journal', error instanceof TetralogError)
  }

  const bucket = { url: pathToFileURL(`${name}/bucket`).href }
  const store = await Store.open(`${name}/data`, { shared: true, bucket })
  const server = await store.serve({ port: 0 })
  const client = await Store.connect(server.url, { token: server.token })
  await client.append({ entity: 'order:1', fact: 'placed' })
  console.log('console', (await fetch(`${server.url}/console/main.js`)).status)
  await client.close()
  await store.export(`${name}/events.ndjson`)
  console.log('export', readFileSync(`${name}/events.ndjson`, 'utf8').includes('order:1'))
  await store.close()

  const restored = await Store.open(`${name}/restored`, { bucket })
  console.log('restore', (await restored.latest('order:1')).fact)
  await restored.close()

  const node = await Store.open(`${name}/node`, { journal: directoryJournal(`${name}/journal`) })
  console.log('node', (await node.append({ entity: 'order:2', fact: 'placed' })).count)
  await node.close()
}
