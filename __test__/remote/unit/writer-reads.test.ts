// A read-only store that reads through the engine of its writer, as a server does.
import { expect, onTestFinished, test, vi } from 'vitest'
import { Store } from '../../../index.js'
import { attach, type NativeStore } from '../../../src/core/addon/binding.js'
import { readThroughWriter } from '../../../src/remote/shared/writer-reads.js'
import { contextOf } from '../../../src/store.js'
import { eventsOf, openStore, temporaryFolder, versions } from '../../helpers/stores.js'

const engineOf = (store: Store) => contextOf(store, 'test').session.addon

/** By default, every call follows a lone commit. */
async function pair(commitsOf?: () => number) {
  const folder = temporaryFolder()
  const writer = await Store.open(folder, { durability: 'none' })
  onTestFinished(() => writer.close())
  const reader = await openStore(folder, { readOnly: true })
  const borrowed = attach(engineOf(writer).key(), () => {}) as NativeStore
  onTestFinished(() => borrowed.detach())
  const own = engineOf(reader)
  // A source never catches up, so it tells what the reader has indexed.
  const hasIndexed = (position: number): boolean => {
    try {
      return own.source().linkStart(position).length > 0
    } catch {
      return false
    }
  }
  let calls = 0
  readThroughWriter(own, () => borrowed, commitsOf ?? (() => ++calls))
  return { folder, writer, reader, borrowed, own, hasIndexed }
}

const read = (store: Store, entity: string) => store.stream(entity).toArray()

test('a short stream and the status need no second index, and events are complete', async () => {
  const { writer, reader, own, hasIndexed } = await pair()
  await writer.append(eventsOf('a', 3))
  expect(JSON.stringify(await read(reader, 'a'))).toBe(JSON.stringify(await read(writer, 'a')))
  expect([own.catchUpNow(), own.changeCountNow(), own.newest()]).toEqual([true, 3, 2])
  expect(own.linkStart(2)).toEqual(engineOf(writer).linkStart(2))
  expect(hasIndexed(0)).toBe(false)
})

test('the writer is asked about the log only shortly after a lone commit', async () => {
  let commits = 0
  const { writer, reader, borrowed } = await pair(() => commits)
  const asked = vi.spyOn(borrowed, 'readNow')
  await writer.append(eventsOf('a', 1))
  await read(reader, 'a')
  expect(asked).not.toHaveBeenCalled()
  commits++
  for (let nth = 0; nth < 100; nth++) expect(await read(reader, 'a')).toHaveLength(1)
  expect(asked.mock.calls.length).toBeGreaterThan(0)
  expect(asked.mock.calls.length).toBeLessThanOrEqual(32)
})

test('the reader does not fall far behind', async () => {
  const { writer, own, hasIndexed } = await pair()
  await writer.append(eventsOf('a', 200))
  own.changeCountNow()
  await expect.poll(() => hasIndexed(199)).toBe(true)
})

test('a long read and a subscription go on after the writer has closed', async () => {
  const { folder, writer, reader } = await pair()
  await writer.append(eventsOf('a', 20_000))
  const readings = [reader.stream('a'), reader.subscribe({ entity: 'a' })]
  const iterators = readings.map((reading) => reading[Symbol.asyncIterator]())
  for (const iterator of iterators) await iterator.next()
  await writer.close()
  await (await openStore(folder)).append(eventsOf('a', 1))
  const [stream, subscription] = iterators
  for (let version = 1; version < 20_000; version++)
    for (const iterator of iterators)
      if ((await iterator.next()).value?.version !== version) expect.unreachable()
  expect((await stream?.next())?.done).toBe(true)
  expect((await subscription?.next())?.value?.version).toBe(20_000)
  await subscription?.return?.()
})

test("a closed writer is not believed, even if its successor's change adds no event", async () => {
  const { folder, writer, reader, own } = await pair()
  await writer.append(eventsOf('a', 2))
  await read(reader, 'a')
  await writer.close()
  await (await openStore(folder)).delete('a')
  expect([own.newest(), own.catchUpNow(), own.deletionEpoch]).toEqual([1, true, 1])
  expect(await read(reader, 'a')).toEqual([])
})

test('whoever has seen the effect of a deletion or an expiry also sees its count', async () => {
  const { writer, reader, own } = await pair()
  await writer.append([...eventsOf('a', 2), ...eventsOf('b', 2)])
  await writer.delete('a')
  expect([await read(reader, 'a'), own.deletionEpoch]).toEqual([[], 1])
  await writer.retention.set({ name: 'one', match: { entity: 'b' }, maxCount: 1 })
  expect([versions(await read(reader, 'b')), own.expiries]).toEqual([[1], 1])
})

test('a reader that is too far behind to learn of a deletion at once does so soon', async () => {
  const { writer, own } = await pair()
  await writer.append({ entity: 'a', fact: 'f', payload: new Uint8Array(1 << 20) })
  await writer.delete('a')
  // The call starts a catch-up on the thread pool, which may finish before the call does.
  expect([Number.NaN, 2]).toContainEqual(own.changeCountNow())
  await expect.poll(() => own.deletionEpoch).toBe(1)
})

test('values come from the writer, and from the files once it has closed', async () => {
  const { folder, writer, reader, borrowed } = await pair()
  const asked = vi.spyOn(borrowed, 'stateGet')
  await writer.meta.set('name', 1)
  expect([await reader.meta.get('name'), asked.mock.calls.length]).toEqual([1, 1])
  await writer.close()
  const next = await openStore(folder)
  await next.meta.set('name', 2)
  await next.append(eventsOf('a', 1))
  await next.snapshots.save('a', { version: 0, state: 'saved' })
  expect(await reader.meta.get('name')).toBe(2)
  expect(await reader.snapshots.load('a')).toMatchObject({ state: 'saved' })
})

test.each([0, 2])('a writer whose log ends at %i, unlike the files, is not asked', async (end) => {
  const { writer, reader, borrowed } = await pair()
  await writer.append(eventsOf('a', 2))
  vi.spyOn(borrowed, 'newest').mockReturnValue(end)
  const asked = vi.spyOn(borrowed, 'readNow')
  expect(versions(await read(reader, 'a'))).toEqual([0, 1])
  expect(asked).not.toHaveBeenCalled()
})
