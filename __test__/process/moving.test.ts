// Imports and backups whose process is killed.
import { readdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout as wait } from 'node:timers/promises'
import { expect, test } from 'vitest'
import { Store } from '../../index.js'
import { startCommand, tetralog } from '../helpers/command.js'
import { openStore, temporaryFolder } from '../helpers/stores.js'

test('an import that is killed goes on without doubling events', async () => {
  const folder = temporaryFolder()
  const [data, file] = [join(folder, 'data'), join(folder, 'events.ndjson')]
  const line = (n: number) =>
    JSON.stringify({ entity: `e${n % 10}`, fact: `f${n}`, payload: { n } })
  const lines = Array.from({ length: 12_000 }, (_, n) => line(n))
  writeFileSync(file, lines.join('\n'))
  await (await openStore(data)).close()
  const { process: child, ended } = startCommand(['import', data])
  // The rest never comes, so the import is under way when it is killed.
  child.stdin?.write(`${lines.slice(0, 9000).join('\n')}\n`)
  const reader = await openStore(data, { readOnly: true })
  while ((await reader.head()) < 0) await wait(20)
  child.kill('SIGKILL')
  await ended
  // The next writer also recovers events that were written and not yet published to readers.
  const writer = await openStore(data)
  const stored = (await writer.head()) + 1
  await writer.close()
  const { stderr } = await tetralog(['import', data, file])
  const count = (events: number) => events.toLocaleString('en')
  expect(stderr).toBe(
    `${count(12_000 - stored)} events are new, ${count(stored)} were stored already\n`,
  )
  const facts = (await reader.all().toArray()).map(({ fact }) => fact)
  expect(facts).toEqual(lines.map((_, n) => `f${n}`))
})

test('a backup that is killed leaves the one before, and the next one is complete', async () => {
  const folder = temporaryFolder()
  const [data, target] = [join(folder, 'data'), join(folder, 'backup')]
  const store = await openStore(data, { durability: 'none' })
  const fill = async () => {
    for (let i = 0; i < 20; i++)
      await store.append({ entity: 'e', fact: 'f', payload: new Uint8Array(2 ** 20) })
  }
  await fill()
  expect(await store.backup(target)).toMatchObject({ position: 19 })
  await fill()
  const { process: child, ended } = startCommand(['backup', data, target])
  const isCopying = () =>
    readdirSync(join(target, 'segments')).some((name) => name.endsWith('.tmp'))
  while (child.exitCode === null && !isCopying()) await wait(1)
  child.kill('SIGKILL')
  await ended
  const left = await Store.open(target, { readOnly: true })
  expect([19, 39]).toContain(await left.head())
  expect((await left.verify()).ok).toBe(true)
  await left.close()
  expect(JSON.parse((await tetralog(['backup', data, target])).stdout)).toMatchObject({
    position: 39,
  })
  expect(await tetralog(['verify', target, '--table'])).toMatchObject({
    stdout: '40 events of 1 entity are whole\n',
  })
})
