// The recipe for imports in docs/guides/import-export.md. An import that was killed continues in portions of another size.
import { createHash } from 'node:crypto'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { type NewEvent, type Store, TetralogError } from '../../index.js'
import { start } from '../helpers/child.js'
import { openStore, temporaryFolder } from '../helpers/stores.js'

const COUNT = 900

function idOf(row: number): string {
  const hex = createHash('sha256').update(`row ${row}`).digest('hex')
  return hex.replace(/^(.{8})(.{4})(.{4})(.{4})(.{12}).*$/, '$1-$2-$3-$4-$5')
}

const rows: NewEvent[] = Array.from({ length: COUNT }, (_, row) => ({
  entity: `customer:${row % 7}`,
  fact: 'changed',
  id: idOf(row),
  payload: row,
}))

/** Appends a portion, and gives the number of its events that were stored already. */
async function importPortion(store: Store, events: NewEvent[]): Promise<number> {
  try {
    const { duplicate, count } = await store.append(events)
    return duplicate ? count : 0
  } catch (error) {
    if (!(error instanceof TetralogError) || error.code !== 'ERR_ID_CONFLICT') throw error
    const { stored } = error
    await store.append(events.filter((_, i) => !stored[i]))
    return stored.filter(Boolean).length
  }
}

test('an import that was killed continues with other portions, and stores every event once', async () => {
  const folder = temporaryFolder()
  const source = `
    const rows = JSON.parse(process.getBuiltinModule('node:fs').readFileSync(process.argv[2], 'utf8'))
    const store = await Store.open(process.argv[1], { durability: 'none' })
    for (let at = 0; at < 800; at += 7) {
      await store.append(rows.slice(at, at + 7))
      if (at === 350) console.log('far enough')
    }
    setInterval(() => {}, 1000)`
  const file = join(temporaryFolder(), 'rows.json')
  writeFileSync(file, JSON.stringify(rows))
  const program = start(source, [folder, file])
  await program.printed('far enough')
  program.process.kill('SIGKILL')
  await program.ended

  const store = await openStore(folder)
  const before = (await store.head()) + 1
  expect(before).toBeGreaterThan(350)
  // Other events come between the portions.
  await store.append({ entity: 'note', fact: 'written' })
  let known = 0
  for (let at = 0; at < COUNT; at += 100) {
    known += await importPortion(store, rows.slice(at, at + 100))
  }
  expect(known).toBe(before)
  const events = await store.query({ fact: 'changed' }).toArray()
  expect(events.map(({ payload }) => payload)).toEqual(rows.map(({ payload }) => payload))
  // A third run, whose portion spans the note. All its events are stored, but not at consecutive positions.
  for (let at = 0; at < COUNT; at += 400) await importPortion(store, rows.slice(at, at + 400))
  expect(await store.head()).toBe(COUNT)
})
