// Openings that are cut short, and journals that are not as their type says.
import { mkdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { openStore, temporaryFolder } from '../helpers/stores.js'
import { allowWarnings, OUTAGE_WARNINGS } from '../helpers/warnings.js'
import { MemoryJournal } from './memory-journal.js'
import { EVENT, expectEqual, nodeOf } from './nodes.js'

allowWarnings(...OUTAGE_WARNINGS)

test('a directory whose first opening was cut short becomes the store of the journal', async () => {
  const [journal, folder] = [new MemoryJournal(), temporaryFolder()]
  const a = await nodeOf(journal)
  await a.store.append(EVENT)
  // A full disk or a kill leaves this.
  for (const name of ['segments', 'runs']) mkdirSync(join(folder, name))
  writeFileSync(join(folder, 'segments', '0000000001.seg'), '')
  await expectEqual(a.store, (await nodeOf(journal, { folder })).store)
})

test.each([true, false])(
  'a signal ends the wait for a silent journal (empty: %s)',
  async (isEmpty) => {
    const [folder, control, reason] = [
      temporaryFolder(),
      new AbortController(),
      new Error('enough'),
    ]
    if (!isEmpty) await (await openStore(folder)).close()
    const read = (): Promise<never> => new Promise(() => control.abort(reason))
    const way = Object.assign(new MemoryJournal().way(), { read })
    const options = { journal: way, journalTimeoutMs: 600_000, signal: control.signal }
    await expect(openStore(folder, options)).rejects.toBe(reason)
  },
)

const fail = (): never => {
  throw new Error('no hints')
}

test.each([false, true])(
  'a watch() that fails does no harm (shared: %s)',
  { tags: 'slow' },
  async (shared) => {
    const journal = new MemoryJournal()
    for (const watch of [fail, async () => fail(), async () => fail, () => fail, () => ({})]) {
      const { store } = await nodeOf(journal, {
        shared,
        way: Object.assign(journal.way(), { watch }),
      })
      await store.append(EVENT)
      await store.close()
    }
  },
)

test('a label has to be a string', async () => {
  const journal = Object.assign(new MemoryJournal().way(), { label: fail })
  await expect(openStore(temporaryFolder(), { journal, shared: true })).rejects.toMatchObject({
    code: 'ERR_INVALID_ARGUMENT',
    argument: 'options.journal.label',
  })
})
