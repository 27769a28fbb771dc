// What the console says about backups, encryption and empty results, and how it lays that out.
// @module-tag slow
import { join } from 'node:path'
import { pathToFileURL } from 'node:url'
import type { Page } from 'playwright-core'
import { describe, expect, onTestFinished, test, vi } from 'vitest'
import { Store } from '../../index.js'
import { hasSeaweed, startSeaweed } from '../bucket/seaweed.js'
import {
  declaringStore,
  encryptingStore,
  keys,
  registered,
  secretOf,
} from '../helpers/encryption.js'
import { openStore, temporaryFolder } from '../helpers/stores.js'
import { relayTo } from '../helpers/test-relay.js'
import { allowWarnings } from '../helpers/warnings.js'
import { hasChromium } from './browser.js'
import { browser, lists, POLLING, search, sees, useBrowser, visit } from './console.js'
import { limitedAccess } from './signing.js'

vi.setConfig({ testTimeout: 120_000, hookTimeout: 120_000 })

const bucket = () => ({ url: pathToFileURL(join(temporaryFolder(), 'bucket')) })

/** Only `store.serve()` gives a server the program's vault. */
async function overviewOf(store: Store): Promise<Page> {
  const { url } = await store.serve({ port: 0, anonymous: true })
  const page = await browser.newPage()
  onTestFinished(() => page.close())
  await page.goto(url)
  return page
}

const showsBackups = (page: Page, states: string[]) =>
  expect.poll(() => page.locator('.backups .badge').allTextContents(), POLLING).toEqual(states)

/** Evaluates an expression for each element, as `one`, and returns the distinct values. */
const distinct = (page: Page, selector: string, value: string) =>
  page.evaluate<unknown[]>(
    `[...new Set([...document.querySelectorAll('${selector}')].map((one) => ${value}))]`,
  )

describe.skipIf(!hasChromium)('the console (needs chromium on PATH)', () => {
  useBrowser()

  test('an encrypted store shows both backups and no alarm, in rows without gaps', async () => {
    await using vault = await Store.open(temporaryFolder(), { bucket: bucket() })
    await using store = await Store.open(temporaryFolder(), {
      bucket: bucket(),
      encryption: { keys, vault },
    })
    await store.append(secretOf('a'))
    await store.upload()
    const page = await overviewOf(store)
    await showsBackups(page, ['up to date', 'up to date'])
    expect(await page.locator('main').textContent()).not.toContain('protected')
    expect(await page.locator('.tile').count()).toBe(4)
    for (const [width, rows] of [
      [1280, 1],
      [1024, 1],
      [390, 2],
    ] as const) {
      await page.setViewportSize({ width, height: 800 })
      expect(await distinct(page, '.tile', 'one.offsetTop')).toHaveLength(rows)
      expect(await page.evaluate('document.documentElement.scrollWidth')).toBe(width)
    }
    await page.getByRole('link', { name: 'All events' }).click()
    await page.locator('.filters').waitFor()
    for (const [width, columns] of [
      [1280, 6],
      [1024, 4],
    ] as const) {
      await page.setViewportSize({ width, height: 800 })
      expect(
        await distinct(page, '.filters > :is(.field, .actions)', 'one.offsetLeft'),
      ).toHaveLength(columns)
    }
  })

  test.runIf(hasSeaweed)(
    'the backups in an S3 server are shown through an outage (needs weed)',
    { timeout: 240_000 },
    async () => {
      const s3 = await startSeaweed()
      onTestFinished(s3.stop)
      const relay = await relayTo(s3.port)
      const inS3 = (endpoint: string) => ({
        url: s3.url({ endpoint }),
        credentials: s3.credentials,
      })
      await using vault = await Store.open(temporaryFolder(), { bucket: inS3(s3.endpoint) })
      await using store = await Store.open(temporaryFolder(), {
        bucket: inS3(`http://127.0.0.1:${relay.port}`),
        encryption: { keys, vault },
      })
      await store.append(secretOf('a'))
      await store.upload()
      const page = await overviewOf(store)
      await showsBackups(page, ['up to date', 'up to date'])
      await sees(page, 'Events up to position 0 are in the bucket.')

      relay.target = undefined
      relay.reset()
      await store.append(secretOf('a'))
      const states = () => page.locator('.backups .badge').allTextContents()
      await expect
        .poll(states, { timeout: 120_000 })
        .toEqual([expect.stringMatching(/^failing, \d+ s behind$/), 'up to date'])
      await sees(page, 'The backup is falling behind.')
      const text = await page.locator('body').textContent()
      expect(text).toContain('Events up to position 0 are in the bucket.')
      expect(text).not.toContain(s3.credentials.secretAccessKey)

      relay.target = s3.port
      await store.upload()
      await showsBackups(page, ['up to date', 'up to date'])
      await sees(page, 'Events up to position 1 are in the bucket.')
      expect(await page.locator('#problem').textContent()).toBe('')
    },
  )

  test('a vault without a bucket is an alarm if the store has one', async () => {
    allowWarnings('BUCKET_FAILING')
    await using store = (await encryptingStore({ bucket: bucket() })).store
    const page = await overviewOf(store)
    expect(await page.locator('.backups .bad').textContent()).toBe('no bucket')
    await sees(page, 'Give the vault a bucket')
  })

  test('a server without the vault says where to look, and no failure passes for up to date', async () => {
    const { store, vault, path } = await encryptingStore()
    await store.append(secretOf('a'))
    await store.close()
    const { page, open } = await visit({ store: await openStore(path, { readOnly: true }) })
    await open('')
    await showsBackups(page, ['unknown', 'unknown'])
    await sees(page, `Run “tetralog info” on the vault while it is open. Its id is ${vault.id}.`)
    const failing = { lagMs: 0, problem: { reason: 'unreachable', message: 'No response.' } }
    await page.route('**/vault', (route) =>
      route.fulfill({ json: { vault: { id: vault.id, backup: 'bucket', bucket: failing } } }),
    )
    await sees(page, 'failing No response.')
    await page.route('**/vault', (route) =>
      route.fulfill({ status: 503, json: { detail: 'It is closed.' } }),
    )
    await sees(page, /^unknown .* It is closed\.$/)
  })

  test('clear fields and encrypted errors are explained', async () => {
    const { store } = await declaringStore()
    await store.append([registered('c', 'ada@example.org'), secretOf('a')])
    const fail = () => Promise.reject(new Error('no such mailbox'))
    await (
      await store.consume('mail', { entity: 'c' }, fail, {
        from: 'start',
        attempts: 1,
        onParked() {},
      })
    ).upTo()
    const page = await overviewOf(store)
    const open = (view: string) => page.goto(new URL(`#/${view}`, page.url()).href)
    await open('event?position=0')
    await sees(page, /^Part of the payload is encrypted\. .* stored in plain text\.$/)
    await sees(page, 'consumers.parked() in a program that has the keys')
    await open('event?position=1')
    await sees(page, /^The payload is encrypted\.$/)
    await open('consumers')
    await sees(page, 'consumers.parked() in a program that has the keys')
  })

  test('the blind index does not crowd out the most frequent tags', async () => {
    const { store } = await declaringStore()
    await store.append(Array.from({ length: 1001 }, (_, n) => registered('c', `${n}@example.org`)))
    await store.append({
      entity: 'e',
      fact: 'registered',
      payload: { plan: 'free' },
      tags: ['#gift', 'vip'],
    })
    const page = await overviewOf(store)
    const tags = page.locator('.card', { hasText: 'All tags' }).locator('.ranking a')
    await expect.poll(() => tags.allTextContents(), POLLING).toEqual(['#gift', 'vip'])
  })

  test("the overview lists the store's problems, until their cause is gone", async () => {
    const { store, page, open } = await visit()
    await (await store.consume('mail', {}, () => {}, { from: 'start' })).close()
    await store.append({ entity: 'e', fact: 'placed' })
    await open('')
    const notices = () => page.locator('.notice').allTextContents()
    const stopped = expect.stringMatching(/'mail' is not running.* --delete .* Show the consumers$/)
    await expect.poll(notices, POLLING).toEqual([stopped])
    await store.append({ entity: 'e', fact: 'placed' })
    await store.retention.set({ name: 'newest', match: { fact: 'placed' }, maxCount: 1 })
    const held = expect.stringMatching(/'newest' keeps events .* Show the consumers$/)
    await expect.poll(notices, POLLING).toEqual([held, stopped])
    await store.consumers.delete('mail')
    await expect.poll(notices, POLLING).toEqual([])
  })

  test('a projection in memory has no link to the consumers, and a parked event names its entity', async () => {
    const { store, page, open } = await visit()
    await store.append({ entity: 'invoice:2', fact: 'sent', payload: {} })
    const apply = () => expect.fail()
    await expect(store.project({ initial: () => 0, apply }).stopped).rejects.toThrow()
    await open('')
    await sees(page, /A projection has stopped/)
    expect(await page.locator('.notice a').count()).toBe(0)
    const options = { from: 'start', due: { at: 'payload.at' }, onParked() {} } as const
    await store.consume('reminders', { fact: 'sent' }, () => {}, options)
    await open('consumers')
    const titles = () => page.locator('.parked h3').allTextContents()
    await expect.poll(titles, POLLING).toEqual(['invoice:2'])
  })

  test('all facts look alike, and empty results say why they are empty', async () => {
    const { store, page, open } = await visit()
    const metadata = { correlationId: 'c' }
    await store.append([
      { entity: 'e', fact: 'placed' },
      { entity: 'e', fact: 'chargeDeclined', metadata },
      { entity: 'e', fact: 'paid', metadata },
    ])
    await open('entity?name=e')
    await sees(page, 'chargeDeclined')
    for (const colorScheme of ['light', 'dark'] as const) {
      await page.emulateMedia({ colorScheme })
      const colours = 'getComputedStyle(one).color + getComputedStyle(one).background'
      expect(await distinct(page, '.fact', colours)).toHaveLength(1)
      expect(
        await distinct(page, '.history li', "getComputedStyle(one, '::after').background"),
      ).toHaveLength(1)
    }
    await open('event?position=0')
    await sees(page, /linked by correlationId and causationId .* lineage: true/)
    await open('event?position=1')
    await sees(page, 'none names another as its causationId')
    await open('events')
    await lists(page, [2, 1, 0])
    await search(page, 'Payload', 'name = Ada')
    await sees(page, 'cannot search encrypted fields')
  })

  test('the sign-in link leads to the overview, and works in only one browser', async () => {
    const { page, signInUrl } = await visit({ anonymous: false })
    const isSignedIn = () => page.getByRole('button', { name: 'Sign out' }).waitFor()
    await page.goto(signInUrl)
    await isSignedIn()
    expect(new URL(page.url()).hash).toBe('#/')
    await page.goto('about:blank')
    await page.goto(signInUrl)
    await isSignedIn()
    await page.context().clearCookies()
    await page.goto(signInUrl)
    await sees(page, 'The link has been used')
  })

  test('a limited token without events is not told that the store is empty', async () => {
    const { jwt, token } = limitedAccess('acme/*')
    const { page, open } = await visit({ jwt, context: { extraHTTPHeaders: { via: '1.1 proxy' } } })
    await open('')
    await search(page, 'Token', token)
    await sees(page, 'There are no events that your token may read')
  })
})
