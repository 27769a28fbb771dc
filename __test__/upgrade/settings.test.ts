// Recorded settings, the writer's role and regrouped consumers beside fc519dbe, which has none of them.
// @module-tag releases
import { readFileSync } from 'node:fs'
import { createRequire } from 'node:module'
import { join } from 'node:path'
import { describe, expect, test, vi } from 'vitest'
import { PermanentError, Store } from '../../index.js'
import { folderOf, isBuilt } from '../../scripts/build-release.mjs'
import { FolderBucket } from '../bucket/backups.js'
import { MemoryJournal } from '../cluster/memory-journal.js'
import { EVENT } from '../cluster/nodes.js'
import { erasure, keys, personal, register } from '../helpers/encryption.js'
import { temporaryFolder } from '../helpers/stores.js'
import { allowWarnings } from '../helpers/warnings.js'

vi.setConfig({ testTimeout: 120_000 })

const older = (): typeof Store =>
  createRequire(import.meta.url)(join(folderOf('fc519dbe'), 'dist/index.js')).Store

describe.runIf(isBuilt('fc519dbe'))('beside the release fc519dbe', () => {
  test('it continues a bucket with settings, and the directory keeps historyMs', async () => {
    const [bucket, folder, historyMs] = [new FolderBucket(), temporaryFolder(), 1e10]
    const write = async (release: typeof Store, path: string, given = {}) => {
      await using store = await release.open(path, { bucket: { ...bucket.quiet, ...given } })
      return (await store.append(EVENT)).position
    }
    await write(Store, folder, { historyMs })
    await write(older(), folder)
    await write(Store, folder)
    const newest = join(bucket.path, bucket.keys('manifests/').at(-1) as string)
    expect(JSON.parse(readFileSync(newest, 'utf8')).settings).toEqual({ historyMs })
    expect(await write(older(), temporaryFolder())).toBe(3)
  })

  test('its writer without a bucket gives up its role', async () => {
    const [bucket, folder] = [new FolderBucket(), temporaryFolder()]
    await using other = await older().open(folder, { shared: true })
    await using service = await Store.open(folder, { shared: true, bucket: bucket.quiet })
    await other.append(EVENT).then(() => service.upload())
    expect(await (await bucket.restored()).head()).toBe(0)
    await other.close()
  })

  test('its node keeps the role beside a process without the journal that needs a newer writer', async () => {
    allowWarnings('TETRALOG_SETTINGS')
    const [folder, journal] = [temporaryFolder(), new MemoryJournal().way()]
    await using node = await older().open(folder, { shared: true, journal })
    await using vault = await Store.open(temporaryFolder())
    const encryption = { keys, vault, personal }
    await using guest = await Store.open(folder, { shared: true, encryption })
    await register(guest as never, 'a', 'ada')
    expect(await guest.erase('a')).toEqual(erasure(1, 'unchecked'))
    expect(await node.append(EVENT)).toMatchObject({ position: 1 })
  })

  test('it continues a consumer whose order has changed', async () => {
    allowWarnings('TETRALOG_HANDLER_FAILED')
    const folder = temporaryFolder()
    {
      await using store = await Store.open(folder)
      await store.append([...'aba'].map((entity) => ({ entity, fact: 'f' })))
      const handle = ({ entity }: { entity: string }): void => {
        if (entity === 'a') throw new PermanentError('bad')
      }
      for (const order of ['entity', 'scope'] as const) {
        await using consumer = await store.consume('c', {}, handle, { order })
        await consumer.upTo()
      }
    }
    await using store = await older().open(folder)
    const handled: number[] = []
    const handle = ({ position }: { position: number }) => void handled.push(position)
    const consumer = await store.consume('c', {}, handle, { order: 'scope' })
    await store.consumers.retry('c').then(() => consumer.upTo())
    expect(handled).toEqual([0, 2])
  })
})
