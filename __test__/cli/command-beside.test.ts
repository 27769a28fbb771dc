// Commands that change a store while a service has it open.
import { existsSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import { expect, onTestFinished, test, vi } from 'vitest'
import { start } from '../helpers/child.js'
import { startCommand, tetralog } from '../helpers/command.js'
import { openStore, temporaryFolder } from '../helpers/stores.js'

const SERVICE = `
const [data, kind] = process.argv.slice(1)
const store = await Store.open(data, { shared: kind === 'shared', maxPayloadBytes: 1000 })
await store.append([1, 2].map((n) => ({ entity: 'user:' + n, fact: 'joined', payload: { n, name: 'Ada' } })))
const model = store.project({ initial: () => [], apply: (all, { fact }) => void all.push(fact) })
await store.consume('mails', {}, ({ fact }) => console.log('consumed', fact), { from: 'start' })
store.subscribe({ fact: 'imported' })[Symbol.asyncIterator]().next().then(() => console.log('followed'))
console.log('ready')
for await (const _ of process.stdin);
const users = await store.query({ fact: 'joined' }).toArray()
console.log(JSON.stringify({ model: await model.upTo(), users: users.map(({ payload }) => payload) }))
await store.close()`

const line = (fact: string, payload?: unknown): string =>
  `${JSON.stringify({ entity: 'note:1', fact, payload })}\n`

const listening = (data: string) =>
  vi.waitUntil(() => existsSync(join(data, 'LINK')), { timeout: 30_000 })

async function startService(kind: string) {
  const data = temporaryFolder()
  const service = start(SERVICE, [data, kind], [], 120_000)
  onTestFinished(() => void service.process.kill('SIGKILL'))
  await service.printed('ready')
  await listening(data)
  return { data, service }
}

function startImport(data: string) {
  const running = startCommand(['import', data, '--create'])
  onTestFinished(() => void running.process.kill('SIGKILL'))
  return running
}

test.each(['plain', 'shared'])('a %s service sees what commands change', async (kind) => {
  const { data, service } = await startService(kind)
  const done = { code: 0, stderr: '' }
  expect(await tetralog(['append', data, 'note:1', 'appended'])).toMatchObject(done)
  // The payload is beyond the service's own limit.
  expect(await tetralog(['import', data], line('imported', 'x'.repeat(5000)))).toMatchObject({
    stderr: '1 event is new\n',
  })
  await Promise.all(['consumed appended', 'consumed imported', 'followed'].map(service.printed))
  expect(await tetralog(['delete', data, '-e', 'user:1', '--yes'])).toMatchObject(done)
  expect(await tetralog(['redact', data, '-e', 'user:2', '--member', 'name', '-y'])).toMatchObject(
    done,
  )
  expect(JSON.parse((await tetralog(['compact', data])).stdout)).toMatchObject({ events: 2 })
  expect(await tetralog(['consumers', data, 'mails', '--reset', 'start'])).toMatchObject({
    code: 1,
    stderr: expect.stringContaining(`runs in process ${service.process.pid}`),
  })
  service.process.stdin?.end()
  const { code, stdout } = await service.ended
  expect([code, JSON.parse(stdout.trimEnd().split('\n').at(-1) as string)]).toEqual([
    0,
    // The compaction has rebuilt the projection without the deleted event.
    { model: ['joined', 'appended', 'imported'], users: [{ n: 2 }] },
  ])
})

test('a writer that takes no commands is named', {
  tags: 'slow',
}, async () => {
  const data = temporaryFolder()
  const store = await openStore(data)
  await listening(data)
  rmSync(join(data, 'LINK'))
  expect(await tetralog(['append', data, 'a', 'f'])).toMatchObject({
    code: 1,
    stderr: expect.stringContaining(`in process ${process.pid}, which takes no commands`),
  })
  expect(await store.head()).toBe(-1)
})

test('an import goes on when the service dies', { tags: 'slow' }, async () => {
  const { data, service } = await startService('plain')
  const { process: child, ended } = startImport(data)
  child.stdin?.write(line('first'))
  await service.printed('consumed first')
  service.process.kill('SIGKILL')
  child.stdin?.end(line('second'))
  // The service may die before its receipt has left. Then the import sends the first event again.
  const stderr = expect.stringMatching(
    /^(2 events are new|1 event is new, 1 was stored already)\n$/,
  )
  expect(await ended).toMatchObject({ code: 0, stderr })
  const notes = await (await openStore(data)).stream('note:1').toArray()
  expect(notes.map(({ fact }) => fact)).toEqual(['first', 'second'])
})

test('a failed import leaves its new, empty store to a service that has joined it', async () => {
  const data = join(temporaryFolder(), 'data')
  const { process: child, ended } = startImport(data)
  await listening(data)
  const store = await openStore(data, { shared: true })
  child.stdin?.end('no event\n')
  expect((await ended).code).toBe(1)
  expect(await store.append({ entity: 'a', fact: 'f' })).toMatchObject({ position: 0 })
})
