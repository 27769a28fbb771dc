// A node lists the unsafe settings of its journal's server.
import { expect, test } from 'vitest'
import { journalOver } from '../../../src/cluster/journals/journal.js'
import { openStore, temporaryFolder } from '../../helpers/stores.js'
import { allowWarnings } from '../../helpers/warnings.js'

test('an unsafe setting is listed until a connection no longer finds it', async () => {
  allowWarnings('JOURNAL_UNSAFE')
  const items: Uint8Array[] = []
  const settings = new Set(['does not sync'])
  const last = async () => items.length
  const journal = journalOver({
    label: 'memory',
    maxItemBytes: 1_000_000,
    connectMs: undefined,
    async open({ reportUnsafe }) {
      for (const setting of settings) reportUnsafe(setting)
      return {
        put: async (n, item) => ({
          isStored: n === items.length + 1 && items.push(item) > 0,
          owesHint: false,
        }),
        read: async (after) => items.map((item, nth) => ({ n: nth + 1, item })).slice(after),
        last,
        peek: last,
        canListen: false,
        prune: async () => false,
      }
    },
  })
  const store = await openStore(temporaryFolder(), { journal })
  expect(await store.problems()).toEqual([
    { code: 'JOURNAL_UNSAFE', message: 'The journal memory does not sync.' },
  ])
  settings.clear()
  await journal.close?.()
  await journal.last()
  await expect.poll(() => store.problems()).toEqual([])
})
