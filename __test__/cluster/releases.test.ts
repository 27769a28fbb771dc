// The nodes of a cluster all run one release.
import { existsSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { Store } from '../../index.js'
import { TIMEOUTS } from '../../src/core/loop/timeouts.js'
import { encodeRecord } from '../../src/core/state/records.js'
import { formatOf, setFormat } from '../helpers/manifest.js'
import { rejected } from '../helpers/refusals.js'
import { embeddedContextOf, temporaryFolder } from '../helpers/stores.js'
import { allowWarnings } from '../helpers/warnings.js'
import { MemoryJournal } from './memory-journal.js'
import { clusterOf, EVENT, nodeOf } from './nodes.js'

/** Returns a stopped node whose journal ends with a report as 0.4.0 writes it. Without an `id`, it is the node's own. */
async function afterOlderReport(report: { at?: number; isClosed?: true; id?: string }) {
  const journal = new MemoryJournal()
  const { store, folder, way } = await nodeOf(journal)
  await store.append(EVENT)
  const { id = clusterOf(store).members.id, ...fields } = report
  const value = { run: 'r', host: 'old-host', item: 1, journal: '', at: Date.now(), format: 2 }
  const bytes = encodeRecord({ ...value, ...fields })
  await embeddedContextOf(store).state.set('node', `report/${id}`, bytes, -1)
  way.isCut = true
  await store.close()
  setFormat(folder, 1)
  return { journal, folder }
}

test('a node is refused beside a running one of an earlier release, and changes nothing', async () => {
  const { journal, folder } = await afterOlderReport({ id: 'other' })
  const [last, empty] = [journal.last, temporaryFolder()]
  for (const path of [folder, empty]) {
    const open = () => Store.open(path, { journal: journal.way() })
    const { message } = await rejected(open, 'ERR_FORMAT')
    expect(message).toMatch(/on old-host that runs an older release.*Stop every node/)
  }
  expect(journal.last).toBe(last)
  expect(formatOf(folder)).toBe(1)
  expect(existsSync(join(empty, 'MANIFEST'))).toBe(false)
})

test.each([
  ['has closed', () => ({ id: 'other', isClosed: true }) as const],
  ['has fallen silent', () => ({ id: 'other', at: Date.now() - 2 * TIMEOUTS.report })],
  ['was killed in the same directory', () => ({})],
])('a node starts if the one of an earlier release %s', async (_, report) => {
  // A report that is written now, and dated earlier, looks like a wrong clock.
  allowWarnings('CLOCK_OFF')
  const { journal, folder } = await afterOlderReport(report())
  const { store } = await nodeOf(journal, { folder })
  expect(await store.append(EVENT)).toMatchObject({ position: 1 })
  expect(formatOf(folder)).toBe(2)
})

test('every entry stops the nodes of 0.4.0, which accept only 1 and 2 as its format', async () => {
  const journal = new MemoryJournal()
  await (await nodeOf(journal)).store.append(EVENT)
  expect(journal.items.length).toBeGreaterThan(2)
  for (const { item } of journal.items) expect(Buffer.from(item).readUInt32LE(8)).toBeGreaterThan(2)
})
