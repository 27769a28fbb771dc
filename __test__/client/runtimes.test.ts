// The built client, bundled by esbuild, in the runtimes that the manual names.
// @module-tag slow
import { execFile, spawn } from 'node:child_process'
import { once } from 'node:events'
import { readFileSync, writeFileSync } from 'node:fs'
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { gzipSync } from 'node:zlib'
import { describe, expect, onTestFinished, test } from 'vitest'
import { freePort } from '../helpers/journal-servers.js'
import { temporaryFolder } from '../helpers/stores.js'
import { hasTools, toolProgram } from '../helpers/tools.js'
import { hasChromium, launchChromium } from '../server/browser.js'
import { untilTestEnds } from '../server/documented.js'
import { collected, eventually, served, TOKENS, tokensFile } from '../server/servers.js'

const EXPECTED = {
  ...{ payloads: [1, 1, 2], metadata: [255], ignored: [], state: 4, count: 3, version: 2 },
  conflict: 'ERR_WRONG_EXPECTED_VERSION',
}

async function bundle(source: string, ...flags: string[]): Promise<string> {
  const running = promisify(execFile)(
    toolProgram('esbuild'),
    ['--bundle', '--format=esm', '--log-level=error', ...flags],
    { maxBuffer: 1 << 25 },
  )
  running.child.stdin?.end(source)
  return (await running).stdout
}

/** Starts a server, and bundles a program that has `run(entity)`. */
async function programWith(source: string, origins: string[] = []): Promise<string> {
  const { url } = await served({ host: '127.0.0.1', tokens: tokensFile(), origins })
  return bundle(`import { programOf } from './__test__/client/program.mjs'
    const run = programOf('${url}', '${TOKENS.append}')
    ${source}`)
}

/** Starts a worker that can reach only loopback. */
async function startWorkerd(source: string) {
  const [folder, port] = [temporaryFolder(), await freePort()]
  writeFileSync(join(folder, 'worker.js'), source)
  writeFileSync(
    join(folder, 'config.capnp'),
    `using Workerd = import "/workerd/workerd.capnp";
    const config :Workerd.Config = (
      services = [
        (name = "main", worker = (
          modules = [(name = "worker.js", esModule = embed "worker.js")],
          compatibilityDate = "2025-10-01",
        )),
        (name = "internet", network = (allow = ["127.0.0.1/32"])),
      ],
      sockets = [(name = "http", address = "127.0.0.1:${port}", http = (), service = "main")],
    );`,
  )
  const child = untilTestEnds(
    spawn(toolProgram('workerd'), ['serve', 'config.capnp'], {
      cwd: folder,
      stdio: ['ignore', 'ignore', 'pipe'],
    }),
  )
  return { url: `http://127.0.0.1:${port}`, errors: collected(child.stderr) }
}

test('the client is one file of at most 18 kB gzipped, which imports nothing', () => {
  const source = readFileSync('dist/src/client/index.js', 'utf8')
  expect(gzipSync(source).length).toBeLessThanOrEqual(18_000)
  expect(source).not.toMatch(/\b(?:import|require)\s*[({"'*`]|\b(?:process|Buffer)\./)
})

describe.runIf(hasTools)('one bundle (needs __test__/tools)', { timeout: 120_000 }, () => {
  test.each([
    ['Node.js', () => [process.execPath]],
    ['Bun', () => [toolProgram('bun'), '--no-install']],
    ['Deno', () => [toolProgram('deno'), 'run', '--no-remote', '--allow-net=127.0.0.1']],
  ])('runs in %s, which then ends', async (_, command) => {
    const folder = temporaryFolder()
    writeFileSync(join(folder, 'main.mjs'), await programWith("console.log(await run('a'))"))
    const [program = '', ...words] = command()
    const env = { ...process.env, DENO_NO_UPDATE_CHECK: '1', DO_NOT_TRACK: '1', DENO_DIR: folder }
    const { stdout } = await promisify(execFile)(program, [...words, 'main.mjs'], {
      cwd: folder,
      env,
    })
    expect(JSON.parse(stdout)).toEqual(EXPECTED)
  })

  test('runs in workerd, where concurrent requests share the client', async () => {
    const handler =
      'async fetch({ url }) { const { search } = new URL(url); return new Response(search && await run(search)) }'
    const { url, errors } = await startWorkerd(await programWith(`export default { ${handler} }`))
    await eventually(() => fetch(url))
    const answers = await Promise.all(
      [1, 2, 3].map(async (nth) => (await fetch(`${url}?${nth}`)).text()),
    )
    expect(answers, errors()).toEqual(Array(3).fill(JSON.stringify(EXPECTED)))
  })

  test('of the main entry points to the client in workerd', async () => {
    const names = Object.keys(await import('../../index.js'))
    const source = `import { ${names} } from 'tetralog'; export default { fetch: () => new Response([${names}]) }`
    const { errors } = await startWorkerd(await bundle(source, '--conditions=workerd'))
    await eventually(() => expect(errors()).toContain("'tetralog/client'"))
  })

  test.runIf(hasChromium)('runs in Chromium, on another origin', async () => {
    let program = ''
    const app = createServer((_, response) =>
      response
        .setHeader('content-type', 'text/html')
        .end(`<script type="module">${program}</script>`),
    )
    await once(app.listen(0, '127.0.0.1'), 'listening')
    onTestFinished(() => app.close().closeAllConnections())
    const origin = `http://127.0.0.1:${(app.address() as AddressInfo).port}`
    program = await programWith("document.title = await run('a').catch(String)", [origin])
    const browser = await launchChromium()
    onTestFinished(() => browser.close(), 120_000)
    const page = await browser.newPage()
    await page.goto(origin, { waitUntil: 'commit' })
    await eventually(async () => expect(await page.title()).toBe(JSON.stringify(EXPECTED)))
  })
})
