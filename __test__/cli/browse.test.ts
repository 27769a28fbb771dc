// The browser of the command `tetralog`, on a screen that only notes its lines.
import { expect, test, vi } from 'vitest'
import { Browser, type Keypress } from '../../src/cli/browse/browser.js'
import { memoryStore } from '../helpers/stores.js'

async function browsing(count: number) {
  const store = await memoryStore()
  const events = Array.from({ length: count }, (_, n) => ({
    entity: `user:${String(n % 500).padStart(3, '0')}`,
    fact: n % 2 === 0 ? 'added' : 'changed',
    payload: { n },
  }))
  await store.append(events)
  let shown: readonly string[] = []
  let selected = ''
  const browser = new Browser(store, {
    rows: 12,
    columns: 200,
    draw(lines, nth) {
      shown = lines
      selected = nth === undefined ? '' : (lines[nth] as string)
    },
  })
  await browser.start()
  const press = async (...keys: (string | Keypress)[]) => {
    for (const key of keys) await browser.press(typeof key === 'string' ? { name: key } : key)
  }
  const type = (text: string) => press(...[...text].map((sequence) => ({ sequence })), 'return')
  return { store, browser, press, type, lines: () => shown, selected: () => selected }
}

test('it leads from the entities to the events of one, and to an event in full', async () => {
  const { press, lines, selected } = await browsing(1500)
  expect(lines()).toHaveLength(12)
  expect(selected()).toMatch(/^user:000 +3 +1000$/)
  await press('down', 'return')
  expect(lines()[0]).toBe('Events of user:001')
  expect(selected()).toMatch(/^ +1001 .* user:001 +2 +changed +{"n":1001}$/)
  await press('up', 'return')
  expect(lines()[0]).toBe('changed, event 1 of user:001')
  expect(lines()).toContain('  "position": 501,')
  await press('end', 'escape', 'escape')
  expect(selected()).toMatch(/^user:001/)
})

test('the keys are told in 80 columns', async () => {
  const { press, lines } = await browsing(1)
  for (const view of ['Entities', 'Events of', 'added, event 0']) {
    expect(lines()[0]).toContain(view)
    expect(lines().at(-1)).toMatch(/^.{0,72}q: quit$/)
    await press('return')
  }
})

test('every event can be reached from either end', async () => {
  const { press, selected } = await browsing(1500)
  await press('a')
  expect(selected()).toMatch(/^ +1499 /)
  for (let n = 0; n < 160; n++) await press('pageup')
  expect(selected()).toMatch(/^ +59 /)
  await press('home')
  expect(selected()).toMatch(/^ +0 /)
  for (let n = 0; n < 160; n++) await press('pagedown')
  expect(selected()).toMatch(/^ +1440 /)
  await press('end', 'up')
  expect(selected()).toMatch(/^ +1498 /)
})

test('filters narrow a list, and a mistake in one is named', async () => {
  const { press, type, lines, selected } = await browsing(1000)
  const slash = { sequence: '/' }
  await press(slash)
  await type('user:49')
  expect([lines()[0], selected()]).toEqual([
    'Entities that start with user:49',
    expect.stringMatching(/^user:490/),
  ])
  await press('return', slash)
  await type('--fact changed')
  expect(lines()[0]).toBe('Events of user:490, --fact changed')
  await press('escape', 'a', slash)
  await type('--fcat changed')
  expect(lines().at(-1)).toMatch(/did you mean '--fact'/)
  await press(slash)
  await type('--fact changed')
  expect(selected()).toMatch(/^ +999 /)
})

test('a list of events goes on as events are stored', async () => {
  const { store, press, selected, browser } = await browsing(10)
  await press('a')
  await store.append({ entity: 'user:000', fact: 'closed' })
  await vi.waitFor(() => expect(selected()).toMatch(/^ +10 .* closed/), 20_000)
  browser.close()
})
