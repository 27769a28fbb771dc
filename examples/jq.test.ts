// The lines for jq in the manual, each with rows as the other program returns them.
import { spawnSync } from 'node:child_process'
import { readdirSync, readFileSync } from 'node:fs'
import { Readable } from 'node:stream'
import { Store } from 'tetralog'
import { expect, test } from 'vitest'

const page = ['guides/changing-events', 'guides/from-a-table']
  .map((name) => readFileSync(new URL(`../docs/${name}.md`, import.meta.url), 'utf8'))
  .join('')
const filters = [...page.matchAll(/jq -c '([^']+)'/g)].map(([, filter = '']) => filter)
const hasJq = spawnSync('jq', ['--version']).status === 0

const uuid = 'fbf4a1a1-b4a3-4dfe-a01f-ec52c34e16e4'
const time = '2025-03-13T12:13:42.492473'
const placed = { fact: 'placed', id: uuid, payload: { total: 30 } }
const row = { id: 1, uuid, aggregate: 'order-1', type: 'placed' }

const rows: [name: string, input: unknown, expected: object][] = [
  [
    'rename a member',
    { entity: 'order-1', fact: 'placed', id: uuid, clock: `${time}Z`, payload: { mail: 'a@b.c' } },
    { ...placed, payload: { email: 'a@b.c' } },
  ],
  ['PostgreSQL', { ...row, created_at: `${time}+00:00`, data: { total: 30 } }, placed],
  ['SQLite', [{ ...row, created_at: time.replace('T', ' '), data: '{"total":30}' }], placed],
  [
    'Emmett',
    {
      ...{ stream_position: 1, global_position: 1, message_kind: 'E', stream_id: 'order-1' },
      ...{ message_id: uuid, message_type: 'placed', created: `${time}+00:00` },
      ...{ message_data: { total: 30 }, message_metadata: { by: 'ada' } },
    },
    { ...placed, metadata: { by: 'ada' } },
  ],
  [
    'Message DB',
    {
      ...{ global_position: 1, position: 0, time, stream_name: 'order-1', type: 'placed' },
      ...{ data: { total: 30 }, metadata: null, id: uuid },
    },
    placed,
  ],
]

test('there are rows for each line', () => expect(rows.length).toBe(filters.length))

test.skipIf(!hasJq)('the line that renames a member leaves all others as they are', () => {
  const payloads = ['text', 3, null, [1], { name: 'Ada' }]
  const lines = [{ fact: 'paid' }, ...payloads.map((payload) => ({ fact: 'noted', payload }))]
  const input = lines.map((line) => `${JSON.stringify(line)}\n`).join('')
  const { stdout } = spawnSync('jq', ['-c', filters[0] ?? ''], { input, encoding: 'utf8' })
  expect(stdout).toBe(input)
})

test('every recipe that pipes into an import fails when a step does', () => {
  const docs = new URL('../docs/', import.meta.url)
  const recipes = readdirSync(docs, { recursive: true, encoding: 'utf8' })
    .filter((name) => name.endsWith('.md') && !name.includes('node_modules'))
    .flatMap(
      (name) => readFileSync(new URL(name, docs), 'utf8').match(/^```(?:ba)?sh\n[^`]*/gm) ?? [],
    )
    .filter((recipe) => /\|\s*npx tetralog/.test(recipe))
  expect(recipes.length).toBeGreaterThanOrEqual(filters.length)
  for (const recipe of recipes) expect(recipe).toContain('set -o pipefail\n')
})

test.skipIf(!hasJq).each(rows.map((each, nth) => [...each, filters[nth]] as const))(
  'the line for %s gives events that are imported',
  async (_, input, expected, filter = '') => {
    const { stdout, stderr } = spawnSync('jq', ['-c', filter], {
      input: JSON.stringify(input),
      encoding: 'utf8',
    })
    expect(stderr).toBe('')
    await using store = await Store.memory()
    await store.import(Readable.from(stdout))
    const event = await store.event(0)
    expect(event).toMatchObject({ entity: 'order-1', ...expected })
    expect(event?.toJSON().occurredAt).toBe(`${time}Z`)
  },
)
