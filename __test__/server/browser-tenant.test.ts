// The programs of docs/guides/multi-tenancy.md and docs/guides/browser-client.md, with a real browser on another origin.
import { once } from 'node:events'
import { readFileSync } from 'node:fs'
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import { decodeJwt, SignJWT } from 'jose'
import { expect, onTestFinished, test } from 'vitest'
import { hasChromium, launchChromium } from './browser.js'
import { blocks } from './documented.js'
import { eventually, replaceFile, served } from './servers.js'
import { fileWith, SECRET } from './signing.js'

test.runIf(hasChromium)(
  'a page follows its own events, across a change of token',
  { timeout: 120_000 },
  async () => {
    const signing = /^function tokenFor\(.*?^\}/ms
      .exec(blocks('guides/multi-tenancy.md', 'ts'))?.[0]
      .replaceAll(': string', '')
    const tokenFor = new Function('SignJWT', `return ${signing}`)(SignJWT)
    const issued: string[] = []
    const app = createServer(async ({ url: path }, response) => {
      if (path === '/token') {
        issued.push(await tokenFor('acme', 'user', `${SECRET}\n`))
        return void response.end(issued.at(-1))
      }
      if (path === '/client.js')
        return void response
          .setHeader('content-type', 'text/javascript')
          .end(readFileSync('dist/src/client/index.js'))
      const program = blocks('guides/browser-client.md', 'js')
        .replace('tetralog/client', '/client.js')
        .replace('10_000', '300')
        .replace('https://events.example.org', url)
      response
        .setHeader('content-type', 'text/html')
        .end(`<script type="module">${program}</script><body>`)
    })
    await once(app.listen(0, '127.0.0.1'), 'listening')
    onTestFinished(() => app.close().closeAllConnections())
    const origin = `http://127.0.0.1:${(app.address() as AddressInfo).port}`
    const tokens = fileWith('')
    const { url, store } = await served({
      tokens,
      jwt: { secret: fileWith(SECRET) },
      origins: [origin],
    })
    const appendToBoth = (order: number) =>
      store.append(
        ['acme', 'acme2'].map((tenant) => ({ entity: `${tenant}/${order}`, fact: 'placed' })),
      )
    await appendToBoth(1)

    const browser = await launchChromium()
    onTestFinished(() => browser.close(), 120_000)
    const page = await browser.newPage()
    await page.goto(origin, { waitUntil: 'commit' })
    await eventually(async () => expect(await page.textContent('body')).toBe('acme/1 '))
    const before = issued.length
    replaceFile(tokens, `revoked ${decodeJwt(issued.at(-1) ?? '').jti}`)
    await eventually(() => expect(issued.length).toBeGreaterThan(before))
    await appendToBoth(2)
    await eventually(async () => expect(await page.textContent('body')).toBe('acme/1 acme/2 '))
  },
)
