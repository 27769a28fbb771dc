// A filter that was stored before an upcast began to write its field is refused, as a new one is.
import { setTimeout } from 'node:timers/promises'
import { expect, test, vi } from 'vitest'
import type { Store } from '../../index.js'
import { tetralog } from '../helpers/command.js'
import { rejectedArgument } from '../helpers/refusals.js'
import { openStore, temporaryFolder } from '../helpers/stores.js'
import { allowWarnings } from '../helpers/warnings.js'

const match = { fact: 'logged', payload: { level: 1 } }
const logged = { entity: 'log', ...match }
const upcast = { writes: { logged: ['level'] }, apply: () => undefined }

async function upcastAfter(prepare: (store: Store) => Promise<unknown>, path = temporaryFolder()) {
  const earlier = await openStore(path)
  await prepare(earlier)
  await earlier.close()
  return openStore(path, { upcast })
}

test('a retention rule expires nothing, and is a problem until it is changed', async () => {
  allowWarnings('TASK_FAILING')
  const rule = { name: 'debug', match, maxCount: 1 }
  const store = await upcastAfter((earlier) => earlier.retention.set(rule))
  await store.append([logged, logged])
  const message = expect.stringMatching(/rule 'debug'.*payload\.level is among upcast\.writes/)
  await vi.waitFor(async () => expect(await store.problems()).toMatchObject([{ message }]), 10_000)
  expect(await store.all().count()).toBe(2)
  await store.retention.set({ ...rule, match: { fact: 'logged' } })
  await vi.waitFor(async () => expect(await store.problems()).toEqual([]), 10_000)
  expect(await store.all().count()).toBe(1)
})

test('a pull consumer hands out nothing until it is changed', async () => {
  const store = await upcastAfter(({ consumers }) =>
    consumers.create('c', match, { from: 'start' }),
  )
  await store.append(logged)
  await rejectedArgument(() => store.consumers.receive('c'), 'filter.payload.level')
  await store.consumers.create('c', { fact: 'logged' })
  expect(await store.consumers.receive('c')).toHaveLength(1)
})

test('the command that exports the store says that the record stays behind', async () => {
  const path = temporaryFolder()
  await upcastAfter((earlier) => earlier.append(logged), path)
  const { stderr } = await tetralog(['export', path])
  expect(stderr).toContain('lacks: the record of formerly and upcast')
})

test('a running pull consumer stops when another program records the upcast', async () => {
  const path = temporaryFolder()
  const writer = await openStore(path, { shared: true })
  await writer.consumers.create('c', match, { from: 'start' })
  await writer.append(logged)
  expect(await writer.consumers.receive('c')).toHaveLength(1)
  await openStore(path, { shared: true, upcast })
  await rejectedArgument(() => writer.consumers.receive('c'), 'filter.payload.level')
})

const inNewShape = { ...logged, payload: { level: 'error' } }

test.for([
  ['stopped', false],
  ['running', true],
] as const)('a %s pull consumer misses nothing before it is changed', async ([, isRunning]) => {
  const path = temporaryFolder()
  const writer = await openStore(path, { shared: true })
  await writer.consumers.create('c', match, { from: 'start' })
  if (!isRunning) await writer.close()
  const store = await openStore(path, { shared: true, upcast })
  const { position } = await store.append(inNewShape)
  await rejectedArgument(() => store.consumers.receive('c'), 'filter.payload.level')
  // A consumer that was reading would have passed the event by now.
  await setTimeout(300)
  await store.consumers.create('c', { fact: 'logged' })
  expect(await store.consumers.receive('c')).toMatchObject([{ event: { position } }])
})

test("a worker of the earlier release stops, and the next release's worker continues", async () => {
  const path = temporaryFolder()
  const earlier = await openStore(path, { shared: true })
  const options = { from: 'start', distribute: true } as const
  const outdated = await earlier.consume('c', match, () => {}, options)
  const stopping = outdated.stopped.catch((error) => error)
  const store = await openStore(path, { shared: true, upcast })
  const { position } = await store.append(inNewShape)
  expect(await stopping).toMatchObject({ argument: 'filter.payload.level' })
  const handled = Promise.withResolvers<number>()
  await store.consume('c', { fact: 'logged' }, (event) => handled.resolve(event.position), options)
  expect(await handled.promise).toBe(position)
})

test('a lease from before the upcast can still be settled', async () => {
  const path = temporaryFolder()
  const writer = await openStore(path, { shared: true })
  await writer.consumers.create('c', match, { from: 'start' })
  await writer.append(logged)
  const done = (await writer.consumers.receive('c')).map(({ lease }) => lease)
  const store = await openStore(path, { shared: true, upcast })
  await writer.consumers.settle('c', { done })
  await store.consumers.create('c', { fact: 'logged' })
  expect(await store.consumers.receive('c')).toEqual([])
})

test('an outdated pull consumer is a problem, until the record is forgotten', async () => {
  const path = temporaryFolder()
  const upgraded = await upcastAfter(
    ({ consumers }) => consumers.create('c', match, { from: 'start' }),
    path,
  )
  await upgraded.append(logged)
  await upgraded.close()
  // This program does not write the field, but another one may.
  const store = await openStore(path, { upcast: { ...upcast, writes: { logged: ['text'] } } })
  const message = expect.stringMatching(/'c' has stopped reading.*level.*forgetConversions/)
  expect(await store.problems()).toMatchObject([{ code: 'CONSUMER_FAILING', name: 'c', message }])
  await rejectedArgument(() => store.consumers.receive('c'), 'filter.payload.level')
  await store.forgetConversions()
  expect(await store.consumers.receive('c', { waitMs: 5000 })).toHaveLength(1)
})
