// Buckets, handlers' appends and clients between this release and df73c5cd.
// @module-tag releases
import { randomUUID } from 'node:crypto'
import { createRequire } from 'node:module'
import { join } from 'node:path'
import { describe, expect, test, vi } from 'vitest'
import { Store } from '../../index.js'
import { folderOf, isBuilt } from '../../scripts/build-release.mjs'
import { FolderBucket } from '../bucket/backups.js'
import { coldIn } from '../bucket/cold-stores.js'
import { EVENT } from '../cluster/nodes.js'
import { fillSegments, offloading } from '../helpers/compression.js'
import { temporaryFolder } from '../helpers/stores.js'
import { served } from '../server/servers.js'

vi.setConfig({ testTimeout: 120_000 })

const older = (): typeof Store =>
  createRequire(import.meta.url)(join(folderOf('df73c5cd'), 'dist/index.js')).Store

describe.runIf(isBuilt('df73c5cd'))('beside the release df73c5cd', () => {
  test.each(['in place', 'on new machines'])(
    'both continue a cold store in turn, %s',
    async (where) => {
      const [options, first] = [coldIn(new FolderBucket()), temporaryFolder()]
      for (const [nth, release] of [older(), Store, older(), Store].entries()) {
        await using store = await release.open(
          nth === 0 || where === 'in place' ? first : temporaryFolder(),
          options,
        )
        if (nth === 0) await fillSegments(store).then(() => offloading(first))
        expect(await store.all().toArray()).toHaveLength(3500 + nth)
        await store.append(EVENT)
        await store.meta.set('value', nth)
        await store.compact()
      }
    },
  )

  test("its handlers' appends are not repeated", async () => {
    const folder = temporaryFolder()
    for (const release of [older(), Store]) {
      await using store = await release.open(folder)
      if (release === Store) await store.consumers.reset('echo', { from: 'start' })
      else await store.append({ ...EVENT, id: randomUUID() })
      const duplicates: boolean[] = []
      const consumer = await store.consume('echo', { fact: 'f' }, async (_, { append }) => {
        duplicates.push((await append({ entity: 'echo', fact: 'echoed' })).duplicate)
      })
      await consumer.upTo()
      expect(duplicates).toEqual([release === Store])
    }
  })

  test("its clients can read a store with durability: 'bucket', and are refused writes", async () => {
    const { url, token } = await served({
      store: await new FolderBucket().open({ durability: 'bucket' }),
    })
    await using client = await older().connect(url, { token })
    await expect(client.append(EVENT)).rejects.toThrow('Upgrade it')
    await expect(client.consume('c', {}, () => {})).rejects.toThrow('Upgrade it')
    expect(await client.head()).toBe(-1)
  })
})
