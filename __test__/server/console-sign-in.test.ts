// Signing in to the console, and what it says when a session ends.
// @module-tag slow
import { describe, expect, onTestFinished, test, vi } from 'vitest'
import { freePort } from '../helpers/journal-servers.js'
import { eventsOf } from '../helpers/stores.js'
import { hasChromium } from './browser.js'
import { browser, button, lists, POLLING, search, sees, useBrowser, visit } from './console.js'
import { hasNginx, startNginx } from './documented.js'
import { replaceFile, served, TOKENS, tokensFile } from './servers.js'
import { fileWith, grant, inSeconds, providerKey, SECRET, signed, testIssuer } from './signing.js'

vi.setConfig({ testTimeout: 120_000, hookTimeout: 120_000 })

describe.skipIf(!hasChromium)('the console (needs chromium on PATH)', () => {
  useBrowser()

  test('says why a token that was in use is refused', async () => {
    const tokens = tokensFile()
    const { page, open } = await visit({ tokens, jwt: { secret: fileWith(SECRET) } })
    const refusal = () => page.locator('#refusal').textContent()
    await open('events')
    expect(await refusal()).toBe('')
    await search(page, 'Token', TOKENS.admin)
    await sees(page, /^Admin$/)
    replaceFile(tokens, `read ${TOKENS.read} colleague\n`)
    await expect.poll(refusal, POLLING).toMatch(/no longer knows the token .* removed/)
    expect(await page.locator('#session').textContent()).toBe('')

    await search(page, 'Token', signed({ exp: Math.ceil(inSeconds(10)) }))
    await expect.poll(refusal, POLLING).toBe('The token has expired: get a new one.')
  })

  test.each([false, true])(
    'notices a restart that no request has seen, with anonymous: %s',
    async (anonymous) => {
      const { page, signInUrl, restart } = await visit({ anonymous })
      await page.goto(signInUrl)
      await sees(page, /^Admin$/)
      await restart()
      await expect
        .poll(() => page.locator('#session').textContent(), POLLING)
        .toBe(anonymous ? 'May appendSign in' : '')
      await expect
        .poll(() => page.locator(anonymous ? '#connection' : '#refusal').textContent(), POLLING)
        .toMatch(/no longer knows the token .* sign-in link/)
      if (!anonymous) return
      await button(page, 'Dismiss').click()
      await page.getByText('no longer signed in').waitFor({ state: 'detached' })
    },
  )

  test.runIf(hasNginx)('signs in with a key set, behind nginx with TLS', async () => {
    const key = providerKey()
    const { port, store } = await served({ jwt: (await testIssuer(key)).jwt })
    await store.append(eventsOf('a', 2))
    const outer = await freePort()
    startNginx(`127.0.0.1:${outer}`, port)
    // The certificate is self-signed.
    const context = await browser.newContext({ ignoreHTTPSErrors: true })
    onTestFinished(() => context.close())
    context.setDefaultTimeout(POLLING.timeout)
    const page = await context.newPage()
    const root = `https://127.0.0.1:${outer}/`
    await expect.poll(async () => (await page.goto(`${root}#/live`))?.ok(), POLLING).toBe(true)

    await page.getByLabel('Token').fill(key.sign({ aud: 'another service' }))
    await page.keyboard.press('Enter')
    await sees(page, 'The signed token is refused')
    await search(page, 'Token', key.sign({ sub: 'ada', tetralog: grant('admin') }))
    await sees(page, 'Following')
    expect(await context.cookies()).toMatchObject([{ secure: true, httpOnly: true }])
    await store.append(eventsOf('a', 1))
    await lists(page, [2, 1, 0])

    await page.goto(`${root}#/event?position=1`)
    await button(page, 'Delete').click()
    await button(page, 'Delete the event').click()
    await sees(page, 'Event 1 is deleted.')
    expect(await store.deletions().toArray()).toMatchObject([{ by: 'ada', firstPosition: 1 }])
    await button(page, 'Sign out').click()
    await sees(page, 'This store is only shown with a token.')
    expect([await context.cookies(), await page.locator('#refusal').textContent()]).toEqual([
      [],
      '',
    ])
  })
})
