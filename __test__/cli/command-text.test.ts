// Text that the command `tetralog` shows: names and payloads may have come from anywhere.
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { beforeEach, describe, expect, test } from 'vitest'
import { tetralog } from '../helpers/command.js'
import { openStore, temporaryFolder } from '../helpers/stores.js'

const HOSTILE = 'x\u001b]0;title\u0007\u001b[31m\u009b2J\u202e\r\ny'
const LONG = 'long:'.repeat(60)
let data: string

beforeEach(async () => {
  data = join(temporaryFolder(), 'data')
  const store = await openStore(data)
  await store.append([
    {
      entity: HOSTILE,
      fact: HOSTILE,
      scope: HOSTILE,
      tags: [HOSTILE],
      payload: { a: HOSTILE },
      metadata: { b: HOSTILE },
    },
    { entity: LONG, fact: 'placed', scope: LONG, payload: { total: 1 } },
    { entity: '顧客:1', fact: 'placed', scope: '日本', payload: { total: 2 } },
    { entity: 'order:1', fact: 'placed', scope: 'org:acme', payload: { total: 3 } },
  ])
  await store.close()
})

/** Characters that a terminal obeys, without the ends of lines. */
const OBEYED = /[^\P{C}\n]/u

test.each([
  ['read'],
  ['info'],
  ['entities'],
  ['facts'],
  ['scopes'],
  ['tags'],
  ['read', '--entity', HOSTILE, '--limit', HOSTILE],
  ['read', `--${HOSTILE}`],
  ['read', '--after', HOSTILE],
  ['read', '--since', HOSTILE],
  ['consumers', HOSTILE],
  ['delete', '--undo', HOSTILE],
  ['append', HOSTILE, HOSTILE, '5'],
  ['append', HOSTILE, HOSTILE, HOSTILE],
  ['import', HOSTILE],
])('%s obeys nothing in names and values', async (command, ...more) => {
  const { stdout, stderr } = await tetralog([
    command,
    data,
    ...more,
    ...(command === 'import' ? [] : ['--table']),
  ])
  expect(stdout + stderr).not.toBe('')
  expect(stdout + stderr).not.toMatch(OBEYED)
})

test('the message about a file shows its escape codes as text', async () => {
  const file = join(temporaryFolder(), 'events.ndjson')
  writeFileSync(file, JSON.stringify({ entity: 'a', fact: 'f', clock: HOSTILE }))
  const { code, stderr } = await tetralog(['import', data, file])
  expect([code, stderr]).toEqual([1, expect.stringContaining('x\\u001b]0;title')])
  expect(stderr).not.toMatch(OBEYED)
})

describe('a table', () => {
  /** The column of the terminal in which a text begins. */
  const columnOf = (line: string, text: string) =>
    [...line.slice(0, line.indexOf(text))].reduce(
      (sum, character) => sum + (/\p{Script=Han}/u.test(character) ? 2 : 1),
      0,
    )

  test('keeps all columns beside a long name, and in line with wide characters', async () => {
    const { stdout } = await tetralog(['read', data, '--table', '--fact', 'placed'])
    const [head = '', ...rows] = stdout.trimEnd().split('\n')
    expect(rows).toHaveLength(3)
    for (const [nth, row] of rows.entries()) {
      expect(columnOf(row, 'placed')).toBe(columnOf(head, 'fact'))
      expect(columnOf(row, `{"total":${nth + 1}}`)).toBe(columnOf(head, 'payload'))
    }
  })

  test('makes room for names that come late', async () => {
    const other = temporaryFolder()
    const store = await openStore(other)
    const names = Array.from({ length: 200 }, (_, n) =>
      n < 150 ? `a${n}` : `late:${'n'.repeat(40)}${n}`,
    )
    await store.append(names.map((entity) => ({ entity, fact: 'f' })))
    await store.close()
    const { stdout } = await tetralog(['entities', other, '--table'])
    for (const name of names) expect(stdout).toContain(`${name} `)
  })
})

test('the numbers of events are those of events that can be seen', async () => {
  const path = temporaryFolder()
  const store = await openStore(path)
  await store.append(
    Array.from({ length: 10 }, (_, n) => ({ entity: 'sensor:1', fact: n < 8 ? 'old' : 'new' })),
  )
  await store.delete({ fact: 'old' })
  const { stdout } = await tetralog(['entities', path, '--table'])
  expect(stdout).toMatch(/^sensor:1 +2 +9$/m)
})
