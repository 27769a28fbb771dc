// store.compact(): its options, and what it does beside the log. That nothing is left of deleted events is tested in
// erasing.test.ts.
import { readdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { describe, expect, test } from 'vitest'
import type { Failure, Progress, RecordedEvent, Store } from '../../index.js'
import { rejected, rejectedArgument } from '../helpers/refusals.js'
import { eventsOf, memoryStore, openStore, temporaryFolder } from '../helpers/stores.js'

const NOTHING = { events: 0, bytes: 0, segments: 0 }

/** Leaves two outdated values in the files, of a mebibyte each. The state log has no reason yet to become smaller itself. */
async function fill(store: Store): Promise<void> {
  for (let nth = 0; nth < 6; nth++) {
    await store.meta.set(`value ${nth % 4}`, String(nth).repeat(2 ** 20))
  }
}

/** Whether a text is in a file below a directory. */
function holds(directory: string, text: string): boolean {
  const entries = readdirSync(directory, { recursive: true, withFileTypes: true })
  const files = entries.filter((entry) => entry.isFile())
  return files.some(({ parentPath, name }) => readFileSync(join(parentPath, name)).includes(text))
}

describe('compact()', () => {
  test('gives back what outdated values take, and finds nothing the second time', async () => {
    const store = await memoryStore()
    expect(await store.compact()).toEqual(NOTHING)
    await fill(store)
    const planned = await store.compact({ dryRun: true })
    const { bytes } = await store.compact()
    expect(bytes).toBeGreaterThan(2e6)
    expect(Math.abs(planned.bytes - bytes)).toBeLessThan(bytes / 100)
    expect(await store.compact()).toEqual(NOTHING)
    expect(await store.meta.get('value 1')).toBe('5'.repeat(2 ** 20))
  })

  test('tells its progress, whose share only grows', async () => {
    const store = await memoryStore()
    await fill(store)
    const shares: number[] = []
    await store.compact({
      onProgress: (progress: Progress) => {
        expect(Object.keys(progress)).toEqual(['bytes', 'share'])
        shares.push(progress.share)
      },
    })
    expect(shares.at(-1)).toBe(1)
    expect(shares).toEqual(shares.toSorted((a, b) => a - b))
  })

  test('stops on an abort or when its listener throws, and leaves every value', async () => {
    const store = await memoryStore()
    await fill(store)
    const [reason, aborted] = [new Error('enough'), new AbortController()]
    const compacting = store.compact({ signal: aborted.signal })
    aborted.abort(reason)
    await expect(compacting).rejects.toBe(reason)
    await expect(store.compact({ signal: AbortSignal.abort(reason) })).rejects.toBe(reason)
    const onProgress = () => {
      throw reason
    }
    await expect(store.compact({ onProgress })).rejects.toBe(reason)
    for (const nth of [2, 3, 4, 5]) {
      expect(await store.meta.get(`value ${nth % 4}`)).toBe(String(nth).repeat(2 ** 20))
    }
  })

  test('ends when the store closes, which can be opened again at once', async () => {
    const folder = temporaryFolder()
    const store = await openStore(folder)
    await fill(store)
    const compacting = store.compact().catch(({ code }) => code)
    const waiting = store.compact().catch(({ code }) => code)
    await store.close()
    expect([await compacting, await waiting]).toContain('ERR_CLOSED')
    const again = await openStore(folder)
    expect(await again.meta.get('value 3')).toBe('3'.repeat(2 ** 20))
    await again.compact()
    expect(readdirSync(join(folder, 'state'))).toHaveLength(2)
    await again.close()
    await rejected(() => again.compact(), 'ERR_CLOSED')
  })

  test('is refused in a store that is open for reading, which can tell what it would do', async () => {
    const folder = temporaryFolder()
    await fill(await openStore(folder))
    const reader = await openStore(folder, { readOnly: true })
    await rejected(() => reader.compact(), 'ERR_READ_ONLY')
    expect((await reader.compact({ dryRun: true })).bytes).toBeGreaterThan(2e6)
  })

  test('refuses options that it does not know', async () => {
    const store = await memoryStore()
    const compact = (options: object) => () => store.compact(options)
    await rejectedArgument(compact({ dryrun: true }), 'options.dryrun')
    await rejectedArgument(compact({ dryRun: 1 }), 'options.dryRun')
    await rejectedArgument(compact({ signal: 1 }), 'options.signal')
    await rejectedArgument(compact({ onProgress: 1 }), 'options.onProgress')
  })

  test('removes saved states of deleted events, and keeps the others', async () => {
    const store = await memoryStore()
    await store.append([...eventsOf('a', 2), ...eventsOf('b', 2)])
    const count = {
      name: 'count',
      snapshotEvery: 1,
      initial: () => 0,
      apply: (count: number) => count + 1,
    }
    for (const entity of ['a', 'b']) {
      await store.load(count, entity)
      await store.snapshots.save(entity, { version: 1, state: 'x'.repeat(10_000) })
    }
    await store.load(count, [{ fact: 'f0' }])
    await store.delete('a')
    const planned = await store.compact({ dryRun: true })
    const { bytes } = await store.compact()
    expect(bytes).toBeGreaterThan(20_000)
    expect(planned.bytes).toBeGreaterThan(20_000)
    expect(await store.snapshots.list('b').count()).toBe(2)
    expect((await store.snapshots.load('b'))?.state).toHaveLength(10_000)
    expect(await store.compact()).toEqual(NOTHING)
  })
  test.each(['runs', 'has stopped'])(
    'lets a consumer that %s go on after parked events that were deleted',
    async (what) => {
      const folder = temporaryFolder()
      const store = await openStore(folder)
      const parked = new Set<string>()
      const handler = ({ fact, entity }: RecordedEvent) => {
        if (fact === 'f0' && entity !== 'c') throw new Error(`no address of ${entity}`)
      }
      const onParked = ({ event }: Failure) => void parked.add(event.entity)
      const consumer = await store.consume('mails', {}, handler, {
        from: 'start',
        attempts: 1,
        onParked,
        onRetry: () => {},
      })
      await store.append([...eventsOf('jane', 1), ...eventsOf('jack', 2)])
      // Others succeed meanwhile, so it is not an outage.
      while (parked.size < 2) {
        await store.append(eventsOf('c', 1))
        await consumer.upTo()
      }
      if (what !== 'runs') await consumer.close()
      await store.delete('jane')
      await store.delete({ entity: 'jack', fact: 'f0' })
      await store.compact()
      expect(await store.consumers.parked('mails').toArray()).toEqual([])
      await store.close()
      const state = join(folder, 'state')
      expect([holds(state, 'jane'), holds(state, 'no address')]).toEqual([false, false])
    },
  )

  test('keeps running projections from saving what was deleted', async () => {
    const folder = temporaryFolder()
    const store = await openStore(folder)
    const names = store.project({
      name: 'names',
      snapshotEvery: 1,
      initial: (): string[] => [],
      apply: (all, { entity }: RecordedEvent) => [...all, entity],
    })
    await store.append([...eventsOf('jane', 1), ...eventsOf('jack', 1)])
    await names.upTo()
    await store.delete('jane')
    await store.compact()
    await store.append(eventsOf('jack', 1))
    expect(await names.upTo()).toEqual(['jack', 'jack'])
    await store.meta.set('a', 1)
    await store.close()
    expect(holds(join(folder, 'state'), 'jane')).toBe(false)
  })
})
