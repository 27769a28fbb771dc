// The console's three rules: an action names the very event that the user saw, a view that could not be refreshed says
// so, and a view drops what the store no longer has.
// @module-tag slow
import type { Page } from 'playwright-core'
import { describe, expect, onTestFinished, test, vi } from 'vitest'
import { Store } from '../../index.js'
import { forceExpiry } from '../helpers/retention.js'
import { eventsOf } from '../helpers/stores.js'
import { shrinkTimeouts } from '../helpers/timeouts.js'
import { hasChromium } from './browser.js'
import { button, link, lists, POLLING, park, search, sees, useBrowser, visit } from './console.js'
import { damagedStore } from './damaged-store.js'
import { limitedAccess } from './signing.js'

vi.setConfig({ testTimeout: 180_000, hookTimeout: 120_000 })

const lacks = (page: Page, text: string) =>
  expect.poll(() => page.locator('body').textContent(), POLLING).not.toContain(text)

/** Every second event succeeds, so that the consumer does not take the failures for an outage. */
const failingAmongFine = (entities: string[]) =>
  entities.flatMap((entity) => [...eventsOf(entity, 1), ...eventsOf('fine', 1)])

const parkedIn = async (store: Store) =>
  (await store.consumers.parked('mail').toArray()).map(({ position }) => position)

describe.skipIf(!hasChromium)('the console (needs chromium on PATH)', () => {
  useBrowser()

  describe('an action', () => {
    test('pauses a consumer after a confirmation, and resumes it', async () => {
      const { store, page, open, signIn } = await visit()
      const handled = await park(store, 'mail', new Set(), '')
      await signIn()
      await open('consumers')
      await button(page, 'Pause mail').click()
      await button(page, 'Cancel').click()
      expect(await store.consumers.get('mail')).toMatchObject({ paused: false })
      await button(page, 'Pause mail').click()
      await button(page, 'Pause the consumer').click()
      await sees(page, "The consumer 'mail' is paused.")
      await expect.poll(() => page.locator('td.state').textContent(), POLLING).toBe('Paused')
      await store.append(eventsOf('a', 1))
      await link(page, 'Overview').click()
      await sees(page, 'press Resume under Consumers')
      expect(handled).toEqual([])
      await link(page, 'Show the consumers').click()
      await button(page, 'Resume mail').click()
      await expect.poll(() => page.locator('td.state').textContent(), POLLING).toBe('Running')
      await expect.poll(() => handled, POLLING).toEqual(['a'])
    })

    test('is refused if its event is no longer the parked one', async () => {
      const { store, page, open, signIn } = await visit()
      await store.append([...eventsOf('fine', 8), ...eventsOf('a', 2)])
      await park(store, 'mail', new Set(['a']), 'no such mailbox')
      await signIn()
      await open('consumers')
      await button(page, 'Skip event 8').click()
      await sees(page, 'Skip event 8?')
      await store.consumers.skip('mail', 'a')
      await expect.poll(() => parkedIn(store), POLLING).toEqual([9])
      await button(page, 'Skip the event').click()
      await sees(page, /^Event 8 is no longer parked, so nothing was changed\. It was already/)
      expect(await parkedIn(store)).toEqual([9])
    })

    test('acknowledges only the missed events that were shown', async () => {
      const { store, page, open, signIn } = await visit()
      const lose = async (count: number) => {
        await store.append(eventsOf('a', count))
        await forceExpiry(store, { match: { entity: 'a' }, maxCount: 0 })
      }
      await store.consumers.create('mail', {}, { from: 'start' })
      await lose(2)
      await signIn()
      await open('consumers')
      await button(page, 'Acknowledge the missed events of mail').click()
      await sees(page, 'Acknowledge the loss of 2 events?')
      await lose(1)
      await button(page, 'Acknowledge the loss').click()
      await sees(page, /The consumer has missed more events since/)
      await sees(page, /3 events/)
      await button(page, 'Acknowledge the missed events of mail').click()
      await button(page, 'Acknowledge the loss').click()
      await sees(page, '3 events, acknowledged')
      expect(await store.problems()).toEqual([])
    })

    test('does not reach the row that has moved under the pointer', async () => {
      const { store, page, open, signIn } = await visit()
      await store.append(failingAmongFine(['a', 'b', 'c']))
      const failing = new Set(['a', 'b', 'c'])
      await park(store, 'mail', failing, 'no such mailbox', { concurrency: 1 })
      failing.clear()
      await signIn()
      await page.clock.install()
      await open('consumers')
      const first = button(page, 'Retry event 0')
      await first.hover()
      const { x = 0, y = 0 } = (await first.boundingBox()) ?? {}
      const click = () => page.mouse.click(x + 5, y + 5)
      // No time passes for the page between the clicks, however slow the machine is.
      await page.clock.pauseAt(Date.now() + 5000)
      await click()
      await click()
      await expect.poll(() => first.count(), POLLING).toBe(0)
      expect(await button(page, 'Retry event 2').boundingBox()).toMatchObject({ x, y })
      await click()
      expect(await page.locator('#said').textContent()).toMatch(/^Retrying event 0\./)
      await page.clock.resume()
      await button(page, 'Retry event 4').click()
      await sees(page, 'Retrying event 4.')
      await expect.poll(() => parkedIn(store), POLLING).toEqual([2])
    })

    test('reports a lost answer as unknown, and what a retry has really done', async () => {
      const { store, page, open, signIn } = await visit()
      await store.append(['a', 'b', 'c'].flatMap((entity) => eventsOf(entity, 1)))
      const fail = () => Promise.reject(new Error('no such mailbox'))
      const options = { from: 'start', attempts: 1, onParked() {}, onPaused() {} } as const
      const consumer = await store.consume('mail', {}, fail, options)
      await consumer.upTo()
      await consumer.close()
      await signIn()
      await open('consumers')
      await page.route('**/skip', (route) => route.fetch().then(() => route.abort()))
      await button(page, 'Skip event 0').click()
      await button(page, 'Skip the event').click()
      await sees(page, 'It is unknown whether event 0 was skipped.')
      expect(await parkedIn(store)).toEqual([1, 2])

      await page.route(
        '**/retry',
        (route) => store.consumers.skip('mail', 'b').then(() => route.continue()),
        { times: 1 },
      )
      await button(page, 'Retry event 1').click()
      await sees(page, /^Event 1 is no longer parked.* already skipped/)
      await button(page, 'Retry event 2').click()
      await sees(page, 'The consumer is not running. It will retry event 2 when it starts.')
    })

    test('is offered for each of 62 parked events, and the overview names its buttons', async () => {
      const { store, page, open, signIn } = await visit()
      const entities = Array.from({ length: 62 }, (_, nth) => `e${10 + nth}`)
      await store.append(failingAmongFine(entities))
      await park(store, 'mail', new Set(entities), 'no such mailbox', { concurrency: 1 })
      await signIn()
      await open('')
      await sees(page, /'mail' has parked events\. .* press Retry or Skip\./)
      expect(await page.locator('main').textContent()).not.toMatch(/dead letter|consumers\.retry/)
      await link(page, 'Show the consumers').click()
      await sees(page, 'These are the first 50 of 62.')
      await button(page, 'Next').click()
      await sees(page, 'These are 12 of 62.')
      await button(page, 'Skip event 122').click()
      await button(page, 'Skip the event').click()
      await sees(page, 'These are 11 of 61.')
      expect(await parkedIn(store)).not.toContain(122)
      await button(page, 'First').click()
      await button(page, 'Retry event 0').waitFor()
    })

    test('to undo says what readers will really see again', async () => {
      const { store, page, open, signIn } = await visit()
      await store.append([
        { entity: 'a', fact: 'f', payload: { name: 'Ada' } },
        ...eventsOf('b', 2),
      ])
      await store.redact('a', { members: ['name'] })
      await store.delete('a')
      const first = await store.delete('b', { upTo: 1 })
      await store.delete('b')
      await store.undelete(first.id)
      await signIn()
      await open('deletions')
      await button(page, 'Undo').last().click()
      await sees(page, /^Readers will see nothing again, because a deletion/)
      await button(page, 'Cancel').click()
      await button(page, 'Undo').first().click()
      await sees(page, 'Readers will see this again: 2 events of 1 entity')
      await button(page, 'Undo it').click()
      await sees(page, 'The deletion is undone. Readers see this again: 2 events')
      expect(await store.stream('b').count()).toBe(2)

      await page.getByRole('heading', { name: 'Redaction of event 0' }).getByRole('link').click()
      await sees(page, 'It is deleted or has expired')
      await lacks(page, 'ERR_NOT_FOUND')
    })

    test('that redacts a payload and a tag needs one undo, and a reader is told why it has none', async () => {
      const { store, page, open, signIn } = await visit()
      const [payload, tags] = ['for Ada', ['ada', 'vip']]
      await store.append({ entity: 'a', fact: 'f', payload, tags })
      await open('event?position=0')
      await link(page, 'Sign in as admin to delete or redact').waitFor()
      await signIn()
      await button(page, 'Redact').click()
      for (const name of ['The whole payload', 'ada'])
        await page.getByRole('checkbox', { name: new RegExp(`^${name}`) }).check()
      await button(page, 'Redact the event').click()
      await sees(page, 'Event 0 is redacted.')
      await lacks(page, payload)
      await open('deletions')
      await sees(page, 'the whole payload and metadata, 1 tag')
      await button(page, 'Undo').click()
      await button(page, 'Undo it').click()
      await sees(page, 'Nothing is deleted or redacted')
      const restored = await store.event(0)
      expect([restored?.payload, restored?.tags]).toEqual([payload, tags])
    })
  })

  describe('a view that is out of date', () => {
    test('says that the store is damaged, although its answer had begun', async () => {
      const { page, open } = await visit({ store: await damagedStore() })
      for (const view of ['events', 'live', '']) {
        await page.goto('about:blank')
        await open(view)
        const notice = page.locator(view === '' ? '#connection p' : '.failure')
        expect(await notice.textContent()).toMatch(/^The store is damaged.*Run “tetralog verify”/)
        await lacks(page, 'unavailable')
      }
      await page.locator('.tile').first().waitFor()
    })

    test('says so while its list fails or hangs, and no longer once it is back', async () => {
      const { page, open } = await visit()
      for (const [view, path, subject, hangs] of [
        ['', 'problems', 'the store’s problems', false],
        ['', 'problems', 'the store’s problems', true],
        ['consumers', 'consumers', 'the consumers', false],
      ] as const) {
        await open(view)
        await sees(page, view === '' ? 'no events yet' : 'No consumers')
        let release = () => {}
        const released = new Promise<void>((resolve) => (release = resolve))
        await page.route(`**/store/${path}`, async (route) => {
          if (hangs) await released
          await route.fulfill({ status: 500, json: { detail: 'It broke.' } }).catch(() => {})
        })
        const why = hangs ? 'has not responded yet' : 'It broke'
        await sees(page, new RegExp(`could not refresh ${subject}\\. .*out of date.*${why}`))
        release()
        await page.unrouteAll({ behavior: 'wait' })
        await lacks(page, 'could not refresh')
      }
    })

    test('does not call a consumer running whose handler never returns', async () => {
      shrinkTimeouts({ hungHandler: 60 })
      const { store, page, open } = await visit()
      let release = () => {}
      const released = new Promise<void>((resolve) => (release = resolve))
      onTestFinished(release)
      await store.consume('mail', {}, () => released, { from: 'start' })
      const state = () => page.locator('td.state').textContent()
      await open('consumers')
      expect(await state()).toBe('Running')
      await store.append(eventsOf('a', 1))
      await sees(page, /has been running for over .* at position 0/)
      expect(await state()).toBe('Held up')
      await open('')
      await sees(page, /has been running for over .* Show the consumers/)
      release()
      await open('consumers')
      await expect.poll(state, POLLING).toBe('Running')
    })

    test('shows kinds of problems that it does not know', async () => {
      const { page, open } = await visit()
      const json = [{ code: 'OF_A_LATER_RELEASE', message: 'Something new is wrong.' }]
      await page.route('**/problems', (route) => route.fulfill({ json }))
      await open('')
      expect(await page.locator('.notice.bad').textContent()).toBe(json[0]?.message)
    })
  })

  describe('an open view', () => {
    test('drops redacted and deleted values, and lists their deletions', async () => {
      const { store, page, open, tab } = await visit()
      await store.append([
        { entity: 'kept', fact: 'f', payload: { name: 'Lovelace' } },
        { entity: 'babbage', fact: 'babbage-joined' },
      ])
      const showing = async (view: string, text: string) => {
        const other = await tab(view)
        await sees(other, text)
        return other
      }
      await open('live')
      await lists(page, [1, 0])
      await button(page, 'Pause').click()
      const pages = [page]
      for (const view of ['', 'live', 'events', 'entity?name=kept', 'event?position=0'])
        pages.push(await showing(view, 'Lovelace'))
      for (const view of ['entities', 'event?position=1'])
        pages.push(await showing(view, 'babbage'))
      const deletions = await showing('deletions', 'Nothing is deleted')
      await store.redact('kept', { members: ['name'] })
      for (const one of pages) await lacks(one, 'Lovelace')
      await store.delete('babbage')
      for (const one of pages) await lacks(one, 'babbage')
      await lists(page, [0])
      for (const name of ['Redaction of event 0', 'Deletion of event 1'])
        await deletions.getByRole('heading', { name }).waitFor()
    })

    test('of a limited token drops them too', async () => {
      const { jwt, token } = limitedAccess('acme/*')
      const { store, page, open, signIn, tab } = await visit({ jwt })
      await store.append({ entity: 'acme/1', fact: 'f', payload: { name: 'Lovelace' } })
      await signIn(token)
      await open('live')
      const pages = [page, await tab('events')]
      for (const one of pages) await sees(one, 'Lovelace')
      await store.redact('acme/1')
      for (const one of pages) await lacks(one, 'Lovelace')
    })

    test('drops the error of a parked event that quotes a redacted value', async () => {
      const { store, page, open, tab } = await visit()
      await store.append({ entity: 'a', fact: 'f', payload: { to: 'ada@example.org' } })
      await park(store, 'mail', new Set(['a']), 'no mailbox ada@example.org')
      await open('consumers')
      const pages = [page, await tab('event?position=0')]
      for (const one of pages) await sees(one, 'no mailbox ada@example.org')
      const overview = await tab('')
      await sees(overview, 'has parked events')
      await store.redact('a', { members: ['to'] })
      for (const one of [...pages, overview]) await lacks(one, 'ada@example.org')
      await sees(page, 'Parked by')
    })

    test.each([1, 5])(
      'shows only the new store at its address, which has %i events',
      async (count) => {
        const { store, page, open, stop, start } = await visit()
        await store.append(eventsOf('former', 3))
        await open('live')
        await sees(page, 'Following')
        const next = await Store.memory()
        onTestFinished(() => next.close())
        await next.append(eventsOf('present', count))
        await stop('cut')
        await start(next)
        await sees(page, 'The server now has another store.')
        await sees(page, 'Following')
        await next.append(eventsOf('present', 1))
        await lists(
          page,
          Array.from({ length: count + 1 }, (_, nth) => count - nth),
        )
        await lacks(page, 'former')
        await button(page, 'Dismiss').click()
        await lacks(page, 'another store')
      },
    )
  })

  test('a search by time shows the time that it compares, and its fields say what they mean', async () => {
    const { store, page, open } = await visit({ context: { timezoneId: 'America/New_York' } })
    const at = (time: string) => ({ entity: 'e', fact: 'f', scope: 'eu/de', clock: new Date(time) })
    await store.append([at('2026-03-01T02:00Z'), at('2026-03-02T13:30Z'), at('2026-03-09T14:00Z')])
    await open('events?since=2026-03-01')
    await lists(page, [2, 1, 0])
    expect(await page.locator('.events .when').allTextContents()).toEqual([
      'Occurred',
      '2026-03-09 10:00:00 EDT',
      '2026-03-02 08:30:00 EST',
      '2026-02-28 21:00:00 EST',
    ])
    expect(await page.locator('.events .scope').allTextContents()).toEqual(Array(3).fill('eu/de'))
    const since = page.getByLabel('Since', { exact: true })
    expect(await since.inputValue()).toBe('2026-03-01 UTC')
    for (const [text, positions, shown = text] of [
      ['2026-03-01', [2, 1]],
      ['2026-03-01 UTC', [2, 1, 0]],
      ['2026-03-02 9:00', [2], '2026-03-02 09:00'],
    ] as const) {
      await search(page, 'Since', text)
      await lists(page, [...positions])
      expect(await since.inputValue()).toBe(shown)
    }
    await search(page, 'Until', '2026-03-01')
    await sees(page, 'Since is later than Until.')
    await lacks(page, 'Put quotes')
  })
})
