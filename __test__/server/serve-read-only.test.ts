import { lstatSync, readdirSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test, vi } from 'vitest'
import { Store } from '../../index.js'
import { MemoryJournal } from '../cluster/memory-journal.js'
import { nodeOf } from '../cluster/nodes.js'
import { openStore, temporaryFolder } from '../helpers/stores.js'
import { startServe } from './serve-process.js'
import { bearer, PLACED } from './servers.js'

vi.setConfig({ testTimeout: 60_000 })

const serve = (folder: string) => startServe([folder, '--read-only', '--port', '0'])

const changesOf = (folder: string) =>
  ['.', ...(readdirSync(folder, { recursive: true }) as string[])].map((name) => [
    name,
    lstatSync(join(folder, name)).ctimeMs,
  ])

test('a read-only server follows a service that does not share its store, and lets it restart', async () => {
  const folder = temporaryFolder()
  const service = await openStore(folder)
  const { url, token } = await serve(folder).started()
  await using client = await Store.connect(url, { token })
  const events = client.subscribe()[Symbol.asyncIterator]()
  await service.append(PLACED)
  expect((await events.next()).value).toMatchObject({ position: 0 })
  await service.close()
  await (await openStore(folder)).append(PLACED)
  expect((await events.next()).value).toMatchObject({ position: 1 })
  await events.return?.()
})

test("a read-only server shows a node's backup, refuses writes, and changes no file", async () => {
  const [{ store }, folder] = [await nodeOf(new MemoryJournal()), temporaryFolder()]
  await store.append(PLACED)
  await store.indexes.create({ name: 'ids', on: 'id' })
  await (await store.consume('mail', {}, () => {}, { from: 'start' })).upTo(0)
  await store.backup(folder)
  const before = changesOf(folder)
  const { started, stop, logs } = serve(folder)
  const { url, token } = await started()
  const headers = bearer(token)
  for (const path of '/ /events /entities /stats /consumers /indexes /deletions /metrics /health/ready'.split(
    ' ',
  ))
    expect([path, (await fetch(url + path, { headers })).status]).toEqual([path, 200])
  const posted = await fetch(`${url}/events`, {
    method: 'POST',
    headers,
    body: JSON.stringify(PLACED),
  })
  expect(await posted.json()).toMatchObject({ status: 409, code: 'ERR_READ_ONLY' })
  const client = await Store.connect(url, { token })
  for (const write of [
    () => client.append(PLACED),
    () => client.delete(PLACED.entity),
    () => client.compact(),
    () => client.meta.set('a', 1),
    () => client.indexes.delete('ids'),
    () => client.consumers.delete('mail'),
  ])
    await expect(write()).rejects.toMatchObject({ code: 'ERR_READ_ONLY' })
  await client.close()
  await stop('SIGTERM')
  expect(logs()).toMatchObject([
    { event: 'started', readOnly: true },
    { event: 'stopping' },
    { event: 'stopped' },
  ])
  expect(changesOf(folder)).toEqual(before)
})
