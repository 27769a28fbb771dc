// Opens the console in Chromium, for tests.
import { once } from 'node:events'
import { createServer, request } from 'node:http'
import type { AddressInfo } from 'node:net'
import type { Browser, BrowserContextOptions, Page } from 'playwright-core'
import { afterAll, beforeAll, expect, onTestFinished } from 'vitest'
import { type ServeOptions, Store } from '../../index.js'
import { listen } from '../../src/server/listen.js'
import { serveOptions } from '../../src/server/program/options.js'
import { launchChromium } from './browser.js'
import { openUnlessGuarded } from './servers.js'

export const POLLING = { timeout: 40_000 }

export let browser: Browser

export function useBrowser(): void {
  beforeAll(async () => {
    browser = await launchChromium()
  })
  afterAll(() => browser.close())
}

/** Serves a store, by default one in memory, under /store/ of a proxy, whose address outlasts a restart of the server. */
export async function visit(
  options: ServeOptions & { context?: BrowserContextOptions; store?: Store } = {},
) {
  const { store = await Store.memory(), context: ofBrowser, ...ofServer } = options
  const settings = serveOptions({ host: '127.0.0.1', port: 0, ...openUnlessGuarded(ofServer) })
  let serving = await listen(store, settings)
  let outage: 'cut' | 502 | undefined
  /** Requests wait for it. */
  let restarting: Promise<void> | undefined
  const complaints: string[] = []
  const proxy = createServer(async (incoming, response) => {
    await restarting
    const { url = '', method, headers } = incoming
    if (!url.startsWith('/store/')) complaints.push(`asked for ${url}`)
    if (outage !== undefined)
      return outage === 'cut' ? response.destroy() : response.writeHead(outage).end()
    const port = new URL(serving.url).port
    const path = url.slice('/store'.length)
    const passed = request({ host: '127.0.0.1', port, path, method, headers, agent: false })
    passed.on('response', (answer) => {
      response.writeHead(answer.statusCode ?? 502, answer.headers).flushHeaders()
      answer.on('error', () => response.destroy()).pipe(response)
    })
    passed.on('error', () => response.destroy())
    response.on('close', () => passed.destroy())
    incoming.pipe(passed)
    return undefined
  })
  await once(proxy.listen(0, '127.0.0.1'), 'listening')
  const root = `http://127.0.0.1:${(proxy.address() as AddressInfo).port}/store/`

  const context = await browser.newContext(ofBrowser)
  context.setDefaultTimeout(POLLING.timeout)
  context.on('weberror', (error) => complaints.push(error.error().message))
  context.on('console', (message) => {
    if (/Content Security Policy|Trusted/.test(message.text())) complaints.push(message.text())
  })
  const page = await context.newPage()
  onTestFinished(async () => {
    await context.close()
    proxy.close().closeAllConnections()
    await serving.close()
    await store.close()
    expect(complaints).toEqual([])
  })
  return {
    store,
    page,
    token: serving.token,
    signInUrl: root + new URL(serving.signInUrl).hash,
    open: (view: string) => page.goto(`${root}#/${view}`),
    /** Opens a view in another tab. */
    async tab(view: string) {
      const other = await context.newPage()
      await other.goto(`${root}#/${view}`)
      return other
    },
    /** Gives the browser the cookie of a token, without the form. */
    async signIn(token = serving.token) {
      expect((await context.request.post(`${root}session`, { data: { token } })).ok()).toBe(true)
    },
    /** Restarts the server without refusing a request. */
    restart() {
      restarting = serving.close().then(async () => {
        serving = await listen(store, settings)
      })
      return restarting
    },
    async stop(how: 'cut' | 502) {
      outage = how
      await serving.close()
    },
    async start(next = store) {
      serving = await listen(next, settings)
      outage = undefined
    },
  }
}

/** Runs a consumer that parks the entities in `failing`. Gives the entities of the events that it handles. */
export async function park(
  store: Store,
  name: string,
  failing: Set<string>,
  message: string,
  more?: { concurrency: number },
) {
  const handled: string[] = []
  const handle = ({ entity }: { entity: string }) => {
    if (failing.has(entity)) throw new Error(message)
    handled.push(entity)
  }
  const options = { attempts: 1, onRetry() {}, onParked() {}, onPaused() {}, ...more }
  await (await store.consume(name, {}, handle, { from: 'start', ...options })).upTo()
  return handled
}

export const sees = (page: Page, text: string | RegExp) => page.getByText(text).first().waitFor()
export const link = (page: Page, name: string) => page.getByRole('link', { name, exact: true })
export const button = (page: Page, name: string) => page.getByRole('button', { name, exact: true })

/** Waits until the table of events has these positions. */
export async function lists(page: Page, positions: number[]): Promise<void> {
  const shown = () => page.locator('.events td.at').allTextContents()
  await expect.poll(shown, POLLING).toEqual(positions.map(String))
}

/** Types into a field, and waits for the view that follows. */
export async function search(page: Page, label: string, text: string): Promise<void> {
  const field = await page.getByLabel(label, { exact: true }).elementHandle()
  await field?.fill(text)
  await field?.press('Enter')
  await field?.waitForElementState('hidden')
}
