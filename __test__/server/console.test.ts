// The console in Chromium, behind a proxy that puts it under a path.

import { randomUUID } from 'node:crypto'
import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import type { Route } from 'playwright-core'
import { describe, expect, onTestFinished, test, vi } from 'vitest'
import { Store } from '../../index.js'
import { verifyEvent } from '../../src/proof/index.js'
import { consoleFile } from '../../src/server/http/console.js'
import { keys, secretOf } from '../helpers/encryption.js'
import { SIGNING, verifier } from '../helpers/keys.js'
import { eventsOf, openStore, temporaryFolder } from '../helpers/stores.js'
import { allowWarnings, OUTAGE_WARNINGS } from '../helpers/warnings.js'
import { counting, memoryDatabase } from '../sql/databases.js'
import { hasChromium } from './browser.js'
import {
  browser,
  button,
  link,
  lists,
  POLLING,
  park,
  search,
  sees,
  useBrowser,
  visit,
} from './console.js'
import { journalOnFiles } from './journal-on-files.js'
import { limitedAccess } from './signing.js'

vi.setConfig({ testTimeout: 120_000, hookTimeout: 120_000 })

describe('the files of the console', () => {
  test('come with a policy that allows nothing from elsewhere, and nothing inline', () => {
    const policy = consoleFile('/')?.headers['content-security-policy']
    expect(policy).toContain("default-src 'none'")
    expect(policy).not.toMatch(/unsafe|\*|https?:|data:/)
  })

  test('are all there', () => {
    const page = String(consoleFile('/')?.body)
    const named = [...page.matchAll(/"(console\/[^"]+)"/g)].map(([, path]) => `/${path}`)
    expect(named).toContain('/console/main.js')
    expect(named.filter((path) => consoleFile(path) === undefined)).toEqual([])
  })

  test.each(['/console/', '/console/../binding.mjs', '/console/tsconfig.json', '/console/views'])(
    'do not include %s',
    (path) => expect(consoleFile(path)).toBeUndefined(),
  )
})

const down = (from: number, to: number, by = 1) =>
  Array.from({ length: (from - to) / by + 1 }, (_, nth) => from - nth * by)

describe.skipIf(!hasChromium)('the console (needs chromium on PATH)', () => {
  useBrowser()

  test('an empty store says so, and shows its first events without a reload', async () => {
    const { store, page, open } = await visit()
    await open('')
    await sees(page, 'This store has no events yet')
    expect(await page.locator('.heading .badge').count()).toBe(0)
    await store.append(eventsOf('order:1', 3))
    await lists(page, [2, 1, 0])
    expect(await page.locator('.tile strong').first().textContent()).toBe('3')
    await page.getByRole('img', { name: /^Events ever appended: 1 at .*, 3 at/ }).waitFor()
  })

  test('a protected store says so, marks encrypted events, and offers their proofs', {
    tags: 'slow',
  }, async () => {
    const { store, page, open } = await visit({ store: await Store.memory(SIGNING) })
    const subject = Buffer.from('persön:7')
    const envelope = Buffer.concat([Buffer.of(1, subject.length), subject, Buffer.alloc(40)])
    const contentType = 'application/vnd.tetralog.encrypted'
    const partly = { total: 3, $encrypted: envelope.toString('base64') }
    await store.append([
      { entity: 'e', fact: 'whole', contentType, payload: envelope },
      { entity: 'e', fact: 'partly', contentType: `${contentType}+json`, payload: partly },
      { entity: 'e', fact: 'malformed', contentType, payload: Buffer.of(9) },
    ])
    await open('')
    await sees(page, /^tamper-evident$/)
    await lists(page, [2, 1, 0])
    expect(await page.locator('td.preview').allTextContents()).toEqual([
      expect.stringMatching(/^encrypted1 .* of application/),
      'encryptedfor persön:7',
      'encryptedfor persön:7',
    ])
    await open('event?position=1')
    await sees(page, 'cannot tell whether the subject was erased')
    const [download] = await Promise.all([
      page.waitForEvent('download'),
      button(page, 'Download proof').click(),
    ])
    const proof = readFileSync(await download.path(), 'utf8')
    expect(verifyEvent(proof, verifier).event?.fact).toBe('partly')
  })

  test('events of an erased subject are marked, and none is decrypted', {
    tags: 'slow',
  }, async () => {
    await using vault = await Store.memory()
    await using store = await Store.memory({ encryption: { keys, vault } })
    await store.append(Array.from({ length: 14 }, (_, nth) => secretOf(`s ${nth}`, 'Lovelace')))
    await store.erase(['s 0', 's 13'])
    const { url } = await store.serve({ port: 0, anonymous: true })
    const page = await browser.newPage()
    onTestFinished(() => page.close())
    await page.goto(`${url}/#/events`)
    const marks = () => page.locator('td.preview .badge').allTextContents()
    await expect
      .poll(marks, { timeout: 20_000 })
      .toEqual(['erased', ...Array(12).fill('encrypted'), 'erased'])
    expect(await page.content()).not.toContain('Lovelace')
    await page.goto(`${url}/#/event?position=0`)
    await sees(page, 'The subject was erased')
  })

  test("'tetralog/proof' runs in the browser as it is in the package", async () => {
    await using store = await Store.memory(SIGNING)
    await store.append(eventsOf('a', 3))
    const page = await browser.newPage()
    onTestFinished(() => page.close())
    const given = JSON.stringify([await store.proveEvent(1), verifier])
    const entry = readFileSync('dist/src/proof/index.js', 'utf8')
    const content = `${entry}\ndocument.body.append(verifyEvent(...${given}).event.fact)`
    await page.addScriptTag({ type: 'module', content })
    await sees(page, 'f1')
  })

  test('the keyboard filters and pages, and the address shows the same events again', {
    tags: 'slow',
  }, async () => {
    const { store, page, open } = await visit()
    const facts = ['a & b?', 'other']
    await store.append(down(239, 0).map((_, nth) => ({ entity: 'e', fact: facts[nth % 2] ?? '' })))
    await open('events')
    await lists(page, down(239, 190))
    await page.keyboard.press('/')
    await page.keyboard.press('Tab')
    await page.keyboard.type('a & b?\n')
    await lists(page, down(238, 140, 2))
    await link(page, 'Older').press('Enter')
    await lists(page, down(138, 40, 2))
    await page.keyboard.press('Enter')
    await lists(page, down(38, 0, 2))
    expect(await link(page, 'Older').isDisabled()).toBe(true)
    await link(page, 'Newer').press('Enter')
    await lists(page, down(138, 40, 2))
    await store.append({ entity: 'e', fact: 'a & b?' })
    await page.reload()
    await lists(page, down(138, 40, 2))
    expect(await page.getByLabel('Fact', { exact: true }).inputValue()).toBe('a & b?')
    await open('events?before=soon')
    await sees(page, 'ERR_INVALID_ARGUMENT')
  })

  test("what users wrote is text in every view, and none is wider than a phone's", {
    tags: 'slow',
  }, async () => {
    const { store, page, open } = await visit({
      name: `<b id="made">${'n'.repeat(40)}`,
      context: { viewport: { width: 320, height: 640 } },
    })
    const text = `<b id="made">${'x'.repeat(90)}`
    const fields = { entity: text, fact: text, scope: text, tags: [text] }
    await store.append([
      { ...fields, payload: { [text]: text }, metadata: { text, correlationId: 1 } },
      { ...fields, payload: text, contentType: 'text/html', metadata: { correlationId: 1 } },
      { entity: 'order:12345', fact: 'fine' },
    ])
    await park(store, text, new Set([text]), text)
    const views = ['', 'events', 'live', 'entities', 'facts', 'scopes', 'tags', 'consumers']
    const entity = `entity?name=${encodeURIComponent(text)}`
    for (const view of [...views, entity, 'event?position=0', 'event?position=1']) {
      const before = await page.title()
      await open(view)
      await expect.poll(() => page.title(), POLLING).not.toBe(before)
      await page.locator('main > .stack').getByText(text).first().waitFor()
      if (view.startsWith('event?')) await page.locator('.lineage [aria-current]').waitFor()
      expect(await page.locator('#made').count(), view).toBe(0)
      expect(await page.evaluate('document.documentElement.scrollWidth'), view).toBe(320)
    }
    await open('events')
    await lists(page, [2, 1, 0])
    const cut =
      "{ const name = document.querySelector('.who a'); name.scrollWidth - name.clientWidth }"
    expect(await page.evaluate(cut)).toBe(0)
  })

  test('an event shows every digit of its numbers, and gives its bytes as they are', {
    tags: 'slow',
  }, async () => {
    const { store, page, open } = await visit()
    const json = Buffer.from('{"2":12345678901234567890,"1":["\\"}",{}]}')
    const bytes = Buffer.from([0, 255, 65, 10])
    await store.append([
      { entity: 'e', fact: 'json', payload: json, contentType: 'application/json' },
      { entity: 'other', fact: 'between' },
      { entity: 'e', fact: 'bytes', payload: bytes },
    ])
    await open('event?position=0')
    expect(await page.locator('pre').textContent()).toBe(
      '{\n  "2": 12345678901234567890,\n  "1": [\n    "\\"}",\n    {}\n  ]\n}',
    )
    await link(page, 'Next version').click()
    await sees(page, '00 ff 41 0a')
    const [download] = await Promise.all([
      page.waitForEvent('download'),
      button(page, 'Download the payload').click(),
    ])
    expect(readFileSync(await download.path())).toEqual(bytes)
  })

  test('events are found by glob, member, id and local time, and the fields keep what was typed', {
    tags: 'slow',
  }, async () => {
    const { store, page, open } = await visit({ context: { timezoneId: 'Asia/Tokyo' } })
    const id = randomUUID()
    const at = (time: string) => ({ clock: new Date(`2020-03-${time}+09:00`) })
    await store.append([
      { entity: 'order-1-eu', fact: 'placed', payload: { to: { zip: 17 } }, ...at('03T00:00') },
      { entity: 'order-2-us', fact: 'p*d', payload: { to: { zip: '17' } }, ...at('03T23:59:30') },
    ])
    await store.append({
      entity: 'order-3-eu',
      fact: 'lost',
      id,
      metadata: { by: 'a=b', n: 1 },
      ...at('04T00:00'),
    })
    await open('events')
    for (const [label, text, positions] of [
      ['Entity', 'order-*-eu', [2, 0]],
      ['Fact', 'p*', [1, 0]],
      ['Payload', 'to.zip = 17', [0]],
      ['Payload', 'to.zip = "17"', [1]],
      ['Metadata', 'by = a=b', [2]],
      ['Metadata', '{"by":"a=b","n":1}', [2]],
      ['Id', id, [2]],
      ['Since', '2020-03-04', [2]],
      ['Until', '2020-03-03', [1, 0]],
      ['Until', '2020-03-03 23:58', [0]],
    ] as const) {
      await search(page, label, text)
      await lists(page, [...positions])
      const field = page.getByLabel(label, { exact: true })
      expect(await field.inputValue()).toBe(text)
      await field.clear()
    }
    await search(page, 'Since', '2020-02-30')
    await sees(page, 'there is no day 2020-02-30')
    await open('events?fact=p*d')
    await lists(page, [1])
    await search(page, 'Entity', 'order*')
    await lists(page, [1])
    await search(page, 'Payload', 'ada')
    await sees(page, 'must be JSON')
  })

  test('a view as of a time stays in the past when it leads to an entity, but not to the live tail', {
    tags: 'slow',
  }, async () => {
    const { store, page, open } = await visit()
    await store.append(eventsOf('e', 2))
    const time = new Date(JSON.parse(JSON.stringify(await store.event(1))).recordedAt)
    await expect.poll(() => Date.now(), POLLING).toBeGreaterThan(time.getTime() + 20)
    await store.append(eventsOf('e', 1))
    await open('events')
    await search(page, 'As of', new Date(time.getTime() + 1).toISOString())
    await lists(page, [1, 0])
    expect(await link(page, 'Follow live').getAttribute('href')).toBe('#/live')
    await link(page, 'e').first().click()
    await sees(page, 'An entity at version 1')
    await search(page, 'As of', '2020-03-03')
    await sees(page, 'This entity had no events yet')
    await link(page, 'Show the present').click()
    await sees(page, 'An entity at version 2')
  })

  test('an event does not wait for its causes and effects, which may have cycles or be many', {
    tags: 'slow',
  }, async () => {
    const { store, page, open } = await visit()
    const causes = [-1, 0, 0, 1, 5, 4, ...Array<number>(50).fill(0), 55]
    const ids = causes.map(() => randomUUID())
    const events = causes.map((cause, nth) => ({
      ...{ entity: 'e', fact: 'f', id: ids[nth] as string },
      metadata: { correlationId: 'c', causationId: ids[cause] ?? null },
    }))
    await store.append(events.slice(0, 6))
    const held: Route[] = []
    await page.route('**/1/lineage', (route) => void held.push(route))
    await open('event?position=1')
    await sees(page, ids[1] as string)
    await sees(page, 'Searching the log…')
    await expect.poll(() => held.length, POLLING).toBe(1)
    await held[0]?.continue()
    const below = (position: number) =>
      page
        .getByLabel(`Effects of event ${position}`, { exact: true })
        .locator('.position')
        .allTextContents()
    expect(await page.locator('.lineage [aria-current] .position').textContent()).toBe('1')
    expect(await Promise.all([0, 1, 4].map(below))).toEqual([['1', '3', '2'], ['3'], ['5']])
    await store.append(events.slice(6))
    await open('event?position=56')
    await sees(page, 'These are 40 of 57')
    expect(await below(55)).toEqual(['56'])
  })

  test('the store has its name, lists have versions and whole names, and a parked event says so', {
    tags: 'slow',
  }, async () => {
    const { store, page, open } = await visit({ name: 'staging' })
    const entity = 'customer:6f9088fc-7dab-48c4-be2a-91748ae31281'
    const event = { entity, fact: 'delivery-address-corrected', payload: 'x'.repeat(500) }
    await store.append([{ entity: 'fine', fact: 'f' }, event, event])
    await park(store, 'mail/eu', new Set([entity]), 'no such mailbox')
    await open('events')
    await lists(page, [2, 1, 0])
    expect(await page.title()).toBe('Events · staging · Tetralog')
    expect(await page.locator('header #store').textContent()).toBe('staging')
    expect(await page.locator('td.nth').allTextContents()).toEqual(['v1', 'v0', 'v0'])
    const cut =
      "[...document.querySelectorAll('.events .name')].map((a) => a.scrollWidth - a.clientWidth)"
    expect(await page.evaluate(cut)).toEqual(Array(6).fill(0))
    await link(page, 'Event 1').click()
    await sees(page, /parked by mail\/eu .* after 1 attempt\..*no such mailbox/)
    await sees(page, 'No other event is correlated')
  })

  test('a limited token sees its events, and asks for nothing that it may not have', {
    tags: 'slow',
  }, async () => {
    const { jwt, token } = limitedAccess('acme/*')
    const { store, page, open } = await visit({
      jwt,
      context: { extraHTTPHeaders: { via: '1.1 proxy' } },
    })
    const both = ['acme/1', 'other/1'].map((entity) => ({
      entity,
      fact: 'f',
      metadata: { correlationId: 'c' },
    }))
    await store.append(both)
    const forbidden: string[] = []
    page.on('response', (response) => response.status() === 403 && forbidden.push(response.url()))
    await open('')
    await search(page, 'Token', token)
    await lists(page, [0])
    expect(await page.locator('header nav a:visible').allTextContents()).toEqual([
      'Events',
      'Live',
      'Names',
    ])
    await link(page, 'Event 0').click()
    await sees(page, 'No other event is correlated with this one, among those that your token')
    for (const kind of ['entities', 'facts']) {
      await open(kind)
      await page.getByRole('table', { name: kind }).waitFor()
    }
    await open('live')
    await sees(page, 'Following')
    await store.append(both)
    await lists(page, [2, 0])
    await page.context().clearCookies()
    await sees(page, 'This store is only shown with a token.')
    expect(forbidden).toEqual([])
  })

  test('the live tail pauses, and keeps no more than 200 events', { tags: 'slow' }, async () => {
    const { store, page, open } = await visit()
    await open('live?entity=e')
    await sees(page, 'Following')
    await store.append([...eventsOf('e', 250), ...eventsOf('other', 1)])
    await lists(page, down(249, 50))
    await button(page, 'Pause').click()
    await store.append(eventsOf('e', 1))
    await page.waitForResponse(/stats$/)
    await lists(page, down(249, 50))
    await store.delete({ entity: 'e', id: (await store.query().from(249).first())?.id as string })
    await lists(page, down(248, 50))
    await button(page, 'Resume').click()
    await lists(page, [251, ...down(248, 50)])
  })

  test.each(['cut', 502] as const)(
    'the live tail misses and repeats nothing over a restart, when the proxy answers with %s',
    { tags: 'slow' },
    async (how) => {
      const { store, page, open, stop, start } = await visit()
      await store.append(eventsOf('e', 1))
      await open('live')
      await sees(page, 'Following')
      await store.append(eventsOf('e', 1))
      await lists(page, [1, 0])
      await stop(how)
      await store.append(eventsOf('e', 2))
      await sees(page, 'The connection to the server is lost.')
      await sees(page, 'Reconnecting…')
      await start()
      await lists(page, [3, 2, 1, 0])
      await page.getByText('The connection to the server is lost.').waitFor({ state: 'detached' })
    },
  )

  test('an admin takes up one parked event and skips another', { tags: 'slow' }, async () => {
    const { store, page, open, token } = await visit()
    await store.append(['a', 'fine', 'b', 'fine'].flatMap((entity) => eventsOf(entity, 1)))
    const failing = new Set(['a', 'b'])
    const handled = await park(store, 'mail/eu', failing, 'no such mailbox')
    await open('consumers')
    await link(page, 'Sign in as admin to retry or skip').click()
    await page.locator('#token:focus').waitFor()
    await page.keyboard.insertText(token)
    await page.keyboard.press('Enter')
    failing.delete('a')
    await button(page, 'Retry event 0').click()
    await expect.poll(() => handled, POLLING).toContain('a')
    await button(page, 'Skip event 2').click()
    await button(page, 'Keep it parked').click()
    expect((await store.consumers.get('mail/eu'))?.parked).toBe(1)
    failing.clear()
    await button(page, 'Skip event 2').click()
    await button(page, 'Skip the event').click()
    await page.getByText('Parked by').waitFor({ state: 'detached' })
    expect(handled).not.toContain('b')
  })

  test('a consumer shows its filter, its due rule and its next timer', async () => {
    const { store, page, open } = await visit({ context: { timezoneId: 'UTC' } })
    const DAY = 86_400_000
    await store.append({ entity: 't', fact: 'trial', payload: { endsAt: '2200-01-04T00:00:00Z' } })
    const due = { at: 'payload.endsAt', afterMs: -3 * DAY }
    await (
      await store.consume('a', { fact: ['trial', 'two words'] }, () => {}, { from: 'start', due })
    ).upTo()
    const filters = [
      { entity: { prefix: 'o:' }, payload: { user: { id: 12345678901234567890n } } },
      { tags: { all: ['x', 'y'] }, clock: { before: new Date('2026-03-03') } },
    ]
    await store.consumers.create('b', filters, { from: 'start', due: { afterMs: 14 * DAY } })
    await store.consumers.create('c', {}, { from: 'start' })
    await open('consumers')
    await sees(page, '14 days after occurredAt')
    expect(await page.locator('.consumers dd').allTextContents()).toEqual([
      'fact = trial | "two words"',
      '3 days before payload.endsAt',
      expect.stringMatching(/^1 scheduled, next due 2200-01-01 00:00:00 in [\d,]+ days$/),
      'entity = o:* and payload.user.id = 12345678901234567890\nor tag = x and tag = y and time < 2026-03-03 00:00:00',
      '14 days after occurredAt',
      'none scheduled',
      'all events',
    ])
  })

  test('failing workers come first, and a row stays expanded', {
    tags: 'slow',
  }, async () => {
    const { page, open } = await visit({ context: { viewport: { width: 320, height: 640 } } })
    const old = {
      name: 'old',
      position: 0,
      lag: 1,
      missed: 0,
      unfinished: 0,
      parked: 0,
      scheduled: 0,
      workers: [],
    }
    const host = 'h'.repeat(60)
    const workers = down(49, 0).map((pid) => ({ host, pid, failing: pid === 30 }))
    const timers = { due: {}, scheduled: 1, nextDueAt: '2020-01-01T00:00:00.000Z' }
    const all = [old, { ...old, name: 'new', workers, ...timers }]
    await page.route('**/store/consumers', (route) =>
      route.fulfill({ json: all.map((one) => ({ ...one, running: true, filters: [{}] })) }),
    )
    await open('consumers')
    await sees(page, '50 attached, 1 failing')
    await sees(page, /days overdue/)
    expect(await page.locator('.worker').count()).toBe(4)
    expect(await page.locator('.worker').first().textContent()).toBe(`${host}, pid 30, failing`)
    await button(page, 'Show all of new').click()
    old.position = 777
    await sees(page, '777')
    expect(await page.locator('.worker').count()).toBe(50)
    expect(await page.locator('button:focus').textContent()).toBe('Show less')
    expect(await page.evaluate('document.documentElement.scrollWidth')).toBe(320)
  })

  test('a read-only server does not call a running consumer stopped', async () => {
    const folder = temporaryFolder()
    await (await (await openStore(folder)).consume('c', {}, () => {}, { from: 'start' })).upTo()
    const { page, open } = await visit({ store: await Store.open(folder, { readOnly: true }) })
    await open('consumers')
    expect(await page.locator('td.state').textContent()).toBe('Unknown')
  })

  test('of many parked events only the first are fetched, and all are counted', {
    tags: 'slow',
  }, async () => {
    const { store, page, open } = await visit()
    await store.append(eventsOf('a', 501))
    const options = { due: { at: 'payload.no' }, onParked() {} }
    await (await store.consume('c', {}, () => {}, { from: 'start', ...options })).upTo()
    const parked = await store.consumers.parked('c').toArray()
    const queries = new Set<string>()
    page.on('request', (sent) => {
      if (sent.url().includes('/c/parked')) queries.add(new URL(sent.url()).search)
    })
    await open('consumers')
    await sees(page, 'These are the first 50 of 501.')
    await sees(page, 'none, never delivered')
    await open(`event?position=${parked[0]?.position}`)
    await sees(page, /parked by c .* It was never delivered\..*no due time/)
    await open(`event?position=${parked[500]?.position}`)
    await sees(page, `Event ${parked[500]?.position}`)
    await sees(page, 'This event is parked by c')
    expect([...queries]).toEqual([
      '?limit=51',
      ...[0, 500].map((nth) => `?position=${parked[nth]?.position}`),
    ])
  })

  test('an admin confirms a deletion that costs a table its expired events', {
    tags: 'slow',
  }, async () => {
    const { store, page, open, token } = await visit()
    const table = await counting(store, memoryDatabase())
    await table.upTo(await store.append([0, 1].map(() => ({ entity: 'a', fact: 'placed' }))))
    await table.close()
    await store.retention.set({ name: 'newest', match: {}, maxCount: 1 })
    await open('event?position=1')
    await link(page, 'Sign in').click()
    await page.locator('#token').fill(token)
    await page.keyboard.press('Enter')
    await button(page, 'Delete').click()
    await button(page, 'Delete the event').click()
    await sees(page, table.consumer)
    await button(page, 'Lose them').click()
    await expect.poll(() => store.exists('a'), POLLING).toBe(false)
  })

  test('an admin redacts and deletes one event, and undoes that', { tags: 'slow' }, async () => {
    const { store, page, open, token } = await visit()
    const [id, payload, tags] = [randomUUID(), { name: 'Ada', cents: 3 }, ['email:ada', 'vip']]
    await store.append(['a', 'b'].map((entity) => ({ entity, fact: 'placed', id, payload, tags })))
    await open('event?position=0')
    await sees(page, 'email:ada')
    expect(await button(page, 'Delete').count()).toBe(0)
    await link(page, 'Sign in').click()
    await page.locator('#token').fill(token)
    await page.keyboard.press('Enter')
    await button(page, 'Redact').click()
    for (const name of ['name', 'email:ada']) await page.getByRole('checkbox', { name }).check()
    await button(page, 'Redact the event').click()
    await sees(page, 'were redacted')
    const left = await store.event(0)
    expect([left?.payload, left?.tags]).toEqual([{ cents: 3 }, ['vip']])
    await button(page, 'Delete').click()
    await button(page, 'Delete the event').click()
    await sees(page, 'startup token')
    expect(await store.all().toArray()).toMatchObject([{ entity: 'b', payload, tags }])
    await page.getByRole('heading', { name: 'Deletion of event 0' }).waitFor()
    await page.getByRole('heading', { name: 'Redaction of event 0' }).waitFor()
    await sees(page, '“name”, 1 tag')
    await button(page, 'Undo').first().click()
    await sees(page, 'Readers will see this again: event 0.')
    await button(page, 'Undo it').click()
    await expect.poll(() => store.exists('a'), POLLING).toBe(true)
  })

  test('a read-only server does not claim that its reader may append', {
    tags: 'slow',
  }, async () => {
    const folder = temporaryFolder()
    await (await Store.open(folder)).close()
    const { page, open } = await visit({ store: await Store.open(folder, { readOnly: true }) })
    await open('events')
    await expect.poll(() => page.locator('#session').textContent(), POLLING).toMatch(/^Read-only/)
  })

  test('a node shows its cluster, and its problem above every view', { tags: 'slow' }, async () => {
    allowWarnings(...OUTAGE_WARNINGS)
    const files = await journalOnFiles()
    const store = await files.open('one')
    await files.open('two', { link: { url: 'http://127.0.0.1:1/two' } })
    await store.append(eventsOf('a', 1))
    const { page, open } = await visit({ store })
    await open('')
    await sees(page, 'http://127.0.0.1:1/two')
    await sees(page, /This node is at entry \d+ of the journal on files/)
    await open('events')
    files.cut(true)
    await sees(page, 'This node cannot write: its journal is unavailable.')
    expect(await page.evaluate("fetch('vault').then((one) => one.json())")).toEqual({ vault: null })
    files.cut(false)
    await page.getByText('This node cannot write').waitFor({ state: 'detached' })
  })

  test('a link leads to its view after signing in, and signing out ends that', {
    tags: 'slow',
  }, async () => {
    const tokens = join(temporaryFolder(), 'tokens')
    const token = 'a-token-that-may-only-read-events'
    writeFileSync(tokens, `read ${token} colleague\n`)
    const { store, page, open } = await visit({
      tokens,
      context: { extraHTTPHeaders: { via: '1.1 proxy' } },
    })
    await store.append([...eventsOf('a', 1), ...eventsOf('b', 1)])
    await open('events?entity=b')
    await page.getByLabel('Token').fill('mistyped')
    await page.keyboard.press('Enter')
    await sees(page, 'The server does not know the token')
    await page.keyboard.type(`${token}\n`)
    await lists(page, [1])
    await button(page, 'Sign out').click()
    await sees(page, 'This store is only shown with a token.')
  })
})
