// A node of df73c5cd changes snapshots without telling the nodes that keep states in memory.
// @module-tag releases
import { createRequire } from 'node:module'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import type { Fold, Store } from '../../index.js'
import { folderOf, isBuilt } from '../../scripts/build-release.mjs'
import { MemoryJournal } from '../cluster/memory-journal.js'
import { nodeOf } from '../cluster/nodes.js'
import { temporaryFolder } from '../helpers/stores.js'
import { connected } from '../rpc/processes.js'
import { eventually, served } from '../server/servers.js'

const count: Fold<number> = { name: 'count', initial: () => 0, apply: (n) => n + 1 }

test.runIf(isBuilt('df73c5cd'))(
  'a node and its clients use a snapshot that an older node has saved, until that deletes it',
  async () => {
    const release = createRequire(import.meta.url)(join(folderOf('df73c5cd'), 'dist/index.js'))
    const journal = new MemoryJournal()
    const { store } = await nodeOf(journal)
    await using older: Store = await release.Store.open(temporaryFolder(), {
      journal: journal.way(),
    })
    const { url, token } = await served({ store })
    const client = await connected(url, { token })
    const stateIn = async (one: Store) => (await one.execute(count, 'a', () => [])).state
    async function expectState(state: number): Promise<void> {
      expect(await stateIn(store)).toBe(state)
      await eventually(async () => expect(await stateIn(client)).toBe(state))
    }

    await store.append(Array(60).fill({ entity: 'a', fact: 'counted' }))
    await expectState(60)
    await older.snapshots.save('a', { name: 'count', version: 59, state: 1000 })
    await expectState(1000)
    await older.snapshots.delete('a')
    await expectState(60)
  },
)
