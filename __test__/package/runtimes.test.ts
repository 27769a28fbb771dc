// Bun and Deno run the installed package file, with the commands of docs/reference/platforms.md, and beside Node.js.
// @module-tag slow

import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { mkdtempSync, readFileSync, writeFileSync } from 'node:fs'
import { Agent, get } from 'node:http'
import { connect } from 'node:http2'
import { join } from 'node:path'
import { createInterface } from 'node:readline'
import { text } from 'node:stream/consumers'
import { Store } from 'tetralog'
import { afterAll, beforeAll, describe, expect, onTestFinished, test, vi } from 'vitest'
import { hasOpenssl } from '../helpers/openssl.js'
import { hasTools, toolProgram } from '../helpers/tools.js'
import { certificate } from '../server/servers.js'
import { example, pack, printed, project, removeProjects, root, run } from './projects.js'

vi.setConfig({ testTimeout: 180_000, hookTimeout: 180_000 })

const page = readFileSync(`${root}docs/reference/platforms.md`, 'utf8')
const versions = JSON.parse(readFileSync(`${root}__test__/tools/package.json`, 'utf8')).dependencies

/** `flags` are those for every feature, and `leastFlags` those for an embedded store. */
const RUNTIMES = [
  { name: 'Bun', tool: 'bun', flags: [], leastFlags: [] },
  {
    name: 'Deno',
    tool: 'deno',
    flags: ['-A'],
    leastFlags: ['--allow-env', '--allow-read', '--allow-ffi'],
  },
] as const

const COMMAND = '../node_modules/.bin/tetralog'
const EVENT = { entity: 'order:1', fact: 'placed', payload: { total: 3 } }

/** Each runtime has its own way to print an object. */
const withoutLayout = (output: string) =>
  output.replace(/\{[^}]*\}/g, (object) =>
    object.replace(/\s|,(?=\s*\})/g, '').replaceAll('"', "'"),
  )

let installed: string

describe.skipIf(!hasTools)('the package file (needs __test__/tools)', () => {
  beforeAll(async () => {
    installed = project()
    await run(installed, 'npm', 'install', await pack())
  })
  afterAll(removeProjects)

  describe.each(RUNTIMES)('on $name', ({ name, tool, flags, leastFlags }) => {
    const newFolder = () => mkdtempSync(join(installed, `${tool}-`))

    function start(folder: string, args: readonly string[], allowed: readonly string[] = flags) {
      const child = spawn(toolProgram(tool), ['run', ...allowed, ...args], {
        cwd: folder,
        // No update checks, crash reports or downloads, and no caches outside the project. Children inherit this.
        env: {
          PATH: process.env.PATH,
          HOME: installed,
          NO_COLOR: '1',
          DO_NOT_TRACK: '1',
          DENO_NO_UPDATE_CHECK: '1',
          BUN_OPTIONS: '--no-install',
        },
      })
      onTestFinished(() => void child.kill('SIGKILL'))
      const errors = text(child.stderr)
      const ended = once(child, 'close').then(async ([code]) => ({ code, errors: await errors }))
      return { child, ended }
    }

    async function outputOf(...how: Parameters<typeof start>): Promise<string> {
      const { child, ended } = start(...how)
      const output = await text(child.stdout)
      expect(await ended, output).toEqual({ code: 0, errors: '' })
      return output
    }

    /** Writes a program that has `Store` and `event`, and returns its name. */
    function program(folder: string, source: string): string[] {
      const head = `import { Store } from 'tetralog'\nconst event = ${JSON.stringify(EVENT)}`
      writeFileSync(join(folder, 'main.mjs'), `${head}\n${source}`)
      return ['main.mjs']
    }

    async function firstLineOf({ child, ended }: ReturnType<typeof start>): Promise<string> {
      for await (const line of createInterface(child.stdout)) return line
      throw new Error((await ended).errors)
    }

    test('is the version, with the flags, that the manual names', () => {
      expect(page).toContain(`${name} ${versions[tool]}`)
      expect(page).toContain([tool, 'run', ...flags, 'example.mjs'].join(' '))
      expect(page).toContain(leastFlags.join(' '))
    })

    test("runs the README's example", async () => {
      const folder = newFolder()
      writeFileSync(join(folder, 'example.mjs'), example)
      const output = await outputOf(folder, ['example.mjs'], leastFlags)
      expect(withoutLayout(output)).toBe(withoutLayout(printed))
    })

    test('passes the platform check', async () => {
      const output = await outputOf(installed, ['node_modules/tetralog/drill/main.mjs'])
      expect(output).toContain(`, ${name} ${versions[tool]}, `)
      expect(output).toMatch(/\n[1-9]\d* passed, 0 failed\n$/)
    })

    test('shares a store with Node.js, takes over as the writer, and hands over when killed', async () => {
      const folder = newFolder()
      const open = () => Store.open(join(folder, 'data'), { shared: true })
      await using first = await open()
      const running = start(
        folder,
        program(
          folder,
          `const store = await Store.open('data', { shared: true })
          await store.append(event)
          store.appendSync(event)
          await new Promise((resolve) => process.stdin.once('data', resolve))
          console.log((await store.append(event)).position)
          setInterval(() => {}, 1000)`,
        ),
      )
      for await (const { position } of first.subscribe()) if (position === 1) break
      await first.close()
      running.child.stdin.write('\n')
      expect(await firstLineOf(running)).toBe('2')
      await using second = await open()
      expect(await second.append(EVENT)).toMatchObject({ position: 3 })
      running.child.kill('SIGKILL')
      await running.ended
      expect(await second.append(EVENT)).toMatchObject({ position: 4 })
    })

    test('serves HTTP/1 with keep-alive, HTTP/2 and Store.connect()', async () => {
      const folder = newFolder()
      const source = `const store = await Store.open('data')
        console.log((await store.serve({ port: 0, anonymous: true })).url)
        for await (const { fact } of store.subscribe()) if (fact === 'last') break
        await store.close()`
      const running = start(folder, program(folder, source))
      const url = await firstLineOf(running)
      await using client = await Store.connect(url)
      await client.append(EVENT)
      const agent = new Agent({ keepAlive: true, maxSockets: 1 })
      const sockets = new Set()
      for (let nth = 0; nth < 3; nth++) {
        const [response] = await once(get(`${url}/events/0`, { agent }), 'response')
        sockets.add(response.socket)
        expect(JSON.parse(await text(response))).toMatchObject(EVENT)
      }
      agent.destroy()
      expect(sockets.size).toBe(1)
      const session = connect(url)
      const read = await text(session.request({ ':path': '/events/0' }))
      session.close()
      expect(JSON.parse(read)).toMatchObject(EVENT)
      await client.close()
      const body = JSON.stringify({ ...EVENT, fact: 'last' })
      expect((await fetch(`${url}/events`, { method: 'POST', body })).status).toBe(201)
      expect(await running.ended).toEqual({ code: 0, errors: '' })
    })

    test('connects to a server on Node.js', async () => {
      await using store = await Store.memory()
      const { url } = await store.serve({ port: 0, anonymous: true })
      const folder = newFolder()
      const source = `const store = await Store.connect('${url}')
        await store.append(event)
        for await (const { payload } of store.subscribe()) {
          console.log(payload.total)
          break
        }
        await store.close()`
      expect(await outputOf(folder, program(folder, source))).toBe('3\n')
      expect(await store.head()).toBe(0)
    })

    test.skipIf(!hasOpenssl)(
      'is told that a server requires a client certificate (needs openssl)',
      async () => {
        const { cert, key } = certificate()
        await using store = await Store.memory()
        const { url } = await store.serve({ port: 0, tls: { cert, key, ca: cert } })
        const folder = newFolder()
        const source = `const ca = ${JSON.stringify(readFileSync(cert, 'utf8'))}
          await Store.connect('${url}', { ca }).catch((error) => console.log(error.code, error.message))`
        expect(await outputOf(folder, program(folder, source))).toMatch(
          /^ERR_FORBIDDEN .* requires a client certificate/,
        )
      },
    )

    test('backs up to a bucket, and restores from it', async () => {
      const folder = newFolder()
      const source = `const bucket = { url: 'file:bucket' }
        const store = await Store.open('first', { bucket })
        await store.append(event)
        await store.close()
        const restored = await Store.open('second', { bucket })
        console.log((await restored.latest(event.entity)).fact)
        await restored.close()`
      expect(await outputOf(folder, program(folder, source))).toBe('placed\n')
    })

    test('runs the command, whose server stops at SIGTERM', async () => {
      const folder = newFolder()
      const server = start(folder, [COMMAND, 'serve', 'data', '--create', '--port', '0'])
      const { url } = JSON.parse(await firstLineOf(server))
      const token = (await outputOf(folder, [COMMAND, 'token', 'data'])).trim()
      await outputOf(folder, [
        COMMAND,
        'append',
        url,
        'order:1',
        'placed',
        '{"total":3}',
        '--token',
        token,
      ])
      server.child.kill('SIGTERM')
      expect(await server.ended).toMatchObject({ code: 0 })
      expect(JSON.parse(await outputOf(folder, [COMMAND, 'read', 'data']))).toMatchObject(EVENT)
    })
  })
})
