// The manual's lines for jq. `__test__/process/recipes.test.ts` runs the recipes for tables.
import { spawnSync } from 'node:child_process'
import { readdirSync, readFileSync } from 'node:fs'
import { Readable } from 'node:stream'
import { Store } from 'tetralog'
import { expect, test } from 'vitest'

const page = readFileSync(new URL('../docs/guides/changing-events.md', import.meta.url), 'utf8')
const [, guard = '', filter = ''] = /jq -n '([^']+)'.*?jq -c '([^']+)'/s.exec(page) ?? []
const hasJq = spawnSync('jq', ['--version']).status === 0
const jq = (args: string[], input = '') => spawnSync('jq', args, { input, encoding: 'utf8' })

test.skipIf(!hasJq)('the line that renames a member leaves all others as they are', () => {
  const payloads = ['text', 3, null, [1], { name: 'Ada' }]
  const lines = [{ fact: 'paid' }, ...payloads.map((payload) => ({ fact: 'noted', payload }))]
  const input = lines.map((line) => `${JSON.stringify(line)}\n`).join('')
  expect(jq(['-c', filter], input).stdout).toBe(input)
})

test.skipIf(!hasJq).each(['a@b.c', null, false])('it renames the value %s', async (mail) => {
  const input = JSON.stringify({ entity: 'order-1', fact: 'placed', payload: { mail } })
  await using store = await Store.memory()
  await store.import(Readable.from(jq(['-c', filter], input).stdout))
  expect((await store.event(0))?.payload).toEqual({ email: mail })
})

test.skipIf(!hasJq)('the line before it fails if, and only if, jq rounds long numbers', () => {
  const line = '{"payload":{"n":12345678901234567891}}\n'
  expect(jq(['-n', guard]).status === 0).toBe(jq(['-c', filter], line).stdout === line)
})

test('every recipe that pipes into an import fails when a step does', () => {
  const docs = new URL('../docs/', import.meta.url)
  const recipes = readdirSync(docs, { recursive: true, encoding: 'utf8' })
    .filter((name) => name.endsWith('.md') && !name.includes('node_modules'))
    .flatMap(
      (name) => readFileSync(new URL(name, docs), 'utf8').match(/^```(?:ba)?sh\n[^`]*/gm) ?? [],
    )
    .filter((recipe) => /\|\s*npx tetralog/.test(recipe))
  expect(recipes.length).toBeGreaterThanOrEqual(6)
  for (const recipe of recipes) expect(recipe).toContain('set -o pipefail\n')
})
