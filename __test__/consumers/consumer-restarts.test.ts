import { join } from 'node:path'
import { describe, expect, test } from 'vitest'
import type { RecordedEvent, Store } from '../../index.js'
import { eventsOf, openStore, temporaryFolder, testWithFiles } from '../helpers/stores.js'

const at = ({ entity, version }: RecordedEvent): string => `${entity}${version}`

describe('what is done is not done again because an earlier event is open', () => {
  /** Handles `b`, whose events are all after the first of `a`, and begins that one. */
  async function halfDone(store: Store, first: () => unknown): Promise<void> {
    await store.append([...eventsOf('a', 2), ...eventsOf('b', 20)])
    let left = 20
    await new Promise<void>((resolve, reject) => {
      const handler = (event: RecordedEvent): unknown => {
        if (event.position === 0) return first()
        if (event.entity === 'b' && --left === 0) resolve()
        return undefined
      }
      const options = { concurrency: 2, retryDelayMs: [30_000, 30_000], onRetry() {} } as const
      store.consume('c', {}, handler, { from: 'start', ...options }).catch(reject)
    })
  }

  async function handledNext(store: Store): Promise<string[]> {
    const handled: string[] = []
    // An event that was set aside keeps its delay, up to the longest one of this consumer.
    await using consumer = await store.consume('c', {}, (event) => void handled.push(at(event)), {
      from: 'start',
      retryDelayMs: [1, 1],
    })
    await consumer.upTo()
    return handled
  }

  test('after close(), when the next event of an entity has not begun', async () => {
    const folder = temporaryFolder()
    const store = await openStore(folder)
    let finish = (): void => {}
    const running = new Promise<void>((resolve) => {
      finish = resolve
    })
    await halfDone(store, () => running)
    const closing = store.close()
    finish()
    await closing
    const again = await openStore(folder)
    expect(await handledNext(again)).toEqual(['a1'])
    await again.append(eventsOf('b', 1))
    await again.close()
    expect(await handledNext(await openStore(folder))).toEqual(['b20'])
  })

  test('after close(), when an event waits for another attempt', async () => {
    const folder = temporaryFolder()
    const store = await openStore(folder)
    await halfDone(store, () => {
      throw new Error('not yet')
    })
    await store.close()
    expect(await handledNext(await openStore(folder))).toEqual(['a0', 'a1'])
  })

  testWithFiles('after the end of a process, once the place was saved', async () => {
    const store = await openStore(temporaryFolder())
    let finish = (): void => {}
    const running = new Promise<void>((resolve) => {
      finish = resolve
    })
    await halfDone(store, () => running)
    // Waits until the place is saved.
    await store.consumers.parked('c').toArray()
    // A backup has what the next process would find if this one was killed.
    const copy = join(temporaryFolder(), 'copy')
    await store.backup(copy)
    finish()
    expect(await handledNext(await openStore(copy))).toEqual(['a0', 'a1'])
  })
})

testWithFiles('a backup has the places that consumers have reached when it is called', async () => {
  const store = await openStore(temporaryFolder())
  await store.append(Array.from({ length: 50 }, (_, nth) => ({ entity: `e${nth}`, fact: 'f' })))
  const consumer = await store.consume('c', {}, () => {}, { from: 'start' })
  await consumer.upTo()
  const copy = join(temporaryFolder(), 'copy')
  await store.backup(copy)
  const handled: number[] = []
  const again = await openStore(copy)
  const next = await again.consume('c', {}, ({ position }) => void handled.push(position), {
    from: 'start',
  })
  await next.upTo()
  expect(handled).toEqual([])
})
