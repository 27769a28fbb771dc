// An earlier release on a store with declared indexes, which it does not know.
// @module-tag releases
import { existsSync } from 'node:fs'
import { join } from 'node:path'
import { pathToFileURL } from 'node:url'
import { expect, test, vi } from 'vitest'
import { folderOf, isBuilt } from '../../scripts/build-release.mjs'
import { run } from '../helpers/child.js'
import {
  appendOrders,
  CUSTOMER,
  expectIndexed,
  ofCustomer,
  SMALL_SEGMENTS,
  valueFiles,
} from '../helpers/indexes.js'
import { openStore, temporaryFolder } from '../helpers/stores.js'

vi.setConfig({ testTimeout: 120_000 })

const OLD = join(folderOf('57575247'), 'dist')

test.runIf(isBuilt('57575247'))(
  'the release 57575247 writes and compacts a store with indexes, which catch up afterwards',
  async () => {
    const folder = temporaryFolder()
    const first = await openStore(folder, SMALL_SEGMENTS)
    await first.indexes.create(CUSTOMER)
    await appendOrders(first)
    await first.close()
    const before = valueFiles(folder)
    const program = `
      const store = await (await import(process.argv[1])).Store.open(process.argv[2])
      await store.append({ entity: 'e', fact: 'f', payload: { customer: { id: 1 } } })
      await store.redact('order:1')
      await store.compact()
      console.log((await store.verify()).ok)
      await store.close()`
    const ended = await run(
      program,
      [pathToFileURL(join(OLD, 'index.js')).href, folder],
      [],
      120_000,
    )
    expect(ended).toMatchObject({ code: 0, stdout: 'true\n' })
    const store = await openStore(folder)
    expect(await store.query(ofCustomer(1)).toArray()).toMatchObject([{ position: 800 }])
    await expectIndexed(store)
    expect(before.filter(existsSync)).toEqual([])
  },
  180_000,
)
